//! Results and inputs are available through every route, also after they were evicted to the data directory.

use serde_json::json;

use crate::support::{Agent, Site};

#[test]
fn evicted_results_and_inputs_are_available_after_a_restart() {
    let site = Site::new();
    site.configure("[tasks]\nmax_bytes = '300kB'\n");
    let start = || site.start("a", &["--data-dir", &site.arg("data"), "--http", "127.0.0.1:0"]);
    let agent = start();
    let worker = agent.stream(&["work", "--can", "echo", "--", "sh", "-c", "grep -v '^f' || exit 199"]);
    let input = |letter: &str| letter.repeat(50_000) + "\n";
    let submit = |letter: &str| {
        let words = ["--json", "submit", "--can", "echo", "--idempotency-key", letter, "--wait"];
        agent.run_with_input(&words, input(letter));
        let tasks = agent.get("/v1/tasks");
        tasks["tasks"][0]["task"].as_str().unwrap().to_owned()
    };
    let [failed, done, ..] = ["f", "a", "b", "c", "d", "e", "g", "h", "i"].map(submit);
    drop(worker);
    agent.kill();

    let agent = start();
    assert!(agent.run(&["task", "result", &done]).ok().stdout == input("a"));
    assert!(agent.run(&["task", "input", &failed]).ok().stdout == input("f"));
    let cancelled = agent.ask(&["task", "cancel", &done]);
    assert!(cancelled["state"] == "done" && cancelled["result"] == input("a"));
    agent.run(&["task", "rate", &done, "good"]).ok();
    assert!(!agent.get("/v1/tasks").to_string().contains("result_gone"));

    let again = json!({ "tasks": [{ "can": "echo", "data": input("a"), "idempotency_key": "a" }], "wait": true });
    let lines = agent.http_json("POST", "/v1/tasks/batch", &again).body;
    assert!(lines.contains(&done) && lines.contains(&"a".repeat(1000)));
    assert!(agent.call("POST", "/v1/tasks", &again["tasks"][0])["result"] == input("a"));
    let other = ["submit", "--can", "echo", "--text", "other", "--idempotency-key", "a"];
    agent.run(&other).refused(7, &[&done]);

    let retry = agent.ask(&["task", "retry", &failed])["task"].take();
    assert_eq!(agent.get(&format!("/v1/tasks/show?task={failed}"))["retried_as"], retry);
}

#[test]
fn repeated_submission_has_the_result_once_the_task_is_done() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let tasks =
        [1, 100_000].map(|len| json!({ "can": "echo", "data": "x".repeat(len), "idempotency_key": len.to_string() }));
    let submit = |task| agent.call("POST", "/v1/tasks", task);
    assert!(tasks.iter().all(|task| submit(task)["result"].is_null()));

    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    for task in &tasks {
        let done = agent.poll("the end", |_| Some(submit(task)).filter(|shown| shown["state"] == "done"));
        assert!(done["duplicate"] == true && done["result"] == task["data"]);
    }
}

#[test]
fn repeated_retry_has_the_result_of_the_first() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let id = json!({ "task": agent.call("POST", "/v1/tasks", &json!({ "can": "echo", "data": "x" }))["task"] });
    agent.call("POST", "/v1/tasks/cancel", &id);

    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let retry = |agent: &Agent| Some(agent.call("POST", "/v1/tasks/retry", &id)).filter(|it| it["state"] == "done");
    assert_eq!(agent.poll("the end", retry)["result"], "x");
}

#[test]
fn repeated_submission_succeeds_if_the_result_is_gone() {
    let site = Site::new();
    site.configure("[tasks]\nmax_bytes = '300kB'\n");
    let agent = site.start("a", &["--in-memory"]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let input = "x".repeat(50_000);
    for key in ["a", "b", "c", "d", "e", "f", "g", "h", "i"] {
        agent.run_with_input(&["submit", "--can", "echo", "--idempotency-key", key, "--wait"], &input).ok();
    }

    let again = agent.call("POST", "/v1/tasks", &json!({ "can": "echo", "data": input, "idempotency_key": "a" }));
    assert!(again["state"] == "done" && again["result_gone"] == true && again["result"].is_null(), "{again}");
}
