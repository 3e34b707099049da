//! Tests that the startup and shutdown checks can fail. Each test acts as a driver that skips a step.

use std::time::Duration;

use gossip_core::Instant;

use super::lifecycle::Reported;
use crate::Scenario;
use crate::engine::World;
use crate::engine::workloads::Check;
use crate::scenario::spec::State;

/// Runs three members without disks, and calls `misbehave` at second 6. One more member joins at second 7.
fn run(member: &str, work: &str, misbehave: impl FnOnce(&mut World<'_>) -> Check) -> Check {
    let text = format!(
        r#"
        name = "t"
        nodes = 3
        duration = "200s"
        network = {{ latency = {{ fixed = "5ms" }} }}
        event = [{{ at = "4s", {work} }}, {{ at = "7s", start = {{}} }}]
        [member]
        contacts = "service"
        diskless = ["n0", "n1", "n2"]
        {member}
        "#
    );
    let spec = Scenario::parse(&text, "t").unwrap().spec;
    let mut world = World::new(&spec, 1);
    run_until(&mut world, Duration::from_secs(6)).unwrap();
    misbehave(&mut world)?;
    run_until(&mut world, spec.duration)
}

pub(super) fn run_until(world: &mut World<'_>, end: Duration) -> Check {
    while !world.members.recovery.is_over
        && let Some((at, due)) = world.stage.queue.pop_until(Instant::ZERO + end)
    {
        world.stage.advance(at, false);
        world.handle(due)?;
    }
    Ok(())
}

/// Ends members for good as if they had drained.
fn skip_drain(world: &mut World<'_>, nodes: &[usize], reported: Reported) -> Check {
    nodes.iter().try_for_each(|node| {
        world.members.facts.presence[*node].is_gone = true;
        world.members.facts.presence[*node].reported = reported;
        world.end_stop(*node)
    })
}

#[track_caller]
fn assert_breaks(outcome: Check, part: &str) {
    let error = outcome.unwrap_err();
    assert!(error.starts_with(part), "{error}");
}

#[test]
fn a_member_that_is_ready_without_the_keys_is_found() {
    let outcome = run("", r#"write = { on = "all" }"#, |world| {
        world.open(3, State::Kept)?;
        world.handle_ready(3)
    });
    assert_breaks(outcome, "ready: n3 is ready with None");
}

#[test]
fn writes_and_messages_that_a_stop_drops_are_found() {
    for (work, part) in [("write", "member.keys_s"), ("message", "member.messages_s")] {
        let outcome = run("", &format!("{work} = {{}}"), |world| {
            world.stage.network.lose(1.0);
            world.make_calls(2, 3)?;
            world.stage.network.lose(0.0);
            skip_drain(world, &[2], Reported::default())
        });
        assert_breaks(outcome, part);
    }
}

#[test]
fn a_task_that_stops_drop_is_found_unless_it_is_reported() {
    let stop_all = |reported| run("", r#"task = { lasts = "1h" }"#, |world| skip_drain(world, &[0, 1, 2], reported));
    assert_breaks(stop_all(Reported { keys: true, ..Reported::default() }), "member.tasks_s");
    assert_eq!(stop_all(Reported { tasks: true, ..Reported::default() }), Ok(()));
}

#[test]
fn a_committee_and_a_lock_that_end_with_their_seats_are_found() {
    for (work, part) in [("agreed = {}", "member.committee_s"), (r#"lock = { on = "n0", lasts = "1h" }"#, "locks: n0")]
    {
        assert_breaks(run("committee = 3", work, |world| skip_drain(world, &[1, 2], Reported::default())), part);
    }
}
