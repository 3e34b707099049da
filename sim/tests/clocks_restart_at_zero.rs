//! Random runs in which restarted nodes get a clock that starts at zero. The engine checks the age of each message.

use gossip_sim::weather::{Conditions, Examination, draw, draw_lasting, examine};

/// The bounds that no run may miss. The others are estimates of time and traffic.
const SAFETY: [&str; 4] = ["kv.lost", "kv.resurrected", "broadcast.missed", "broadcast.duplicated"];
/// The percentage of runs that may miss an estimate. `.ci/simulations` allows the same for all random runs.
const MAX_OUTSIDE_PERCENT: usize = 5;

/// Runs the first `count` scenarios of at most `max_nodes` nodes that reset a clock, and returns those that miss a bound.
fn failures(draw: fn(u64) -> Conditions, max_nodes: usize, count: usize) -> Vec<Examination> {
    let is_wanted = |drawn: &Conditions| {
        drawn.to_string().contains("reset_clock") && drawn.scenario().unwrap().nodes() <= max_nodes
    };
    let runs = (1..).map(draw).filter(is_wanted).take(count).map(|drawn| examine(drawn, &mut |_| ()));
    runs.filter(|run| !run.holds()).collect()
}

fn describe(failures: &[Examination]) -> String {
    let line = |run: &Examination| {
        format!("seed {}: {:?}, {:?}", run.conditions.seed(), run.outcome.as_ref().err(), run.worst())
    };
    failures.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn is_safe(run: &Examination) -> bool {
    run.outcome.as_ref().is_ok_and(|bounds| bounds.iter().all(|bound| bound.holds() || !SAFETY.contains(&bound.metric)))
}

#[test]
fn random_runs_meet_their_bounds() {
    let count = crate::size(crate::sized(4, 20), 200);
    let failures = failures(draw, crate::size(12, 48), count);
    assert!(failures.iter().all(is_safe), "{}", describe(&failures));
    assert!(failures.len() <= count * MAX_OUTSIDE_PERCENT / 100, "{}", describe(&failures));
}

#[test]
fn crash_loops_meet_their_bounds() {
    let failures = failures(draw_lasting, crate::size(6, 48), crate::size(crate::sized(1, 5), 20));
    assert!(failures.is_empty(), "{}", describe(&failures));
}
