//! The memory budget, `Config::memory`, bounds a node's total memory use.
#![cfg(all(feature = "broadcast", feature = "direct", feature = "values"))]

mod net;
mod workload;

use gossip_core::internal::wire::membership::{Claim, Profile, Record};
use gossip_core::internal::wire::tag;
use gossip_core::kv::{KvError, Scope};
use gossip_core::{Config, Identity, Instant, Lane, Node};

use self::net::{Net, SUBJECT, TURNS_PER_SECOND};
use self::workload::Workload;
use crate::cluster::lab::packet;
use crate::cluster::{id, is_lost};
use crate::size;

const SMALL: usize = 128_000;

fn node(config: Config) -> Node<u64> {
    Node::minimal(Identity::new(id(1), 1), 1, config, [1; 32], Instant::ZERO).unwrap()
}

fn budget(bytes: usize) -> Config {
    Config { memory: Some(bytes), ..Config::lan() }
}

fn set(net: &mut Net, at: usize, key: usize) -> Result<(), KvError> {
    let key = key.to_string();
    net.with(at, |node, now| node.kv_mut(now).set(Scope::Shared, key.as_bytes(), b"value")).map(drop)
}

fn delete(net: &mut Net, at: usize, key: usize) {
    let key = key.to_string();
    net.with(at, |node, now| node.kv_mut(now).delete(Scope::Shared, key.as_bytes())).unwrap();
}

fn pair(memory: usize) -> Net {
    let mut net = Net::new(2, &Config::lan(), memory, 1);
    net.with(SUBJECT, |node, now| node.join(now, 1)).unwrap();
    net.run(3);
    net
}

/// Returns the memory that a full member table adds. Thousands of nodes would take too long, so one speaks for them.
fn full_table(memory: usize) -> usize {
    let mut net = pair(memory);
    net.meter().peak = 0;
    let limit = net.with(SUBJECT, |node, _| node.config().membership.max_members);
    let before = net.meter().peak;
    for addr in 2..2 * limit as u64 {
        let member = Identity::new(id(addr), 1);
        let record = Record { member, incarnation: 1, claim: Claim::Alive, addr, profile: 1 };
        let profile = Profile { member, version: 1, metadata: &[1; 512], hints: b"", zone: b"" };
        let mut news = packet(net.node(1).identity(), true, |w| {
            w.section(tag::UPDATES, |w| w.item(&record)).unwrap();
            w.section(tag::PROFILE, |w| w.item(&profile)).unwrap();
        });
        net.with(SUBJECT, |node, now| node.handle_packet(now, Lane::Datagram, &1, &mut news)).unwrap();
    }

    let described = net.node(SUBJECT).members().iter().filter(|member| !member.metadata.is_empty()).count();
    assert_eq!(described, limit - 2);
    println!("budget {memory}: {limit} members add {}", net.meter().peak - before);
    net.meter().peak - before
}

#[test]
fn a_node_keeps_to_128_kb() {
    for seed in 1..=size(2, 12) {
        Workload::new(SMALL, [6, 16, 12][seed as usize % 3], seed).check();
    }
}

#[test]
fn a_node_keeps_to_4_mb() {
    let table = full_table(4_000_000);
    for seed in 1..=size(1, 4) {
        assert!(Workload::new(4_000_000, 4, seed).check() + table <= 4_000_000);
    }
}

#[test]
#[ignore = "long: it moves 200 MB"]
fn a_node_keeps_to_64_mb() {
    assert!(full_table(64_000_000) + Workload::new(64_000_000, 3, 1).check() <= 64_000_000);
}

#[test]
fn a_small_node_that_stops_reading_does_not_stall_a_flood() {
    // These are more than the sender's window holds.
    const MESSAGES: usize = 5000;
    let mut net = Net::new(4, &Config::lan(), SMALL, 1);
    (1..4).for_each(|at| net.with(at, |node, now| node.join(now, 0)).unwrap());
    net.run(3);

    let mut sent = 0;
    for _ in 0..40 * TURNS_PER_SECOND {
        let send = |_: &usize| net.with(1, |node, now| node.broadcasts_mut(now).send(b"t", &[7; 1000])).is_ok();
        sent += (sent..MESSAGES).take_while(send).count();
        net.step();
        if net.delivered[SUBJECT] > 0 {
            net.reads = 0;
        }
    }
    assert_eq!(net.delivered[2..], [MESSAGES; 2]);
    assert!(net.meter().peak <= SMALL, "{} bytes", net.meter().peak);
}

#[test]
fn a_budget_that_cannot_work_is_refused_with_a_size_that_does() {
    for mtu in [508, 1200, 1280, 1400, 9000, 65_507] {
        let mut config = Config::lan();
        config.transport.datagram_mtu = mtu;
        let create = |bytes| {
            let config = Config { memory: Some(bytes), ..config.clone() };
            Node::minimal(Identity::new(id(1), 1), 1_u64, config, [1; 32], Instant::ZERO).map(drop)
        };
        assert_eq!(create(50 * mtu).unwrap_err().field, "extra.memory");
        assert_eq!(create(SMALL.max(100 * mtu)), Ok(()));
    }
}

#[test]
fn a_budget_raises_no_limit() {
    assert_eq!(*node(budget(usize::MAX)).config(), budget(usize::MAX));
}

#[test]
fn a_store_that_others_have_filled_takes_own_writes_and_their_deletions() {
    let mut net = pair(SMALL);
    (0..200).for_each(|key| set(&mut net, 1, key).unwrap());
    net.run(5);

    let own = (1000..2000).take_while(|key| set(&mut net, SUBJECT, *key).is_ok()).count();
    assert!(own > 0 && matches!(set(&mut net, SUBJECT, 2000), Err(KvError::OverBudget { .. })));
    delete(&mut net, SUBJECT, 1000);
    net.run(30);
    assert_eq!(net.node(1).kv().len(), 200 + own - 1, "a refused key stays on the other member");

    (0..200).for_each(|key| delete(&mut net, 1, key));
    net.run(30);
    assert_eq!(net.node(SUBJECT).kv().len(), own - 1);
}

#[test]
fn tombstones_that_all_have_seen_make_room_for_keys() {
    let mut net = pair(SMALL);
    for key in 0..100 {
        set(&mut net, SUBJECT, key).unwrap();
        delete(&mut net, SUBJECT, key);
        net.run(1);
    }
    assert_eq!(net.node(1).kv().len(), 0);
}

#[test]
fn a_store_that_was_too_small_catches_up_after_deletions() {
    for seed in 1..=size(2, 20) {
        let mut net = Net::new(3, &Config::lan(), SMALL, seed);
        (1..3).for_each(|at| net.with(at, |node, now| node.join(now, 0)).unwrap());
        net.run(3);
        net.cluster.lost = |number| is_lost(number, 50);
        (0..200).for_each(|key| set(&mut net, 1, key).unwrap());
        set(&mut net, SUBJECT, 1000).unwrap();
        net.run(10);

        delete(&mut net, SUBJECT, 1000);
        (0..195).for_each(|key| delete(&mut net, 1, key));
        net.run(60);

        for node in net.cluster.nodes.values() {
            let keys: Vec<_> = node.kv().iter().map(|entry| entry.key).collect();
            assert_eq!(keys, [b"195", b"196", b"197", b"198", b"199"], "seed {seed}");
        }
    }
}

#[test]
fn a_snapshot_is_restored_whole_whatever_the_budget() {
    let mut large = node(Config::lan());
    large.kv_mut(Instant::ZERO).set(Scope::Shared, b"k", &[7; 60_000]).unwrap();
    let mut small = node(budget(SMALL));
    small.restore(Instant::ZERO, &large.snapshot().to_vec()).unwrap();
    assert_eq!(small.kv().len(), 1);
}
