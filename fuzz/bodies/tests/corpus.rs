//! Replays the committed inputs of every fuzz target, with any compiler.

use std::collections::BTreeSet;
use std::panic::catch_unwind;

use gossip_core::internal::wire::tag;
use gossip_fuzz_bodies::Reached;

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
fn each_target_has_a_row_of_flags_whose_limit_covers_its_corpus() {
    let programs = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../targets")).expect("the targets");
    let names = programs.map(|entry| entry.expect("a target").file_name().into_string().expect("an ASCII name"));
    let targets: BTreeSet<String> = names.filter_map(|name| Some(name.strip_suffix(".rs")?.to_owned())).collect();

    let table = include_str!("../../targets.txt").lines().filter(|line| !line.starts_with('#'));
    let rows: Vec<(&str, &str)> = table.filter_map(|line| line.split_once(' ')).collect();
    assert!(rows.iter().map(|(target, _)| target).eq(&targets), "fuzz/targets.txt must list {targets:?}");

    for (target, flags) in rows {
        let limit = flags.split(' ').find_map(|flag| flag.strip_prefix("-max_len=")?.parse().ok());
        for (name, bytes) in gossip_fuzz_bodies::corpus(target).expect("the corpus") {
            assert!(Some(bytes.len()) <= limit, "{name} has {} bytes: raise -max_len of {target}", bytes.len());
        }
    }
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
fn cluster_stands_its_corpus() {
    replay_sample("cluster", 24, gossip_fuzz_bodies::cluster);
}

/// Replays the inputs of `forged` that are chosen by their place and name.
fn replay_forged(is_chosen: impl Fn(usize, &str) -> bool) -> Vec<(String, Reached)> {
    let inputs = gossip_fuzz_bodies::corpus("forged").expect("the corpus");
    let chosen = inputs.into_iter().enumerate().filter(|(place, (name, _))| is_chosen(*place, name));
    let replay = |(name, bytes): (String, Vec<u8>)| match catch_unwind(|| gossip_fuzz_bodies::forged(&bytes)) {
        Ok(reached) => (name, reached),
        Err(_) => panic!("{name} failed: see above. `fuzz/unpack.sh forged` writes it to fuzz/found"),
    };
    chosen.map(|(_, input)| replay(input)).collect()
}

/// Returns the name and the value of each tag to which the core's dispatch table assigns a handler.
fn dispatched_tags() -> Vec<(&'static str, u8)> {
    let dispatch = include_str!("../../../gossip-core/src/node/dispatch.rs");
    let table = dispatch.split("const fn lookup").nth(1).and_then(|rest| rest.split("\n}").next()).expect("the table");
    let patterns = table.lines().filter_map(|line| Some(line.split_once(" => ")?.0));
    let names: BTreeSet<&str> = patterns.flat_map(str::split_whitespace).collect();

    let wire = include_str!("../../../gossip-core/src/wire/mod.rs");
    let constants = wire.lines().filter_map(|line| line.trim().strip_prefix("pub const ")?.split_once(": u8 = "));
    let tags = constants.filter(|(name, _)| names.contains(name));
    tags.map(|(name, value)| (name, value.trim_end_matches(';').parse().expect("a number"))).collect()
}

#[test]
fn forged_seeds_reach_every_arm_of_the_dispatch_table() {
    let seeds = replay_forged(|_, name| !is_generated(name) && !name.starts_with("sweep-"));
    let tags = dispatched_tags();
    assert!(tags.contains(&("PING", tag::PING)) && tags.contains(&("KV_INQUIRY", tag::KV_INQUIRY)), "{tags:?}");

    let is_reached = |tag| seeds.iter().any(|(_, it)| it.genuine.contains(tag) || it.forged.contains(tag));
    let missed: Vec<_> = tags.iter().filter(|(_, tag)| !is_reached(tag)).collect();
    assert!(missed.is_empty(), "add a seed to fuzz/corpus/forged.hex in which a member accepts {missed:?}");
}

#[test]
fn forged_seeds_make_members_send_what_their_names_say() {
    for (seed, tag) in [
        ("flow-control", tag::FLOW_REPORT),
        ("large-keys", tag::KV_FETCH),
        ("payloads-streams", tag::BODY_SPAN),
        ("relays", tag::RELAYED),
        ("rewritten-keys", tag::KV_DOUBTING),
        ("storeless", tag::KV_ABSENT),
    ] {
        let replayed = replay_forged(|_, name| name == seed);
        assert!(replayed.iter().any(|(_, it)| it.genuine.contains(&tag)), "no member sends the tag {tag} in {seed}");
    }
}

#[test]
fn forged_stands_its_sweeps_and_generated_inputs() {
    let stride = |name: &str| if is_generated(name) { sized(64, 1) } else { sized(8, 1) };
    let is_sampled = |name: &str| is_generated(name) || name.starts_with("sweep-");
    assert!(!replay_forged(|place, name| is_sampled(name) && place % stride(name) == 0).is_empty());
}

#[test]
fn collections_stands_its_corpus() {
    replay("collections", gossip_fuzz_bodies::collections);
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

#[cfg(unix)]
#[test]
fn handlers_stands_its_corpus() {
    replay_sample("handlers", 32, gossip_fuzz_bodies::handlers);
}

#[test]
fn hints_stands_its_corpus() {
    replay("hints", gossip_fuzz_bodies::hints);
}

#[test]
fn histories_stands_its_corpus() {
    replay_sample("histories", 16, gossip_fuzz_bodies::histories);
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
fn replicas_stands_its_corpus() {
    replay("replicas", gossip_fuzz_bodies::replicas);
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
fn secure_stands_its_corpus() {
    replay_sample("secure", 48, gossip_fuzz_bodies::secure);
}

#[test]
fn soak_stands_its_findings_and_a_sample_of_its_seeds() {
    let inputs = gossip_fuzz_bodies::corpus("soak").expect("the corpus");
    for (place, (name, bytes)) in inputs.iter().enumerate() {
        let is_chosen = name.starts_with("finding-") || place % sized(24, 1) == 0 && sized(!is_generated(name), true);
        assert!(!is_chosen || catch_unwind(|| gossip_fuzz_bodies::soak(bytes)).is_ok(), "{name} failed: see above");
    }
}

#[test]
fn stored_stands_its_corpus() {
    replay("stored", gossip_fuzz_bodies::stored);
}

#[test]
fn tasks_stands_its_corpus() {
    replay_sample("tasks", 16, gossip_fuzz_bodies::tasks);
}

#[test]
fn units_stands_its_corpus() {
    replay("units", gossip_fuzz_bodies::units);
}
