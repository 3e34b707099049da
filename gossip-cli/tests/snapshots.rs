//! `gossip snapshot`: a backup under load, the loss of all disks, and files that are refused.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::sized;
use crate::support::client::Client;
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
        let answered =
            agents[1].poll("some writes", |_| Some(written.load(SeqCst)).filter(|count| *count >= sized(2, 5)));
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
    a.run(&["snapshot", "restore", &file]).refused(1, &["nothing was restored", "has a quorum", "--force"]);
    a.run(&["get", "k0"]).refused(1, &[]);
    assert_eq!(a.ask(&["snapshot", "restore", &file, "--force"])["seats"], json!(["a", "b", "c"]));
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

/// Writes a key with 100 bytes.
fn put(client: &mut Client, route: &str, key: &str) {
    let (status, answer) =
        client.send("PUT", route, &json!({ "key": key, "value": "x".repeat(100) }).to_string()).unwrap();
    assert_eq!(status, 200, "{answer}");
}

#[test]
#[ignore = "measures, so it needs the release binary"]
fn figures_for_a_save_of_many_agreed_keys() {
    const KEYS: u64 = 100_000;
    const AGREED: &str = "/v1/committee/key";
    let site = Site::new();
    let file = site.arg("backup");
    let agents = cluster(&site);
    let connect = || Client::new(&site.path("a.sock")).unwrap();
    std::thread::scope(|scope| {
        for first in 0..100 {
            let mut client = connect();
            scope
                .spawn(move || (first..KEYS).step_by(100).for_each(|key| put(&mut client, AGREED, &format!("k{key}"))));
        }
    });

    let is_saved = AtomicBool::new(false);
    let longest_write = &|route: &str| {
        let mut client = connect();
        let mut longest = Duration::ZERO;
        while !is_saved.load(SeqCst) {
            let began = Instant::now();
            put(&mut client, route, "first");
            longest = longest.max(began.elapsed());
        }
        longest
    };
    std::thread::scope(|scope| {
        let writers = [AGREED, "/v1/key"].map(|route| (route, scope.spawn(move || longest_write(route))));
        let began = Instant::now();
        let saves = [(); 5].map(|()| agents[0].run(&["snapshot", "save", &file]));
        is_saved.store(true, SeqCst);
        println!("a save takes {:?}:\n{}", began.elapsed() / 5, saves.map(|save| save.ok().stdout)[4]);
        for (route, writer) in writers {
            println!("the longest write to {route} takes {:?}", writer.join().unwrap());
        }
    });
    let last_token = token(&agents[1]);
    agents.into_iter().for_each(Agent::kill);

    let site_after = Site::new();
    let [a, _b, c] = cluster(&site_after);
    let began = Instant::now();
    a.run(&["snapshot", "restore", &file, "--force"]).ok();
    println!("the restore takes {:?}", began.elapsed());
    assert_eq!(c.run(&["list", "--agreed", "k"]).ok().stdout.lines().count() as u64, KEYS);
    assert!(token(&c) > last_token);
}

#[test]
fn a_truncated_backup_is_replaced_only_by_one_with_keys() {
    let site = Site::new();
    let [full, empty] = ["full", "empty"].map(|name| site.start(name, &[]));
    let file = site.arg("backup");
    full.set("k", "v");
    full.run(&["snapshot", "save", &file]).ok();
    let mut truncated = fs::read(&file).unwrap();
    truncated.pop();
    fs::write(&file, &truncated).unwrap();

    empty.run(&["snapshot", "save", &file]).refused(1, &["unreadable", "--force"]);
    assert_eq!(fs::read(&file).unwrap(), truncated);

    full.run(&["snapshot", "save", &file]).ok();
    full.run(&["snapshot", "inspect", &file]).ok();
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
    agent.run(&["snapshot", "save", &site.arg("gossip.toml")]).refused(2, &["is no snapshot"]);

    agent.run_with_input(&["snapshot", "restore", "-"], whole).ok();
    assert_eq!(agent.ask(&["get", "k"])["value"], "saved");
}

#[test]
fn a_backup_loses_all_of_its_shared_or_agreed_keys_only_by_force() {
    let site = Site::new();
    let file = site.arg("backup");
    let save = ["snapshot", "save", &file];
    let force = ["snapshot", "save", &file, "--force"];
    let agent = site.start("a", &["--data-dir", &site.arg("data")]);
    agent.run(&["committee", "a"]).ok();
    for key in ["one", "two"] {
        agent.set(key, "x");
        agent.run(&["set", "--agreed", key, "x"]).ok();
    }
    agent.run(&save).ok();

    for (kind, delete) in [("shared", &["delete"][..]), ("agreed", &["delete", "--agreed"])] {
        agent.run(&[delete, &["one"]].concat()).ok();
        agent.run(&save).ok();
        let before = fs::read(&file).unwrap();

        agent.run(&[delete, &["two"]].concat()).ok();
        agent.run(&save).refused(1, &["nothing was saved", &format!("has {kind} keys"), "--force"]);
        assert_eq!(fs::read(&file).unwrap(), before);
        agent.run(&force).ok();
    }
    agent.run(&save).ok();
}
