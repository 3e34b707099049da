//! Replays the committed inputs of every fuzz target, with any compiler.

use std::fs;
use std::path::{Path, PathBuf};

fn replay(target: &str, body: fn(&[u8])) {
    replay_some(target, |_| true, body);
}

/// Whether an input once crashed its target, or made it hang.
fn is_finding(input: &Path) -> bool {
    input.file_name().is_some_and(|name| name.to_string_lossy().starts_with("finding-"))
}

fn replay_some(target: &str, is_wanted: fn(&Path) -> bool, body: fn(&[u8])) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../corpus").join(target);
    let mut inputs: Vec<PathBuf> =
        fs::read_dir(folder).expect("the corpus").map(|entry| entry.expect("an entry").path()).collect();
    inputs.retain(|input| is_wanted(input));
    inputs.sort();
    assert!(!inputs.is_empty(), "the corpus of {target} is empty");
    for input in inputs {
        let bytes = fs::read(&input).expect("an input");
        let replayed = std::panic::catch_unwind(|| body(&bytes));
        assert!(replayed.is_ok(), "{}: see above", input.display());
    }
}

#[test]
fn committee_stands_its_corpus() {
    replay("committee", gossip_fuzz_bodies::committee);
}

#[cfg(feature = "agent")]
#[test]
fn config_stands_its_corpus() {
    replay("config", gossip_fuzz_bodies::config);
}

#[test]
fn crdt_stands_its_corpus() {
    replay("crdt", gossip_fuzz_bodies::crdt);
}

#[test]
fn decode_stands_its_corpus() {
    replay("decode", gossip_fuzz_bodies::decode);
}

#[test]
fn frames_stands_its_corpus() {
    replay("frames", gossip_fuzz_bodies::frames);
}

#[test]
fn identity_stands_its_corpus() {
    replay("identity", gossip_fuzz_bodies::identity);
}

#[test]
fn liar_stands_its_corpus() {
    replay("liar", gossip_fuzz_bodies::liar);
}

#[test]
fn member_stands_its_corpus_and_answers() {
    replay("member", |input| assert!(gossip_fuzz_bodies::member(input) > 0));
}

#[test]
fn node_stands_its_corpus_and_does_the_same_twice() {
    replay("node", |input| assert_eq!(gossip_fuzz_bodies::node(input), gossip_fuzz_bodies::node(input)));
}

#[test]
fn reconcile_stands_its_corpus() {
    replay("reconcile", gossip_fuzz_bodies::reconcile);
}

#[test]
fn restore_stands_its_corpus() {
    replay("restore", gossip_fuzz_bodies::restore);
}

#[test]
fn scenario_stands_its_corpus() {
    replay("scenario", gossip_fuzz_bodies::scenario);
}

#[test]
fn sealed_stands_its_corpus() {
    replay("sealed", gossip_fuzz_bodies::sealed);
}

#[test]
fn seats_stands_its_corpus_and_decides() {
    replay("seats", |input| assert!(gossip_fuzz_bodies::seats(input) > 0));
}

#[test]
fn secrets_stands_its_corpus() {
    replay("secrets", gossip_fuzz_bodies::secrets);
}

#[test]
fn tasks_stands_its_corpus_and_starts_some() {
    replay_some("tasks", |input| !is_finding(input), |input| assert!(gossip_fuzz_bodies::tasks(input) > 0));
}

#[test]
fn tasks_stands_its_findings() {
    replay_some("tasks", is_finding, |input| _ = gossip_fuzz_bodies::tasks(input));
}
