//! Detection and reporting of network partitions.

use gossip_core::{Config, Event};

use crate::cluster::{self, Cluster};

/// The splits that a node reported: reachable members, roster, and whether the split was over.
fn told(cluster: &Cluster, at: u64) -> Vec<(usize, usize, bool)> {
    let news = cluster.events[&at].iter().filter_map(|event| match event {
        Event::Partition { reachable, roster } => Some((*reachable, *roster, false)),
        Event::Healed { reachable, roster } => Some((*reachable, *roster, true)),
        _ => None,
    });
    news.collect()
}

#[test]
fn both_halves_tell_that_they_are_one_and_that_it_is_over() {
    let count = crate::sized(32, 64);
    let mut cluster = Cluster::joined(count as u64, &Config::lan());
    cluster.cut = if count == 32 { |a, b| (a <= 16) != (b <= 16) } else { |a, b| (a <= 32) != (b <= 32) };
    cluster.run(60);
    for at in 1..=count as u64 {
        // One report. One or two members of the other side may not be held down yet at that time.
        let reports = told(&cluster, at);
        assert!((0..=2).any(|late| reports == [(count / 2 + late, count, false)]), "at {at}: {reports:?}");
    }
    cluster.cut = |_, _| false;
    cluster.run(20);
    for at in 1..=count as u64 {
        assert_eq!(told(&cluster, at)[1..], [(count, count, true)], "at {at}");
    }
}

#[test]
fn each_side_of_an_uneven_split_tells_which_it_is() {
    let mut cluster = Cluster::joined(20, &Config::lan());
    cluster.cut = |a, b| (a <= 5) != (b <= 5);
    cluster.run(40);
    for at in 1..=20 {
        let side = if at <= 5 { 5 } else { 15 };
        assert_eq!(told(&cluster, at), [(side, 20, false)], "at {at}");
    }
    cluster.cut = |_, _| false;
    cluster.run(20);
    assert!((1..=20).all(|at| told(&cluster, at).last() == Some(&(20, 20, true))));
}

#[test]
fn a_node_that_is_cut_off_tells_that_it_is_alone() {
    for count in [3, 4, 5, 8, 20] {
        let mut cluster = Cluster::joined(count, &Config::lan());
        cluster.cut = |a, b| (a == 1) != (b == 1);
        cluster.run(60);
        assert_eq!(told(&cluster, 1), [(1, count as usize, false)], "{count} nodes");
        assert!((2..=count).all(|at| told(&cluster, at).is_empty()), "{count} nodes");
        cluster.cut = |_, _| false;
        cluster.run(20);
        assert_eq!(told(&cluster, 1).last(), Some(&(count as usize, count as usize, true)), "{count} nodes");
    }
}

#[test]
fn the_crash_of_one_is_no_split() {
    for count in [2, 3, 4, 8] {
        let mut cluster = Cluster::joined(count, &Config::lan());
        cluster.crash(2);
        cluster.run(60);
        assert!(cluster.nodes.keys().all(|at| told(&cluster, *at).is_empty()), "{count} nodes");
    }
}

#[test]
fn members_that_crash_one_by_one_are_no_split() {
    let mut cluster = Cluster::joined(12, &Config::lan());
    for at in 6..=crate::size(8, 12) {
        cluster.crash(at);
        cluster.run(90);
    }
    assert!(cluster.nodes.keys().all(|at| told(&cluster, *at).is_empty()));
}

#[test]
fn loss_is_no_split() {
    let mut cluster = Cluster::joined(24, &Config::lan());
    cluster.lost = |number| cluster::is_lost(number, 300);
    cluster.run(crate::size(60, 600));
    assert!(cluster.nodes.keys().all(|at| told(&cluster, *at).is_empty()));
}

#[test]
fn members_that_stay_suspected_for_long_do_no_harm() {
    let mut cluster = Cluster::joined(20, &Config::lan());
    cluster.cut = |a, b| (a <= 2) != (b <= 2);
    cluster.run(crate::size(60, 600));
    cluster.cut = |_, _| false;
    cluster.run(40);
    assert!((1..=20).all(|at| cluster.nodes[&at].members().live() == 20));
}

/// Two of six members crash, `returning` restarts, and a third member crashes. Member 6 crashed long before.
fn crash_three_around_a_restart(returning: u64) -> Cluster {
    let mut cluster = Cluster::joined(6, &Config::lan());
    cluster.crash(6);
    cluster.run(90);
    cluster.crash(3);
    cluster.crash(4);
    cluster.run(15);
    cluster.start(returning, 2, Config::lan());
    cluster.with(returning, |node, now| node.join(now, 1)).unwrap();
    cluster.run(5);
    cluster.crash(5);
    cluster.run(20);
    cluster
}

#[test]
fn a_member_that_returns_after_a_long_outage_does_not_hide_a_partition() {
    assert_eq!(told(&crash_three_around_a_restart(6), 1), [(3, 6, false)]);
}

#[test]
fn a_member_that_has_returned_does_not_count_towards_a_partition() {
    assert_eq!(told(&crash_three_around_a_restart(3), 1), []);
}
