//! A direct message arrives once, and its sender learns the outcome.

#![cfg(feature = "direct")]

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::direct::{Direct, DirectId, Undelivered};
use gossip_core::internal::NodeDirectExt as _;
use gossip_core::{CommandError, Config, Event, Identity, Node};

use crate::cluster::{Cluster, id};

type Fates = BTreeMap<DirectId, Vec<Result<(), Undelivered>>>;

fn send(cluster: &mut Cluster, from: u64, to: u64, data: &[u8]) -> DirectId {
    let now = cluster.now;
    cluster.node(from).send_to(now, id(to), 0, data).unwrap()
}

fn received(cluster: &Cluster, at: u64) -> Vec<Direct> {
    let events = cluster.events[&at].iter();
    events.filter_map(|event| if let Event::Direct(direct) = event { Some(direct.clone()) } else { None }).collect()
}

fn fates(cluster: &Cluster, at: u64) -> Fates {
    let mut fates = Fates::new();
    for event in cluster.events.get(&at).into_iter().flatten() {
        if let Event::Sent { id, result } = event {
            fates.entry(*id).or_default().push(*result);
        }
    }
    fates
}

/// Runs until the outcome of a message is known.
fn fate(cluster: &mut Cluster, at: u64, id: DirectId) -> Result<(), Undelivered> {
    let is_it = |event: &Event<u64>| matches!(event, Event::Sent { id: sent, .. } if *sent == id);
    cluster.until(30, "its fate", |cluster| cluster.events.get(&at).is_some_and(|events| events.iter().any(is_it)));
    fates(cluster, at)[&id][0]
}

#[test]
fn a_message_arrives_and_is_said_to() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    let sent = send(&mut cluster, 1, 2, b"hello");
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
    let from = cluster.node(1).identity();
    assert_eq!(received(&cluster, 2), [Direct { from, port: 0, data: b"hello".as_slice().into() }]);
    assert!(received(&cluster, 1).is_empty());
}

#[test]
fn direct_message_arrives_once_despite_loss_duplication_and_reordering() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(20);
    let mut cluster = Cluster::joined(3, &config);
    cluster.lost = |packet| packet % 3 == 0;
    cluster.copies = |packet| if packet % 2 == 0 { &[0, 17, 400] } else { &[30] };
    let mut sent = Vec::new();
    for number in 0..200_u32 {
        let (from, to) = if number % 2 == 0 { (1, 2) } else { (3, 2) };
        sent.push((from, send(&mut cluster, from, to, &number.to_be_bytes())));
        if number % 10 == 0 {
            cluster.run(1);
        }
    }
    cluster.run(25);
    for (from, id) in sent {
        assert_eq!(fates(&cluster, from)[&id], [Ok(())], "{id:?}");
    }
    let mut numbers: Vec<u32> =
        received(&cluster, 2).iter().map(|m| u32::from_be_bytes(m.data[..].try_into().unwrap())).collect();
    numbers.sort_unstable();
    assert_eq!(numbers, (0..200).collect::<Vec<_>>());
    assert!(cluster.nodes[&2].stats().direct_duplicates > 0, "nothing came twice");
    assert_eq!(cluster.nodes[&1].directs().pending(), 0);
}

#[test]
fn a_message_to_this_node_itself_arrives() {
    let mut cluster = Cluster::joined(1, &Config::lan());
    let sent = send(&mut cluster, 1, 1, b"me");
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
    assert_eq!(received(&cluster, 1).len(), 1);
}

#[test]
fn a_full_inbox_is_told_and_tried_again_until_there_is_room() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.node(2).set_inbox_room(0, 1);
    let [first, second] = [b"a", b"b"].map(|data| send(&mut cluster, 1, 2, data));
    assert_eq!(fate(&mut cluster, 1, first), Ok(()));
    cluster.run(1);
    assert!(!fates(&cluster, 1).contains_key(&second) && received(&cluster, 2).len() == 1);
    cluster.node(2).set_inbox_room(0, 1);
    assert_eq!(fate(&mut cluster, 1, second), Ok(()));
    assert_eq!(received(&cluster, 2).len(), 2);
    assert!(cluster.nodes[&2].stats().direct_refused > 0);
}

#[test]
fn an_inbox_that_stays_full_is_why_a_message_is_given_up() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.node(2).set_inbox_room(0, 0);
    let refused = send(&mut cluster, 1, 2, b"a");
    let now = cluster.now;
    let other_port = cluster.node(1).send_to(now, id(2), 7, b"b").unwrap();
    assert_eq!(fate(&mut cluster, 1, refused), Err(Undelivered::InboxFull));
    assert_eq!(fate(&mut cluster, 1, other_port), Ok(()));
}

#[test]
fn a_message_that_was_taken_at_last_is_not_said_to_be_refused() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(2);
    let mut cluster = Cluster::joined(2, &config);
    cluster.node(2).set_inbox_room(0, 0);
    let sent = send(&mut cluster, 1, 2, b"a");
    cluster.until(1, "it is refused", |cluster| cluster.nodes[&2].stats().direct_refused > 0);
    cluster.run_for(Duration::from_millis(20));
    cluster.cut = |from, _| from == 2;
    cluster.node(2).set_inbox_room(0, 1);
    assert_eq!(fate(&mut cluster, 1, sent), Err(Undelivered::NoAnswer));
    assert_eq!(received(&cluster, 2).len(), 1);
}

#[test]
fn an_application_that_does_not_poll_is_a_full_inbox() {
    let mut config = Config::lan();
    config.max_events = 16;
    let mut a = Node::new(Identity::new(id(1), 1), 1_u64, config, [1; 32], gossip_core::Instant::ZERO).unwrap();
    for _ in 0..20 {
        a.send_to(gossip_core::Instant::ZERO, id(1), 0, b"x").unwrap();
    }
    assert_eq!(a.stats().direct_received + a.stats().direct_refused, 20);
    let events: Vec<_> = std::iter::from_fn(|| a.poll_event()).collect();
    let taken = events.iter().filter(|event| matches!(event, Event::Direct(_))).count() as u64;
    assert_eq!(taken, a.stats().direct_received, "what was taken was delivered");
}

#[test]
fn a_member_that_goes_down_or_leaves_is_why_a_message_is_given_up() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(60);
    for leaves in [false, true] {
        let mut cluster = Cluster::joined(3, &config);
        let now = cluster.now;
        if leaves {
            // The goodbye has not arrived here yet.
            cluster.node(2).leave(now);
            cluster.node(2).set_inbox_room(0, 0);
        } else {
            cluster.crash(2);
        }
        let sent = send(&mut cluster, 1, 2, b"too late");
        let expected = if leaves { Undelivered::Left } else { Undelivered::Down };
        assert_eq!(fate(&mut cluster, 1, sent), Err(expected));
        let now = cluster.now;
        assert_eq!(cluster.node(1).send_to(now, id(2), 0, b"x"), Err(CommandError::NotLive));
    }
}

#[test]
fn a_member_that_does_not_answer_is_why_a_message_is_given_up() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(2);
    let mut cluster = Cluster::joined(3, &config);
    cluster.cut = |from, to| from + to == 3;
    let sent = send(&mut cluster, 1, 2, b"x");
    assert_eq!(fate(&mut cluster, 1, sent), Err(Undelivered::NoAnswer));
}

#[test]
fn a_member_that_restarts_gets_no_message_to_its_former_life() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(30);
    let mut cluster = Cluster::joined(3, &config);
    cluster.crash(2);
    let sent = send(&mut cluster, 1, 2, b"x");
    cluster.start(2, 2, config);
    let now = cluster.now;
    cluster.node(2).join(now, 3).unwrap();
    assert_eq!(fate(&mut cluster, 1, sent), Err(Undelivered::Restarted));
    let again = send(&mut cluster, 1, 2, b"y");
    assert_eq!(fate(&mut cluster, 1, again), Ok(()));
    assert_eq!(received(&cluster, 2).len(), 1);
}

#[test]
fn what_cannot_be_sent_is_refused_at_once() {
    let mut config = Config::lan();
    config.direct.max_pending_per_peer = 2;
    let mut cluster = Cluster::joined(2, &config);
    cluster.node(2).set_inbox_room(0, 0);
    let now = cluster.now;
    let node = cluster.node(1);
    let max = node.directs().max_len();
    assert_eq!(node.send_to(now, id(9), 0, b"x"), Err(CommandError::UnknownMember));
    assert_eq!(node.send_to(now, id(2), 8, b"x"), Err(CommandError::UnknownPort { ports: 8 }));
    assert_eq!(node.send_to(now, id(2), 0, &vec![0; max + 1]), Err(CommandError::TooLarge { max }));
    for _ in 0..2 {
        node.send_to(now, id(2), 0, b"x").unwrap();
    }
    assert_eq!(node.send_to(now, id(2), 0, b"x"), Err(CommandError::TooManyPending { max: 2 }));
    assert_eq!(node.directs().pending(), 2);
    node.leave(now);
    assert_eq!(node.send_to(now, id(2), 0, b"x"), Err(CommandError::Leaving));
}

fn with_stream() -> Config {
    let mut config = Config::lan();
    config.transport.stream = Some(64 << 10);
    config
}

#[test]
fn a_message_too_long_for_a_datagram_arrives_in_a_frame() {
    let mut cluster = Cluster::joined(2, &with_stream());
    let data: Vec<u8> = (0..40_000_u32).map(|at| (at % 251) as u8).collect();
    let sent = send(&mut cluster, 1, 2, &data);
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
    assert_eq!(received(&cluster, 2).len(), 1);
    assert_eq!(received(&cluster, 2)[0].data[..], data);
    assert!(cluster.frames.iter().any(|(.., len)| *len > data.len()), "{:?}", cluster.frames);
}

#[test]
fn a_message_longer_than_a_frame_or_its_limit_is_refused() {
    let mut cluster = Cluster::joined(2, &with_stream());
    let now = cluster.now;
    let Err(CommandError::TooLarge { max }) = cluster.node(1).send_to(now, id(2), 0, &[0; 65_537]) else {
        panic!("it was taken");
    };
    assert!((65_000..65_536).contains(&max), "{max}");
    let sent = send(&mut cluster, 1, 2, &vec![0; max]);
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));

    let mut config = with_stream();
    config.direct.max_payload = 5000;
    let mut cluster = Cluster::joined(2, &config);
    let now = cluster.now;
    let refused = cluster.node(1).send_to(now, id(2), 0, &[0; 5001]);
    assert_eq!(refused, Err(CommandError::TooLarge { max: 5000 }));
}

#[test]
fn to_a_member_without_a_stream_lane_a_message_must_fit_a_datagram() {
    let mut cluster = Cluster::empty();
    cluster.start(1, 1, with_stream());
    cluster.start(2, 1, Config::lan());
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(20, "both know both", |cluster| cluster.nodes.values().all(|node| node.members().live() == 2));
    cluster.run(2);
    let (now, max) = (cluster.now, cluster.node(1).directs().max_len());
    let refused = cluster.node(1).send_to(now, id(2), 0, &vec![0; max + 1]);
    assert_eq!(refused, Err(CommandError::TooLarge { max }));
    let sent = send(&mut cluster, 1, 2, &vec![0; max]);
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
    assert_eq!(cluster.frames, []);
}

#[test]
fn a_frame_that_is_lost_is_sent_again_until_the_message_is_given_up() {
    let mut cluster = Cluster::joined(2, &with_stream());
    cluster.lost_frame = |_| true;
    let sent = send(&mut cluster, 1, 2, &[0; 40_000]);
    cluster.run(3);
    let tries = cluster.frames.len();
    assert!(tries >= 2, "{tries}");
    assert_eq!(fate(&mut cluster, 1, sent), Err(Undelivered::NoAnswer));
    assert!(cluster.frames.len() <= 6, "{:?}", cluster.frames);
    cluster.lost_frame = |_| false;
    let sent = send(&mut cluster, 1, 2, &[0; 40_000]);
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
}

#[test]
fn a_silent_lane_gets_pings_and_the_frame_goes_again_once_one_is_answered() {
    let mut cluster = Cluster::joined(2, &with_stream());
    let copies = |cluster: &Cluster| cluster.frames.iter().filter(|(.., len)| *len > 100).count();
    cluster.lost_frame = |_| true;
    let sent = send(&mut cluster, 1, 2, &[0; 40_000]);
    cluster.run(2);
    assert_eq!(copies(&cluster), 1);
    cluster.lost_frame = |_| false;
    assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
    assert_eq!(copies(&cluster), 2);
}

#[test]
fn a_short_message_passes_those_that_wait_for_room() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.cut = |from, _| from == 2;
    (0..100).for_each(|_| _ = send(&mut cluster, 1, 2, &[0; 1000]));
    send(&mut cluster, 1, 2, b"vote");
    cluster.run(1);
    let arrived = received(&cluster, 2);
    assert!(arrived.len() < 40, "{}", arrived.len());
    assert!(arrived.iter().any(|direct| *direct.data == *b"vote"));
}

#[test]
fn late_acks_do_not_lower_the_limit() {
    const BURST: usize = 20;
    let config = Config::lan();
    let mut cluster = Cluster::joined(2, &config);
    let timeout = config.membership.probe_timeout / 2;
    // The second delay shows a queue, and the third one exceeds the timeout.
    for delay in [Duration::ZERO, timeout * 2 / 3, timeout * 3 / 2] {
        (0..BURST).for_each(|_| _ = send(&mut cluster, 1, 2, &[0; 1000]));
        cluster.paused.insert(2);
        cluster.run_for(delay);
        cluster.paused.clear();
        cluster.run(1);
    }
    assert!(cluster.node(1).stats().direct_repeated > 0);

    cluster.cut = |from, _| from == 2;
    (0..BURST).for_each(|_| _ = send(&mut cluster, 1, 2, &[0; 1000]));
    cluster.run_for(timeout / 2);
    assert_eq!(received(&cluster, 2).len(), 4 * BURST);
}

#[test]
fn the_longest_message_arrives_and_an_empty_one() {
    for mtu in [508, 1200] {
        let mut config = Config::lan();
        config.transport.datagram_mtu = mtu;
        let mut cluster = Cluster::joined(2, &config);
        let max = cluster.node(1).directs().max_len();
        for data in [vec![7; max], Vec::new()] {
            let sent = send(&mut cluster, 1, 2, &data);
            assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
            assert_eq!(received(&cluster, 2).last().unwrap().data[..], data);
        }
    }
}

#[test]
fn a_node_that_does_not_take_part_neither_sends_nor_takes() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(2);
    let mut cluster = Cluster::joined(1, &config);
    config.direct.enabled = false;
    cluster.start(2, 1, config);
    let now = cluster.now;
    cluster.node(2).join(now, 1).unwrap();
    cluster.until(10, "they have met", |cluster| cluster.nodes.values().all(|node| node.members().live() == 2));
    let now = cluster.now;
    assert_eq!(cluster.node(2).send_to(now, id(1), 0, b"x"), Err(CommandError::Disabled));
    let sent = send(&mut cluster, 1, 2, b"x");
    assert_eq!(fate(&mut cluster, 1, sent), Err(Undelivered::NoAnswer));
}

#[test]
fn messages_flow_on_past_one_that_is_never_taken() {
    let mut config = Config::lan();
    config.direct.timeout = Duration::from_secs(crate::size(10, 20));
    let mut cluster = Cluster::joined(2, &config);
    cluster.node(2).set_inbox_room(1, 0);
    let now = cluster.now;
    let stuck = cluster.node(1).send_to(now, id(2), 1, b"stuck").unwrap();
    let mut refused = 0;
    for _ in 0..8 {
        for _ in 0..200 {
            let now = cluster.now;
            refused += u32::from(cluster.node(1).send_to(now, id(2), 0, b"x").is_err());
        }
        cluster.run(1);
    }
    // No message may be further ahead of the stuck one than the receiver's window is long.
    assert_eq!((received(&cluster, 2).len(), refused), (1022, 1600 - 1022));
    assert_eq!(fate(&mut cluster, 1, stuck), Err(Undelivered::InboxFull));
    let next = send(&mut cluster, 1, 2, b"x");
    assert_eq!(fate(&mut cluster, 1, next), Ok(()));
}

#[test]
fn a_backlog_of_frames_for_one_member_delays_no_frame_for_another() {
    let mut config = Config::lan();
    config.transport.stream = Some(65_536);
    for (stalled, other) in [(2, 3), (3, 2)] {
        let mut cluster = Cluster::joined(3, &config);
        cluster.run(5);
        cluster.frames.clear();
        cluster.paused.insert(stalled);
        for _ in 0..config.direct.max_pending_per_peer {
            send(&mut cluster, 1, stalled, &[7; 5000]);
        }
        let sent = send(&mut cluster, 1, other, &[7; 5000]);
        assert_eq!(fate(&mut cluster, 1, sent), Ok(()));
        let frames_before = cluster.frames.iter().position(|(_, to, _)| *to == other).unwrap();
        assert!(frames_before <= 1, "it waited behind {frames_before} frames");
    }
}

#[test]
fn a_delayed_acknowledgement_leaves_with_the_reply_or_before_a_repetition() {
    let mut cluster = Cluster::joined(2, &Config::lan());
    cluster.run(10);
    (1..=2).for_each(|at| cluster.node(at).piggyback_acknowledgements(0));
    let request = send(&mut cluster, 1, 2, b"request");
    cluster.run_for(Duration::from_millis(10));
    assert_eq!((received(&cluster, 2).len(), fates(&cluster, 1).len()), (1, 0));

    let reply = send(&mut cluster, 2, 1, b"reply");
    cluster.run_for(Duration::from_millis(10));
    assert_eq!(fates(&cluster, 1)[&request], [Ok(())]);
    assert_eq!(fate(&mut cluster, 2, reply), Ok(()));
    assert_eq!(cluster.node(2).stats().direct_repeated, 0);

    // A burst does not wait.
    (0..8).for_each(|_| _ = send(&mut cluster, 1, 2, b"burst"));
    cluster.run_for(Duration::from_millis(15));
    assert_eq!(cluster.node(1).directs().pending(), 0);
}
