//! The agent warns before a limit is reached, and reports a problem until its cause is resolved.

use std::fs;

use serde_json::Value;

use crate::support::{Agent, Site};

/// The texts of the problems of one kind, each with its next step.
fn problems(agent: &Agent, kind: &str) -> Vec<String> {
    let status = agent.get("/v1/status");
    let found = status["problems"].as_array().unwrap().iter().filter(|problem| problem["kind"] == kind);
    found.map(|problem| format!("{} {}", problem["problem"], problem["next"])).collect()
}

fn warning(agent: &Agent, limit: &str) -> Option<String> {
    problems(agent, "limit").into_iter().find(|text| text.contains(&format!("`{limit}`")))
}

fn site_with(config: &str) -> Site {
    let site = Site::new();
    site.file("gossip.toml", config);
    site
}

#[test]
fn each_limit_has_gauges_and_a_row_in_the_manual() {
    let site = site_with("[extra]\nmemory = 64_000_000\n");
    let agent = site.start("a", &["--http=127.0.0.1:0", "--data-dir", &site.arg("data")]);
    agent.run(&["committee", "a"]).ok();
    agent.run(&["set", "--agreed", "key", "value"]).ok();
    agent.run(&["submit", "--can=x", "--text=x"]).ok();

    let manual = fs::read_to_string(crate::manual::root().join("docs/production.md")).unwrap();
    let page = agent.http_get("/metrics").body;
    for limit in agent.ask(&["status"])["limits"].as_array().unwrap() {
        let name = limit["name"].as_str().unwrap();
        assert!(manual.contains(&format!("`{name}`")), "{name}");
        assert!(page.contains(&format!("gossip_limit_max{{reason=\"{name}\"}} ")), "{name}");
    }
    for (name, used) in [("members", 1), ("agreed_keys", 1), ("agreed_bytes", 8), ("open_tasks", 1), ("inbox", 0)] {
        assert!(page.contains(&format!("gossip_limit_used{{reason=\"{name}\"}} {used}\n")), "{name}");
    }
}

#[test]
fn a_limit_is_a_warning_from_80_percent_until_there_is_room_again() {
    let site = site_with("[tasks]\nmax_delayed = 5\n");
    let agent = site.start("a", &[]);
    let mut last = Value::Null;
    for _ in 0..4 {
        assert_eq!(warning(&agent, "delayed_tasks"), None);
        last = agent.ask(&["submit", "--can=x", "--text=x", "--delay=1h"]);
    }
    assert!(warning(&agent, "delayed_tasks").unwrap().contains("tasks.max_delayed"));
    assert!(agent.run(&["status"]).ok().stdout.contains("delayed_tasks: 4 of 5 (80 %)"));
    agent.run(&["task", "cancel", last["task"].as_str().unwrap()]).ok();
    assert_eq!(warning(&agent, "delayed_tasks"), None);
}

#[test]
fn a_member_warns_of_copies_that_block_its_large_tasks() {
    let site = site_with("[tasks]\nmax_bytes = 2_000_000\n");
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["b"]);
    for _ in 0..4 {
        let submit = |a: &Agent| a.run_with_input(&["submit", "--can=x", "--delay=1h"], vec![b'x'; 70_000]);
        a.poll("room", |a| (submit(a).code == 0).then_some(()));
    }
    assert!(b.poll("the warning", |b| warning(b, "large_task_bytes")).contains("tasks.max_bytes"));
}

#[test]
fn the_failure_of_a_full_store_replaces_its_warning() {
    let site = site_with("[kv]\nmax_entries = 16\n");
    let agent = site.start("a", &[]);
    let keys: Value = (0..15).map(|number| (number.to_string(), "v")).collect();
    agent.run_with_input(&["import", "-"], keys.to_string()).ok();
    assert!(warning(&agent, "keys").is_some());
    agent.run(&["set", "last", "v"]).ok();
    assert_eq!((warning(&agent, "keys"), problems(&agent, "keys_full").len()), (None, 1));
}

#[test]
fn a_memory_budget_warns_before_it_refuses_keys() {
    let site = site_with("[extra]\nmemory = 2_000_000\n");
    let agent = site.start("a", &[]);
    let warns = |number: u32| {
        agent.set(&number.to_string(), &"v".repeat(30_000));
        warning(&agent, "key_bytes").is_some()
    };
    assert!((0..20).position(warns) > Some(2));
}

#[test]
fn connections_are_a_limit_too() {
    let site = Site::new();
    let agent = site.start("a", &["--http=127.0.0.1:0"]);
    let clients: Vec<_> = (0..52).map(|_| agent.connect()).collect();
    agent.poll("the warning", |agent| warning(agent, "http_connections"));
    drop(clients);
    agent.poll("its end", |agent| warning(agent, "http_connections").is_none().then_some(()));
}

#[test]
fn a_refused_reload_is_a_problem_until_one_succeeds() {
    let site = site_with("");
    let agent = site.start("a", &[]);
    site.file("gossip.toml", "mistake = 1");
    agent.run(&["reload"]).refused(2, &["mistake"]);
    site.file("gossip.toml", "");
    assert_eq!(problems(&agent, "reload").len(), 1);
    agent.run(&["reload"]).ok();
    assert_eq!(problems(&agent, "reload").len(), 0);
}

#[test]
fn nothing_is_confirmed_while_the_data_directory_is_gone() {
    let site = Site::new();
    let agent = site.start("a", &["--data-dir", &site.arg("data")]);
    fs::rename(site.path("data"), site.path("moved")).unwrap();
    agent.run(&["set", "k", "v"]).refused(1, &["nothing was written", "removed"]);
    fs::create_dir(site.path("data")).unwrap();
    assert_ne!(agent.run(&["submit", "--can=x", "--text=x"]).code, 0);
    assert!(problems(&agent, "disk")[0].contains("move it back"));

    fs::rename(site.path("moved"), site.path("data")).unwrap();
    agent.poll("the problem's end", |agent| problems(agent, "disk").is_empty().then_some(()));
    agent.run(&["set", "k", "v"]).ok();
    fs::remove_file(site.path("data/journal.log")).unwrap();
    agent.run(&["set", "k", "v"]).refused(1, &["journal.log"]);
}

#[test]
fn the_metric_of_joining_stays_while_status_blames_the_contact() {
    let site = site_with("[membership]\njoin_timeout = \"700ms\"\n");
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
    let contact = silent.local_addr().unwrap().to_string();
    let agent = site.start("a", &["--http=127.0.0.1:0", "--no-stream", "--join", &contact]);
    agent.poll("the problem", |agent| problems(agent, "contact").pop());
    assert!(agent.http_get("/metrics").body.contains("gossip_problems{reason=\"joining\"} 1\n"));
}
