//! Readiness does not wait for members without a key-value store, but it does wait for every key that a live member has.
#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::Config;
use gossip_core::internal::wire::{section_sizes, tag};
use gossip_core::kv::Scope;
use gossip_core::lifecycle::{Contacts, Readiness};

use crate::cluster::Cluster;

const JOINER: u64 = 250;
const TICK: Duration = Duration::from_millis(10);

fn storeless() -> Config {
    let mut config = Config::lan();
    config.kv.enabled = false;
    config
}

/// Starts members without a store at 1 and up, followed by members with a store, which share one key. The former are
/// older, so a joiner tries them first.
fn mixed_cluster(without: u64, with: u64) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.tick = TICK;
    for at in 1..=without + with {
        cluster.start(at, at, if at <= without { storeless() } else { Config::lan() });
        if at > 1 {
            cluster.with(at, |node, now| node.join(now, 1)).unwrap();
        }
    }
    if with > 0 {
        write(&mut cluster, without + 1);
    }
    cluster.run(5);
    cluster
}

fn write(cluster: &mut Cluster, at: u64) {
    cluster.with(at, |node, now| node.kv_mut(now).set(Scope::Shared, b"k", b"v")).unwrap();
}

/// Drives the lifecycle of the node at [`JOINER`], whose contact is the node at 1.
struct Joiner {
    contacts: Contacts<u64>,
    readiness: Readiness<u64>,
}

impl Joiner {
    fn start(cluster: &mut Cluster) -> Self {
        cluster.start(JOINER, 1000, Config::lan());
        cluster.with(JOINER, |node, now| {
            let mut contacts = Contacts::new(vec!["seed".into()], now);
            let readiness = Readiness::new(node, now);
            contacts.handle_resolved(node, now, "seed", Ok(vec![1]));
            Self { contacts, readiness }
        })
    }

    /// Runs the cluster for at most `seconds`. Returns the number of keys with which the node becomes ready, if it does.
    fn keys_when_ready(&mut self, cluster: &mut Cluster, seconds: u64) -> Option<usize> {
        let end = cluster.now + Duration::from_secs(seconds);
        while !self.readiness.is_ready() && cluster.now < end {
            cluster.run_for(TICK);
            let events = cluster.events.remove(&JOINER).unwrap_or_default();
            cluster.with(JOINER, |node, now| {
                for event in &events {
                    self.contacts.handle_event(node, now, event);
                    self.readiness.handle_event(node, now, event);
                }
                self.contacts.handle_timeout(node, now);
                if self.readiness.poll_timeout().is_some_and(|at| at <= now) {
                    self.readiness.advance(node, &self.contacts, now);
                }
            });
        }
        self.readiness.is_ready().then(|| cluster.node(JOINER).kv().len())
    }
}

#[test]
fn the_only_store_becomes_ready() {
    for without in [1, 31, crate::sized(64, 200)] {
        let mut cluster = mixed_cluster(without, 0);
        assert_eq!(Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 12), Some(0), "{without} members");
    }
}

#[test]
fn a_joiner_finds_the_few_members_that_have_the_keys() {
    for (without, with) in [(1, 1), (24, 8), (crate::sized(63, 199), 1)] {
        let mut cluster = mixed_cluster(without, with);
        assert_eq!(Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 3), Some(1), "{without} and {with}");
    }
}

#[test]
fn packet_loss_does_not_make_a_joiner_ready_without_the_keys() {
    let mut cluster = mixed_cluster(24, 1);
    cluster.lost = |number| crate::cluster::is_lost(number, 300);
    assert_eq!(Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 30), Some(1));
}

#[test]
fn a_joiner_waits_for_a_live_store_whose_fingerprint_does_not_arrive() {
    let mut cluster = mixed_cluster(3, 1);
    cluster.diverted =
        |_, from, to, packet| from == 4 && to == JOINER && section_sizes(packet).any(|(tag, _)| tag == tag::KV_SUMMARY);
    let mut joiner = Joiner::start(&mut cluster);
    assert_ne!(joiner.keys_when_ready(&mut cluster, 15), Some(0));

    cluster.diverted = |_, _, _, _| false;
    assert_eq!(joiner.keys_when_ready(&mut cluster, 10), Some(1));
}

#[test]
fn a_joiner_waits_until_the_only_other_store_is_declared_down() {
    let mut cluster = mixed_cluster(3, 1);
    cluster.crash(4);
    let mut joiner = Joiner::start(&mut cluster);
    assert_eq!(joiner.keys_when_ready(&mut cluster, 20), Some(0));
    assert!(!cluster.status(4, JOINER).is_some_and(gossip_core::Status::is_live));
}

#[test]
fn a_contact_that_has_just_restarted_is_not_mistaken_for_the_whole_cluster() {
    for delay in 0..8 {
        let mut cluster = mixed_cluster(3, 1);
        cluster.run_for(Duration::from_millis(130) * delay);
        cluster.start(1, 500, storeless());
        assert_eq!(Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 10), Some(1), "delay {delay}");
    }
}

#[test]
fn a_contact_that_was_declared_down_is_not_mistaken_for_the_whole_cluster() {
    for downtime in 20..28 {
        // The contact has joined through the store, so the store knows it only as a member that is down.
        let mut cluster = Cluster::empty();
        cluster.tick = TICK;
        cluster.start(2, 1, Config::lan());
        write(&mut cluster, 2);
        cluster.start(1, 2, storeless());
        cluster.with(1, |node, now| node.join(now, 2)).unwrap();
        cluster.run(5);
        cluster.crash(1);
        cluster.run(downtime);

        cluster.start(1, 500, storeless());
        assert_eq!(Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 10), Some(1), "down for {downtime} s");
    }
}

#[test]
fn a_member_that_restarts_with_a_store_is_no_longer_skipped() {
    let mut cluster = mixed_cluster(3, 0);
    let mut joiner = Joiner::start(&mut cluster);
    assert_eq!(joiner.keys_when_ready(&mut cluster, 1), None);

    // The joiner learns of the restart only from the other members.
    cluster.diverted = |_, from, to, _| from == 3 && to == JOINER;
    cluster.start(3, 500, Config::lan());
    cluster.with(3, |node, now| node.join(now, 1)).unwrap();
    write(&mut cluster, 3);
    assert_ne!(joiner.keys_when_ready(&mut cluster, 8), Some(0));
}

#[test]
fn a_storeless_contact_that_responds_late_leads_to_the_keys() {
    let mut cluster = mixed_cluster(3, 1);
    // At first, the joiner reaches only another new member, which has no keys.
    cluster.cut = |from, to| (from > 4) != (to > 4);
    let mut joiner = Joiner::start(&mut cluster);
    cluster.start(JOINER + 1, 1000, Config::lan());
    cluster.with(JOINER + 1, |node, now| node.join(now, JOINER)).unwrap();
    assert_eq!(joiner.keys_when_ready(&mut cluster, 4), None);

    // Delay the keys, so that the contact's response arrives well before them.
    cluster.cut = |_, _| false;
    cluster.diverted = |_, from, _, packet| {
        from == 4
            && section_sizes(packet).any(|(tag, _)| matches!(tag, tag::KV_ENTRIES | tag::KV_DELTA | tag::KV_STATES))
    };
    assert_eq!(joiner.keys_when_ready(&mut cluster, 5), None);
    cluster.diverted = |_, _, _, _| false;
    assert_eq!(joiner.keys_when_ready(&mut cluster, 10), Some(1));
}

#[test]
fn a_cluster_without_any_store_does_not_send_the_marker() {
    let mut cluster = mixed_cluster(3, 0);
    cluster.diverted = |_, _, _, packet| section_sizes(packet).any(|(tag, _)| tag == tag::KV_ABSENT);
    cluster.run(5);
    assert_eq!(cluster.outside.len(), 0);

    Joiner::start(&mut cluster).keys_when_ready(&mut cluster, 1);
    assert_ne!(cluster.outside.len(), 0);
}

#[test]
fn tombstones_wait_for_absent_stores_but_not_for_storeless_members() {
    let mut config = Config::lan();
    config.kv.tombstone_ttl = Duration::from_secs(60);
    let mut cluster = mixed_cluster(2, 0);
    for at in [3, 4] {
        cluster.start(at, at, config.clone());
        cluster.with(at, |node, now| node.join(now, 1)).unwrap();
    }
    write(&mut cluster, 3);
    cluster.run(10);

    cluster.paused.insert(4);
    cluster.with(3, |node, now| node.kv_mut(now).delete(Scope::Shared, b"k")).unwrap();
    cluster.run(90);
    assert_eq!(cluster.node(3).kv().tombstones(), 1);

    cluster.paused.clear();
    cluster.until(120, "the tombstone is collected", |cluster| cluster.nodes[&3].kv().tombstones() == 0);
    assert_eq!(cluster.node(4).kv().len(), 0);
}

/// Node 1 is the oldest, floods its rate limit, and has `backlog` keys to send. Returns the joiner's keys once it is ready.
#[cfg(feature = "broadcast")]
fn join_throttled_cluster(seed: u64, has_other_store: bool, backlog: usize, seconds: u64) -> Option<usize> {
    let mut cluster = Cluster::empty();
    cluster.tick = TICK;
    cluster.start(1, seed, Config { max_bytes_per_second: 4000, ..Config::lan() });
    cluster.start(2, 500, if has_other_store { Config::lan() } else { storeless() });
    write(&mut cluster, 1);
    // As in a rolling restart, another member has joined shortly before.
    cluster.with(2, |node, now| {
        let mut contacts = Contacts::new(vec!["seed".into()], now);
        let mut readiness = Readiness::new(node, now);
        contacts.handle_resolved(node, now, "seed", Ok(vec![1]));
        readiness.advance(node, &contacts, now);
    });
    cluster.run(2);
    cluster.start(2, 501, if has_other_store { Config::lan() } else { storeless() });
    cluster.with(2, |node, now| node.join(now, 1)).unwrap();
    cluster.run(5);

    cluster.with(1, |node, now| {
        for number in 0..backlog {
            node.kv_mut(now).set(Scope::Shared, number.to_be_bytes(), &[7; 1000]).unwrap();
        }
    });
    let flood = |cluster: &mut Cluster| {
        cluster.with(1, |node, now| while node.broadcasts_mut(now).send(b"t", &[7; 1000]).is_ok() {});
    };
    flood(&mut cluster);
    cluster.run(3);
    let mut joiner = Joiner::start(&mut cluster);
    (0..seconds).find_map(|_| {
        flood(&mut cluster);
        joiner.keys_when_ready(&mut cluster, 1)
    })
}

#[cfg(feature = "broadcast")]
#[test]
fn a_joiner_prefers_a_store_that_is_not_throttled() {
    for seed in 1..=crate::sized(12, 100) {
        assert!(join_throttled_cluster(seed, true, 300, 10).is_some_and(|keys| keys > 0), "seed {seed}");
    }
}

#[cfg(feature = "broadcast")]
#[test]
fn a_joiner_falls_back_on_the_only_store_although_it_is_throttled() {
    for seed in 1..=crate::sized(12, 100) {
        assert_eq!(join_throttled_cluster(seed, false, 2, 15), Some(3), "seed {seed}");
    }
}
