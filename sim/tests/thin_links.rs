//! A member on a low-bandwidth link receives its data once, at close to the link's rate, and keeps its locks.

use gossip_sim::weather::judge;
use gossip_sim::{Scenario, run};

/// Runs a scenario with and without streams. A lost lock or an unanswered call ends a run with an error.
fn assert_keeps_promises(text: &str, overrides: &[(&str, &str)]) {
    for stream in ["true", "false"] {
        let mut scenario = Scenario::parse(text, "t.toml").unwrap();
        scenario.set_all(overrides.iter().copied().chain([("network.stream", stream)])).unwrap();
        let report = run(&scenario, 1, &mut |_| ()).unwrap();
        assert!(report.metrics["member.probe_s"].is_some(), "{report:?}");
        let bytes = judge(&scenario, &report).into_iter().find(|bound| bound.metric == "thin.bytes");
        assert!(bytes.is_none_or(|bound| bound.holds()), "stream = {stream}: {bytes:?}");
    }
}

#[test]
fn a_thin_member_gets_its_first_lock() {
    assert_keeps_promises(include_str!("../scenarios/thin/first-lock.toml"), &[]);
}

#[test]
fn a_thin_follower_keeps_its_locks_beside_agreed_writes() {
    // The writes last for 15 s, which is longer than a lease.
    let small = [("event.1.lock.lasts", "30s"), ("event.3.agreed.times", "240")];
    assert_keeps_promises(include_str!("../scenarios/thin/thin-follower.toml"), crate::sized(&small[..], &[]));
}

#[test]
fn five_writers_on_thin_uplinks_keep_their_locks() {
    assert_keeps_promises(include_str!("../scenarios/thin/five-writers.toml"), &[]);
}

/// Needless repeats would take a third of the leader's uplink, and the others would fall behind by a lease.
#[test]
fn five_writers_keep_their_locks_while_datagrams_wait_in_their_uplinks() {
    let mut scenario = Scenario::parse(include_str!("../scenarios/thin/five-writers.toml"), "t.toml").unwrap();
    scenario.set("network.stream", "false").unwrap();
    for seed in crate::sized(vec![17], vec![17, 18, 21]) {
        assert_eq!(run(&scenario, seed, &mut |_| ()).err().map(|error| error.to_string()), None);
    }
}

/// Checks all bounds of a run in which n3 has 256 kbit/s, with a short and a long buffer.
fn assert_holds(settings: &str, events: &[(u64, &str)]) {
    for buffer in ["50ms", "2s"] {
        let mut text = format!(
            "name = 't'\nnodes = 4\nduration = '300s'\n{settings}\nnetwork.latency.fixed = '20ms'\n\
             network.thin = {{ node = 'n3', rate = '256kbit/s', buffer = '{buffer}' }}\n"
        );
        text.extend(events.iter().map(|(at, what)| format!("[[event]]\nat = '{at}s'\n{what}\n")));
        let scenario = Scenario::parse(&text, "t.toml").unwrap();
        let mut missed = judge(&scenario, &run(&scenario, 1, &mut |_| ()).unwrap());
        missed.retain(|bound| !bound.holds());
        assert!(missed.is_empty(), "buffer of {buffer}: {missed:?}");
    }
}

const STREAMS: &str = "network.stream = true";
const MEMBERS: &str = "member.disk = '1ms'";
const ABSENCE: &str = "restart = { nodes = ['n3'], down = '30s', state = 'lost' }";
const IMPORT: &str = "kv = { on = 'n0', op = 'set', keys = 1000, values = 500 }";

#[test]
fn joining_member_receives_each_key_once() {
    assert_holds(STREAMS, &[(10, ABSENCE), (20, IMPORT)]);
}

#[test]
fn a_joiner_gets_large_keys_once() {
    assert_holds(STREAMS, &[(10, ABSENCE), (20, "kv = { on = 'n0', op = 'set', keys = 20, values = 30000 }")]);
}

#[test]
fn an_import_arrives_once() {
    assert_holds(STREAMS, &[(20, IMPORT)]);
}

#[test]
fn an_import_that_outlasts_its_messages_arrives_once() {
    assert_holds(STREAMS, &[(20, "kv = { on = 'n0', op = 'set', keys = 4000, values = 500 }")]);
}

#[test]
fn the_partners_of_a_large_message_share_the_link() {
    assert_holds("", &[(20, "broadcast = { from = 'n0', bytes = 500000 }")]);
}

#[test]
fn direct_messages_wait_behind_each_other_for_longer_than_their_timeout() {
    assert_holds(MEMBERS, &[(20, "send = { on = 'n3', times = 30, every = '1ms', bytes = 20000 }")]);
}

#[test]
fn a_thin_seat_gets_each_batch_once() {
    let seats = "committee = { on = 'n0', seats = ['n0', 'n1', 'n3'] }";
    let writes = "agreed = { on = 'n0', times = 100, every = '150ms', names = 1000, bytes = 8000 }";
    assert_holds(MEMBERS, &[(3, seats), (20, writes)]);
}
