//! Events, tasks and the sub-agents that share a session do not starve or disturb each other.

use serde_json::{Value, json};

use super::{Session, one};
use crate::support::{Agent, Site};

fn submit(agent: &Agent, skill: &str) -> Value {
    agent.run(&["submit", "--can", skill, "--text", "input"]).ok().stdout.trim().into()
}

fn send(agent: &Agent, text: &str) {
    agent.run(&["send", "a", "--text", text]).ok();
}

/// Calls `wait` while a message is pending, and returns the first event.
fn wait_with_message(agent: &Agent, session: &mut Session, skill: &str) -> Value {
    send(agent, "chatter");
    session.call("wait", &json!({ "skills": [skill], "wait_seconds": 30 }))["events"][0].take()
}

#[test]
fn messages_and_tasks_take_turns() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    for _ in 0..3 {
        submit(&agent, "review");
    }
    for _ in 0..2 {
        assert_eq!(wait_with_message(&agent, &mut session, "review")["event"], "direct");
        // On a busy machine, a reservation can take longer than tasks have priority.
        agent.poll("a task", |_| (wait_with_message(&agent, &mut session, "review")["event"] == "run").then_some(()));
    }
}

#[test]
fn the_tasks_of_one_sub_agent_do_not_use_up_the_turn_of_another() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    submit(&agent, "review");
    agent.poll("the review", |_| {
        send(&agent, "chatter");
        session.call("wait", &json!({ "skills": ["none"] }));
        submit(&agent, "code");
        session.event(&["code"], "run");
        (wait_with_message(&agent, &mut session, "review")["event"] == "run").then_some(())
    });
}

#[test]
fn a_stopped_task_is_reported_before_the_next_one_is_handed_over() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let first = submit(&agent, "review");
    session.event(&["review"], "run");
    send(&agent, "gives tasks priority");
    session.event(&["review"], "direct");

    agent.run(&["task", "cancel", first.as_str().unwrap()]).ok();
    agent.poll("the stop", |_| (session.call("show_tasks", &json!({}))["held"] == json!([])).then_some(()));
    let second = submit(&agent, "review");
    assert_eq!(session.event(&["review"], "stopped")["task"], first);
    assert_eq!(session.event(&["review"], "run")["task"], second);
}

#[test]
fn concurrent_waits_get_their_tasks_and_each_message_once() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let coder = session.begin("wait", &json!({ "skills": ["code"] }));
    agent.poll("the first wait", |agent| agent.get("/v1/tasks/workers")["workers"].get(0).map(drop));
    let review = submit(&agent, "review");
    assert_eq!(session.event(&["review"], "run")["task"], review);
    assert_eq!(session.call("wait", &json!({ "skills": ["idle"], "wait_seconds": 1 }))["events"], json!([]));

    let idler = session.begin("wait", &json!({ "skills": ["idle"] }));
    let mut answered = Vec::new();
    for text in ["first", "second"] {
        send(&agent, text);
        let answer = session.read();
        let events = answer["result"]["structuredContent"]["events"].as_array().unwrap();
        assert_eq!(events.iter().map(|event| &event["data"]).collect::<Vec<_>>(), [text]);
        answered.push(answer["id"].as_u64().unwrap());
    }
    answered.sort_unstable();
    assert_eq!(answered, [coder, idler]);
}

#[test]
fn a_wait_that_looks_for_a_task_first_keeps_its_place_before_a_later_call() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    send(&agent, "gives tasks priority");
    session.event(&["idle"], "direct");

    let earlier = session.begin("wait", &json!({ "skills": ["idle"] }));
    session.call("members", &json!({}));
    let later = session.begin("receive_messages", &json!({ "wait_seconds": 30 }));
    for call in [earlier, later] {
        send(&agent, "text");
        assert_eq!(session.read()["id"], call);
    }
}

#[test]
fn a_session_gets_only_its_topics_and_all_direct_messages() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let mut session = Session::with(&site.arg("a.sock"), &["--topic", "plan", "--topic", "news"]);
    for topic in ["plan", "news"] {
        agent.run(&["publish", "metrics", "--text", "load"]).ok();
        agent.run(&["publish", topic, "--text", "text"]).ok();
        assert_eq!(session.event(&[], "message")["topic"], topic);
    }
    send(&agent, "text");
    session.event(&[], "direct");
}

#[test]
fn owners_exclude_each_other_and_callers_without_one_share_a_lock() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    agent.run(&["committee", "a"]).ok();
    let lock = |owner: &str| json!({ "name": "l", "owner": owner });
    let release = |owner: &str| json!({ "name": "l", "owner": owner, "release": true });

    let mut last_token = None;
    for (holder, others) in [("coder", ["tester", ""]), ("tester", ["coder", ""]), ("", ["coder", "tester"])] {
        let token = session.call("lock", &lock(holder))["token"].as_u64();
        assert!(token > last_token);
        for other in others {
            assert!(session.fail("lock", &lock(other)).contains("another `owner` in this session"));
            assert!(session.fail("lock", &release(other)).contains("keep one session open"));
        }
        assert_eq!(session.call("lock", &lock(holder))["token"].as_u64(), token);
        session.call("lock", &release(holder));
        last_token = token;
    }
    assert!(session.fail("lock", &lock(&"x".repeat(256))).contains("255 bytes"));
}
