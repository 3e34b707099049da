//! Committees under faults. Each test runs a few seeds, or those in `GOSSIP_SEEDS`.

pub(crate) mod cluster;
mod figures;
mod key_pair;
mod storm;

use std::time::Duration;

use cluster::{Chain, Cluster, seeds};
use gossip_committee::{Committee, Mode};
use gossip_core::{Config, Layer, Node};
use gossip_sim::internal::world::Application;
use gossip_sim::lab::{Lab, NoLayer};
use storm::{Faults, storm};

#[test]
fn a_command_is_decided_once_and_known_to_all() {
    for seats in [1, 3, 5] {
        let mut cluster = Cluster::new(1, seats, seats);
        for _ in 0..20 {
            let member = cluster.world.below(seats);
            let command = cluster.ask(member).unwrap();
            cluster.wait(Duration::from_secs(5), |cluster| cluster.answered.contains_key(&command));
        }
        cluster.wait(Duration::from_secs(5), |cluster| (0..seats).all(|member| cluster.applied[&member] == 20));
    }
}

#[test]
fn decisions_are_consistent_despite_crashes_partitions_and_packet_loss() {
    for seed in seeds(1..=crate::sized(1, 6)) {
        storm(seed, [3, 5, 7][seed as usize % 3], Faults::default());
    }
}

#[test]
fn members_that_lose_their_logs_never_vote_twice() {
    for seed in seeds(1..=crate::sized(1, 4)) {
        storm(seed, [3, 5][seed as usize % 2], Faults { disks: true, ..Faults::default() });
    }
}

#[test]
fn members_that_sign_decide_again_after_restarts() {
    for seed in seeds(1..=1) {
        storm(seed, 4, Faults { signed: true, ..Faults::default() });
    }
}

#[test]
fn the_committee_may_change_at_any_time() {
    for seed in seeds(1..=crate::sized(1, 4)) {
        storm(seed, 7, Faults { roster: true, ..Faults::default() });
    }
}

#[test]
fn an_even_split_decides_nothing_until_it_heals() {
    let mut cluster = Cluster::new(1, 4, 4);
    cluster.ask(0).unwrap();
    cluster.run(Duration::from_secs(2));
    let links = (0..4).flat_map(|from| (0..4).map(move |to| (from, to)));
    cluster.world.cut(links.filter(|(from, to)| from / 2 != to / 2));
    let asked = [0, 3].map(|member| cluster.ask(member).unwrap());
    cluster.run(Duration::from_secs(60));
    assert_eq!(cluster.decided(), 1);
    for member in 0..4 {
        let mode = cluster.world.with(member, |committee, node, _| committee.mode(node));
        assert_eq!(mode, Some(Mode::ReadOnly), "{member}");
    }
    cluster.world.heal();
    let took = cluster
        .wait(Duration::from_secs(60), |cluster| asked.iter().all(|command| cluster.answered.contains_key(command)));
    println!("decided {} ms after the split", took.as_millis());
}

#[test]
fn a_cluster_without_a_committee_pays_nothing() {
    fn traffic<L: Layer<u64>>(layer: impl Fn(&Node<u64>) -> L) -> (u64, Vec<u64>) {
        let mut lab = Lab::new(1);
        (0..8).for_each(|member| lab.start(member, 1, Config::lan(), (member > 0).then_some(0), &layer));
        assert_eq!(lab.run(Duration::from_secs(60)), None);
        (lab.packets(), (0..8).map(|member| lab.bytes(member)).collect())
    }
    let with = traffic(Committee::<Chain>::new);
    assert!(with.0 > 1000);
    assert_eq!(with, traffic(|_| NoLayer));
}
