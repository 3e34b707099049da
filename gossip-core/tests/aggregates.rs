//! Aggregates: all members compute the same result from the live members' contributions.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::aggregate::{Aggregate, AggregateError, Contribution, Numbers, Values};
use gossip_core::kv::Scope;
use gossip_core::{Config, Instant, Status};

use crate::cluster::{Cluster, id};

fn contribute(cluster: &mut Cluster, at: u64, name: &str, value: &Contribution) -> Result<(), AggregateError> {
    let now = cluster.now;
    cluster.node(at).aggregates_mut(now).contribute(name, value)
}

fn load(cluster: &mut Cluster, at: u64, number: f64) {
    contribute(cluster, at, "load", &Contribution::Number(number)).unwrap();
}

fn aggregate(cluster: &Cluster, at: u64) -> Option<Aggregate> {
    cluster.nodes[&at].aggregates().get("load").ok()
}

fn numbers(cluster: &Cluster, at: u64) -> Numbers {
    match aggregate(cluster, at).map(|aggregate| aggregate.values) {
        Some(Values::Numbers(numbers)) => numbers,
        other => panic!("no numbers: {other:?}"),
    }
}

fn covers(count: usize) -> impl Fn(&Cluster) -> bool {
    move |cluster| {
        let quality = |at| aggregate(cluster, at).map(|aggregate| aggregate.quality);
        cluster.nodes.keys().all(|at| quality(*at).is_some_and(|it| (it.covered, it.known) == (count, count)))
    }
}

#[test]
fn all_members_agree_and_the_share_of_a_dead_or_departed_one_is_removed() {
    let mut cluster = Cluster::joined(8, &Config::lan());
    cluster.lost = |packet| packet % 10 == 0;
    for at in 1..=8 {
        load(&mut cluster, at, at as f64);
    }
    cluster.until(5, "all cover 8", covers(8));
    for at in 1..=8 {
        assert_eq!((numbers(&cluster, at).sum(), numbers(&cluster, at).max()), (36.0, Some(8.0)), "at {at}");
    }
    cluster.crash(8);
    cluster.until(20, "all cover 7", covers(7));
    assert_eq!(numbers(&cluster, 1).sum(), 28.0);
    let now = cluster.now;
    cluster.node(7).leave(now);
    cluster.until(10, "7 has left", |cluster| (1..7).all(|at| cluster.status(7, at) == Some(Status::Left)));
    assert_eq!(numbers(&cluster, 1).sum(), 21.0);
    load(&mut cluster, 1, 0.5);
    cluster.node(2).aggregates_mut(now).withdraw("load").unwrap();
    cluster.run(2);
    let aggregate = aggregate(&cluster, 3).unwrap();
    assert_eq!((numbers(&cluster, 3).sum(), aggregate.quality.covered, aggregate.quality.known), (18.5, 5, 6));
}

#[test]
fn bad_contributions_are_refused_here_and_counted_there() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    (1..=2).for_each(|at| load(&mut cluster, at, 1.0));
    cluster.run(1);
    let text = Contribution::Text("high".into());
    assert_eq!(contribute(&mut cluster, 3, "load", &text), Err(AggregateError::OtherType));
    let nan = Contribution::Number(f64::NAN);
    assert_eq!(contribute(&mut cluster, 3, "load", &nan), Err(AggregateError::InvalidNumber));
    assert_eq!(contribute(&mut cluster, 3, "", &text), Err(AggregateError::InvalidName));
    assert_eq!(cluster.nodes[&3].aggregates().get("unknown"), Err(AggregateError::Unknown));
    let now = cluster.now;
    assert_eq!(cluster.node(3).aggregates_mut(now).withdraw("load"), Err(AggregateError::Unknown));
    // Another program may write anything under its own keys.
    for (at, value) in [(3, "NaN"), (4, "\"high\"")] {
        let now = cluster.now;
        cluster.node(at).kv_mut(now).set(Scope::Own(id(at)), b"aggregate/load", value.as_bytes()).unwrap();
    }
    cluster.run(2);
    let quality = aggregate(&cluster, 1).unwrap().quality;
    assert_eq!((quality.covered, quality.refused, quality.known), (2, 2, 4));
    assert_eq!(numbers(&cluster, 1).sum(), 2.0);
}

#[test]
fn members_can_be_grouped() {
    let mut cluster = Cluster::joined(5, &Config::lan());
    for at in 1..=4 {
        load(&mut cluster, at, at as f64);
    }
    cluster.run(1);
    let groups = cluster.nodes[&5].aggregates().grouped("load", |member| member.addr % 2).unwrap();
    let sums = groups.into_iter().map(|(group, aggregate)| match aggregate.values {
        Values::Numbers(numbers) => (group, numbers.sum(), aggregate.quality.known),
        Values::Texts(_) => panic!("these are numbers"),
    });
    assert_eq!(sums.collect::<Vec<_>>(), [(0, 6.0, 2), (1, 4.0, 3)]);
    assert_eq!(cluster.nodes[&5].aggregates().names().into_iter().collect::<Vec<_>>(), ["load"]);
}

#[test]
fn a_contribution_is_renewed_until_its_member_stops() {
    let mut cluster = Cluster::empty();
    cluster.start(1, 1, Config::lan());
    load(&mut cluster, 1, 1.0);
    let (node, hour) = (cluster.node(1), Duration::from_secs(3600));
    for hours in 1..100 {
        node.handle_timeout(Instant::ZERO + hour * hours);
        let left = node.kv().expires_in(Scope::Own(id(1)), b"aggregate/load");
        assert!(left.is_some_and(|left| left >= hour * 16), "{hours} hours: {left:?}");
    }
    node.handle_timeout(Instant::ZERO + hour * 124);
    assert!(node.kv().is_empty(), "nobody renewed it in the last day");
}
