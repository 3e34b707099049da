//! Large payloads are streamed between nearby neighbours, and the sender can evict them once all members have them.

#![cfg(feature = "broadcast")]

use core::time::Duration;

use gossip_core::broadcast::MessageId;
use gossip_core::{Config, Event};

use crate::bursts::{all_arrive, burst, linked, missing};
use crate::cluster::{Cluster, is_lost};

pub(crate) fn with_frames(config: &mut Config) {
    config.transport.stream = Some(65_536);
}

/// Lets each sender send as much as it may, every 20 ms.
fn flood(cluster: &mut Cluster, senders: &[u64], len: usize, millis: u64) -> Vec<MessageId> {
    let mut accepted = Vec::new();
    for _ in 0..millis / 20 {
        senders.iter().for_each(|from| accepted.extend(burst(cluster, *from, len, usize::MAX)));
        cluster.run_for(Duration::from_millis(20));
    }
    accepted
}

/// Bytes sent in datagrams, and in frames.
pub(crate) fn traffic(cluster: &Cluster) -> (usize, usize) {
    (cluster.bytes.values().sum::<u64>() as usize, cluster.frames.iter().map(|(.., len)| len).sum())
}

#[test]
fn each_member_gets_one_copy_of_a_large_payload_in_frames() {
    let mut cluster = linked(8, 64 << 20, with_frames);
    let (before, now) = (traffic(&cluster), cluster.now);
    let payload: Vec<u8> = (0..1_000_000_u32).map(|at| (at % 251) as u8).collect();
    let id = cluster.node(3).broadcasts_mut(now).send(b"t", &payload).unwrap();
    all_arrive(&mut cluster, &[id], 1);
    let is_it = |event: &Event<u64>| matches!(event, Event::Broadcast(message) if message.payload() == payload);
    assert_eq!(cluster.events.values().flatten().filter(|event| is_it(event)).count(), 7);
    let after = traffic(&cluster);
    assert!(after.0 - before.0 < 20_000 && after.1 - before.1 < 7_050_000, "{before:?} to {after:?}");
}

#[test]
fn many_payloads_of_a_few_parts_go_in_frames_and_a_single_one_in_datagrams() {
    let mut cluster = linked(5, 64 << 20, with_frames);
    let before = traffic(&cluster);
    let single = burst(&mut cluster, 1, 5000, 1);
    all_arrive(&mut cluster, &single, 1);
    assert_eq!(traffic(&cluster).1, before.1);
    let mut accepted = Vec::new();
    for _ in 0..25 {
        accepted.extend(burst(&mut cluster, 1, 5000, 8));
        cluster.run_for(Duration::from_millis(20));
    }
    all_arrive(&mut cluster, &accepted, 1);
    let (datagrams, frames) = traffic(&cluster);
    assert!((datagrams - before.0) * 5 < frames && frames < 4_100_000, "{datagrams} and {frames}");
}

#[test]
fn senders_get_room_as_soon_as_all_have_their_payloads() {
    for (change, loss) in [(with_frames as fn(&mut Config), false), (with_frames, true), (|_| (), false)] {
        for len in [2000, 30_000] {
            let mut cluster = linked(5, 300_000, change);
            if loss {
                cluster.lost = |number| is_lost(number, 50);
            }
            let accepted = flood(&mut cluster, &[1, 2, 5], len, 3000);
            // Without confirmations each sender fills its store once in ten seconds.
            assert!(accepted.len() * len > 2 * 3 * 300_000, "{} of {len}, loss: {loss}", accepted.len());
            all_arrive(&mut cluster, &accepted, 30);
        }
    }
}

#[test]
fn neighbours_with_full_stores_do_not_wait_for_each_other() {
    let senders = [1, 2, 3, 4, 5, 6, 7];
    let mut cluster = linked(8, 100_000, with_frames);
    // The senders keep their own payloads for the crashed member, so each has room for one more.
    cluster.crash(8);
    let accepted = flood(&mut cluster, &senders, 20_000, 1000);
    let lacking = |cluster: &Cluster| senders.map(|at| missing(cluster, at, &accepted).0);
    let mut each_second = vec![lacking(&cluster)];
    while lacking(&cluster) != [0; 7] {
        cluster.run(1);
        each_second.push(lacking(&cluster));
        // An order that is not refused ends after ten seconds.
        let Some([before, .., after]) = each_second.last_chunk::<7>() else { continue };
        assert!(before.iter().zip(after).all(|(before, after)| *after == 0 || after < before), "{each_second:?}");
    }
}

#[test]
fn a_sender_keeps_a_payload_until_its_neighbour_has_the_manifest() {
    let mut cluster = linked(2, 100_000, |config| config.broadcast.repair = false);
    let mut accepted = Vec::new();
    // Short packets keep the link alive, but the manifest with its long topic is lost.
    cluster.mtu = 200;
    let now = cluster.now;
    accepted.push(cluster.node(1).broadcasts_mut(now).send([b't'; 255], &[1; 50_000]).unwrap());
    cluster.run(1);
    accepted.extend(burst(&mut cluster, 1, 50_000, 1));
    cluster.run(15);
    assert_eq!(burst(&mut cluster, 1, 50_000, 1), [], "no room is made");
    assert_eq!(missing(&cluster, 2, &accepted).0, 2);
}

#[test]
fn payloads_come_in_datagrams_if_frames_are_lost_or_a_member_takes_none() {
    let mut cluster = linked(4, 64 << 20, with_frames);
    cluster.start(5, 1, Config::lan());
    let now = cluster.now;
    cluster.node(5).join(now, 1).unwrap();
    cluster.run(5);
    cluster.lost_frame = |to| to == 2;
    let mut accepted = burst(&mut cluster, 1, 300_000, 2);
    accepted.extend(burst(&mut cluster, 5, 300_000, 2));
    accepted.extend(burst(&mut cluster, 2, 3000, 300));
    all_arrive(&mut cluster, &accepted, 5);
    assert!(cluster.frames.iter().all(|(from, to, _)| *from != 5 && *to != 5));
}

#[test]
fn payloads_arrive_although_a_member_crashes_while_it_passes_them_on() {
    for crashed in 2..=5 {
        let mut cluster = linked(6, 64 << 20, with_frames);
        let accepted = burst(&mut cluster, 1, 400_000, 2);
        cluster.run_for(Duration::from_millis(40));
        cluster.crash(crashed);
        all_arrive(&mut cluster, &accepted, 15);
    }
}

#[test]
fn an_order_for_a_payload_that_is_gone_is_refused_at_once() {
    let mut cluster = linked(2, 64 << 20, with_frames);
    let gone = burst(&mut cluster, 1, 5_000_000, 1)[0];
    let kept = burst(&mut cluster, 1, 100_000, 1);
    cluster.run_for(Duration::from_millis(20));
    let now = cluster.now;
    cluster.node(1).broadcasts_mut(now).cancel(gone).unwrap();
    cluster.run_for(Duration::from_millis(200));
    assert_eq!((missing(&cluster, 2, &kept).0, missing(&cluster, 2, &[gone]).0), (0, 1));
}
