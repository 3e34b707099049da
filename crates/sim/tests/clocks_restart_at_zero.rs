//! Random runs in which restarted nodes get a clock that starts at zero. The engine checks the age of each message.

use gossip_sim::weather::{Conditions, draw, draw_lasting, examine};

/// Runs the first `count` scenarios of at most `max_nodes` nodes that reset a clock, and returns the failures.
fn failures(draw: fn(u64) -> Conditions, max_nodes: usize, count: usize) -> Vec<String> {
    let is_wanted = |drawn: &Conditions| {
        drawn.to_string().contains("reset_clock") && drawn.scenario().unwrap().nodes() <= max_nodes
    };
    let run = |drawn: Conditions| {
        let seed = drawn.seed();
        let examination = examine(drawn, &mut |_| ());
        let error = examination.outcome.as_ref().err();
        (!examination.holds()).then(|| format!("seed {seed}: {error:?}, {:?}", examination.worst()))
    };
    (1..).map(draw).filter(is_wanted).take(count).filter_map(run).collect()
}

#[test]
fn random_runs_meet_their_bounds() {
    let failures = failures(draw, crate::size(12, 48), crate::size(crate::sized(4, 20), 200));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn crash_loops_meet_their_bounds() {
    let failures = failures(draw_lasting, crate::size(6, 48), crate::size(crate::sized(1, 5), 20));
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}
