//! Lists of tasks by state.

use serde_json::{Value, json};

use crate::support::Site;

#[test]
fn a_state_selects_the_rows_but_not_the_counts() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let submit =
        |can| agent.call("POST", "/v1/tasks", &json!({ "can": can, "data": "x", "retries": 0 }))["task"].clone();
    let waiting = ["b", "a", "b"].map(submit);
    let cancelled = submit("a");
    agent.call("POST", "/v1/tasks/cancel", &json!({ "task": cancelled }));
    let _worker = agent.stream(&["work", "--can", "fails", "--", "false"]);
    let failed = submit("fails");
    agent.poll("a failed task", |agent| agent.get("/v1/tasks?state=failed")["tasks"].get(0).cloned());

    let check = |query: &str, expected: &[&Value], more: usize| {
        let list = agent.get(&format!("/v1/tasks?{query}"));
        let ids: Vec<_> = list["tasks"].as_array().unwrap().iter().map(|row| &row["task"]).collect();
        assert_eq!((&ids[..], &list["more"]), (expected, &more.into()), "{query}");
        assert_eq!(list["counts"], json!({ "waiting": 3, "running": 0, "copies": 0, "ended": 2 }), "{query}");
    };
    check("limit=4", &[&waiting[0], &waiting[1], &waiting[2], &failed], 1);
    check("state=waiting&limit=2", &[&waiting[0], &waiting[1]], 1);
    check("state=cancelled&state=failed", &[&failed, &cancelled], 0);
    check("state=running&state=lost", &[], 0);
    assert_eq!(agent.http_get("/v1/tasks?state=stuck").status, 400);
}
