//! `gossip snapshot`: a backup under load, the loss of all disks, and files that are refused.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

use serde_json::json;

use crate::support::{Agent, Site, gossip};

/// Starts three agents with data directories and a declared committee.
fn cluster(site: &Site) -> [Agent; 3] {
    let start = |name: &str, more: &[&str]| {
        site.start(name, &[&["--data-dir", &site.arg(&format!("{name}.data")), "--committee", "a,b,c"], more].concat())
    };
    let a = start("a", &[]);
    let [b, c] = ["b", "c"].map(|name| start(name, &["--join", a.addr()]));
    a.poll("the founding", |a| (a.run(&["set", "--agreed", "first", "1"]).code == 0).then_some(()));
    [a, b, c]
}

fn token(agent: &Agent) -> u64 {
    agent.run(&["lock", "l", "--", "sh", "-c", "echo $GOSSIP_LOCK_TOKEN"]).ok().stdout.trim().parse().unwrap()
}

#[test]
fn writes_that_were_answered_before_a_save_outlast_all_data_directories() {
    let site = Site::new();
    let file = site.arg("backup");
    let agents = cluster(&site);
    let written = AtomicU64::new(0);
    let is_saved = AtomicBool::new(false);
    let answered = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_saved.load(SeqCst) {
                let key = format!("k{}", written.load(SeqCst));
                agents[1].run(&["set", &key, "shared"]).ok();
                agents[1].run(&["set", "--agreed", &key, "agreed"]).ok();
                written.fetch_add(1, SeqCst);
            }
        });
        let answered = agents[1].poll("some writes", |_| Some(written.load(SeqCst)).filter(|count| *count >= 5));
        let saved = agents[1].run(&["snapshot", "save", &file]);
        is_saved.store(true, SeqCst);
        assert_eq!(saved.ok().stderr, "");
        answered
    });
    let last_token = token(&agents[0]);
    assert_eq!(fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let shown = gossip(&["--json", "snapshot", "inspect", &file]).ok().json();
    assert_eq!((&shown["saved_by"], &shown["confirmed"]), (&json!("b"), &json!(true)));
    agents.into_iter().for_each(Agent::kill);

    let site_after = Site::new();
    let [a, _b, c] = cluster(&site_after);
    assert_eq!(a.ask(&["snapshot", "restore", &file])["seats"], json!(["a", "b", "c"]));
    for number in 0..answered {
        let key = format!("k{number}");
        assert_eq!(c.ask(&["get", "--agreed", &key])["value"], "agreed");
        assert_eq!(c.ask(&["get", &key])["value"], "shared");
    }
    assert!(token(&c) > last_token);
    for list in [&["export"][..], &["list"], &["list", "--agreed"]] {
        assert!(!c.run(list).ok().stdout.contains("_committee"), "{list:?}");
    }
}

#[test]
fn a_damaged_file_is_refused_and_changes_nothing() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["set", "k", "saved"]).ok();
    let whole = agent.run(&["snapshot", "save", "-"]).ok().bytes;
    agent.run(&["set", "k", "later"]).ok();

    let mut flipped = whole.clone();
    flipped[whole.len() / 2] ^= 1;
    let cut = whole[..whole.len() - 1].to_vec();
    let export = agent.run(&["export"]).ok().bytes;
    for (bytes, word) in [(flipped, "checksum"), (cut, "should have"), (export, "gossip import")] {
        let file = site.file("bad", bytes);
        gossip(&["snapshot", "inspect", &file]).refused(2, &[&file, word]);
        agent.run(&["snapshot", "restore", &file]).refused(2, &[word, "nothing was restored"]);
    }
    assert_eq!(agent.ask(&["get", "k"])["value"], "later");

    agent.run_with_input(&["snapshot", "restore", "-"], whole).ok();
    assert_eq!(agent.ask(&["get", "k"])["value"], "saved");
}
