//! Replication lag monitoring: members promptly detect when another member falls behind or catches up.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Config, Event};

use crate::cluster::{Cluster, id};

/// Writes a key on node 1, and runs the cluster for a tenth of a second.
fn write(cluster: &mut Cluster) {
    let now = cluster.now;
    cluster.node(1).kv_mut(now).set(Scope::Shared, b"k", &now.as_micros().to_be_bytes()).unwrap();
    cluster.run_for(Duration::from_millis(100));
}

/// Whether the last event of the monitor on a node was that the map has diverged. None: there was no event.
fn has_diverged(cluster: &Cluster, at: u64) -> Option<bool> {
    cluster.events[&at].iter().rev().find_map(|event| match event {
        Event::Diverged { .. } => Some(true),
        Event::Converged { .. } => Some(false),
        _ => None,
    })
}

/// Writes until `holds` is true, and returns the time that it took.
fn write_until(cluster: &mut Cluster, holds: impl Fn(&Cluster) -> bool) -> Duration {
    let start = cluster.now;
    while !holds(cluster) {
        assert!(cluster.now.since(start) < Duration::from_secs(20));
        write(cluster);
    }
    cluster.now.since(start)
}

#[test]
fn a_cut_off_member_shows_within_three_intervals_and_so_does_its_return() {
    let mut cluster = Cluster::joined(8, &Config::lan());
    (0..100).for_each(|_| write(&mut cluster));
    assert!((1..=8).all(|at| has_diverged(&cluster, at).is_none()), "new writes are no divergence");
    cluster.cut = |a, b| (a == 8) != (b == 8);
    let first = write_until(&mut cluster, |cluster| (1..8).any(|at| has_diverged(cluster, at) == Some(true)));
    let all = write_until(&mut cluster, |cluster| (1..8).all(|at| has_diverged(cluster, at) == Some(true)));
    (0..250).for_each(|_| write(&mut cluster));
    let lag = cluster.nodes[&2].monitor().lag(id(8)).unwrap();
    assert!((250..=310).contains(&lag.writes) && lag.time >= Duration::from_secs(25), "{lag:?}");
    assert_eq!(lag.bytes, lag.writes * 9, "each write has a key of 1 byte and a value of 8");
    assert!(cluster.nodes[&1].monitor().staleness() < Duration::from_secs(3));
    assert_eq!(cluster.nodes[&2].monitor().holding(), (7, 8));
    assert!(cluster.nodes[&8].monitor().staleness() > Duration::from_secs(25));
    cluster.cut = |_, _| false;
    let back = write_until(&mut cluster, |cluster| {
        (1..8).all(|at| has_diverged(cluster, at) == Some(false)) && has_diverged(cluster, 8) != Some(true)
    });
    println!("{first:?}, on all {all:?} later, back after {back:?}");
    let soon = Duration::from_secs(3);
    assert!(first + all <= soon && back <= soon, "{first:?}, on all {all:?} later, back after {back:?}");
    assert!(cluster.nodes.values().all(|node| node.monitor().is_converged()));
}

/// Lets node 1 write just after nodes 1 to `SIDE` are partitioned from the rest.
fn check_write_in_partition<const SIDE: u64>(size: u64) {
    let mut cluster = Cluster::joined(size, &Config::lan());
    write(&mut cluster);
    cluster.run(8);
    cluster.cut = |a, b| (a <= SIDE) != (b <= SIDE);
    write(&mut cluster);
    cluster.run(60);
    for at in 1..=size {
        let holding = if at <= SIDE { SIDE } else { size };
        let monitor = cluster.nodes[&at].monitor();
        assert_eq!(monitor.holding(), (holding as usize, size as usize), "at {at}, with {SIDE} on the writer's side");
    }
}

#[test]
fn an_isolated_member_counts_only_itself_as_having_its_write() {
    check_write_in_partition::<1>(4);
    check_write_in_partition::<1>(12);
}

#[test]
fn members_behind_a_partition_are_not_credited_with_later_writes() {
    check_write_in_partition::<2>(5);
    check_write_in_partition::<3>(12);
    check_write_in_partition::<12>(24);
    check_write_in_partition::<20>(24);
}

#[test]
fn a_member_whose_map_is_stuck_shows_although_it_is_alive() {
    let mut cluster = Cluster::joined(7, &Config::lan());
    let mut small = Config::lan();
    small.kv.max_entries = 16;
    cluster.start(8, 1, small);
    let now = cluster.now;
    cluster.node(8).join(now, 1).unwrap();
    cluster.run(2);
    for number in 0..40_u64 {
        let now = cluster.now;
        cluster.node(1).kv_mut(now).set(Scope::Shared, number.to_be_bytes(), b"v").unwrap();
    }
    let start = cluster.now;
    cluster.until(3, "the member itself knows first", |cluster| has_diverged(cluster, 8) == Some(true));
    let first = cluster.now.since(start);
    cluster.until(4, "all know it", |cluster| (1..8).all(|at| has_diverged(cluster, at) == Some(true)));
    println!("{first:?}, on all after {:?}", cluster.now.since(start));
    cluster.run(5);
    for at in 1..=8 {
        let lags: Vec<_> = cluster.nodes[&at].monitor().lags().collect();
        assert!(matches!(lags[..], [(of, lag)] if of == id(8) && lag.writes == 24), "at {at}: {lags:?}");
    }
}

#[test]
fn an_idle_cluster_sends_nothing_for_it_and_a_busy_one_little() {
    let run = |writes: bool| {
        let mut cluster = Cluster::joined(8, &Config::lan());
        cluster.run(10);
        let sent = |cluster: &Cluster| cluster.nodes.values().map(|node| node.stats().monitor_bytes).sum::<u64>();
        let before = sent(&cluster);
        if writes {
            (0..300).for_each(|_| write(&mut cluster));
        } else {
            cluster.run(30);
        }
        (sent(&cluster) - before) as f64 / 30.0 / 8.0
    };
    let busy = run(true);
    assert!(run(false) == 0.0 && busy > 1.0 && busy <= 10.0, "{busy} B/s");
}

/// Joins two members that have each written 12 keys, and can each store 16.
fn merge_full_stores() -> Cluster {
    let mut config = Config::lan();
    config.kv.max_entries = 16;
    let mut cluster = Cluster::empty();
    for at in [1, 2] {
        cluster.start(at, 1, config.clone());
        for number in 0..12 {
            cluster.with(at, |node, now| node.kv_mut(now).set(Scope::Shared, [at as u8, number], b"v")).unwrap();
        }
    }
    cluster.with(2, |node, now| node.join(now, 1)).unwrap();
    cluster.run(15);
    cluster
}

#[test]
fn members_that_reject_equally_many_keys_are_both_lagging() {
    let cluster = merge_full_stores();
    for (at, node) in &cluster.nodes {
        assert_eq!(node.monitor().holding(), (0, 2), "at {at}");
        assert_eq!(node.monitor().lag(id(*at)).unwrap().writes, 8, "at {at}");
        assert!(node.monitor().staleness() > Duration::from_secs(10), "at {at}");
        assert_eq!(has_diverged(&cluster, *at), Some(true), "at {at}");
    }
}

#[test]
fn lag_from_rejected_keys_ends_when_they_are_deleted() {
    let mut cluster = merge_full_stores();
    for at in [1, 2] {
        for number in 4..12 {
            cluster.with(at, |node, now| node.kv_mut(now).delete(Scope::Shared, [at as u8, number])).unwrap();
        }
    }
    cluster.until(600, "equal replicas", Cluster::is_same);
    cluster.run(5);
    for (at, node) in &cluster.nodes {
        assert_eq!(node.monitor().holding(), (2, 2), "at {at}");
        assert_eq!(has_diverged(&cluster, *at), Some(false), "at {at}");
    }
}
