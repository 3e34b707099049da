//! Replays the committed inputs of every fuzz target, with any compiler.

use std::panic::catch_unwind;

/// Selects the size of a test: `small` by default, or `full` if `GOSSIP_FULL` or `GOSSIP_LONG` is set.
fn sized<T>(small: T, full: T) -> T {
    if ["GOSSIP_FULL", "GOSSIP_LONG"].iter().any(|name| std::env::var_os(name).is_some()) { full } else { small }
}

/// Whether libFuzzer named this input by its hash. Regressions and seeds have descriptive names.
fn is_generated(name: &str) -> bool {
    name.len() == 40 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
}

fn replay(target: &str, body: fn(&[u8])) {
    replay_sample(target, 1, body);
}

/// Replays every named input, and one in `stride` of the generated ones. At full size it replays all inputs.
fn replay_sample(target: &str, stride: usize, body: fn(&[u8])) {
    let inputs = gossip_fuzz_bodies::corpus(target).expect("the corpus");
    assert!(!inputs.is_empty(), "the corpus of {target} is empty");

    let named = inputs.iter().filter(|(name, _)| !is_generated(name));
    let generated = inputs.iter().filter(|(name, _)| is_generated(name)).step_by(sized(stride, 1));
    let failed = named.chain(generated).filter(|(_, bytes)| catch_unwind(|| body(bytes)).is_err());
    let names: Vec<_> = failed.map(|(name, _)| name).collect();
    assert!(names.is_empty(), "{names:?} failed: see above. `fuzz/unpack.sh {target}` writes them to fuzz/found");
}

#[test]
fn access_stands_its_corpus() {
    replay("access", gossip_fuzz_bodies::access);
}

#[test]
fn aggregates_stands_its_corpus() {
    replay_sample("aggregates", 8, gossip_fuzz_bodies::aggregates);
}

#[test]
fn backup_stands_its_corpus() {
    replay("backup", gossip_fuzz_bodies::backup);
}

#[test]
fn committee_stands_its_corpus() {
    replay("committee", gossip_fuzz_bodies::committee);
}

#[cfg(unix)]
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

#[cfg(unix)]
#[test]
fn files_stands_its_corpus() {
    replay_sample("files", 16, gossip_fuzz_bodies::files);
}

#[test]
fn frames_stands_its_corpus() {
    replay("frames", gossip_fuzz_bodies::frames);
}

#[test]
fn http_stands_its_corpus() {
    replay("http", gossip_fuzz_bodies::http);
}

#[test]
fn each_route_has_an_input() {
    let inputs = gossip_fuzz_bodies::corpus("http").expect("the corpus");
    for route in 0..gossip_api::current::ROUTES.len() as u8 {
        let is_seed = |(name, bytes): &(String, Vec<u8>)| name.starts_with("route-") && bytes.starts_with(&[route]);
        assert!(inputs.iter().any(is_seed), "add `route-NAME {route:02x}` and a request to fuzz/corpus/http.hex");
    }
}

#[test]
fn identity_stands_its_corpus() {
    replay("identity", gossip_fuzz_bodies::identity);
}

#[test]
fn imports_stands_its_corpus() {
    replay("imports", gossip_fuzz_bodies::imports);
}

#[test]
fn invite_stands_its_corpus() {
    replay("invite", gossip_fuzz_bodies::invite);
}

#[test]
fn liar_stands_its_corpus() {
    replay_sample("liar", 32, gossip_fuzz_bodies::liar);
}

#[test]
fn member_stands_its_corpus() {
    replay_sample("member", 32, gossip_fuzz_bodies::member);
}

#[test]
fn node_stands_its_corpus_and_does_the_same_twice() {
    replay_sample("node", 32, |input| assert_eq!(gossip_fuzz_bodies::node(input), gossip_fuzz_bodies::node(input)));
}

#[test]
fn payloads_stands_its_corpus() {
    replay_sample("payloads", 8, gossip_fuzz_bodies::payloads);
}

#[test]
fn plain_stands_its_corpus() {
    replay_sample("plain", 3, gossip_fuzz_bodies::plain);
}

#[test]
fn queries_stands_its_corpus() {
    replay_sample("queries", 8, gossip_fuzz_bodies::queries);
}

#[test]
fn reconcile_stands_its_corpus() {
    replay("reconcile", gossip_fuzz_bodies::reconcile);
}

#[test]
fn restore_stands_its_corpus() {
    replay_sample("restore", 4, gossip_fuzz_bodies::restore);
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
    replay_sample("seats", 32, |input| assert!(gossip_fuzz_bodies::seats(input) > 0));
}

#[test]
fn secrets_stands_its_corpus() {
    replay("secrets", gossip_fuzz_bodies::secrets);
}

#[test]
fn stored_stands_its_corpus() {
    replay("stored", gossip_fuzz_bodies::stored);
}

#[test]
fn tasks_stands_its_corpus() {
    replay_sample("tasks", 16, gossip_fuzz_bodies::tasks);
}
