//! Large batches, and states beyond the initial limits.

use std::ops::Range;

use gossip_committee::Answer;
use gossip_committee::registry::{Command, Condition, Reply};
use gossip_sim::internal::world::Application;

use super::cluster::{Cluster, SECOND};

/// Writes keys at the first three members, `at_once` at a time. Returns how many were refused as too many.
fn fill(cluster: &mut Cluster, keys: Range<usize>, len: usize, at_once: usize) -> usize {
    let mut refused = 0;
    for some in keys.collect::<Vec<_>>().chunks(at_once) {
        let ask = |key: &usize| {
            let write =
                Command::Write { key: key.to_string(), value: Some(vec![1; len]), condition: Condition::Always };
            (key % 3, cluster.with(key % 3, |client, node, now| client.ask(node, now, &write)).unwrap())
        };
        for (member, ticket) in some.iter().map(ask).collect::<Vec<_>>() {
            match cluster.outcome(member, ticket, 20 * SECOND) {
                Ok(Some(Answer::Machine(Reply::Done(_)))) => {}
                Ok(Some(Answer::Machine(Reply::Full))) => refused += 1,
                other => panic!("{other:?}"),
            }
        }
        cluster.outcomes.clear();
    }
    refused
}

fn are_equal(cluster: &mut Cluster, one: usize, other: usize) -> bool {
    cluster.height(one) == cluster.height(other) && {
        let state = cluster.with(one, |client, _, _| client.committee().machine().cloned());
        cluster.with(other, |client, _, _| client.committee().machine() == state.as_ref())
    }
}

#[test]
fn many_writes_share_a_decision_with_and_without_a_stream_lane() {
    for start in [Cluster::with_lane, Cluster::seated] {
        let decisions_of = |seed| {
            let mut cluster = start(seed, 3, 3);
            fill(&mut cluster, 0..60, 1000, 60);
            let before = cluster.height(0);
            fill(&mut cluster, 0..300, 1000, 150);
            cluster.height(0) - before
        };
        // One run takes 17 to 22 decisions, by chance.
        let runs = crate::sized(3, 8);
        let decisions: u64 = (1..=runs).map(decisions_of).sum();
        assert!(decisions <= runs * 20, "{decisions}");
    }
}

#[test]
fn the_limits_rise_while_a_seat_is_down() {
    let mut cluster = Cluster::with_lane(1, 5, 4);
    cluster.crash(3);
    (0..3).for_each(|seat| cluster.start(seat));
    cluster.write(1, 20 * SECOND);
    assert_eq!(fill(&mut cluster, 0..520, 8192, 30), 0);
}

#[test]
fn a_long_state_makes_no_write_dear_and_reaches_a_new_seat_under_load() {
    let (keys, len) = crate::size((600, 8000), (100_000, 1000));
    let mut cluster = Cluster::with_lane(1, 4, 3);
    assert_eq!(fill(&mut cluster, 0..keys, len, 60_000 / len * 3), 0);
    // The first checkpoint after the filling is paid for by it.
    fill(&mut cluster, 0..130, 100, 1);
    let before = cluster.world.log_writes();
    fill(&mut cluster, 0..200, 100, 1);
    let writes = cluster.world.log_writes().count - before.count;
    let bytes = cluster.world.log_writes().bytes - before.bytes;
    assert!(writes <= 200 * 9 / 2 && bytes < 200 * 3000, "{writes} writes with {bytes} bytes");

    cluster.set_members(0, &[0, 1, 2, 3]);
    let end = cluster.world.now() + 600 * SECOND;
    while !cluster.has_vote(3) {
        assert!(cluster.world.now() < end);
        fill(&mut cluster, 0..1, 100, 1);
    }
    cluster.run(SECOND);
    cluster.start(3);
    cluster.write(3, 5 * SECOND);
    cluster.wait(5 * SECOND, |cluster| are_equal(cluster, 0, 3));
}
