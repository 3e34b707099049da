//! Catalogue of realistic size on eight agents: imported on one of them, then edited on three at the same time.
//!
//! `GOSSIP_CATALOGUE=file cargo test -p gossip-cli --test cli catalogue -- --nocapture` uses the catalogue in `file`, an
//! array of objects with a `name`, and shows the measurements.

use std::time::{Duration, Instant};

use crate::sized;
use crate::support::{Agent, Site};
use serde_json::{Map, Value, json};

const NAMES: [&str; 8] = ["a", "b", "c", "d", "e", "f", "g", "h"];
/// Indexes of the agents that edit.
const EDITORS: [usize; 3] = [0, 3, 7];
/// Number of keys that all editors write.
const CONTESTED: usize = 10;

/// Sizes of the 463 entries of a real catalogue, as compact JSON in bytes, from the smallest to the largest in steps of
/// a tenth. Its entries are tool servers with name, description, version, repository and packages.
const SIZES: [usize; 11] = [71, 228, 243, 255, 265, 280, 295, 310, 330, 384, 559];
const ENTRIES: usize = 463;
/// Sizes of additional entries that do not fit one datagram.
const LONG: [usize; 4] = [1_500, 2_200, 3_000, 20_000];

/// Returns the keys that an editor writes and those that it deletes. No other editor touches them.
fn own_keys(keys: &[String], editor: usize) -> (&[String], &[String]) {
    let edited = sized(6, 30);
    let count = edited + sized(2, 10);
    keys[editor * count..][..count].split_at(edited)
}

/// Returns an entry of about `size` bytes as compact JSON, some of its text not ASCII.
fn entry(number: usize, size: usize) -> Value {
    let name = format!("io.example.team-{}/server-{number}", number % 40);
    let repository = format!("https://example.com/team-{}/server-{number}", number % 40);
    let packages = json!([{ "kind": "npm", "name": format!("server-{number}"), "version": "0.1.0" }]);
    let mut entry = json!({ "name": name, "description": "", "version": "0.0.1", "repository": repository });
    if size > 200 {
        entry["packages"] = packages;
    }
    let words = "findet Wörter, reads tables and 表, answers questions about them; ".repeat(size / 60 + 1);
    let left = size.saturating_sub(entry.to_string().len());
    let end = (0..=left.min(words.len())).rev().find(|end| words.is_char_boundary(*end)).unwrap_or_default();
    entry["description"] = words[..end].into();
    entry
}

/// Returns a catalogue with the sizes of the real entries, and with the long ones.
fn generated() -> Value {
    let tenths = SIZES.len() - 1;
    let size = |number: usize| {
        let at = number * 37 % ENTRIES * tenths;
        let (tenth, rest) = (at / ENTRIES, at % ENTRIES);
        SIZES[tenth] + (SIZES[tenth + 1] - SIZES[tenth]) * rest / ENTRIES
    };
    let entries = (0..sized(50, ENTRIES)).map(|number| entry(number, size(number)));
    entries.chain(LONG.iter().enumerate().map(|(at, size)| entry(ENTRIES + at, *size))).collect()
}

fn catalogue() -> Value {
    match std::env::var_os("GOSSIP_CATALOGUE") {
        Some(file) => serde_json::from_str(&std::fs::read_to_string(file).unwrap()).unwrap(),
        None => generated(),
    }
}

fn eight(site: &Site) -> Vec<Agent> {
    let mut agents = vec![site.start(NAMES[0], &[])];
    for name in &NAMES[1..] {
        let contact = agents[0].addr().to_string();
        agents.push(site.start(name, &["--join", &contact]));
    }
    agents.iter().for_each(|agent| agent.wait_for_alive(&NAMES));
    agents
}

/// Returns the number of bytes that all agents have sent so far.
fn sent(agents: &[Agent]) -> u64 {
    agents.iter().map(|agent| agent.info()["stats"]["bytes_sent"].as_u64().unwrap()).sum()
}

fn export(agent: &Agent) -> Value {
    agent.run(&["export"]).ok().json()
}

/// Waits until all agents export the same, which `is_right` must accept. Returns the export and the time since `since`.
fn until_equal(agents: &[Agent], since: Instant, is_right: impl Fn(&Map<String, Value>) -> bool) -> (Value, Duration) {
    let export = agents[7].poll("that all export what was written", |last| {
        let fingerprint = |agent: &Agent| agent.info()["kv"]["fingerprint"].take();
        let newest = fingerprint(last);
        agents.iter().all(|agent| fingerprint(agent) == newest).then_some(())?;
        let expected = export(last);
        (is_right(expected.as_object()?) && agents[..7].iter().all(|agent| export(agent) == expected))
            .then_some(expected)
    });
    (export, since.elapsed())
}

/// Edits as one of the editors: writes its own keys and those that all editors write, and deletes others.
fn edit(agent: &Agent, site: &Site, keys: &[String], editor: usize) {
    let (edited, deleted) = own_keys(keys, editor);
    let contested = &keys[keys.len() - CONTESTED..];
    let edits: Map<String, Value> =
        edited.iter().chain(contested).map(|key| (key.clone(), edit_of(editor, key))).collect();
    let file = site.file(&format!("edits-{editor}.json"), Value::Object(edits).to_string());
    agent.run(&["import", &file]).ok();
    deleted.iter().for_each(|key| _ = agent.run(&["delete", key]).ok());
}

fn edit_of(editor: usize, key: &str) -> Value {
    json!({ "name": key, "version": format!("2.0.{editor}"), "description": "edited ".repeat(30) })
}

#[test]
fn what_one_imports_and_three_edit_at_the_same_time_is_the_same_on_eight() {
    let catalogue = catalogue();
    let entries = catalogue.as_array().unwrap();
    let keys: Vec<String> = entries.iter().map(|entry| entry["name"].as_str().unwrap().to_string()).collect();
    let bytes: usize = entries.iter().zip(&keys).map(|(entry, key)| entry.to_string().len() + key.len()).sum();
    let site = Site::new();
    let file = site.file("catalogue.json", catalogue.to_string());
    let agents = eight(&site);

    let (before, start) = (sent(&agents), Instant::now());
    agents[1].run(&["import", &file, "--key", "name"]).ok();
    let imported = start.elapsed();
    let expected: Value = keys.iter().cloned().zip(entries.iter().cloned()).collect::<Map<_, _>>().into();
    let (held, equal) = until_equal(&agents, start, |held| held.len() == keys.len());
    assert!(held == expected, "what is exported is not what was imported");
    println!(
        "{} entries, {bytes} bytes: imported after {imported:.2?}, the same on eight after {equal:.2?}, {} bytes sent by all",
        keys.len(),
        sent(&agents) - before,
    );

    let (before, start) = (sent(&agents), Instant::now());
    std::thread::scope(|scope| {
        for (editor, at) in EDITORS.iter().enumerate() {
            let (agents, site, keys) = (&agents, &site, &keys);
            scope.spawn(move || edit(&agents[*at], site, keys, editor));
        }
    });
    let edited = start.elapsed();
    let (held, equal) = until_equal(&agents, start, |held| {
        let own = |editor: usize| {
            let (edited, deleted) = own_keys(&keys, editor);
            edited.iter().all(|key| held.get(key) == Some(&edit_of(editor, key)))
                && deleted.iter().all(|key| !held.contains_key(key))
        };
        let contested = |key: &String| (0..EDITORS.len()).any(|editor| held.get(key) == Some(&edit_of(editor, key)));
        (0..EDITORS.len()).all(own) && keys[keys.len() - CONTESTED..].iter().all(contested)
    });
    let (edits, deletions) = own_keys(&keys, 0);
    let edits = edits.len();
    let deletions = deletions.len();
    println!(
        "3 x ({edits} edits, {CONTESTED} of the same keys, {deletions} deletions): done after {edited:.2?}, the same on eight after \
         {equal:.2?}, {} bytes sent by all",
        sent(&agents) - before,
    );
    assert_eq!(held.as_object().unwrap().len(), keys.len() - EDITORS.len() * deletions);
    let untouched = |key: &&String| held.get(*key) == expected.get(*key);
    assert_eq!(keys.iter().filter(untouched).count(), keys.len() - EDITORS.len() * (edits + deletions) - CONTESTED);
    for agent in &agents[1..] {
        assert_eq!(agents[0].ask(&["diff", &agent.name])["equal"], true, "{}", agent.name);
    }
}
