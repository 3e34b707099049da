//! Failure detection under persistent faults: mass failures, partitions and slow event loops.

use std::time::Duration;

use gossip_core::{Config, Status};

use crate::cluster::{self, Cluster, id};

/// A cluster in which all members have measured their paths.
fn settled(count: u64) -> Cluster {
    let mut cluster = Cluster::joined(count, &Config::lan());
    cluster.run(5);
    cluster
}

fn count_at(cluster: &Cluster, at: u64, status: Status) -> u64 {
    cluster.nodes[&at].members().iter().filter(|member| member.status == status).count() as u64
}

/// Whether each running node lists just as many members as live.
fn lists_only_running(cluster: &Cluster) -> bool {
    cluster.nodes.values().all(|node| node.members().live() == cluster.nodes.len())
}

fn refutations(cluster: &Cluster) -> u64 {
    cluster.nodes.values().map(|node| node.stats().refutations).sum()
}

#[test]
fn two_survivors_detect_all_crashes_within_20_seconds() {
    for (count, survivors) in [(4, 2), (11, 2), (24, 3), (40, 14), (crate::size(60, 100), 2)] {
        let mut cluster = settled(count);
        (survivors + 1..=count).for_each(|at| cluster.crash(at));

        cluster.until(20, &format!("{survivors} of {count} know the dead"), lists_only_running);
        assert_eq!(refutations(&cluster), 0, "{survivors} of {count}");
    }
}

#[test]
fn a_crash_is_detected_however_old_the_last_ping_is() {
    for days in [100, 500, 700, 1300] {
        let mut cluster = settled(3);
        cluster.crash(3);
        cluster.now += Duration::from_hours(24 * days);

        cluster.until(60, &format!("the crash is detected after {days} days"), lists_only_running);
    }
}

#[test]
fn sole_survivor_suspects_all_peers_then_declares_them_down() {
    for count in [3, 5, 12, crate::size(60, 100)] {
        let mut cluster = settled(count);
        (2..=count).for_each(|at| cluster.crash(at));

        cluster.until(15, &format!("none of {count} is alive"), |cluster| count_at(cluster, 1, Status::Alive) == 1);
        assert!(cluster.nodes[&1].is_in_minority());
        cluster.until(45, &format!("all of {count} are down"), lists_only_running);
    }
}

#[test]
fn a_member_that_receives_and_cannot_send_stays_in_a_minority() {
    for count in [3, 6, 12] {
        let mut cluster = settled(count);
        cluster.cut = |from, _| from == 1;
        cluster.run(20);
        for second in 20..120 {
            assert!(cluster.nodes[&1].is_in_minority(), "one of {count}, after {second} s");
            cluster.run(1);
        }

        cluster.cut = |_, _| false;
        cluster.until(15, "the member is back", lists_only_running);
        assert!(!cluster.nodes[&1].is_in_minority());
    }
}

#[test]
fn reconnected_member_does_not_spread_failures_detected_while_isolated() {
    type Cut = fn(u64, u64) -> bool;
    let cuts: [(u64, Cut); 2] = [(1, |a, b| (a <= 1) != (b <= 1)), (2, |a, b| (a <= 2) != (b <= 2))];
    for (cut_off, cut) in cuts {
        for seconds in [8, 13, 31, 45] {
            let mut cluster = settled(12);
            cluster.cut = cut;
            cluster.run(seconds);
            cluster.cut = |_, _| false;
            cluster.until(10, "the cut has healed", lists_only_running);
            cluster.run(3);

            for (at, node) in cluster.nodes.range(cut_off + 1..) {
                assert_eq!(node.stats().refutations, 0, "at {at}, after {cut_off} were cut off for {seconds} s");
            }
            assert!(!cluster.nodes[&1].is_in_minority());
        }
    }
}

#[test]
fn a_minority_still_tells_its_verdicts_to_a_member_that_has_missed_them() {
    let mut cluster = settled(12);
    let mut patient = Config::lan();
    patient.membership.suspicion.patience = Duration::from_secs(600);
    (3..=12).for_each(|at| cluster.crash(at));
    cluster.run(40);

    // The newcomer takes a dead member for alive, and would not find out by itself.
    let now = cluster.now;
    cluster.start(13, 1, patient);
    cluster.node(13).assume(now, [(gossip_core::Identity::new(id(12), 1), 12)].into_iter());
    cluster.node(13).join(now, 1).unwrap();
    cluster.until(30, "13 has learnt the verdict", |cluster| cluster.status(12, 13) == Some(Status::Down));
}

#[test]
fn a_minority_ends_when_the_dead_are_removed() {
    let mut cluster = settled(5);
    (3..=5).for_each(|at| cluster.crash(at));
    cluster.until(20, "the dead are down", lists_only_running);
    assert!(cluster.nodes.values().all(|node| node.is_in_minority()));

    let now = cluster.now;
    cluster.node(1).force_leave(now, id(5)).unwrap();
    cluster.until(2, "two of four are no minority", |cluster| cluster.nodes.values().all(|it| !it.is_in_minority()));
}

#[test]
fn members_that_were_removed_by_mistake_return_when_the_cut_heals() {
    let mut cluster = settled(3);
    cluster.cut = |a, b| (a == 3) != (b == 3);
    cluster.run(20);
    let now = cluster.now;
    (1..=2).for_each(|other| cluster.node(3).force_leave(now, id(other)).unwrap());
    cluster.run(8);

    cluster.cut = |_, _| false;
    cluster.until(8, "the cut has healed", lists_only_running);
}

#[test]
fn a_majority_that_only_receives_causes_no_verdict_among_the_others() {
    let mut cluster = settled(16);
    cluster.cut = |from, _| from > 3;
    cluster.lost = |number| cluster::is_lost(number, 50);
    cluster.run(60);

    for at in 1..=3 {
        assert_eq!((count_at(&cluster, at, Status::Down), cluster.nodes[&at].stats().refutations), (13, 0), "at {at}");
    }
}

/// Lets the first `slow` nodes run only for a moment in each `period`. Returns the time until `is_done`, or `None` after
/// `seconds`.
fn run_slowly(
    cluster: &mut Cluster,
    (slow, period): (u64, Duration),
    seconds: u64,
    is_done: impl Fn(&Cluster) -> bool,
) -> Option<Duration> {
    const TURN: Duration = Duration::from_millis(2);
    let began = cluster.now;
    while cluster.now.since(began) < Duration::from_secs(seconds) {
        cluster.paused = (1..=slow).collect();
        cluster.run_for(period - TURN);
        cluster.paused.clear();
        cluster.run_for(TURN);
        if is_done(cluster) {
            return Some(cluster.now.since(began));
        }
    }
    None
}

#[test]
fn crash_is_detected_within_thirty_seconds_despite_slow_event_loops() {
    for (count, slow) in [(4, 1), (3, 3), (12, 12)] {
        for &millis in crate::size(&[600, 2000][..], &[450, 600, 1000, 1400, 2000]) {
            let loops = (slow, Duration::from_millis(millis));
            let case = format!("{slow} of {count} with a turn each {millis} ms");
            let mut cluster = settled(count);
            assert_eq!(run_slowly(&mut cluster, loops, 20, |cluster| !lists_only_running(cluster)), None, "{case}");

            cluster.crash(count);
            let time = run_slowly(&mut cluster, loops, 120, lists_only_running);
            assert!(time.is_some_and(|time| time <= Duration::from_secs(30)), "{case}: {time:?}");
            assert_eq!(refutations(&cluster), 0, "{case}");
        }
    }
}

#[test]
fn a_full_member_table_gets_quiet() {
    let bytes_in_a_minute = |max_members| {
        let mut cluster = settled(12);
        let mut config = Config::lan();
        config.membership.max_members = max_members;
        let now = cluster.now;
        cluster.start(13, 1, config);
        cluster.node(13).join(now, 1).unwrap();
        cluster.run(90);
        cluster.bytes.clear();
        cluster.run(60);
        cluster.bytes.iter().filter(|((from, to), _)| *from == 13 || *to == 13).map(|(_, bytes)| bytes).sum::<u64>()
    };

    let idle = bytes_in_a_minute(100);
    let full = bytes_in_a_minute(6);
    assert!(full <= 3 * idle, "{full} bytes, and {idle} with room");
}

#[test]
fn heavy_loss_does_not_cause_repeated_roll_calls() {
    let probes = |cluster: &Cluster| cluster.nodes.values().map(|node| node.stats().probes).sum::<u64>();
    let mut cluster = settled(50);
    cluster.lost = |packet| cluster::is_lost(packet, 750);
    cluster.run(20);

    let before = probes(&cluster);
    cluster.run(30);
    let pings_per_second = (probes(&cluster) - before) / 50 / 30;
    // Roll calls without a pause take 17.
    assert!(pings_per_second < 14, "{pings_per_second}");
}

#[test]
fn a_mass_failure_soon_after_a_false_alarm_is_known_in_time() {
    let count = crate::size(60, 100);
    for survivors in [1, 2] {
        let mut cluster = settled(count);
        cluster.cut = |a, b| a == 4 || b == 4;
        cluster.run(10);
        cluster.cut = |_, _| false;
        cluster.run(15);
        (survivors + 1..=count).for_each(|at| cluster.crash(at));

        if survivors == 1 {
            cluster.until(15, "none is alive", |cluster| count_at(cluster, 1, Status::Alive) == 1);
        } else {
            cluster.until(20, "both know the dead", lists_only_running);
        }
    }
}
