//! Gossip averaging of aggregates in clusters larger than `kv.exact_aggregates`.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::aggregate::{Aggregate, Contribution, Numbers, Values};
use gossip_core::internal::wire::{ClusterKey, NoSpace, Writer, tag};
use gossip_core::{Config, Identity, Lane};

use crate::cluster::{Cluster, id};

const MEMBERS: u64 = 24;

fn large() -> Cluster {
    let mut config = Config::lan();
    config.kv.exact_aggregates = 6;
    Cluster::joined(MEMBERS, &config)
}

fn contribute(cluster: &mut Cluster, load: impl Fn(u64) -> f64) {
    let now = cluster.now;
    for (at, node) in &mut cluster.nodes {
        node.aggregates_mut(now).contribute("load", &Contribution::Number(load(*at))).unwrap();
    }
}

fn aggregate(cluster: &Cluster, at: u64) -> (Numbers, Aggregate) {
    let aggregate = cluster.nodes[&at].aggregates().get("load").unwrap();
    match &aggregate.values {
        Values::Numbers(numbers) => (numbers.clone(), aggregate),
        Values::Texts(_) => panic!("these are numbers"),
    }
}

/// Whether all members answer with averages. None: some do, and some do not.
fn are_averaged(cluster: &Cluster) -> Option<bool> {
    let count = cluster.nodes.keys().filter(|at| aggregate(cluster, **at).1.quality.quantile_error > 0.0).count();
    (count == 0 || count == cluster.nodes.len()).then_some(count > 0)
}

#[test]
fn members_average_new_numbers_until_the_map_has_them_and_no_answer_jumps() {
    let mut cluster = large();
    cluster.lost = |packet| packet % 10 == 0;
    contribute(&mut cluster, |at| at as f64);
    cluster.run(2);
    let (former, quality) = (aggregate(&cluster, 1).0.mean().unwrap(), aggregate(&cluster, 1).1.quality);
    assert_eq!((former, quality.error, quality.covered), (12.5, 0.0, 24));
    contribute(&mut cluster, |at| at as f64 * 2.0);
    let (mut averaged, mut seconds) = (0, 0);
    while averaged == 0 || are_averaged(&cluster) != Some(false) {
        cluster.run(1);
        seconds += 1;
        assert!(seconds < 1500, "the map never gets all numbers");
        for at in 1..=MEMBERS {
            let (numbers, Aggregate { quality, .. }) = aggregate(&cluster, at);
            let mean = numbers.mean().unwrap();
            assert!((former - 1e-6..=25.1).contains(&mean), "{mean} at {at} after {seconds} s");
            if quality.quantile_error == 0.0 {
                continue;
            }
            averaged += 1;
            assert!((mean - 25.0).abs() <= 25.0 * quality.error.max(1e-6) * 2.0, "{mean}, {quality:?}");
            assert_eq!((numbers.count(), numbers.distinct(), numbers.min()), (24, 24, Some(2.0)));
            assert_eq!(numbers.top(2).collect::<Vec<_>>(), [(id(24), 48.0), (id(23), 46.0)]);
            for (share, exact) in [(0.5, 24.0), (0.99, 48.0)] {
                let found = numbers.quantile(share).unwrap();
                assert!((found - exact).abs() <= exact * quality.quantile_error, "p{share}: {found}");
            }
            assert_eq!(numbers.histogram(4).iter().map(|bin| bin.count).sum::<usize>(), 24);
            let deviation = numbers.deviation().unwrap();
            assert!((deviation - 13.844).abs() < 0.1, "{deviation}");
        }
        // The short form does not wait for the map.
        if averaged >= crate::size(10 * MEMBERS, u64::MAX) {
            return;
        }
    }
    assert_eq!(aggregate(&cluster, 1).0.mean(), Some(25.0), "the map has all numbers");
}

#[test]
fn a_cluster_that_shrinks_becomes_exact_without_a_jump() {
    let mut cluster = large();
    contribute(&mut cluster, |_| 1.0);
    cluster.run(1);
    contribute(&mut cluster, |_| 3.0);
    let end = cluster.now + Duration::from_secs(120);
    while cluster.now < end && are_averaged(&cluster) != Some(true) {
        cluster.run(1);
    }
    assert_eq!(are_averaged(&cluster), Some(true));
    (7..=MEMBERS).for_each(|at| cluster.crash(at));
    for second in 0..150 {
        cluster.run(1);
        for at in 1..=6 {
            let mean = aggregate(&cluster, at).0.mean().unwrap();
            assert!((mean - 3.0).abs() < 0.01, "{mean} at {at} after {second} s");
        }
    }
    assert_eq!(are_averaged(&cluster), Some(false));
    assert_eq!(aggregate(&cluster, 1).0.sum(), 18.0);
}

#[test]
fn impossible_estimates_and_unknown_names_are_refused_and_counted() {
    let mut cluster = large();
    contribute(&mut cluster, |_| 1.0);
    cluster.run(1);
    // The period, by the clock of the cluster and its probe interval.
    let period = (1_700_000_000_000 + cluster.now.as_micros() / 1000) / 32_000;
    let estimate = |name: &str, share: f64, sum: f64| {
        let write = |w: &mut Writer<'_>| -> Result<(), NoSpace> {
            w.varint(period)?;
            w.blob(name.as_bytes())?;
            w.bytes(&[0, 0, 0, 0, 0])?;
            [share, sum, 1.0].iter().try_for_each(|total| w.u64(total.to_bits()))?;
            w.bytes(&[0, 0])
        };
        let (key, mut ids, mut buf) = (ClusterKey::new(&Config::lan().cluster), Vec::new(), vec![0; 600]);
        let mut packet = Writer::new(&mut buf, &mut ids, &key, Identity::new(id(2), 1), true).unwrap();
        packet.section(tag::AVERAGE_ASK, write).unwrap();
        let len = packet.finish(&key);
        buf.truncate(len);
        buf
    };
    let now = cluster.now;
    let mut refused = |name, share, sum| {
        let node = cluster.node(1);
        let before = node.stats().aggregates_refused;
        node.handle_packet(now, Lane::Datagram, &2, &mut estimate(name, share, sum)).unwrap();
        node.stats().aggregates_refused - before
    };
    assert_eq!(refused("load", 1.0, 5.0), 0);
    assert_eq!(refused("unknown", 1.0, 5.0), 1);
    for (share, sum) in [(f64::NAN, 1.0), (1.0, f64::INFINITY), (1e9, 1.0), (1.0, 1e200)] {
        assert_eq!(refused("load", share, sum), 1, "{share}, {sum}");
    }
}
