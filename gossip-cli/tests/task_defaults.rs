//! The default number of retries, the exit code that prevents them, and contradictory tags.

use serde_json::json;

use crate::support::Site;

#[test]
fn a_task_has_ten_retries_unless_its_submitter_waits() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    let submit = |more: &[&str]| agent.ask(&[&["submit", "--can", "echo", "--text", "x"], more].concat());
    assert_eq!(submit(&[])["retries"], 10);
    assert_eq!(submit(&["--wait"])["retries"], 2);
    assert_eq!(submit(&["--wait", "--retries", "7"])["retries"], 7);
    assert_eq!(agent.call("POST", "/v1/tasks", &json!({ "can": "echo" }))["retries"], 10);

    for (wait, retries) in [(false, 10), (true, 2)] {
        let batch = json!({ "tasks": [{ "can": "echo" }], "wait": wait, "details": true });
        let lines = agent.http_json("POST", "/v1/tasks/batch", &batch).body;
        assert!(lines.contains(&format!("\"retries\":{retries},")), "{lines}");
    }
}

#[test]
fn only_exit_code_199_prevents_a_retry() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream(&["work", "--can", "exit", "--", "sh", "-c", "echo try $GOSSIP_TRY; exit $(cat)"]);
    for (code, last_try) in [("199", "try 1"), ("198", "try 2")] {
        agent.run(&["submit", "--can", "exit", "--text", code, "--retries", "1", "--wait"]).refused(1, &[last_try]);
    }
}

#[test]
fn two_values_of_one_tag_are_an_error_in_every_command() {
    let site = Site::new();
    let agent = site.start("a", &["--tag", "role=db", "--tag", "role=db"]);
    let propose = format!("propose {}", site.file("plan", "text"));
    let commands = [
        "submit --can x --text x",
        "submit --can x --each-line",
        "members",
        "owners k",
        "query q",
        &propose,
        "committee",
    ];
    for command in commands {
        let line = format!("{command} --tag role=web --tag role=db");
        agent.run(&line.split(' ').collect::<Vec<_>>()).refused(2, &["`role`", "different values"]);
    }
    assert_eq!(agent.ask(&["members", "--tag", "role=db", "--tag", "role=db"])["members"][0]["name"], "a");
}
