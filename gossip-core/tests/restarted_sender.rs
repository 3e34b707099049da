//! A member recovers missed messages even if their sender has since restarted and published more.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::SendOptions;
use gossip_core::config::BroadcastMode;
use gossip_core::{Config, Event};

use crate::cluster::Cluster;

pub(crate) const SENDER: u64 = 1;
pub(crate) const ABSENT: u64 = 3;

pub(crate) fn send(cluster: &mut Cluster, options: SendOptions<'_>, text: &str) {
    let now = cluster.now;
    cluster.node(SENDER).broadcasts_mut(now).send_with(options, b"t", text.as_bytes()).unwrap();
}

pub(crate) fn restart(cluster: &mut Cluster, at: u64, generation: u64, contact: u64) {
    let config = cluster.nodes[&contact].config().clone();
    cluster.start(at, generation, config);
    cluster.events.remove(&at);
    let now = cluster.now;
    cluster.node(at).join(now, contact).unwrap();
}

/// The payloads that a member has delivered, in their order.
pub(crate) fn delivered(cluster: &Cluster, at: u64) -> Vec<String> {
    let payloads = cluster.events.get(&at).into_iter().flatten().filter_map(|event| match event {
        Event::Broadcast(message) => Some(String::from_utf8_lossy(message.payload()).into()),
        _ => None,
    });
    payloads.collect()
}

pub(crate) fn gaps(cluster: &Cluster, at: u64) -> Vec<(u64, u64, u64)> {
    let gaps = cluster.events[&at].iter().filter_map(|event| match event {
        Event::Gap { origin, first, last } => Some((origin.generation, *first, *last)),
        _ => None,
    });
    gaps.collect()
}

/// One member is cut off while the sender sends "old" and restarts. It is back when the sender sends "new".
fn miss_one_generation(options: SendOptions<'_>) -> Cluster {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    send(&mut cluster, options, "old");
    cluster.run(5);
    restart(&mut cluster, SENDER, 2, 2);
    cluster.run(3);
    send(&mut cluster, options, "new");
    cluster.run(1);
    cluster.cut = |_, _| false;
    cluster
}

#[test]
fn missed_messages_are_recovered_across_sender_restart() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.crash(ABSENT);
    send(&mut cluster, SendOptions::new(), "old");
    for (at, contact) in [(SENDER, 2), (2, SENDER)] {
        cluster.run(5);
        restart(&mut cluster, at, 2, contact);
    }
    cluster.run(5);
    send(&mut cluster, SendOptions::new(), "new");
    restart(&mut cluster, ABSENT, 2, 2);

    cluster.run(5);
    let mut payloads = delivered(&cluster, ABSENT);
    payloads.sort();
    assert_eq!(payloads, ["new", "old"]);
}

#[test]
fn a_member_whose_fingerprint_agrees_is_offered_the_old_message_and_delivers_it_once() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.paused.insert(ABSENT);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    send(&mut cluster, SendOptions::new(), "old");
    cluster.run(1);
    // The absent member gets "new" before it has compared anything, and so all fingerprints agree.
    restart(&mut cluster, SENDER, 2, 2);
    cluster.run_for(Duration::from_millis(100));
    cluster.cut = |_, _| false;
    cluster.paused.clear();
    send(&mut cluster, SendOptions::new(), "new");

    cluster.run(400);
    assert_eq!(delivered(&cluster, ABSENT), ["new", "old"]);
    assert_eq!(delivered(&cluster, 2), ["old", "new"]);
}

#[test]
fn a_digest_lists_the_messages_of_earlier_generations() {
    // This mode has no other way to announce them.
    let mut config = Config::lan();
    config.broadcast.mode = BroadcastMode::Pull;
    let mut cluster = Cluster::joined(3, &config);
    cluster.cut = |a, b| (a == ABSENT) != (b == ABSENT);
    send(&mut cluster, SendOptions::new(), "old");
    cluster.run(3);
    restart(&mut cluster, SENDER, 2, 2);
    send(&mut cluster, SendOptions::new(), "new");
    cluster.run(3);

    cluster.cut = |_, _| false;
    cluster.run(20);
    let mut payloads = delivered(&cluster, ABSENT);
    payloads.sort();
    assert_eq!(payloads, ["new", "old"]);
}

/// The absent member learns of "old", but every packet that carries it is lost.
fn lose_the_offered_message() -> Cluster {
    let mut cluster = miss_one_generation(SendOptions::new().ordered());
    cluster.diverted = |_, _, to, packet| to == ABSENT && packet.windows(3).any(|bytes| bytes == b"old");
    cluster
}

#[test]
fn an_ordered_message_waits_while_a_peer_offers_an_earlier_one() {
    let mut cluster = lose_the_offered_message();
    cluster.run(30);
    cluster.diverted = |_, _, _, _| false;
    cluster.run(8);
    assert_eq!(delivered(&cluster, ABSENT), ["old", "new"]);
}

#[test]
fn an_offered_message_that_never_arrives_is_skipped_once_it_has_expired() {
    let mut cluster = lose_the_offered_message();
    cluster.run(160);
    assert_eq!(delivered(&cluster, ABSENT), ["new"]);
}

#[test]
fn an_ordered_message_never_follows_one_of_a_later_generation() {
    let mut cluster = miss_one_generation(SendOptions::new().ordered());
    cluster.run(60);
    assert_eq!(delivered(&cluster, ABSENT), ["old", "new"]);
    assert_eq!(gaps(&cluster, ABSENT), []);
}

#[test]
fn a_message_with_a_key_never_follows_its_replacement_from_a_later_generation() {
    let mut cluster = miss_one_generation(SendOptions::new().key(b"k"));
    cluster.run(60);
    assert_eq!(delivered(&cluster, ABSENT).last().unwrap(), "new");
}

#[test]
fn a_sender_that_restarts_again_and_again_leaves_no_traffic_behind() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let bytes_in_a_minute = |cluster: &mut Cluster| {
        cluster.bytes.clear();
        cluster.run(60);
        cluster.bytes.values().sum::<u64>()
    };
    cluster.run(60);
    let idle = bytes_in_a_minute(&mut cluster);

    let texts: Vec<String> = (2..20).map(|generation| generation.to_string()).collect();
    for (generation, text) in (2..).zip(&texts) {
        restart(&mut cluster, SENDER, generation, 2);
        cluster.run(2);
        send(&mut cluster, SendOptions::new(), text);
        cluster.run(1);
    }
    cluster.run(400);

    assert_eq!(delivered(&cluster, 2), texts);
    let after = bytes_in_a_minute(&mut cluster);
    assert!(after * 100 <= idle * 105, "{after} bytes, {idle} before");
}
