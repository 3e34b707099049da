//! Messages and tasks are consumed only once the model has them, and responses are accurate, bounded and labelled.

use std::io::Write as _;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Session, one, two};
use crate::support::{Agent, Site, break_pipe, command, gossip_with_input, until};

fn send(agent: &Agent, text: &str) {
    agent.run_with_input(&["send", "a"], text).ok();
}

/// The texts of the next direct messages.
fn receive(session: &mut Session, seconds: u64) -> Vec<Value> {
    let received = session.call("receive_messages", &json!({ "wait_seconds": seconds }));
    received["messages"].as_array().unwrap().iter().filter_map(|message| message.get("data").cloned()).collect()
}

fn submit(agent: &Agent, text: &str) -> String {
    agent.run(&["submit", "--can", "sort", "--retries", "0", "--text", text]).ok().stdout.trim().to_owned()
}

fn take(session: &mut Session) -> Value {
    session.call("take_task", &json!({ "skills": ["sort"], "wait_seconds": 30 }))
}

fn wait_for_workers(agent: &Agent, count: usize) {
    agent.poll("the workers", |agent| {
        (agent.get("/v1/tasks/workers")["workers"].as_array()?.len() == count).then_some(())
    });
}

#[test]
fn a_message_outlasts_a_cancelled_call_and_the_end_of_a_session() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let waiting = session.begin("receive_messages", &json!({ "wait_seconds": 50 }));
    session.cancel(waiting);
    session.call("members", &json!({}));
    send(&agent, "first");
    assert_eq!(receive(&mut session, 30), ["first"]);
    send(&agent, "second");
    session.end();
    let mut session = Session::new(&site.arg("a.sock"));
    assert_eq!(receive(&mut session, 30), ["second"]);
    session.call("members", &json!({}));
    send(&agent, "third");
    assert_eq!(agent.run(&["inbox", "--count", "1"]).ok().stdout, "a: third\n", "the session does not hold the inbox");
    assert!(receive(&mut session, 0).is_empty());
}

#[test]
fn an_answer_that_nobody_reads_takes_nothing() {
    let site = Site::new();
    let (agent, _) = one(&site, &[]);
    send(&agent, "text");
    let task = submit(&agent, "3 1 2");
    let (reader, writer) = std::io::pipe().unwrap();
    let mut server = command(&["--socket", &site.arg("a.sock"), "mcp"]);
    let session = Session::start_on_pipe(&mut server, reader, writer.try_clone().unwrap());
    let Session { mut process, mut input, output, .. } = session;
    break_pipe(output.into_inner(), &writer);
    for (name, arguments) in [("receive_messages", json!({})), ("take_task", json!({ "skills": ["sort"] }))] {
        let params = json!({ "name": name, "arguments": arguments });
        writeln!(input, "{}", json!({ "jsonrpc": "2.0", "id": name, "method": "tools/call", "params": params }))
            .unwrap();
    }
    agent.poll("the reservation", |agent| (agent.info()["tasks"]["started"] == 1).then_some(()));
    drop(input);
    process.wait().unwrap();
    let mut session = Session::new(&site.arg("a.sock"));
    assert_eq!(receive(&mut session, 30), ["text"]);
    let taken = take(&mut session);
    assert_eq!((&taken["task"], &taken["try"]), (&json!(task), &json!(1)));
}

#[test]
fn a_cancellation_that_crosses_the_answer_gives_the_message_back() {
    let site = Site::new();
    let (_agent, mut session) = one(&site, &[]);
    until("a cancellation in time", || {
        session.call("send_message", &json!({ "to": "a", "text": "text" }));
        let start = Instant::now();
        assert_eq!(receive(&mut session, 30), ["text"]);
        session.cancel(session.asked);
        let again = receive(&mut session, 0);
        // A busy machine may miss the quarter of a second that the cancellation has.
        let was_late = again.is_empty() && start.elapsed() >= Duration::from_millis(250);
        assert!(was_late || again == ["text"], "{again:?}");
        !was_late
    });
}

#[test]
fn a_restart_of_the_agent_loses_no_message_and_the_session_goes_on() {
    let site = Site::new();
    let data = ["--data-dir", &site.arg("data")];
    let (mut agent, mut session) = one(&site, &data);
    let mut restart = |texts: &[&str]| {
        texts.iter().for_each(|text| send(&agent, text));
        agent.signal(Signal::TERM);
        agent.ended();
        agent = site.start("a", &data);
    };
    assert!(receive(&mut session, 0).is_empty());
    restart(&["first"]);
    restart(&["second"]);
    assert_eq!(receive(&mut session, 30), ["first", "second"]);
    assert!(receive(&mut session, 0).is_empty());
    restart(&[]);
    agent.poll("a published message", |agent| {
        agent.run(&["publish", "news", "--text", "again"]).ok();
        let received = session.call("receive_messages", &json!({}))["messages"].to_string();
        assert!(!received.contains("first"), "{received}");
        received.contains("again").then_some(())
    });
}

#[test]
fn unread_messages_outlast_a_kill_of_the_agent() {
    let site = Site::new();
    let data = ["--data-dir", &site.arg("data")];
    let (mut agent, mut session) = one(&site, &data);
    send(&agent, "read");
    assert_eq!(receive(&mut session, 30), ["read"]);
    send(&agent, "unread");
    let is_saved = |text: String| text.lines().count() == 1 && text.ends_with(" 756e72656164\n");
    agent.poll("the file", |_| std::fs::read_to_string(site.arg("data/inbox")).is_ok_and(is_saved).then_some(()));
    agent.signal(Signal::KILL);
    agent.ended();
    let _agent = site.start("a", &data);
    assert_eq!(receive(&mut session, 30), ["unread"]);
}

#[test]
fn only_the_task_that_the_model_sees_is_started() {
    let site = Site::new();
    let [(owner, _), (worker, mut session)] = two(&site);
    let waiting = session.begin("take_task", &json!({ "skills": ["sort"], "wait_seconds": 50 }));
    wait_for_workers(&worker, 1);
    session.cancel(waiting);
    session.call("members", &json!({}));
    let tasks = ["1", "2", "3"].map(|text| submit(&owner, text));
    assert_eq!(take(&mut session)["task"], tasks[0]);
    owner.run(&["task", "cancel", &tasks[0]]).ok();
    assert_eq!(session.event(&["other"], "stopped")["task"], tasks[0]);
    for task in &tasks[1..] {
        assert_eq!(&take(&mut session)["task"], task);
        session.call("finish_task", &json!({ "task": task, "result": "sorted" }));
        assert!(owner.run(&["task", "result", task, "--wait"]).ok().stdout.starts_with("sorted"));
    }
    assert_eq!(worker.info()["tasks"]["started"], 3);
}

#[test]
fn a_task_of_take_task_may_be_finished_without_a_result() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let task = submit(&agent, "1");
    take(&mut session);
    assert_eq!(session.call("finish_task", &json!({ "task": task }))["done"], true);
    assert_eq!(agent.run(&["task", "result", &task, "--wait"]).ok().stdout, "");
}

#[test]
fn a_result_that_is_too_long_is_refused_and_the_task_stays() {
    let site = Site::new();
    site.configure("[tasks]\nmax_payload = 60000\n");
    let (agent, mut session) = one(&site, &[]);
    let long = |task: &str| json!({ "task": task, "result": "x".repeat(70_000) });
    let task = submit(&agent, "1");
    take(&mut session);
    assert!(session.fail("finish_task", &long(&task)).contains("60000"));
    assert_eq!(session.call("finish_task", &json!({ "task": task, "result": "short", "error": "" }))["done"], true);
    // Another session does not know the limit, and learns of the failure from the agent.
    let task = submit(&agent, "2");
    take(&mut session);
    assert!(Session::new(&site.arg("a.sock")).fail("finish_task", &long(&task)).contains("too long"));
}

#[test]
fn empty_optional_arguments_are_absent_and_a_conditional_write_never_deletes() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let members = session.call("members", &json!({ "name": "", "skill": "", "tags": [""], "all": null }));
    assert_eq!(members["members"][0]["name"], "a");
    assert_eq!(session.call("show_tasks", &json!({ "task": "" }))["tasks"], json!([]));
    session.call("write_key", &json!({ "key": "k", "value": "v", "if_version": "" }));
    session.fail("write_key", &json!({ "key": "k", "value": null, "if_absent": true }));
    session.fail("write_key", &json!({ "key": "k", "value": "", "if_absent": true }));
    session.fail("write_key", &json!({ "key": "k", "expires_seconds": 60 }));
    assert_eq!(agent.run(&["get", "k"]).ok().stdout, "v\n");
    session.call("write_key", &json!({ "key": "k", "value": "" }));
    assert_eq!(session.call("read_keys", &json!({ "prefix": "", "limit": 0 }))["entries"][0]["value"], "");
    session.call("write_key", &json!({ "key": "k" }));
    assert_eq!(agent.run(&["get", "k"]).code, 1);
}

#[test]
fn long_answers_come_in_parts_or_say_that_they_are_cut() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let text = "x".repeat(15_000);
    for key in ["a", "b", "c"] {
        agent.run(&["set", key, &text]).ok();
        send(&agent, &text);
    }
    agent.run_with_input(&["submit", "--can", "later", "--each-line"], "line\n".repeat(103)).ok();
    let mut part = |tool: &str, arguments: Value, list: &str| {
        let answer = session.call(tool, &arguments);
        let says_more = answer["note"].as_str().unwrap().contains("There are more");
        (answer[list].as_array().unwrap().len(), answer["more"].clone(), says_more)
    };
    assert_eq!(part("read_keys", json!({ "prefix": "" }), "entries"), (2, json!(true), true));
    assert_eq!(part("read_keys", json!({ "prefix": "", "offset": 2 }), "entries"), (1, json!(false), false));
    assert_eq!(part("receive_messages", json!({}), "messages"), (2, json!(true), true));
    assert_eq!(part("receive_messages", json!({}), "messages"), (1, json!(false), false));
    let (shown, more, says_more) = part("show_tasks", json!({}), "tasks");
    assert_eq!((more, says_more), (json!(103 - shown), true));
    assert_eq!(part("show_tasks", json!({ "offset": shown }), "tasks"), (103 - shown, json!(0), false));
    agent.run_with_input(&["submit", "--can", "sort"], [0xff_u8; 50_000]).ok();
    let taken = take(&mut session);
    assert!(taken["cut"] == true && taken.to_string().len() < 75_000 && taken["task"].is_string());
}

#[test]
fn a_long_wait_reports_progress_and_ends_with_the_input() {
    let site = Site::new();
    let (_agent, mut session) = one(&site, &[]);
    let arguments = json!({ "skill": "sort", "text": "1", "wait_seconds": 60 });
    session
        .send("tools/call", &json!({ "name": "submit_task", "arguments": arguments, "_meta": { "progressToken": 7 } }));
    assert_eq!(session.read()["params"]["progressToken"], 7);
    let last = session.end().pop().unwrap();
    assert_eq!(last["result"]["structuredContent"]["state"], "waiting", "the answer has the task: {last}");
}

#[test]
fn a_line_above_the_limit_ends_the_session() {
    let site = Site::new();
    gossip_with_input(&["--socket", &site.arg("nobody.sock"), "mcp"], vec![b' '; 9 << 20]).refused(2, &["8388608"]);
}

#[test]
fn the_agent_refuses_foreign_receipts_and_too_large_reservations() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    assert_eq!(agent.http_json("POST", "/v1/inbox/acknowledge", &json!({ "receipt": "0-0-1" })).status, 404);
    assert_eq!(agent.http_json("POST", "/v1/inbox/reserve", &json!({ "count": 101 })).status, 400);
    assert_eq!(agent.http_json("POST", "/v1/tasks/accept", &json!({ "task": "none" })).status, 404);
}

#[test]
fn a_model_learns_that_its_idempotency_key_names_an_earlier_task() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let mut session = Session::new(&site.arg("a.sock"));
    let first =
        agent.http_json("POST", "/v1/tasks", &json!({ "can": "pay", "data": "x", "idempotency_key": "k" })).json();
    let again = session.call("submit_task", &json!({ "skill": "pay", "text": "x", "idempotency_key": "k" }));
    assert_eq!((&again["task"], &again["duplicate"]), (&first["task"], &json!(true)));
    session.fail("submit_task", &json!({ "skill": "mail", "text": "x", "idempotency_key": "k" }));
    let conflict = session.fail("submit_task", &json!({ "skill": "pay", "text": "y", "idempotency_key": "k" }));
    assert!(conflict.contains(first["task"].as_str().unwrap()), "{conflict}");
}

#[test]
fn a_model_that_waits_gets_fewer_retries() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let mut session = Session::new(&site.arg("a.sock"));
    for (wait_seconds, retries) in [(0, 10), (50, 2)] {
        let task = session.call("submit_task", &json!({ "skill": "echo", "text": "x", "wait_seconds": wait_seconds }));
        let shown = agent.get(&format!("/v1/tasks/show?task={}", task["task"].as_str().unwrap()));
        assert_eq!(shown["retries"], retries);
    }
}
