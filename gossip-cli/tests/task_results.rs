//! Results and inputs that were evicted to the data directory are available through every route.

use serde_json::json;

use crate::support::Site;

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
    assert_eq!(agent.ask(&["task", "cancel", &done])["state"], "done");
    agent.run(&["task", "rate", &done, "good"]).ok();
    assert!(!agent.get("/v1/tasks").to_string().contains("result_gone"));

    let again = json!({ "tasks": [{ "can": "echo", "data": input("a"), "idempotency_key": "a" }], "wait": true });
    let lines = agent.http_json("POST", "/v1/tasks/batch", &again).body;
    assert!(lines.contains(&done) && lines.contains(&"a".repeat(1000)));
    let other = ["submit", "--can", "echo", "--text", "other", "--idempotency-key", "a"];
    agent.run(&other).refused(7, &[&done]);

    let retry = agent.ask(&["task", "retry", &failed])["task"].take();
    assert_eq!(agent.get(&format!("/v1/tasks/show?task={failed}"))["retried_as"], retry);
}
