//! Large packets use the stream lane if both ends have one. Otherwise their content is sent in datagrams.

#![cfg(feature = "kv")]

use gossip_core::kv::Scope;
use gossip_core::{Config, Instant, Lane, Status};

use crate::cluster::{Cluster, id};

const FRAME: usize = 16 << 10;

fn with_stream() -> Config {
    let mut config = Config::lan();
    config.transport.stream = Some(FRAME);
    config
}

/// Starts node 1 with `keys` keys of an earlier run, lets node 2 join it, and runs until both hold the same.
fn catch_up(keys: u32, joiner: &Config, lost_frame: fn(u64) -> bool) -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.lost_frame = lost_frame;
    cluster.start(1, 1, with_stream());
    write(&mut cluster, keys);
    let snapshot = cluster.nodes[&1].snapshot().to_vec();
    cluster.start(1, 2, with_stream());
    cluster.start(2, 1, joiner.clone());
    let now = cluster.now;
    cluster.node(1).restore(now, &snapshot).unwrap();
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(60, "both hold the same", |cluster| cluster.nodes[&2].kv().len() == keys as usize);
    cluster
}

fn write(cluster: &mut Cluster, keys: u32) {
    let now = cluster.now;
    for number in 0..keys {
        let key = number.to_be_bytes();
        cluster.node(1).kv_mut(now).set(Scope::Shared, key, &[7; 200]).unwrap();
    }
}

#[test]
fn a_member_far_behind_catches_up_by_frames() {
    let by_frames = catch_up(2000, &with_stream(), |_| false);
    let by_datagrams = catch_up(2000, &Config::lan(), |_| false);
    let bytes: usize = by_frames.frames.iter().map(|(.., len)| len).sum();
    assert!(bytes > 300_000, "{bytes} bytes in frames");
    assert!(by_frames.datagrams() * 2 < by_datagrams.datagrams(), "{}", by_frames.datagrams());
}

#[test]
fn no_frame_is_longer_than_its_limit_and_some_are_nearly_as_long() {
    let cluster = catch_up(2000, &with_stream(), |_| false);
    let longest = cluster.frames.iter().map(|(.., len)| *len).max().unwrap();
    assert!((FRAME * 9 / 10..=FRAME).contains(&longest), "{longest}");
}

#[test]
fn a_member_without_a_stream_lane_catches_up_by_datagrams_and_gets_no_frame() {
    let cluster = catch_up(500, &Config::lan(), |_| false);
    assert_eq!(cluster.frames, []);
    assert_eq!(cluster.nodes[&1].stats().frames_sent, 0);
}

#[test]
fn what_is_small_needs_no_frame() {
    let cluster = catch_up(10, &with_stream(), |_| false);
    assert_eq!(cluster.frames, []);
}

#[test]
fn a_stream_lane_that_loses_everything_in_silence_keeps_nothing_from_arriving() {
    let cluster = catch_up(1000, &with_stream(), |_| true);
    assert!(!cluster.frames.is_empty());
    assert_eq!(cluster.nodes[&2].stats().frames_received, 0);
}

#[test]
fn repeated_requests_do_not_fill_a_stalled_stream_lane_with_the_same_keys() {
    let bytes = |cluster: Cluster| cluster.frames.iter().map(|(.., len)| len).sum::<usize>();
    let needed = bytes(catch_up(2000, &with_stream(), |_| false));
    let queued = bytes(catch_up(2000, &with_stream(), |_| true));
    assert!(queued <= needed * 3 / 2, "{queued} bytes in frames, for {needed} bytes of keys");
}

#[test]
fn a_member_that_the_transport_cannot_reach_by_stream_gets_datagrams_for_a_while() {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.run(2);
    let now = cluster.now;
    cluster.node(1).handle_no_stream(now, &2);
    cluster.cut = |_, _| true;
    write(&mut cluster, 500);
    cluster.run(1);
    cluster.cut = |_, _| false;
    cluster.until(20, "caught up", |cluster| cluster.nodes[&2].kv().len() == 500);
    assert!(cluster.frames.iter().all(|(from, ..)| *from != 1), "{:?}", cluster.frames);

    cluster.run(30);
    cluster.cut = |_, _| true;
    write(&mut cluster, 2000);
    cluster.run(1);
    cluster.cut = |_, _| false;
    cluster.until(20, "caught up", |cluster| cluster.nodes[&2].kv().len() == 2000);
    assert!(cluster.frames.iter().any(|(from, ..)| *from == 1), "the pause is over");
}

#[test]
fn members_with_and_without_a_stream_lane_hold_the_same_in_the_end() {
    let mut cluster = Cluster::empty();
    for at in 1..=6 {
        cluster.start(at, 1, if at % 2 == 1 { with_stream() } else { Config::lan() });
    }
    cluster.lost = |packet| packet % 7 == 0;
    write(&mut cluster, 1500);
    let now = cluster.now;
    for at in 2..=6 {
        cluster.node(at).join(now, 1).unwrap();
    }
    cluster.until(60, "all hold the same", |cluster| {
        cluster.is_same() && cluster.nodes.values().all(|node| node.members().live() == 6)
    });
    assert!(cluster.frames.iter().all(|(from, to, _)| from % 2 == 1 && to % 2 == 1), "{:?}", cluster.frames);
    assert!(!cluster.frames.is_empty());
}

#[test]
fn a_low_rate_keeps_frames_short_so_that_probes_go_on() {
    let mut config = with_stream();
    config.max_bytes_per_second = 20_000;
    let mut cluster = Cluster::joined(2, &config);
    cluster.cut = |_, _| true;
    write(&mut cluster, 1000);
    cluster.run(1);
    cluster.cut = |_, _| false;
    cluster.until(25, "caught up", |cluster| cluster.nodes[&2].kv().len() == 1000);
    assert!(cluster.frames.iter().all(|(.., len)| *len <= 5000), "{:?}", cluster.frames);
    assert_eq!(cluster.nodes[&2].members().get(id(1)).map(|member| member.status), Some(Status::Alive));
}

#[test]
#[cfg(feature = "direct")]
fn a_long_direct_message_leaves_at_once_after_a_failed_dial() {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.run(2);
    let now = cluster.now;
    cluster.node(1).handle_no_stream(now, &2);
    cluster.node(1).send_to(now, id(2), 0, &[7; 3000]).unwrap();
    cluster.run_for(core::time::Duration::from_millis(50));
    assert_eq!(cluster.nodes[&2].stats().direct_received, 1);
}

/// Node 1 sends 20 long messages, 10 ms apart. Their frames wait in a stream that delivers one in each `pause`, except
/// for those that are `lost`. Returns the number of frames that it takes until all have arrived.
#[cfg(feature = "direct")]
fn frames_in_slow_stream(pause: core::time::Duration, lost: &[usize]) -> usize {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.run(2);
    cluster.tick = core::time::Duration::from_millis(10);
    cluster.diverted = |lane, from, _, _| lane == Lane::Stream && from == 1;
    let mut stream = std::collections::VecDeque::new();
    let mut frames = 0;
    let mut delivers_at = cluster.now + pause;
    for turn in 0..1000 {
        if turn < 20 {
            cluster.with(1, |node, now| node.send_to(now, id(2), 0, &[7; 3000])).unwrap();
        }
        cluster.step();
        for (_, frame) in cluster.outside.drain(..) {
            if !lost.contains(&frames) {
                stream.push_back(frame.clone());
            }
            frames += usize::from(frame.len() > 3000);
        }
        if cluster.now >= delivers_at {
            delivers_at = cluster.now + pause;
            if let Some(mut frame) = stream.pop_front() {
                cluster.with(2, |node, now| node.handle_packet(now, Lane::Stream, &1, &mut frame)).unwrap();
            }
        }
    }
    assert_eq!(cluster.rejected, 0);
    assert_eq!(cluster.nodes[&1].stats().direct_delivered, 20);
    frames
}

#[test]
#[cfg(feature = "direct")]
fn frames_that_wait_in_a_slow_stream_are_not_repeated() {
    assert_eq!(frames_in_slow_stream(core::time::Duration::from_millis(200), &[]), 20);
}

#[test]
#[cfg(feature = "direct")]
fn each_frame_that_a_stream_loses_is_repeated_once() {
    for lost in [&[0][..], &[3, 4, 9], &[15, 16, 17, 18, 19]] {
        assert_eq!(frames_in_slow_stream(core::time::Duration::from_millis(20), lost), 20 + lost.len(), "{lost:?}");
    }
}

#[test]
fn a_member_that_restarts_after_a_failed_dial_catches_up_by_frames() {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.run(2);
    cluster.crash(2);
    let now = cluster.now;
    cluster.node(1).handle_no_stream(now, &2);
    write(&mut cluster, 2000);
    cluster.run(10);
    cluster.start(2, 2, with_stream());
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(15, "caught up", |cluster| cluster.nodes[&2].kv().len() == 2000);
    assert!(cluster.frames.iter().any(|(from, _, len)| *from == 1 && *len > 2000));
}

/// Node 1 starts so late that node 2 asks it over both lanes.
fn start_contact_late() -> Cluster {
    let mut cluster = Cluster::empty();
    cluster.start(2, 1, with_stream());
    cluster.node(2).join(Instant::ZERO, 1).unwrap();
    cluster.run(1);
    cluster.start(1, 1, with_stream());
    cluster
}

/// Delivers the packets that a node has for one lane, and returns their number.
fn deliver(cluster: &mut Cluster, from: u64, lane: Lane) -> usize {
    let now = cluster.now;
    let mut buf = vec![0; FRAME];
    let mut count = 0;
    while let Some(sent) = cluster.node(from).poll_transmit(now, lane, &mut buf) {
        cluster.node(sent.to).handle_packet(now, lane, &from, &mut buf[..sent.len]).unwrap();
        count += 1;
    }
    count
}

#[test]
fn a_join_goes_on_over_the_lane_of_the_first_cookie() {
    let mut cluster = start_contact_late();
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.node(2).handle_timeout(now);
    for lane in [Lane::Datagram, Lane::Stream] {
        assert_eq!(deliver(&mut cluster, 2, lane), 1, "the question");
        assert_eq!(deliver(&mut cluster, 1, Lane::Datagram) + deliver(&mut cluster, 1, Lane::Stream), 1, "the cookie");
    }
    assert_eq!(deliver(&mut cluster, 2, Lane::Datagram), 1);
    assert_eq!(cluster.status(2, 1), Some(Status::Alive));
}

#[test]
fn a_restarted_node_is_not_answered_over_the_connection_of_its_last_join() {
    let mut cluster = start_contact_late();
    cluster.until(5, "they have met", |cluster| cluster.status(1, 2).is_some());
    assert!(cluster.frames.iter().any(|(from, ..)| *from == 1));

    cluster.lost_frame = |_| true;
    cluster.start(2, 2, with_stream());
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(1, "it has joined again", |cluster| cluster.status(1, 2).is_some());
}
