//! The cost of large sets and maps, and the consistency of the indexes that are updated only for what has changed.

#![cfg(all(feature = "broadcast", feature = "fast", feature = "reports", feature = "values"))]

use std::time::Duration;

use gossip_core::kv::{Blob, Content, KvError, Scope, VersionAllocator, WriteOptions};
use gossip_core::{Config, Event};

use crate::cluster::meter::Meter;
use crate::cluster::{Cluster, id, is_lost};

const SHARED: Scope = Scope::Shared;

type Edit = fn(&mut Content, &mut VersionAllocator<'_>, u64);

const ADD: Edit = |content, pen, number| content.set().add(pen, name(number));
const REMOVE: Edit = |content, _, number| _ = content.set().remove(&name(number));
const COUNT: Edit = |content, pen, number| content.map().update(pen, name(number), |it, pen| it.counter().add(pen, 1));
const REMOVE_FIELD: Edit = |content, pen, number| _ = content.map().remove(pen, &name(number));
const ADD_NESTED: Edit =
    |content, pen, number| content.map().update(pen, name(0), |field, pen| ADD(field, pen, number));

fn name(number: u64) -> Blob {
    Blob::from(format!("{number:06}").as_bytes())
}

fn config() -> Config {
    let mut config = Config::lan();
    config.kv.max_value = 1 << 20;
    config
}

fn write(cluster: &mut Cluster, at: u64, key: &str, edit: Edit, numbers: impl Iterator<Item = u64>) {
    let change = |content: &mut Content, pen: &mut VersionAllocator<'_>| numbers.for_each(|it| edit(content, pen, it));
    cluster.with(at, |node, now| node.kv_mut(now).update(SHARED, key, change)).unwrap();
}

fn settle(cluster: &mut Cluster) {
    cluster.until(60, "all hold the same", Cluster::is_same);
}

/// Returns the bytes that members 1 and 2 allocate during `work`, and until all members hold the same keys.
fn allocated(cluster: &mut Cluster, work: impl FnOnce(&mut Cluster)) -> [usize; 2] {
    cluster.meters = [1, 2].map(|at| (at, Meter::default())).into();
    work(cluster);
    settle(cluster);
    [1, 2].map(|at| cluster.meters[&at].total)
}

#[test]
fn a_change_costs_the_writer_and_the_receiver_what_it_changes() {
    let edits = [(ADD, ADD), (ADD, REMOVE), (COUNT, COUNT), (COUNT, REMOVE_FIELD), (ADD_NESTED, ADD_NESTED)];
    for (row, (fill, edit)) in edits.into_iter().enumerate() {
        let cost = |len| {
            let mut cluster = Cluster::joined(2, &config());
            write(&mut cluster, 2, "k", fill, 0..len);
            settle(&mut cluster);
            allocated(&mut cluster, |cluster| {
                for number in 0..8 {
                    write(cluster, 1, "k", edit, [number * 30].into_iter());
                    settle(cluster);
                }
            })
        };
        let (few, many) = (cost(300), cost(3000));
        assert!(many[0] < 2 * few[0] && many[1] < 2 * few[1], "row {row}: {few:?} bytes, and then {many:?}");
    }
}

#[test]
fn a_write_that_fits_no_message_costs_its_size() {
    let cost = |len| {
        let mut cluster = Cluster::joined(2, &config());
        allocated(&mut cluster, |cluster| write(cluster, 1, "k", ADD, 0..len))[0]
    };
    let (few, many) = (cost(4000), cost(12_000));
    assert!(many < 4 * few, "{few} bytes, and then {many}");
}

#[test]
fn writes_before_and_after_one_that_fits_no_message_are_broadcast() {
    let mut config = config();
    config.kv.sync_interval = Duration::from_secs(600);
    let mut cluster = Cluster::joined(2, &config);
    cluster.run(2);
    for key in ["before", "between", "after"] {
        cluster.with(1, |node, now| node.kv_mut(now).set(SHARED, key, b"v")).unwrap();
        write(&mut cluster, 1, "k", ADD, 0..5000);
    }
    cluster.run_for(Duration::from_millis(8));
    assert!(["before", "between", "after"].iter().all(|key| cluster.nodes[&2].kv().get(SHARED, key).is_some()));
}

#[test]
fn a_join_costs_the_same_with_large_sets_as_with_small_ones() {
    // The sets are written one after the other, or in turns with other keys between their elements.
    for turns in [1, 20] {
        let cost = |sets: u64| {
            let mut config = config();
            config.transport.stream = None;
            let mut cluster = Cluster::joined(1, &config);
            let len = 6000 / sets / turns;
            for turn in 0..turns {
                for set in 0..sets {
                    write(&mut cluster, 1, &format!("s{set}"), ADD, turn * len..(turn + 1) * len);
                }
                cluster.with(1, |node, now| node.kv_mut(now).set(SHARED, format!("k{turn}"), b"v")).unwrap();
            }
            cluster.run(1);
            cluster.start(2, 1, config);
            allocated(&mut cluster, |cluster| cluster.with(2, |node, now| node.join(now, 1)).unwrap())[0]
        };
        let (small, large) = (cost(60), cost(4));
        assert!(large < 2 * small, "{turns} turns: {small} bytes with small sets, and {large} with large ones");
    }
}

#[test]
fn a_join_completes_although_the_sets_were_written_in_random_order() {
    for has_stream in [true, false] {
        let mut config = Config::lan();
        config.transport.stream = config.transport.stream.filter(|_| has_stream);
        let mut cluster = Cluster::joined(1, &config);
        let mut rng = fastrand::Rng::with_seed(1);
        for number in 0..5000 {
            write(&mut cluster, 1, &format!("s{}", rng.u8(..40)), ADD, [number].into_iter());
        }
        cluster.run(1);
        cluster.start(2, 1, config);
        cluster.with(2, |node, now| node.join(now, 1)).unwrap();
        cluster.until(20, "the new member has all sets", Cluster::is_same);
    }
}

#[test]
fn a_rejected_change_leaves_a_large_set_as_it_was() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    write(&mut cluster, 1, "k", ADD, 0..500);
    settle(&mut cluster);
    let written = cluster.with(1, |node, now| {
        node.kv_mut(now).update(SHARED, "k", |content, pen| {
            REMOVE(content, pen, 7);
            (500..5000).for_each(|number| ADD(content, pen, number));
        })
    });
    assert!(matches!(written, Err(KvError::TooLarge { .. })));
    assert_eq!(cluster.nodes[&1].kv().content(SHARED, "k"), cluster.nodes[&2].kv().content(SHARED, "k"));
    assert!(cluster.is_same());
}

#[test]
fn a_set_that_has_merged_beyond_the_limit_can_shrink_but_not_grow() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    write(&mut cluster, 1, "k", ADD, 0..1500);
    write(&mut cluster, 2, "k", ADD, 1500..3000);
    settle(&mut cluster);

    let added = cluster.with(1, |node, now| node.kv_mut(now).update(SHARED, "k", |it, pen| ADD(it, pen, 3000)));
    assert!(matches!(added, Err(KvError::TooLarge { .. })));
    write(&mut cluster, 1, "k", REMOVE, [7].into_iter());
    settle(&mut cluster);
    assert_eq!(cluster.nodes[&2].kv().content(SHARED, "k").unwrap().set().iter().count(), 2999);
}

/// Members 1 to 3 update their stores change by change. Member 4 joins later, and indexes each whole value once.
#[test]
fn stores_that_followed_each_change_equal_one_that_received_the_result() {
    for seed in 0..crate::sized(4, 100) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let config = Config { memory: (seed % 2 == 0).then_some(64 << 20), ..Config::lan() };
        let mut cluster = Cluster::joined(3, &config);
        write(&mut cluster, 1, "0", ADD, 0..60);
        write(&mut cluster, 2, "1", COUNT, 0..30);

        cluster.lost = |number| is_lost(number, 100);
        for _ in 0..120 {
            let edit = [ADD, REMOVE, COUNT, REMOVE_FIELD, ADD_NESTED][rng.usize(..5)];
            let first = rng.u64(..60);
            let numbers = first..=first + if rng.u8(..10) == 0 { rng.u64(..60) } else { 0 };
            let expires = Some(if rng.u8(..4) == 0 { Duration::from_secs(3600) } else { WriteOptions::NEVER });
            let options = WriteOptions { expires, expect: None };
            let key = rng.u8(..2).to_string();
            let written = cluster.with(rng.u64(1..=3), |node, now| {
                let mut kv = node.kv_mut(now);
                kv.update_with(SHARED, key, &options, |content, pen| numbers.for_each(|it| edit(content, pen, it)))
            });
            written.unwrap();
            cluster.run_for(Duration::from_millis(rng.u64(..40)));
        }
        cluster.lost = |_| false;
        settle(&mut cluster);

        cluster.start(4, 1, config);
        cluster.with(4, |node, now| node.join(now, 1)).unwrap();
        settle(&mut cluster);
        for at in 1..=3 {
            for key in ["0", "1"] {
                let [here, there] = [at, 4].map(|at| cluster.nodes[&at].kv().content(SHARED, key));
                assert_eq!(here, there, "seed {seed}");
            }
            assert_eq!(differences(&mut cluster, at, 4), 0, "seed {seed}");
        }
    }
}

/// Compares the reconciliation indexes of two members.
fn differences(cluster: &mut Cluster, at: u64, other: u64) -> usize {
    cluster.until(20, "they know each other", |cluster| cluster.status(other, at).is_some());
    cluster.with(at, |node, now| node.kv_mut(now).diff(id(other), Duration::from_secs(10))).unwrap();
    let found = |cluster: &Cluster| {
        cluster.events.get(&at)?.iter().find_map(|event| match event {
            Event::Compared(diff) => Some(diff.differences.len()),
            _ => None,
        })
    };
    cluster.until(20, "compared", |cluster| found(cluster).is_some());
    found(cluster).unwrap()
}
