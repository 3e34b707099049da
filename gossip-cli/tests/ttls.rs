//! No command drops a key's TTL unless it replaces the whole key or is told to.

use serde_json::json;

use crate::support::{Agent, Site};

/// Returns the remaining TTL of an existing key, in milliseconds.
#[track_caller]
fn ttl(agent: &Agent, key: &str) -> Option<u64> {
    agent.get(&format!("/v1/key?key={key}"))["expires_ms"].as_u64()
}

#[test]
fn each_typed_update_of_an_expiring_key_needs_expires() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    for (create, update) in [
        ("incr counter", "incr counter"),
        ("add set x y", "remove set x"),
        ("set high 1 --type=max", "set high 2 --type=max"),
        ("set map v --field=f", "set map v --field=g"),
        ("set map v --field=f", "delete map --field=f"),
    ] {
        let run = |command: &str| agent.run(&command.split(' ').collect::<Vec<_>>());
        let key = update.split(' ').nth(1).unwrap();
        run(&format!("{create} --expires=1h")).ok();

        run(update).refused(1, &["nothing was written", "TTL", "--expires", "never"]);
        assert!(ttl(&agent, key).is_some(), "{update}");
        run(&format!("{update} --expires=never")).ok();
        assert_eq!(ttl(&agent, key), None, "{update}");
    }
}

#[test]
fn an_ephemeral_key_and_a_picked_sibling_need_expires_too() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["incr", "jobs", "--own", "--expires=run"]).ok();
    agent.run(&["incr", "jobs", "--own"]).refused(1, &["TTL", "`run`"]);

    let version = agent.run(&["set", "lease", "v", "--expires=1h"]).ok().stdout;
    agent.run(&["resolve", "lease", "--pick", version.trim()]).refused(1, &["TTL"]);
    agent.run(&["resolve", "lease", "--pick", version.trim(), "--expires=1h"]).ok();
}

#[test]
fn an_import_or_a_restore_replaces_the_ttl_of_a_typed_key() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["incr", "n"]).ok();
    let exported = site.file("keys.json", agent.run(&["export"]).ok().stdout);
    let snapshot = site.arg("backup");
    agent.run(&["snapshot", "save", &snapshot]).ok();

    for replace in [&["import", &exported][..], &["snapshot", "restore", &snapshot]] {
        agent.run(&["incr", "n", "--expires=1h"]).ok();
        agent.run(replace).ok();
        assert_eq!(ttl(&agent, "n"), None, "{replace:?}");
    }
}

#[test]
fn an_export_carries_deadlines_unless_the_import_overrides_them() {
    let site = Site::new();
    let (source, target) = (site.start("a", &[]), site.start("b", &[]));
    source.run(&["set", "lease", "v", "--expires=1h"]).ok();
    source.run(&["incr", "quota", "--expires=1h"]).ok();
    source.set("stays", "v");
    let exported = site.file("keys.json", source.run(&["export"]).ok().stdout);

    for (options, minutes) in [(&[][..], Some(60)), (&["--expires=10m"], Some(10)), (&["--expires=never"], None)] {
        target.run(&[&["import", &exported], options].concat()).ok();
        for key in ["lease", "quota"] {
            let nearest_ten = ttl(&target, key).map(|ms| (ms + 300_000) / 600_000 * 10);
            assert_eq!(nearest_ten, minutes, "{key} with {options:?}");
        }
        assert_eq!(ttl(&target, "stays").is_some(), minutes == Some(10));
    }
    assert_eq!(target.run(&["get", "lease"]).ok().stdout, "v\n");
}

#[test]
fn an_import_reports_an_expired_entry_and_leaves_its_key_alone() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.set("lease", "current");
    let file =
        json!({ "lease": { "$gossip": { "type": "register", "value": "old", "expires_at": 1000 } } }).to_string();

    let said = agent.run_with_input(&["import", "-"], &file).ok().stderr;
    assert!(said.contains("1 key was left out") && said.contains("\"lease\" has expired"), "{said}");
    assert_eq!(agent.run(&["get", "lease"]).ok().stdout, "current\n");

    agent.run_with_input(&["import", "-", "--expires=never"], &file).ok();
    assert_eq!(agent.run(&["get", "lease"]).ok().stdout, "old\n");
}

#[test]
fn a_deadline_for_a_missing_entry_is_refused() {
    let site = Site::new();
    let agent = site.start("a", &["--http=127.0.0.1:0"]);
    let answer = agent.http_json("POST", "/v1/keys", &json!({ "entries": [["k", "v"]], "expires_at": { "K": 1 } }));
    assert!(answer.status == 400 && answer.body.contains("expires_at"), "{answer:?}");
    assert_eq!(agent.try_get("/v1/key?key=k"), None);
}
