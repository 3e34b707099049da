//! Delays of tasks and of their retries, with a real agent.

use serde_json::{Value, json};

use crate::support::Site;
use crate::support::client::Client;

#[test]
fn a_delay_outlives_a_restart_and_a_retry_by_hand_has_none() {
    let site = Site::new();
    let data = site.arg("a.data");
    let agent = site.start("a", &["--data-dir", &data]);
    agent.run(&["submit", "--can", "x", "--text", "x", "--delay", "9000h"]).refused(2, &["a year at most"]);
    let task = agent.ask(&["submit", "--can", "x", "--text", "x", "--delay", "89m"]);
    agent.kill();

    let agent = site.start("a", &["--data-dir", &data]);
    let why = agent.ask(&["tasks"])["tasks"][0]["why"].clone();
    assert!(why.as_str().unwrap().starts_with("it has a delay, and starts in 1 h 2"), "{why}");
    let id = task["task"].as_str().unwrap();
    agent.run(&["task", "cancel", id]).ok();
    assert_eq!(agent.ask(&["task", "retry", id])["why"], "no live member can \"x\"");
}

#[test]
fn a_worker_asks_for_a_later_try_or_for_none() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream(&["work", "--can", "x", "--slots", "2", "--", "sleep", "600"]);
    let mut client = Client::new(&site.path("a.sock")).unwrap();
    let mut end = |more: Value| {
        let task = agent.ask(&["submit", "--can", "x", "--text", "x"])["task"].clone();
        let target = format!("/v1/tasks/show?task={}", task.as_str().unwrap());
        agent.poll("the start", |_| (client.send("GET", &target, "").unwrap().1["state"] == "running").then_some(()));

        let mut body = more;
        body["task"] = task;
        assert_eq!(client.send("POST", "/v1/tasks/end", &body.to_string()).unwrap().0, 400, "there is no error");
        body["error"] = "status 429".into();
        assert_eq!(client.send("POST", "/v1/tasks/end", &body.to_string()).unwrap().0, 200);
        client.send("GET", &target, "").unwrap().1
    };

    let later = end(json!({ "retry_after_ms": 600_000 }));
    assert!(later["why"].as_str().unwrap().starts_with("its worker has asked for a later try"), "{later}");
    let never = end(json!({ "final": true }));
    assert_eq!([&never["state"], &never["result"], &never["try"]], [&json!("failed"), &json!("status 429"), &json!(1)]);
}

#[test]
fn delayed_tasks_have_a_limit_of_their_own() {
    let site = Site::new();
    site.configure("[tasks]\nmax_tasks = 1\nmax_delayed = 1\n");
    let agent = site.start("a", &[]);
    let delayed = ["submit", "--can", "x", "--text", "x", "--delay", "1h"];
    agent.run(&delayed).ok();
    agent.run(&delayed).refused(6, &["tasks.max_delayed"]);
    agent.run(&["submit", "--can", "x", "--text", "x"]).ok();
}
