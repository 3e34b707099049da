//! A model stays registered as a worker, and the `wait` tool reports every kind of event to it.

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Session, one, two};
use crate::support::{Agent, Site};

fn wait_for_skills(agent: &Agent, session: &mut Session, name: &str, skills: &Value) -> Value {
    agent.poll("the skills", |_| {
        let member = session.call("members", &json!({ "name": name }))["members"][0].take();
        (member["skills"] == *skills).then_some(member)
    })
}

/// A text that no single answer can hold.
fn long_text() -> String {
    "a \"line\" of ä diff\n".repeat(8000)
}

/// Puts a text together from its first part and the further ones.
fn whole(session: &mut Session, mut part: Value, field: &str) -> String {
    let mut text = part[field].as_str().unwrap().to_owned();
    while part["next_offset"].is_u64() {
        part = session.call("show_tasks", &json!({ "task": part["task"], "offset": part["next_offset"] }));
        text += part[field].as_str().unwrap();
    }
    text
}

#[test]
fn skills_last_between_calls_and_across_a_restart_and_end_with_the_session() {
    let site = Site::new();
    let (mut agent, mut model) = one(&site, &[]);
    let mut other = Session::new(&site.arg("a.sock"));
    for skill in ["review", "sort"] {
        model.call("send_message", &json!({ "to": "a", "text": "ends the wait" }));
        model.event(&[skill], "direct");
    }
    let skills = json!(["review", "sort"]);
    assert_eq!(wait_for_skills(&agent, &mut other, "a", &skills)["trust"], 0.5);

    agent.signal(Signal::TERM);
    agent.ended();
    let agent = site.start("a", &[]);
    wait_for_skills(&agent, &mut other, "a", &skills);
    let task = other.call("submit_task", &json!({ "skill": "review", "text": "" }));
    assert_eq!(task["state"], "waiting", "a model that does not ask holds no task");
    assert!(!task["why"].to_string().contains("no live member"), "{task}");

    model.end();
    wait_for_skills(&agent, &mut other, "a", &json!([]));
}

#[test]
fn one_tool_tells_of_messages_tasks_results_and_proposals() {
    let site = Site::new();
    let [(agent, mut a), (_b, mut b)] = two(&site);
    a.call("publish", &json!({ "topic": "plan", "text": "before the first wait" }));
    assert_eq!(b.event(&[], "message")["payload"], "before the first wait");

    let id = a.call("submit_task", &json!({ "skill": "review", "text": "diff" }))["task"].take();
    let task = b.event(&["review"], "run");
    assert_eq!((&task["task"], &task["submitter"], &task["data"]), (&id, &json!("a"), &json!("diff")));
    assert!(b.fail("finish_task", &json!({ "task": id })).contains("`result` or `error`"));
    b.call("finish_task", &json!({ "task": id, "result": "fine" }));
    assert_eq!(a.event(&[], "result")["result"], "fine");

    agent.run(&["committee", "a", "b"]).ok();
    let proposal = a.call("propose", &json!({ "text": "merge", "voters": ["a", "b"], "threshold": "0.5" }));
    assert_eq!(proposal["needed"], 1);
    assert_eq!(b.event(&[], "proposal")["text"], "merge");
    b.call("vote", &json!({ "id": proposal["id"], "yes": true }));
    for session in [&mut a, &mut b] {
        assert_eq!(session.event(&[], "decision")["outcome"], "accepted");
    }
    assert!(a.fail("vote", &json!({ "id": proposal["id"], "yes": false })).contains("accepted already"));

    a.call("lock", &json!({ "name": "l" }));
    for (tool, arguments) in [
        ("lock", json!({ "name": "l" })),
        ("vote", json!({ "id": 99, "yes": true })),
        ("send_message", json!({ "to": "nobody", "text": "" })),
        ("cancel_task", json!({ "task": "none" })),
    ] {
        let refusal = b.fail(tool, &arguments);
        assert!(!refusal.contains("gossip ") && !refusal.contains("--"), "{refusal}");
    }
}

#[test]
fn an_own_task_goes_to_another_model() {
    let site = Site::new();
    let [(agent, mut author), (_b, mut reviewer)] = two(&site);
    let review = json!({ "skills": ["review"], "wait_seconds": 1 });
    let own = author.call("submit_task", &json!({ "skill": "review", "text": "own" }))["task"].take();
    agent.run(&["submit", "--can", "review", "--text", "behind it"]).ok();
    let task = author.event(&["review"], "run");
    assert_eq!(task["data"], "behind it");
    author.call("finish_task", &json!({ "task": task["task"], "result": "" }));

    let task = reviewer.event(&["review"], "run");
    assert_eq!((&task["task"], &task["try"]), (&own, &json!(1)));
    wait_for_skills(&agent, &mut author, "b", &json!(["review"]));
    author.call("submit_task", &json!({ "skill": "review", "text": "second" }));
    assert_eq!(author.call("take_task", &review)["task"], Value::Null);
    assert_eq!(reviewer.event(&[], "run")["data"], "second");

    author.call("submit_task", &json!({ "skill": "alone", "text": "" }));
    assert_eq!(author.call("take_task", &json!({ "skills": ["alone"], "wait_seconds": 30 }))["own"], true);
}

#[test]
fn long_inputs_results_and_messages_are_read_in_parts() {
    let site = Site::new();
    let (agent, mut worker) = one(&site, &[]);
    let mut submitter = Session::new(&site.arg("a.sock"));
    let text = long_text();
    let id = submitter.call("submit_task", &json!({ "skill": "echo", "text": text }))["task"].take();
    let task = worker.event(&["echo"], "run");
    assert!(whole(&mut worker, task, "data") == text);
    worker.call("finish_task", &json!({ "task": id, "result": text }));
    let result = submitter.event(&[], "result");
    assert!(whole(&mut submitter, result, "result") == text);
    assert!(submitter.fail("show_tasks", &json!({ "task": id, "offset": 1 << 30 })).contains("next_offset"));

    agent.run_with_input(&["publish", "plan"], &text).ok();
    let mut message = String::new();
    while message.len() < text.len() {
        message += worker.event(&[], "message")["payload"].as_str().unwrap();
    }
    assert!(message == text);
}

#[test]
fn a_task_is_cancelled_limited_in_time_and_delayed() {
    let site = Site::new();
    let (_agent, mut worker) = one(&site, &[]);
    let mut submitter = Session::new(&site.arg("a.sock"));
    submitter.call("submit_task", &json!({ "skill": "slow", "text": "later", "delay_seconds": 3600 }));
    let id = submitter.call("submit_task", &json!({ "skill": "slow", "text": "now" }))["task"].take();
    assert_eq!(worker.event(&["slow"], "run")["data"], "now");
    assert_eq!(submitter.call("cancel_task", &json!({ "task": id }))["state"], "cancelled");
    assert_eq!(worker.event(&[], "stopped")["task"], id);

    let id =
        submitter.call("submit_task", &json!({ "skill": "slow", "text": "", "timeout_seconds": 1 }))["task"].take();
    assert_eq!(worker.event(&[], "run")["try"], 1);
    assert!(worker.event(&["other"], "stopped")["why"].as_str().unwrap().contains("longer than 1s"));
    assert_eq!(worker.event(&["slow"], "run")["try"], 2);
    submitter.begin("show_tasks", &json!({ "task": id, "wait_seconds": 50 }));
    worker.call("cancel_task", &json!({ "task": id }));
    assert_eq!(submitter.read()["result"]["structuredContent"]["state"], "cancelled");

    submitter.call("send_message", &json!({ "to": "a", "text": "no end that it has seen comes before" }));
    submitter.event(&[], "direct");
}

#[test]
fn a_cancelled_wait_takes_no_event() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let waiting = session.begin("wait", &json!({ "skills": ["sort"] }));
    session.cancel(waiting);
    session.call("members", &json!({}));
    agent.run_with_input(&["send", "a"], "text").ok();
    assert_eq!(session.event(&[], "direct")["data"], "text");
    agent.run(&["submit", "--can", "sort", "--retries", "0", "--text", "1"]).ok();
    assert_eq!(session.event(&["sort"], "run")["try"], 1);
}

#[test]
fn no_tool_founds_a_committee_beside_a_declared_one() {
    let site = Site::new();
    let (_agent, mut session) = one(&site, &["--committee", "a,b,c"]);
    let refusal = session.fail("lock", &json!({ "name": "l" }));
    assert!(refusal.contains("the declared one waits"), "{refusal}");
}

#[test]
fn a_model_hears_that_its_member_has_not_joined() {
    let site = Site::new();
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let (_agent, mut session) = one(&site, &["--no-stream", "--join", &silent.local_addr().unwrap().to_string()]);
    for (tool, arguments) in [("members", json!({})), ("wait", json!({ "wait_seconds": 1 }))] {
        let note = session.call(tool, &arguments)["note"].to_string();
        assert!(note.contains("not ready"), "{note}");
    }
}

#[test]
fn no_tool_founds_a_committee_at_an_operators_agent() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let refusal = session.fail("lock", &json!({ "name": "l" }));
    assert!(refusal.contains("operator"), "{refusal}");
    assert_eq!(agent.ask(&["committee"])["mode"], "none");
}
