//! The key-value store: writes reach all members, deleted keys stay deleted, and snapshots restore the state.

#![cfg(feature = "kv")]

use std::time::Duration;

use gossip_core::Config;
use gossip_core::kv::{KvError, Scope};

use crate::cluster::{Cluster, id, is_lost};

const SHARED: Scope = Scope::Shared;

fn contents(cluster: &Cluster, at: u64) -> Vec<(Scope, Vec<u8>, Vec<u8>)> {
    cluster.nodes[&at].kv().iter().map(|entry| (entry.scope, entry.key.to_vec(), entry.value.to_vec())).collect()
}

fn settle(cluster: &mut Cluster, entries: usize) {
    cluster.until(20, "all hold the same", Cluster::is_same);
    let expected = contents(cluster, 1);
    assert_eq!(expected.len(), entries);
    for at in cluster.nodes.keys() {
        assert_eq!(contents(cluster, *at), expected, "at {at}");
    }
}

#[test]
fn writes_reach_all_members_despite_packet_loss() {
    let mut cluster = Cluster::joined(8, &Config::lan());
    cluster.lost = |packet| packet % 5 == 0;
    for number in 0..400_u64 {
        let (at, now) = (1 + number % 8, cluster.now);
        cluster.node(at).kv_mut(now).set(SHARED, format!("k{number}").as_bytes(), &[7; 100]).unwrap();
    }
    settle(&mut cluster, 400);
}

#[test]
fn what_a_push_shows_to_be_missing_is_asked_for_without_waiting_for_a_probe() {
    let mut config = Config::lan();
    config.membership.probe_interval = Duration::from_secs(600);
    config.membership.suspicion.patience = Duration::from_secs(600);
    let mut cluster = Cluster::joined(5, &config);
    cluster.lost = |packet| packet % 2 == 0;
    let set = |cluster: &mut Cluster, number: u64| {
        let now = cluster.now;
        cluster.node(1).kv_mut(now).set(SHARED, number.to_be_bytes(), &[7; 100]).unwrap();
    };
    (0..100).for_each(|number| set(&mut cluster, number));
    cluster.run(1);
    cluster.lost = |_| false;
    // Each of these writes shows the gap to the members that it reaches. They may ask one that has the same gap.
    for number in 100..104 {
        set(&mut cluster, number);
        cluster.run(2);
    }
    // The last write itself may be missing somewhere, since no probe would show that.
    (1..=5).for_each(|at| assert!(contents(&cluster, at).len() >= 103, "at {at}"));
}

#[test]
fn what_is_deleted_stays_deleted_when_a_member_returns_that_still_has_it() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    let now = cluster.now;
    cluster.node(1).kv_mut(now).set(SHARED, b"k", b"v").unwrap();
    settle(&mut cluster, 1);
    cluster.cut = |a, b| (a == 4) != (b == 4);
    let now = cluster.now;
    cluster.node(2).kv_mut(now).delete(SHARED, b"k").unwrap();
    cluster.run(5);
    assert_eq!(contents(&cluster, 4).len(), 1);
    cluster.cut = |_, _| false;
    settle(&mut cluster, 0);
}

#[test]
fn the_later_of_two_writes_holds_everywhere() {
    let mut cluster = Cluster::joined(4, &Config::lan());
    let now = cluster.now;
    cluster.node(1).kv_mut(now).set(SHARED, b"k", b"first").unwrap();
    settle(&mut cluster, 1);
    let now = cluster.now;
    cluster.node(3).kv_mut(now).set(SHARED, b"k", b"second").unwrap();
    settle(&mut cluster, 1);
    assert_eq!(contents(&cluster, 2)[0].2, b"second");
}

#[test]
fn own_keys_are_written_by_their_owner_alone() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let now = cluster.now;
    let own = Scope::Own(id(2));
    assert_eq!(cluster.node(1).kv_mut(now).set(own, b"k", b"v"), Err(KvError::NotOwner));
    cluster.node(2).kv_mut(now).set(own, b"k", b"v").unwrap();
    cluster.node(1).kv_mut(now).set(SHARED, b"k", b"shared").unwrap();
    settle(&mut cluster, 2);
    assert_eq!(cluster.node(3).kv().get(own, b"k").unwrap().value, b"v");
}

#[test]
fn what_cannot_be_written_is_refused_with_its_reason() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    let mut kv = cluster.node(1).kv_mut(now);
    assert_eq!(kv.set(SHARED, [b'k'; 256], b"v"), Err(KvError::InvalidKey));
    assert_eq!(kv.set(SHARED, b"@a/k", b"v"), Err(KvError::ReservedKey));
    assert_eq!(kv.delete(SHARED, b"k"), Err(KvError::NotFound));
    let Err(KvError::TooLarge { max }) = kv.set(SHARED, b"k", &[0; 70_000]) else { panic!("taken") };
    assert!(kv.set(SHARED, b"k", &vec![0; max]).is_ok());
}

#[test]
fn the_longest_value_reaches_everybody() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let now = cluster.now;
    let mut kv = cluster.node(1).kv_mut(now);
    let Err(KvError::TooLarge { max }) = kv.set(SHARED, [b'k'; 255], &[0; 70_000]) else { panic!("taken") };
    kv.set(SHARED, [b'k'; 255], &vec![1; max]).unwrap();
    settle(&mut cluster, 1);
}

#[test]
fn what_fits_no_datagram_goes_in_parts_that_may_be_lost() {
    let mut config = Config::lan();
    config.transport.stream = None;
    config.transport.datagram_mtu = 508;
    let mut cluster = Cluster::joined(3, &config);
    cluster.cut = |a, b| (a == 3) != (b == 3);
    let now = cluster.now;
    for (number, len) in [700, 60_000, 5, 3000].into_iter().enumerate() {
        let value: Vec<u8> = (0..len).map(|at| (at * 7 + number) as u8).collect();
        cluster.node(1).kv_mut(now).set(SHARED, [number as u8], &value).unwrap();
    }
    cluster.run(20);
    cluster.lost = |packet| packet % 5 == 0;
    cluster.cut = |_, _| false;
    settle(&mut cluster, 4);
    assert_eq!(cluster.nodes[&3].stats().kv_malformed, 0);
}

#[test]
fn a_snapshot_carries_the_map_into_the_next_life() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let now = cluster.now;
    cluster.node(2).kv_mut(now).set(SHARED, b"a", b"1").unwrap();
    cluster.node(2).kv_mut(now).set(Scope::Own(id(2)), b"b", b"2").unwrap();
    cluster.node(2).kv_mut(now).delete(SHARED, b"a").unwrap();
    let snapshot = cluster.node(2).snapshot().to_vec();
    let before = contents(&cluster, 2);
    cluster.crash(2);
    cluster.start(2, 2, Config::lan());
    let now = cluster.now;
    cluster.node(2).restore(now, &snapshot).unwrap();
    assert_eq!(contents(&cluster, 2), before);
    cluster.node(2).kv_mut(now).set(Scope::Own(id(2)), b"b", b"3").unwrap();
    // The node joins through the members in its snapshot.
    cluster.until(20, "it is back", |cluster| cluster.nodes.values().all(|node| node.members().live() == 3));
    settle(&mut cluster, 1);
    assert_eq!(contents(&cluster, 1)[0].2, b"3");
}

#[test]
fn a_key_does_not_remember_every_generation_that_wrote_it() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let sizes = [2, 3, 4, 5, 6, 7, 8, 9].map(|generation| {
        let snapshot = cluster.node(2).snapshot().to_vec();
        cluster.crash(2);
        cluster.start(2, generation, Config::lan());
        let now = cluster.now;
        cluster.node(2).restore(now, &snapshot).unwrap();
        cluster.run(20);
        for key in 0..50_u8 {
            let now = cluster.now;
            cluster.node(2).kv_mut(now).set(SHARED, [b'k', key], b"value").unwrap();
        }
        cluster.run(20);
        cluster.node(1).snapshot().to_vec().len()
    });
    // Only the context grows, by one writer for each generation.
    assert!(sizes[7] < sizes[2] + 5 * 100, "{sizes:?}");
}

#[test]
fn a_limit_that_was_lowered_loses_nothing_of_a_snapshot() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let now = cluster.now;
    for number in 0..40 {
        cluster.node(1).kv_mut(now).set(SHARED, format!("k{number}").as_bytes(), b"v").unwrap();
    }
    let (snapshot, before) = (cluster.node(1).snapshot().to_vec(), contents(&cluster, 1));
    let mut config = Config::lan();
    config.kv.max_entries = 16;
    cluster.start(1, 2, config);
    cluster.node(1).restore(now, &snapshot).unwrap();
    assert_eq!(contents(&cluster, 1), before);
    assert_eq!(cluster.node(1).kv_mut(now).set(SHARED, b"new", b"v"), Err(KvError::Full { max: 16 }));
}

#[test]
fn a_member_that_leaves_hands_over_what_it_wrote_just_before() {
    hand_over(Duration::ZERO, |packet| packet % 4 == 0);
    // The moment decides which packets are lost.
    for moment in 0..30 {
        hand_over(Duration::from_millis(moment * 370), |packet| is_lost(packet, 250));
    }
}

fn hand_over(after: Duration, lost: fn(u64) -> bool) {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run_for(after);
    cluster.lost = lost;
    let now = cluster.now;
    for number in 0..300 {
        cluster.node(2).kv_mut(now).set(SHARED, format!("k{number}").as_bytes(), &[1; 300]).unwrap();
    }
    cluster.node(2).leave(now);
    assert_eq!(cluster.node(2).kv_mut(now).set(SHARED, b"late", b""), Err(KvError::Leaving));
    cluster.until(4, "2 has left", |cluster| cluster.events[&2].contains(&gossip_core::Event::Left));
    cluster.crash(2);
    settle(&mut cluster, 300);
}

#[test]
fn a_damaged_snapshot_is_refused_as_a_whole() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    let now = cluster.now;
    cluster.node(1).kv_mut(now).set(SHARED, b"a", b"1").unwrap();
    let good = cluster.node(1).snapshot().to_vec();
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(cluster.node(2).restore(now, &bad).is_err(), "byte {at}");
        assert!(cluster.node(2).restore(now, &good[..at]).is_err(), "cut at {at}");
    }
    assert!(cluster.node(2).kv().is_empty());
}

#[test]
fn a_node_that_forgot_its_own_writes_takes_a_new_generation() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    let now = cluster.now;
    cluster.node(2).kv_mut(now).set(SHARED, b"a", b"1").unwrap();
    settle(&mut cluster, 1);
    cluster.crash(2);
    // The same generation again with an empty disk: without a new one, the first version would name two writes.
    cluster.start(2, 1, Config::lan());
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(20, "a new generation", |cluster| cluster.nodes[&2].identity().generation > 1);
    settle(&mut cluster, 1);
}

#[test]
fn an_own_key_of_a_life_with_a_higher_number_can_be_written() {
    let mut cluster = Cluster::empty();
    cluster.start(2, 9, Config::lan());
    let own = Scope::Own(id(2));
    let now = cluster.now;
    cluster.node(2).kv_mut(now).set(own, b"k", b"before").unwrap();
    let snapshot = cluster.node(2).snapshot().to_vec();
    // The clock that provides the generation went back.
    cluster.start(2, 5, Config::lan());
    cluster.node(2).restore(now, &snapshot).unwrap();
    let version = cluster.node(2).kv_mut(now).set(own, b"k", b"after").unwrap();
    assert_eq!((cluster.node(2).kv().get(own, b"k").unwrap().value, version.generation()), (b"after".as_slice(), 10));
}

#[test]
fn a_write_that_saw_a_forged_stamp_wins_over_it() {
    use gossip_core::internal::wire::kv::{Entry, State};
    use gossip_core::internal::wire::{ClusterKey, Item as _, Writer, tag};
    let mut cluster = Cluster::joined(2, &Config::lan());
    let (key, mut ids, mut buf) = (ClusterKey::new(""), Vec::new(), [0; 1200]);
    let (me, forger) = (gossip_core::Identity::new(id(1), 1), gossip_core::Identity::new(id(2), 1));
    let highest = gossip_core::NodeId::from_bytes([0xff; 16]);
    let writer = gossip_core::Identity::new(highest, 1);
    assert!(writer > me);
    let state = State::Value { stamp: u64::MAX, value: b"forged" };
    let entry = Entry { writer, counter: 1, own: false, expires: None, key: b"k", state };
    let mut packet = Writer::new(&mut buf, &mut ids, &key, forger, true).unwrap();
    packet.section(tag::KV_ENTRIES, |w| entry.write(w)).unwrap();
    let len = packet.finish(&key);
    let now = cluster.now;
    let node = cluster.node(1);
    node.handle_packet(now, gossip_core::Lane::Datagram, &2, &mut buf[..len]).unwrap();
    assert_eq!(node.kv().get(SHARED, b"k").unwrap().value, b"forged");
    node.kv_mut(now).set(SHARED, b"k", b"mine").unwrap();
    assert_eq!(node.kv().get(SHARED, b"k").unwrap().value, b"mine");
    cluster.until(5, "it is told", |cluster| {
        cluster.nodes[&2].kv().get(SHARED, b"k").is_some_and(|entry| entry.value == b"mine")
    });
}

#[test]
fn what_was_written_when_datagrams_were_larger_reaches_all_in_parts() {
    let (mut small, large) = (Config::lan(), Config::lan());
    small.transport.datagram_mtu = 508;
    let mut cluster = Cluster::empty();
    cluster.start(2, 1, large);
    let now = cluster.now;
    for (key, len) in [(b"a", 10), (b"b", 900), (b"c", 10), (b"d", 900), (b"e", 900), (b"f", 10)] {
        cluster.node(2).kv_mut(now).set(SHARED, key, &vec![7; len]).unwrap();
    }
    let snapshot = cluster.node(2).snapshot().to_vec();
    cluster.start(1, 1, small.clone());
    cluster.start(2, 2, small);
    cluster.node(2).restore(now, &snapshot).unwrap();
    cluster.node(2).join(now, 1).unwrap();
    settle(&mut cluster, 6);
}

/// Members 1 to 4 with `keys` keys of 16 bytes and values of 32. One key in a hundred has priority.
fn loaded(config: &Config, keys: usize) -> Cluster {
    let mut cluster = Cluster::joined(4, config);
    let now = cluster.now;
    for number in 0..keys as u64 {
        let key = format!("{}{number:010}", if number % 100 == 0 { "first/" } else { "other/" });
        cluster.node(1 + number % 4).kv_mut(now).set(SHARED, key.as_bytes(), &[7; 32]).unwrap();
    }
    settle(&mut cluster, keys);
    cluster
}

#[test]
fn a_node_that_joins_is_told_everything_once() {
    let keys = crate::sized(6000, 20_000);
    for stream in [None, Some(65_536)] {
        let mut config = Config::lan();
        config.transport.stream = stream;
        let mut cluster = loaded(&config, keys);
        (cluster.bytes, cluster.frames) = Default::default();
        cluster.start(5, 1, config);
        let now = cluster.now;
        cluster.node(5).join(now, 1).unwrap();
        settle(&mut cluster, keys);
        let frames = cluster.frames.iter().filter(|(_, to, _)| *to == 5).map(|(_, _, len)| *len as u64).sum::<u64>();
        let bytes = cluster.bytes.iter().filter(|((_, to), _)| *to == 5).map(|(_, bytes)| bytes).sum::<u64>() + frames;
        // This includes the other traffic to the node.
        assert!(bytes < keys as u64 * 48 * 6 / 5, "{bytes} bytes, stream lane {stream:?}");
    }
}

#[test]
fn what_has_priority_comes_within_two_round_trips_to_the_first_member_that_is_met() {
    let keys = crate::sized(6000, 20_000);
    let mut config = Config::lan();
    config.kv.priority = vec!["first/".into()];
    let mut cluster = loaded(&config, keys);
    cluster.start(5, 1, config);
    let now = cluster.now;
    cluster.node(5).join(now, 1).unwrap();
    cluster.until(5, "somebody is met", |cluster| cluster.nodes[&5].members().live() > 1);
    // Two round trips of 10 ms, and two steps of a millisecond.
    cluster.run_for(Duration::from_millis(22));
    assert_eq!(cluster.nodes[&5].kv().prefix(SHARED, b"first/").count(), keys / 100);
    assert!(cluster.nodes[&5].kv().len() < keys);
}

#[cfg(feature = "broadcast")]
#[test]
fn writes_made_before_joining_reach_all_at_once() {
    let mut cluster = Cluster::joined(60, &Config::lan());
    cluster.run(10);
    cluster.start(61, 1, Config::lan());
    let now = cluster.now;
    cluster.node(61).kv_mut(now).set(SHARED, b"early", b"1").unwrap();
    cluster.node(61).join(now, 1).unwrap();
    cluster.run_for(Duration::from_millis(400));
    assert!(cluster.nodes.values().all(|node| node.kv().get(SHARED, b"early").is_some()));
}

#[cfg(feature = "broadcast")]
fn bytes_sent(cluster: &Cluster) -> u64 {
    cluster.nodes.values().map(|node| node.stats().bytes_sent).sum()
}

#[cfg(feature = "broadcast")]
#[test]
fn frequent_writes_share_their_messages() {
    let mut cluster = Cluster::joined(3, &Config::lan());
    cluster.run(5);
    let before = bytes_sent(&cluster);
    for key in 0..200_u8 {
        let now = cluster.now;
        cluster.node(1).kv_mut(now).set(SHARED, [b'k', key], b"value").unwrap();
        cluster.node(1).handle_timeout(now);
    }
    settle(&mut cluster, 200);
    // The heads of a message alone take more.
    let each = (bytes_sent(&cluster) - before) / 2 / 200;
    assert!(each < 50, "{each} bytes for each write and receiver");
}

#[cfg(feature = "broadcast")]
#[test]
fn an_import_right_after_the_join_costs_each_member_little_more_than_its_bytes() {
    let mut cluster = Cluster::joined(16, &Config::local());
    let (before, now) = (bytes_sent(&cluster), cluster.now);
    for key in 0..120_u8 {
        cluster.node(1).kv_mut(now).set(SHARED, [b'k', key], &[key; 300]).unwrap();
    }
    settle(&mut cluster, 120);
    let each = (bytes_sent(&cluster) - before) / 16;
    assert!(each < 120 * 300 * 16 / 10, "{each} bytes");
}

#[cfg(feature = "broadcast")]
#[test]
fn a_node_that_joins_after_an_import_does_not_fetch_its_messages_too() {
    let mut cluster = Cluster::joined(8, &Config::lan());
    let now = cluster.now;
    for key in 0..200_u8 {
        cluster.node(1).kv_mut(now).set(SHARED, [b'k', key], &[key; 1000]).unwrap();
    }
    cluster.run(2);
    cluster.start(9, 1, Config::lan());
    let now = cluster.now;
    cluster.node(9).join(now, 1).unwrap();
    cluster.run(8);
    let (keys, bytes) = (cluster.node(9).kv().len(), cluster.node(9).stats().bytes_received);
    assert!(keys == 200 && bytes < 260_000, "{keys} keys in {bytes} bytes");
}
