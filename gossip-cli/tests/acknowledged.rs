//! `set --wait` and `delete --wait` wait for replication, and list the members with and without the write.

use crate::support::{Agent, Ended, Site, with_growing_timeout};
use rustix::process::Signal;
use serde_json::{Value, json};

/// Starts agents `a` to `e`, which know each other, and which wait a minute before they hold a silent member down.
fn five(site: &Site, more: &[&str]) -> Vec<Agent> {
    let mut agents = vec![site.start("a", more)];
    for name in ["b", "c", "d", "e"] {
        agents.push(site.start(name, &["--join", agents[0].addr()]));
    }
    agents.iter().for_each(|agent| agent.wait_for_alive(&["a", "b", "c", "d", "e"]));
    agents
}

/// Runs a write that has to time out, with enough time for its output to contain `acknowledged`.
#[track_caller]
fn timed_out(agent: &Agent, args: &[&str], acknowledged: &str) -> Ended {
    with_growing_timeout(250, |timeout| {
        let ended = agent.run(&[args, &["--timeout", timeout]].concat());
        assert_eq!(ended.code, 4, "{ended:?}");
        if ended.stdout.contains(acknowledged) { Ok(ended) } else { Err(ended) }
    })
}

#[test]
fn wait_all_confirms_replication_to_every_member() {
    let site = Site::new();
    let agents = five(&site, &["--data-dir", &site.arg("data")]);
    let answer = agents[0].ask(&["set", "k", "v", "--wait", "all", "--timeout", "20s"]);
    assert_eq!(answer["acks"], json!({ "enough": true, "have": ["b", "c", "d", "e"], "missing": [] }));
    for agent in &agents {
        assert_eq!(agent.ask(&["get", "k"])["version"], answer["version"], "{}", agent.name);
    }
    let text = agents[1].run(&["delete", "k", "--wait", "all"]).ok().stdout;
    assert_eq!(text.lines().last(), Some("acknowledged by 4 of 4: a c d e"));
    for agent in &agents {
        agent.run(&["get", "k"]).refused(1, &["no key"]);
    }
}

#[test]
fn who_is_stopped_is_named_and_a_majority_does_without_it() {
    let site = Site::new();
    let agents = five(&site, &[]);
    agents[3].signal(Signal::STOP);
    let all = timed_out(&agents[0], &["--json", "set", "k", "v", "--wait", "all"], r#"["b","c","e"]"#);
    assert_eq!(all.json()["acks"], json!({ "enough": false, "have": ["b", "c", "e"], "missing": ["d"] }));
    let error: Value = serde_json::from_str(&all.stderr).unwrap();
    assert!(error["error"].as_str().unwrap().contains("missing: d"), "{error}");
    assert_eq!(error["exit"], 4);

    let most = agents[0].ask(&["set", "k", "v", "--wait", "majority"]);
    assert_eq!(most["acks"]["enough"], true);
    assert!(most["acks"]["have"].as_array().unwrap().len() >= 2, "{most}");
    agents[0].run(&["set", "k", "v", "--wait", "3"]).ok();
    let text = timed_out(&agents[0], &["set", "k", "v", "--wait", "4"], "3 of 4");
    let lines: Vec<&str> = text.stdout.lines().collect();
    assert_eq!(lines[1..], ["acknowledged by 3 of 4: b c e", "missing: d"]);

    // A write goes on spreading after the command has stopped waiting for it.
    agents[3].signal(Signal::CONT);
    let version = text.stdout.lines().next().unwrap();
    agents[3].poll("the last write", |agent| (agent.ask(&["get", "k"])["version"] == version).then_some(()));
}

#[test]
fn who_is_killed_while_it_is_awaited_is_named() {
    let site = Site::new();
    let mut agents = five(&site, &[]);
    agents.remove(4).kill();
    let answer = timed_out(&agents[0], &["--json", "set", "k", "v", "--wait", "all"], r#"["b","c","d"]"#);
    assert_eq!(answer.json()["acks"]["missing"], json!(["e"]));
}

#[test]
fn alone_only_a_number_cannot_be_met_and_writes_nothing() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    for wait in ["all", "majority"] {
        let answer = agent.ask(&["set", "k", "v", "--wait", wait]);
        assert_eq!(answer["acks"], json!({ "enough": true, "have": [], "missing": [] }));
    }
    agent.run(&["set", "n", "v", "--wait", "1"]).refused(1, &["nothing was written", "only 0 other members"]);
    agent.run(&["get", "n"]).refused(1, &["no key"]);
}

#[test]
fn what_makes_no_sense_is_refused() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    agent.run(&["set", "k", "v", "--wait", "0"]).refused(2, &["--wait", "majority"]);
    agent.run(&["set", "k", "v", "--wait", "some"]).refused(2, &["--wait"]);
    agent.run(&["set", "k", "v", "--wait", "all", "--timeout", "5"]).refused(2, &["--timeout", "500ms or 5s"]);
    agent.run(&["set", "k", "v", "--wait", "all", "--timeout", "2m"]).refused(2, &["timeout_ms", "60000"]);
    agent.run(&["set", "k", "v", "--timeout", "5s"]).refused(2, &["--wait"]);
    for body in [json!({ "wait": "none" }), json!({ "wait": "all", "timeout_ms": 0 }), json!({ "timeout_ms": 5 })] {
        let mut body = body;
        (body["key"], body["value"]) = ("k".into(), "v".into());
        assert_eq!(agent.http_json("PUT", "/v1/key", &body).status, 400, "{body}");
    }
    assert_eq!(agent.ask(&["list"])["entries"], json!([]));
}

#[test]
fn a_minority_refuses_a_quorum_before_writing() {
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let peers = ["b", "c"].map(|name| site.start(name, &["--join", a.addr()]));
    a.wait_for_alive(&["a", "b", "c"]);
    drop(peers);
    for name in ["b", "c"] {
        a.poll("the failure", |agent| agent.status_of(name).filter(|status| status == "down"));
    }
    for wait in ["majority", "all"] {
        a.run(&["set", "k", "v", "--wait", wait]).refused(1, &["nothing was written"]);
    }
    a.run(&["get", "k"]).refused(1, &["no key"]);
    assert_eq!(a.run(&["set", "k", "v"]).ok().stderr, "");

    for name in ["b", "c"] {
        a.run(&["force-leave", name]).ok();
    }
    a.run(&["set", "k", "v", "--wait", "majority"]).ok();
}

#[test]
fn members_without_a_store_do_not_make_up_a_majority() {
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let stores = ["b", "c"].map(|name| site.start(name, &["--join", a.addr()]));
    let config = std::fs::read_to_string(site.path("gossip.toml")).unwrap();
    site.file("gossip.toml", format!("{config}\n[kv]\nenabled = false\n"));
    let _storeless = ["d", "e"].map(|name| site.start(name, &["--join", a.addr()]));
    a.wait_for_alive(&["a", "b", "c", "d", "e"]);
    let write = || a.run(&["set", "k", "v", "--wait", "all", "--timeout", "60s"]);
    write().ok();

    drop(stores);
    for name in ["b", "c"] {
        a.poll("the failure", |agent| agent.status_of(name).filter(|status| status == "down"));
    }
    write().refused(1, &["nothing was written"]);
}
