//! Ephemeral keys, which last only as long as the agent process that wrote them.

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::schema::fits;
use crate::support::{Agent, Site};

fn own_keys_of_a(agent: &Agent) -> Vec<Value> {
    agent.ask(&["list", "@a/k/"])["entries"].as_array().unwrap().clone()
}

#[test]
fn each_writing_command_makes_a_key_that_ends_with_an_orderly_stop() {
    let site = Site::new();
    let mut a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    b.wait_for_alive(&["a", "b"]);
    let file = site.file("keys.json", r#"{"k/imported": 1}"#);
    for command in [
        &["set", "k/plain", "v"][..],
        &["resolve", "k/plain", "w"],
        &["incr", "k/counter"],
        &["add", "k/set", "x", "y"],
        &["remove", "k/set", "x"],
        &["set", "k/map", "v", "--field=f"],
        &["set", "k/map", "v", "--field=g"],
        &["delete", "k/map", "--field=f"],
        &["import", &file],
    ] {
        a.run(&[command, &["--own", "--expires=run"]].concat()).ok();
    }
    for entry in b.poll("all keys", |b| Some(own_keys_of_a(b)).filter(|keys| keys.len() == 5)) {
        assert!(entry["ends_with_run"] == true && entry["expires_ms"].is_null(), "{entry}");
    }
    assert!(!a.run(&["export", "--all"]).ok().stdout.contains("@a/k/"));

    a.signal(Signal::TERM);
    assert_eq!(a.ended(), 0);
    b.poll("the end of the keys", |b| own_keys_of_a(b).is_empty().then_some(()));
}

#[test]
fn a_shared_key_cannot_end_with_a_run() {
    let site = Site::new();
    let a = site.start("a", &[]);
    a.run(&["set", "k", "v", "--expires=run"]).refused(2, &["--own"]);
    let entries = r#"{"@a/k/own": 1, "shared": 2}"#;
    a.run_with_input(&["import", "-", "--expires=run"], entries).refused(2, &["nothing was imported"]);
    assert!(own_keys_of_a(&a).is_empty());
}

#[test]
fn the_key_of_a_run_fits_the_schema() {
    let site = Site::new();
    let a = site.start("a", &["--http=127.0.0.1:0"]);
    let write = json!({ "key": "k", "value": "v", "own": true, "expires_ms": "run" });
    assert_eq!(a.http_json("PUT", "/v1/key", &write).status, 200);
    let entry = a.http_get("/v1/key?key=k&own=true").json();
    assert_eq!(entry["ends_with_run"], true);
    fits(&a.http_get("/openapi.json").json(), "get", "/v1/key", "application/json", &entry);
}
