//! CLI behaviour when the agent's key-value store is full.

use std::fs;

use serde_json::Value;

use crate::support::{Agent, Site, gossip};

const SMALL: &str = "preset = \"local\"\n[kv]\nmax_entries = 16\n";

fn entries(count: usize) -> String {
    (0..count).map(|number| (number.to_string(), "v")).collect::<Value>().to_string()
}

/// Starts `whole` with more keys than `small` holds, and then `small`.
fn start(site: &Site) -> [Agent; 2] {
    let whole = site.start("whole", &[]);
    whole.run_with_input(&["import", "-"], entries(40)).ok();
    site.file("gossip.toml", SMALL);
    let small = site.start("small", &["--join", whole.addr(), "--http=127.0.0.1:0"]);
    small.poll("refused keys", |small| small.run(&["status", "--json"]).stdout.contains("partial_view").then_some(()));
    [whole, small]
}

#[test]
fn a_partial_snapshot_says_so_and_replaces_a_file_only_by_force() {
    let site = Site::new();
    let [whole, small] = start(&site);
    let backup = site.arg("backup");
    whole.run(&["snapshot", "save", &backup]).ok();
    let before = fs::read(&backup).unwrap();
    for target in [backup.as_str(), "-"] {
        small.run(&["snapshot", "save", target]).refused(9, &["nothing was saved", "--force"]);
    }
    assert_eq!(fs::read(&backup).unwrap(), before);
    assert_eq!(small.http_get("/v1/snapshot").status, 503);

    let saved = small.run(&["snapshot", "save", &site.arg("new")]);
    assert!(saved.code == 9 && saved.stderr.contains("partial"), "{saved:?}");
    gossip(&["snapshot", "inspect", &site.arg("new")]).ok();
    small.run(&["snapshot", "save", &backup, "--force"]).ok();
    assert_eq!(gossip(&["--json", "snapshot", "inspect", &backup]).ok().json()["partial"], true);
}

#[test]
fn a_partial_export_needs_local() {
    let site = Site::new();
    let [whole, small] = start(&site);
    small.run(&["export"]).refused(9, &["nothing was exported", "--local"]);
    assert!(small.run(&["export", "--local"]).ok().stdout.len() < whole.run(&["export"]).ok().stdout.len());
}

#[test]
fn a_partial_replica_deletes_a_prefix_only_by_force() {
    let site = Site::new();
    let [whole, small] = start(&site);
    let keys = |agent: &Agent| agent.run(&["list"]).ok().stdout;
    let prefix = keys(&small)[..1].to_owned();

    small.run(&["delete", "--prefix", &prefix]).refused(9, &["has refused keys", "another member", "--force"]);
    assert!(keys(&small).starts_with(&prefix));

    // Deleting is how a full store frees space, so it must stay possible.
    assert_ne!(small.ask(&["delete", "--prefix", &prefix, "--force"])["deleted"], 0);
    whole.run(&["delete", "--prefix", &prefix]).ok();
}

#[test]
fn a_founding_is_not_advised_and_needs_force() {
    let site = Site::new();
    let [_whole, small] = start(&site);
    small.run(&["committee"]).refused(9, &["cannot tell"]);
    for command in
        [&["committee", "small"][..], &["committee", "--size=1"], &["submit", "--can=x", "--text=x", "--once"]]
    {
        small.run(command).refused(1, &["has refused keys", "another member"]);
    }
    assert_eq!(small.ask(&["committee", "small", "--force"])["mode"], "normal");
}

#[test]
fn status_shows_a_deleted_counter_that_waits_for_its_writer() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr()]);
    b.run(&["incr", "visits"]).ok();
    a.poll("the counter", |a| a.try_get("/v1/key?key=visits"));
    b.kill();
    a.run(&["delete", "visits"]).ok();
    let status = a.run(&["status"]).stdout;
    assert!(status.contains("deleted counters keep the room of 1 of") && status.contains("force-leave"), "{status}");
}

#[test]
fn status_shows_the_memory_of_expired_keys() {
    let site = Site::new();
    let a = site.start("a", &["--http", "127.0.0.1:0"]);
    let b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["b"]);
    b.kill();
    a.run(&["incr", "visits", "--expires", "1ms"]).ok();
    let bytes = a.poll("the expiry", |a| a.get("/v1/status")["expired_bytes"].as_u64().filter(|bytes| *bytes > 0));
    let status = a.run(&["status"]).stdout;
    assert!(status.contains(&format!("expired keys use {bytes} of 4194304 bytes")), "{status}");
    let metrics = a.http_get("/metrics").body;
    assert!(metrics.contains(&format!("gossip_kv_expired_bytes {bytes}\n")), "{metrics}");
}

#[test]
fn an_import_beyond_the_budget_names_the_budget() {
    let site = Site::new();
    site.file("gossip.toml", "[extra]\nmemory = 2_000_000\n");
    let agent = site.start("a", &[]);
    agent.run_with_input(&["import", "-"], entries(5000)).refused(1, &["nothing was imported", "raise extra.memory"]);
}
