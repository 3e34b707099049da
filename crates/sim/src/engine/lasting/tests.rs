//! The faults do what they say, and each check can fail. For the latter, a test changes the run without telling the checks.

use std::ops::RangeInclusive;

use super::findings::*;
use super::*;
use crate::trace::Cause;
use crate::weather::{Bound, draw_lasting, judge, replay};
use crate::{Scenario, SeedReport};

const SECOND: Duration = Duration::from_secs(1);
const CRASH: (u32, &str) = (10, "crash = { nodes = ['n3'] }");
const WRITE: (u32, &str) = (20, "write = { on = 'n0', times = 20, bytes = 32 }");
const MESSAGE: (u32, &str) = (20, "message = { on = 'n0', times = 20, bytes = 900 }");
const SEND: (u32, &str) = (20, "send = { on = 'n0', times = 20 }");

fn text(events: &[(u32, &str)]) -> String {
    let head = "name = 't'\nnodes = 4\nduration = '100s'\nlasting = true\nnetwork.latency.fixed = '1ms'\n";
    events.iter().fold(head.to_owned(), |text, (at, what)| format!("{text}[[event]]\nat = '{at}s'\n{what}\n"))
}

fn scenario(events: &[(u32, &str)]) -> Scenario {
    Scenario::parse(&text(events), "t.toml").unwrap()
}

fn run_until(scenario: &Scenario, second: u32) -> World<'_> {
    let mut world = World::new(&scenario.spec, 1);
    world.run_for(SECOND * second).unwrap();
    world
}

/// Runs to the end, and returns the metrics that miss their bounds.
fn missed(scenario: &Scenario, mut world: World<'_>) -> Vec<&'static str> {
    world.run_for(scenario.duration() - world.stage.now.since(Instant::ZERO)).unwrap();
    let lasting = world.lasting.take().unwrap();
    let report = SeedReport { seed: 1, metrics: world.conclude(lasting).unwrap().metrics };
    judge(scenario, &report).iter().filter(|bound| !bound.holds()).map(|bound| bound.metric).collect()
}

#[test]
fn one_crash_beside_work_passes_all_checks_and_is_traced() {
    let mut trace = String::new();
    let (outcome, details) = replay(&scenario(&[CRASH, WRITE, MESSAGE, SEND]), 1, &mut |_, line| trace += line);
    let bounds = outcome.unwrap();
    assert_eq!(bounds.iter().filter(|bound| bound.holds()).count(), 8, "{bounds:?}");
    assert_eq!(details.faults.unwrap(), "3 of 4 healthy; n3 dead from 10s");
    assert!(trace.contains("n1: n3 Down"), "{trace}");
}

#[test]
fn a_healthy_member_that_is_lost_fails_the_checks_of_truth_and_work() {
    let scenario = scenario(&[WRITE, MESSAGE, SEND]);
    let mut world = run_until(&scenario, 10);
    world.stage.network.impair(usize::MAX, vec![3], 1.0, 1.0);
    let missed = missed(&scenario, world);
    assert!(missed.starts_with(&[FALSE_VERDICTS, APART, KEYS, MESSAGES, DIRECT]), "{missed:?}");
}

#[test]
fn a_silent_member_that_stays_listed_fails_the_check() {
    for (nodes, expected) in [("'n3'", &[DEAD_DOWN][..]), ("'n1', 'n2', 'n3'", &[DEAD_ALIVE, DEAD_DOWN])] {
        let scenario = scenario(&[(10, &format!("link = {{ nodes = [{nodes}], egress_loss = 1, lasts = '1h' }}"))]);
        let mut world = run_until(&scenario, 10);
        world.stage.network.repair(0);
        assert_eq!(missed(&scenario, world), expected);
    }
}

#[test]
fn an_outage_excuses_only_verdicts_by_and_about_its_member() {
    let scenario = scenario(&[(10, "partition = { groups = [['n3']], lasts = '60s' }")]);
    assert!(!missed(&scenario, run_until(&scenario, 30)).contains(&FALSE_VERDICTS));
    let mut world = run_until(&scenario, 30);
    world.hosts[2].stop(&mut world.stage, Cause::Crash);
    assert!(missed(&scenario, world).contains(&FALSE_VERDICTS));
}

#[test]
fn traffic_without_an_end_is_not_quiet() {
    let scenario = scenario(&[(81, "write = { on = 'all', times = 400, every = '45ms' }")]);
    assert_eq!(missed(&scenario, run_until(&scenario, 0)), [BYTES, WAKEUPS]);
}

#[test]
fn a_driver_reads_and_sends_only_in_its_turns() {
    let scenario = scenario(&[(19, "turns = { nodes = ['n0'], every = '100ms', packets = 1 }"), MESSAGE]);
    let mut world = run_until(&scenario, 20);
    let counters = |world: &World<'_>| (world.hosts[0].sent.0, world.hosts[0].node().unwrap().stats().packets_received);
    let mut seen = vec![counters(&world)];
    for _ in 0..1000 {
        world.run_for(SECOND / 1000).unwrap();
        seen.push(counters(&world));
    }
    seen.dedup();
    assert_eq!(seen.len(), 11, "{seen:?}");
    assert_eq!(seen[10].0 - seen[0].0, 10);
}

#[test]
fn a_crash_loop_does_not_end() {
    let scenario = scenario(&[(10, "restart = { nodes = ['n3'], up = '4s', down = '2s', state = 'kept' }"), WRITE]);
    assert_eq!(run_until(&scenario, 70).hosts[3].starts, 11);
    assert_eq!(scenario.spec.healthy(), [0, 1, 2]);
}

#[test]
fn unread_events_and_a_full_store_excuse_only_their_own_losses() {
    let limits = (0, "limits = { nodes = ['n2'], config = { 'kv.max_entries' = 16 } }");
    let scenario = scenario(&[(0, "unread = { nodes = ['n1'] }"), limits, WRITE, MESSAGE]);
    let (_, details) = replay(&scenario, 1, &mut |_, _| ());
    assert_eq!(details.counts, [("excused_by_full_store", 4), ("excused_by_unread_events", 20)].into());
}

#[test]
fn a_sender_repeats_refused_messages() {
    let scenario = scenario(&[(20, "message = { on = 'n0', times = 1500, bytes = 900 }")]);
    let world = run_until(&scenario, 20);
    assert!(world.lasting.as_ref().unwrap().calls.has_waiting(0));
    assert!(!missed(&scenario, world).contains(&MESSAGES));
}

#[test]
fn a_scenario_that_cannot_be_judged_is_refused() {
    for (text, problem) in [
        (text(&[(10, "crash = { count = 1 }")]), "named nodes"),
        (text(&[(10, "crash = { nodes = ['n0', 'n1', 'n2', 'n3'] }")]), "needs a healthy node"),
        (text(&[(10, "limits = { nodes = ['n0'], config = {} }")]), "running node"),
        (text(&[(0, "unread = { nodes = ['n0'] }")]).replace("true", "false"), "needs `lasting = true`"),
    ] {
        let error = Scenario::parse(&text, "t.toml").unwrap_err().to_string();
        assert!(error.contains(problem), "{error}");
    }
}

#[test]
fn drawn_scenarios_are_valid_and_have_each_fault() {
    let faults = (0..300).flat_map(|seed| draw_lasting(seed).scenario().unwrap().spec.faults());
    let faults = faults.map(|fault| fault.to_string()).collect::<String>();
    for word in
        ["dead", "deaf", "mute", "lagging", "cut off", "paused", "loop", "NAT", "turn", "sending", "events", "limits"]
    {
        assert!(faults.contains(word), "{word}");
    }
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
    let scenario = Scenario::parse(&text, "t.toml").unwrap();
    assert_eq!(missed(&scenario, run_until(&scenario, 1)), [""; 0]);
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
    assert_holds(&longer_scenario(30, &[(15, &lag)]), 1..=2);
}

#[test]
fn a_node_that_has_nobody_to_ask_for_a_link_sleeps() {
    assert_holds(&scenario(&[(20, "lag = { nodes = ['n2'], delay = '8s', lasts = '1h' }")]), 1..=12);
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
    assert_holds(&longer_scenario(6, &events), 1..=8);
}
