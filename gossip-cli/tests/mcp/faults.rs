//! A model gets its results, or learns what is missing, when the cluster, the agent or the disk fails.

use std::io::{Read as _, Write as _};
use std::os::unix::net::UnixStream;

use serde_json::{Value, json};

use super::own_member::{command, inviting};
use super::{Session, one};
use crate::support::client::request;
use crate::support::{Agent, PATIENCE, Site};

#[test]
fn a_long_result_outlasts_the_session_and_the_cluster() {
    let site = Site::new();
    let (seed, invite) = inviting(&site, "seed");
    let start = || Session::start(command(&site, &["--name", "coder"]).env("GOSSIP_INVITE", &invite));
    let mut coder = start();
    let _worker = seed.stream(&["work", "--can", "echo", "--", "cat"]);
    let text = "x".repeat(100_000);
    let id = coder.call("submit_task", &json!({ "skill": "echo", "text": text }))["task"].take();
    seed.poll("the result", |_| (coder.call("show_tasks", &json!({}))["tasks"][0]["awaited"] == false).then_some(()));
    coder.end();
    seed.kill();

    let mut coder = start();
    assert_eq!(coder.call("show_tasks", &json!({}))["unread"][0]["task"], id);
    assert_eq!(coder.event(&[], "result")["next_offset"], 60_000);
    assert_eq!(coder.call("show_tasks", &json!({ "task": id, "offset": 60_000 }))["result"], text[60_000..]);
    assert!(coder.call("show_tasks", &json!({}))["unread"].is_null());
    coder.end();
}

#[test]
fn results_come_while_the_agent_refuses_waits() {
    let site = Site::new();
    let shell = ["sh", "-c", "ulimit -n 128; exec \"$@\"", "sh"];
    let agent = Agent::spawn_by(&site, "a", &shell, &site.agent_args("a", &[]));
    let admitted = |_| {
        let mut wait = UnixStream::connect(site.path("a.sock")).unwrap();
        wait.set_read_timeout(Some(PATIENCE)).unwrap();
        wait.write_all(request("GET", "/v1/events", "").as_bytes()).unwrap();
        let mut status = [0; 12];
        wait.read_exact(&mut status).unwrap();
        status.ends_with(b"200").then_some(wait)
    };
    let _waits: Vec<_> = (0..128).map_while(admitted).collect();

    let mut session = Session::new(&site.arg("a.sock"));
    session.call("submit_task", &json!({ "skill": "echo", "text": "first" }));
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let answer = session.call("wait", &json!({}));
    assert_eq!(answer["events"][0]["result"], "first");
    assert!(answer["note"].to_string().contains("may lack messages"), "{answer}");

    let task = json!({ "skill": "echo", "text": "second", "wait_seconds": 30 });
    assert_eq!(session.call("submit_task", &task)["result"], "second");
}

#[test]
fn the_late_end_of_a_lost_task_is_reported() {
    let site = Site::new();
    let data = ["--data-dir", &site.arg("data")];
    let (agent, mut session) = one(&site, &data);
    session.call("submit_task", &json!({ "skill": "echo", "text": "job" }));
    agent.kill();

    let without_data = site.start("a", &[]);
    assert!(next_result(&without_data, &mut session)["note"].to_string().contains("may still run"));
    without_data.kill();

    let agent = site.start("a", &data);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let end = next_result(&agent, &mut session)["events"][0].take();
    assert_eq!((&end["result"], &end["late"]), (&json!("job"), &json!(true)));
}

/// The next answer of `wait` that has a result. A restart of the agent is an event, too.
fn next_result(agent: &Agent, session: &mut Session) -> Value {
    agent.poll("a result", |_| {
        let answer = session.call("wait", &json!({ "wait_seconds": 1 }));
        (answer["events"][0]["event"] == "result").then_some(answer)
    })
}

#[test]
fn health_reports_a_state_directory_while_it_cannot_be_written() {
    let site = Site::new();
    let (_seed, invite) = inviting(&site, "seed");
    let obstacle = site.file("state", "");
    let mut coder = Session::start(command(&site, &["--name", "coder"]).env("GOSSIP_INVITE", &invite));
    let health = coder.call("health", &json!({}));
    assert!(health["healthy"] == false && health["problems"].to_string().contains("mcp_state"), "{health}");

    std::fs::remove_file(obstacle).unwrap();
    assert!(!coder.call("health", &json!({}))["problems"].to_string().contains("mcp_state"));
    coder.end();
}

/// A fast task can also end before its submission is answered. These two calls always find it done.
#[test]
fn a_task_that_is_already_done_is_shown_with_its_result() {
    let site = Site::new();
    let (agent, mut session) = one(&site, &[]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let task = json!({ "skill": "echo", "text": "job", "idempotency_key": "k", "wait_seconds": 30 });
    let id = session.call("submit_task", &task)["task"].take();

    assert_eq!(session.call("submit_task", &task)["result"], "job");
    assert_eq!(session.call("cancel_task", &json!({ "task": id }))["result"], "job");
}
