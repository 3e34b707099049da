//! Data folders of released versions open without a loss.
//!
//! `upgrade/VERSION/` has two data folders of agents of that version, one killed and one stopped, and the keys that
//! each agent listed before. `cargo test -p gossip-cli --test cli upgrade -- --ignored` writes the folders of a new
//! release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::support::{Agent, Site};
use serde_json::{Value, json};

fn fixtures() -> PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "tests", "upgrade"].iter().collect()
}

fn start(site: &Site) -> Agent {
    site.start("a", &["--data-dir", &site.arg("data")])
}

fn stop(mut agent: Agent) {
    agent.signal(rustix::process::Signal::TERM);
    assert_eq!(agent.ended(), 0);
}

fn tar(args: &[&str], archive: &Path, folder: &Path) {
    let status = Command::new("tar").args(args).arg(archive).arg("-C").arg(folder).arg("data").status();
    assert!(status.expect("tar is installed").success());
}

/// Returns all keys of an agent, and its number of tombstones.
fn held(agent: &Agent) -> Value {
    json!({ "entries": agent.ask(&["list"])["entries"], "tombstones": agent.ask(&["info"])["kv"]["tombstones"] })
}

/// Compares the keys of an agent with those that another version listed. New fields are allowed, and so is a difference
/// of less than a minute in the time that a key has left.
#[track_caller]
fn assert_same(now: &Value, before: &Value) {
    assert_eq!(now["tombstones"], before["tombstones"]);
    let [now, before] = [now, before].map(|held| held["entries"].as_array().expect("a list of keys"));
    let keys = |entries: &[Value]| entries.iter().map(|entry| entry["key"].to_string()).collect::<Vec<_>>();
    assert_eq!(keys(now), keys(before));
    for (now, before) in now.iter().zip(before) {
        for (field, value) in before.as_object().expect("a key") {
            let same = match value.as_u64().filter(|_| field == "expires_ms") {
                Some(left) => now[field].as_u64().is_some_and(|now| now.abs_diff(left) < 60_000),
                None => now[field] == *value,
            };
            assert!(same, "{field} differs: {now}, before: {before}");
        }
    }
}

#[test]
fn a_released_data_folder_opens_with_every_key() {
    let versions = fs::read_dir(fixtures()).unwrap().map(|version| version.unwrap().path());
    for fixture in versions.flat_map(|version| ["killed", "stopped"].map(|end| version.join(end))) {
        println!("{}", fixture.display());
        let site = Site::unlabelled();
        tar(&["--no-same-owner", "-xzf"], &fixture.with_extension("tar.gz"), site.folder.path());
        let before = serde_json::from_slice(&fs::read(fixture.with_extension("json")).unwrap()).unwrap();
        let agent = start(&site);
        assert_same(&held(&agent), &before);
        stop(agent);
        // The files that this version has written hold the same keys.
        let agent = start(&site);
        assert_same(&held(&agent), &before);
        agent.run(&["set", "early/text", "new"]).ok();
        assert_eq!(agent.run(&["get", "early/text"]).ok().stdout, "new\n");
    }
}

/// Writes values of all types under keys with this prefix, and deletes some of them.
fn fill(agent: &Agent, prefix: &str) {
    let commands: [&[&str]; 19] = [
        &["set", "text", "grüße\n"],
        &["set", "empty", ""],
        &["set", "json", "{\"a\": 1.50}"],
        &["set", "expires", "v", "--expires", "24h"],
        &["set", "deleted", "v"],
        &["delete", "deleted"],
        &["incr", "counter", "-5"],
        &["add", "set", "a", "b", "c"],
        &["remove", "set", "b"],
        &["add", "strict-set", "a", "b", "--type", "strict-set"],
        &["remove", "strict-set", "a", "--type", "strict-set"],
        &["set", "flag", "true", "--type", "flag"],
        &["set", "strict-flag", "false", "--type", "strict-flag"],
        &["set", "max", "7", "--type", "max"],
        &["set", "min", "-7", "--type", "min"],
        &["set", "sketch", "1000", "--type", "sketch"],
        &["incr", "map", "2", "--field", "f", "--field", "g"],
        &["set", "--own", "port", "80"],
        &["set", "last", "v"],
    ];
    for command in commands {
        let mut command: Vec<_> = command.iter().map(ToString::to_string).collect();
        let key = usize::from(command[1] == "--own") + 1;
        command[key].insert_str(0, prefix);
        agent.run(&command.iter().map(String::as_str).collect::<Vec<_>>()).ok();
    }
}

#[test]
#[ignore = "writes the data folders of this version"]
fn write() {
    let folder = fixtures().join(env!("CARGO_PKG_VERSION"));
    fs::create_dir_all(&folder).unwrap();
    for end in ["killed", "stopped"] {
        let site = Site::unlabelled();
        let (a, b) = (start(&site), site.start("b", &[]));
        let id = b.ready["id"].as_str().unwrap().to_string();
        a.run(&["set", "siblings", "of a"]).ok();
        b.run(&["set", "siblings", "of b"]).ok();
        b.run(&["set", "--own", "port", "80"]).ok();
        a.run(&["join", b.addr()]).ok();
        a.wait("what b wrote", |agent| (agent.run(&["get", "@b/port"]).code == 0).then_some(()));
        // An agent that opens the folder later must not look for this member, which no longer exists.
        b.run(&["leave"]).ok();
        a.wait("b gone", |agent| (agent.status_of("b")? == "left").then_some(()));

        let has = |key: &[u8]| fs::read(site.path("data/state.bin")).unwrap().windows(key.len()).any(|at| at == key);
        fill(&a, "early/");
        a.poll("a snapshot", |_| has(b"early/last").then_some(()));
        fill(&a, "late/");
        // A restarted agent shows the member's id, because names of members that have left are not kept.
        let keys = format!("{:#}\n", held(&a)).replace("@b/", &format!("@{id}/"));
        fs::write(folder.join(end).with_extension("json"), keys).unwrap();
        match end {
            "killed" => {
                a.kill();
                assert!(!has(b"late/last"), "the journal alone must have the last keys: run it again");
            }
            _ => stop(a),
        }
        tar(&["-czf"], &folder.join(end).with_extension("tar.gz"), site.folder.path());
    }
}
