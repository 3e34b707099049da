//! Tests that permanent faults take effect and that each check can fail. To trigger a failure, a test alters the run
//! without informing the checks.

use super::findings::*;
use super::*;
use crate::trace::Cause;
use crate::weather::{draw_lasting, judge, replay};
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
