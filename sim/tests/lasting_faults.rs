//! Regression tests for permanent faults: the healthy members must stay accurate, keep working and become quiet.

use std::ops::RangeInclusive;

use gossip_sim::Scenario;
use gossip_sim::weather::{Bound, draw_lasting, replay};

fn text(events: &[(u32, &str)]) -> String {
    let head = "name = 't'\nnodes = 4\nduration = '100s'\nlasting = true\nnetwork.latency.fixed = '1ms'\n";
    events.iter().fold(head.to_owned(), |text, (at, what)| format!("{text}[[event]]\nat = '{at}s'\n{what}\n"))
}

fn scenario(events: &[(u32, &str)]) -> Scenario {
    Scenario::parse(&text(events), "t.toml").unwrap()
}

#[test]
#[ignore = "long: it sweeps 17 scenarios"]
fn drawn_scenarios_that_were_late_or_noisy_pass() {
    for (seed, trouble) in [
        (559, "the only holder of a payload goes deaf"),
        (676, "a parent in the tree is slow to confirm its child"),
        (774, "a sole survivor has a slow loop"),
        (90323, "a busy sender offers missing messages, but cannot send them for 30 s"),
        (90427, "one of two members has an outage"),
        (91059, "two slow loops ping each other twice in each turn, and need a repair"),
        (90616, "partners offer a lost payload, and never send it"),
        (91346, "full sockets delay the pings, whose timeouts cause more pings"),
        (92080, "a late member on a short path loses its link again and again"),
        (92341, "relayed packets fill a socket, and acks wait behind them"),
        (95106, "a full socket holds old answers to pulls"),
        (100_300, "questions about links fill a socket"),
        (102_091, "a member with a full socket is asked to ping and relay for others"),
        (205_302, "a member that has lagged overestimates its round trips, and waits too long for pushed parts"),
        (800_804, "pings that measure the uplink take a third of a full socket"),
        (901_455, "members that lag adopt the relays that others only test"),
        (910_957, "each random ping to a member that lags calls helpers, and searches for a relay"),
    ] {
        // A full socket gets no extra time for a lag or a crash loop here, because these seeds need none.
        let text = draw_lasting(seed).to_string();
        let text = if text.contains("packets = 1") { text.replace("\"590s\"", "\"140s\"") } else { text };
        let text = if text.contains("\"wan\"") { text.replace("\"140s\"", "\"420s\"") } else { text };
        let missed = missed_bounds(&Scenario::parse(&text, "t.toml").unwrap(), seed);
        assert!(missed.is_empty(), "seed {seed}, {trouble}: {missed:?}");
    }
}

#[test]
fn a_sender_with_a_low_rate_limit_loses_none_of_a_batch_that_outlasts_the_history() {
    let limit = (0, "limits = { nodes = ['n1'], config = { max_bytes_per_second = 4000 } }");
    let batch = (30, "message = { on = 'n1', times = 700, bytes = 500 }");
    let text = text(&[limit, batch])
        .replace("nodes = 4", "nodes = 25")
        .replace("100s", "900s")
        .replace("fixed = '1ms'", "per_pair = ['50us', '200us']\nnetwork.stream = true");
    assert_holds(&Scenario::parse(&text, "t.toml").unwrap(), 1..=1);
}

#[test]
fn a_member_that_reads_late_is_asked_for_links_and_reached_through_relays() {
    assert_holds(&draw_lasting(937).scenario().unwrap(), 937..=940);
}

fn missed_bounds(scenario: &Scenario, seed: u64) -> Vec<Bound> {
    let (outcome, _) = replay(scenario, seed, &mut |_, _| ());
    outcome.unwrap().into_iter().filter(|bound| !bound.holds()).collect()
}

fn assert_holds(scenario: &Scenario, seeds: RangeInclusive<u64>) {
    for seed in seeds {
        let missed = missed_bounds(scenario, seed);
        assert!(missed.is_empty(), "seed {seed}: {missed:?}");
    }
}

/// A scenario of 140 s.
fn longer_scenario(nodes: usize, events: &[(u32, &str)]) -> Scenario {
    let text = text(events).replace("nodes = 4", &format!("nodes = {nodes}")).replace("100s", "140s");
    Scenario::parse(&text, "t.toml").unwrap()
}

#[test]
fn a_message_that_only_its_cut_off_sender_has_is_not_given_up() {
    let events = [
        (5, "message = { on = 'n0', times = 1 }"),
        (10, "partition = { groups = [['n0']], lasts = '4s' }"),
        (10, "link = { nodes = ['n0'], ingress_loss = 1, lasts = '60s' }"),
        (11, "message = { on = 'n0', times = 1 }"),
        (15, "message = { on = 'n0', times = 1 }"),
        (69, "message = { on = 'n0', times = 100, every = '50ms' }"),
    ];
    assert_holds(&longer_scenario(4, &events), 1..=2);
}

#[test]
fn a_slow_loop_causes_no_endless_searches_for_relays() {
    let text = text(&[(15, "turns = { nodes = ['n3'], every = '2s' }")])
        .replace("fixed = '1ms'", "per_pair = ['1ms', '9ms']\nnetwork.stream = true");
    assert_holds(&Scenario::parse(&text, "t.toml").unwrap(), 1..=4);
}

#[test]
fn many_members_that_lag_cause_no_endless_searches_for_relays() {
    let nodes: Vec<_> = (1..=14).map(|node| format!("n{node}")).collect();
    let lag = format!("lag = {{ nodes = {nodes:?}, delay = '18s', lasts = '1h' }}");
    assert_holds(&longer_scenario(30, &[(15, &lag)]), 1..=crate::sized(1, 2));
}

#[test]
fn a_node_that_has_nobody_to_ask_for_a_link_sleeps() {
    assert_holds(&scenario(&[(20, "lag = { nodes = ['n2'], delay = '8s', lasts = '1h' }")]), 1..=crate::sized(6, 12));
}

#[test]
fn two_survivors_decide_in_time_beside_a_member_that_cannot_confirm() {
    let events = [
        (0, "limits = { nodes = ['n6'], config = { 'membership.max_members' = 3 } }"),
        (20, "crash = { nodes = ['n0', 'n1', 'n2', 'n3'] }"),
    ];
    assert_holds(&longer_scenario(7, &events), 1..=4);
}

#[test]
fn crashes_during_a_lag_hold_up_neither_verdicts_nor_the_repair_of_keys() {
    let events = [
        (15, "lag = { nodes = ['n0'], delay = '9s', lasts = '65s' }"),
        (20, "write = { on = 'n1', times = 30, every = '1s', bytes = 1700 }"),
        (55, "crash = { nodes = ['n3', 'n4', 'n5'] }"),
    ];
    assert_holds(&longer_scenario(6, &events), 1..=crate::sized(4, 8));
}
