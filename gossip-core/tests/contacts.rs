//! Contacts (seed nodes) are retried only for as long as they are needed.

use gossip_core::lifecycle::Contacts;
use gossip_core::{Config, Event, Status};

use crate::cluster::{Cluster, id};

fn is_one(cluster: &Cluster) -> bool {
    cluster.nodes.values().all(|node| node.members().live() == cluster.nodes.len())
}

fn datagrams_to(cluster: &mut Cluster, addr: u64, seconds: u64) -> u64 {
    cluster.sent_to.insert(addr, 0);
    cluster.run(seconds);
    cluster.sent_to[&addr]
}

fn without_its_contact() -> Cluster {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let now = cluster.now;
    cluster.node(1).leave(now);
    cluster.run(2);
    cluster.crash(1);
    cluster
}

#[test]
fn a_contact_that_has_left_is_found_after_its_restart() {
    for (away, limit) in [(1, 1), (100, 15)] {
        let mut cluster = without_its_contact();
        cluster.run(away);
        cluster.start(1, 2, Config::lan());
        cluster.until(limit, "the contact is back", is_one);
    }
}

#[test]
fn a_contact_that_stays_away_is_asked_ever_less_often() {
    let mut cluster = without_its_contact();
    cluster.run(160);
    let questions = datagrams_to(&mut cluster, 1, 60);
    assert!((6..=12).contains(&questions), "two members have sent {questions}");
}

#[test]
fn a_contact_that_may_restart_does_not_hold_up_a_join_through_another() {
    let mut cluster = without_its_contact();
    let now = cluster.now;
    cluster.node(2).join(now, 4).unwrap();
    cluster.run(1);
    cluster.start(4, 1, Config::lan());
    cluster.until(3, "the other contact is met", is_one);
}

#[test]
fn groups_that_were_apart_during_their_joins_merge() {
    let mut cluster = Cluster::empty();
    cluster.cut = |a, b| a % 2 != b % 2;
    let now = cluster.now;
    for at in 1..=4 {
        cluster.start(at, 1, Config::lan());
        (1..=4).for_each(|contact| cluster.node(at).join(now, contact).unwrap());
    }
    cluster.run(20);
    cluster.cut = |_, _| false;
    cluster.until(30, "the groups have merged", is_one);
}

#[test]
fn a_contact_that_was_forced_to_leave_is_not_asked() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.crash(1);
    cluster.run(15);
    let now = cluster.now;
    cluster.node(2).force_leave(now, id(1)).unwrap();
    cluster.run(5);
    assert_eq!(cluster.status(1, 3), Some(Status::Left));
    assert_eq!(datagrams_to(&mut cluster, 1, 60), 0);
}

#[test]
fn a_contact_that_was_removed_from_the_list_is_not_asked() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    let mut contacts = Contacts::new(vec!["seed".into()], now);
    contacts.handle_resolved(cluster.node(1), now, "seed", Ok(vec![9]));
    assert_ne!(datagrams_to(&mut cluster, 9, 1), 0);

    let now = cluster.now;
    contacts.set(now, Vec::new());
    assert_eq!(contacts.poll_timeout(), Some(now));
    contacts.handle_timeout(cluster.node(1), now);
    assert_eq!(datagrams_to(&mut cluster, 9, 60), 0);
}

#[test]
fn a_join_through_the_own_address_succeeds_at_once() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    cluster.node(1).join(now, 1).unwrap();
    assert_eq!(cluster.node(1).poll_event(), Some(Event::Join { contact: 1, result: Ok(1) }));
}

/// Runs four members that have one name as their contact. `resolve` takes a member and its count of look-ups.
fn with_one_name(resolve: impl Fn(u64, u64) -> u64) -> Cluster {
    let mut cluster = Cluster::empty();
    let mut all = [1, 2, 3, 4].map(|at| (at, Contacts::new(vec!["peers".into()], cluster.now), 0));
    (1..=4).for_each(|at| cluster.start(at, 1, Config::lan()));
    for _ in 0..90 {
        let now = cluster.now;
        for (at, contacts, lookups) in &mut all {
            for event in cluster.events.remove(at).unwrap_or_default() {
                contacts.handle_event(cluster.node(*at), now, &event);
            }
            contacts.handle_timeout(cluster.node(*at), now);
            while let Some(name) = contacts.poll_lookup() {
                contacts.handle_resolved(cluster.node(*at), now, &name, Ok(vec![resolve(*at - 1, *lookups) + 1]));
                *lookups += 1;
            }
        }
        cluster.run(1);
    }
    cluster
}

#[test]
fn a_name_that_yields_one_member_at_a_time_leaves_no_islands() {
    assert!(is_one(&with_one_name(|at, lookups| ((at ^ 1) + lookups) % 4)));
}

#[test]
fn a_name_that_is_switched_to_another_running_cluster_does_not_merge_it() {
    let cluster = with_one_name(|at, lookups| if lookups < 3 { at ^ 1 } else { 3 });
    assert!(cluster.nodes.values().all(|node| node.members().live() == 2));
}
