//! In steady operation a node does not allocate. Each test counts all allocations of its thread while one operation
//! runs repeatedly.
//!
//! The counter is a global allocator from a crate of its own, which only this test links.

use std::ops::Range;
use std::time::Duration;

use gossip_benches::known::{Known, Sent};
use gossip_benches::pair::Pair;
use gossip_benches::samples;
use gossip_core::internal::wire::membership::{Probe, Section as Membership};
use gossip_core::internal::wire::{ClusterKey, Section, Writer, broadcast, direct, kv, tag};
use gossip_core::kv::Scope;

/// One size is enough: the number of allocations does not depend on it.
const SIZE: usize = 64;
/// Repetitions before the measurement, so that queues and scratch buffers reach their steady size.
const WARM_UP: usize = 50;
const TIMES: usize = 200;

/// Counts the allocations of `TIMES` repetitions after the warm-up.
fn allocations(mut path: impl FnMut(usize)) -> u64 {
    (0..WARM_UP).for_each(&mut path);
    allocation_counter::measure(|| (WARM_UP..WARM_UP + TIMES).for_each(&mut path)).count_total
}

/// Counts the allocations of handling copies of a packet and sending the answers.
fn allocations_of(known: &mut Known, packet: &Sent) -> u64 {
    let mut copies = vec![packet.clone(); WARM_UP + TIMES];
    allocations(|at| _ = known.turn(&mut copies[at]))
}

#[test]
fn an_allocation_is_counted() {
    let made = allocations(|at| drop(std::hint::black_box(Box::new(at))));
    assert_eq!(made, TIMES as u64);
}

#[test]
fn a_ping_is_answered_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let mut pings: Vec<_> = (0..WARM_UP + TIMES).map(|at| known.ping(1 + at % (SIZE - 1))).collect();
    let made = allocations(|at| {
        let (answer, _) = known.turn(&mut pings[at]);
        assert!(answer > 0, "it was answered");
    });
    assert_eq!(made, 0);
}

#[test]
fn a_probe_is_sent_and_its_answer_handled_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let (mut made, mut answered) = (0, 0);
    while answered < WARM_UP + TIMES {
        // The other member's work, reading the ping and writing its answer, is not measured.
        let mut counted = allocation_counter::measure(|| known.to_next_deadline());
        let mut sent = None;
        loop {
            counted += allocation_counter::measure(|| sent = known.poll());
            let Some(sent) = &sent else { break };
            let Some(mut ack) = known.ack(sent.to, &known.copy(sent)) else { continue };
            counted += allocation_counter::measure(|| known.handle(&mut ack));
            answered += 1;
        }
        if answered >= WARM_UP {
            made += counted.count_total;
        }
    }
    assert_eq!((made, known.node.stats().suspicions), (0, 0));
}

#[test]
fn sealed_packets_are_sent_and_handled_without_an_allocation() {
    let mut pair = Pair::new(true);
    let before = pair.packets.0;
    let made = allocation_counter::measure(|| pair.run(Duration::from_secs(600))).count_total;
    assert_eq!((made, pair.packets.0 - before > 1000), (0, true));
}

#[test]
fn an_answer_nobody_waits_for_is_handled_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let probe = Membership::Ack(Probe { number: 9, fingerprint: 0 });
    let ack = known.write(1, true, |packet| _ = Section::<std::net::SocketAddr>::Membership(probe).write(packet));
    assert_eq!(allocations_of(&mut known, &ack), 0);
}

#[test]
fn gossip_with_nothing_new_is_handled_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let (packet, updates) = known.known_updates();
    assert!(updates > 20, "the packet is full");
    assert_eq!(allocations_of(&mut known, &packet), 0);
}

#[test]
fn an_equal_summary_of_the_map_is_handled_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let summary = kv::Section::Summary(known.node.kv().fingerprint());
    let packet = known.write(1, true, |packet| _ = Section::<std::net::SocketAddr>::Kv(summary).write(packet));
    assert_eq!(allocations_of(&mut known, &packet), 0);
    assert_eq!(known.node.stats().kv_syncs, 0);
}

#[test]
fn a_broadcast_heard_before_is_dropped_without_an_allocation() {
    for bytes in [256, 64_000] {
        let mut known = Known::new(SIZE);
        let payload = vec![5; bytes];
        let origin = gossip_benches::identity(2);
        let message = broadcast::Message::new(origin, 1, broadcast::Class::Normal, b"news", &payload);
        let (mut buffer, mut ids, key) = (vec![0; 65_507], Vec::new(), ClusterKey::new(""));
        let mut packet = Writer::new(&mut buffer, &mut ids, &key, gossip_benches::identity(1), true).expect("room");
        packet.section(tag::MESSAGES, |w| w.item(&message)).expect("room");
        let len = packet.finish(&key);
        buffer.truncate(len);
        let packet = Sent { bytes: buffer, ..known.write(1, true, |_| ()) };
        known.turn(&mut packet.clone());
        while known.node.poll_event().is_some() {}
        assert_eq!(allocations_of(&mut known, &packet), 0, "{bytes} bytes");
        assert_eq!(known.node.stats().broadcast_duplicates, (WARM_UP + TIMES) as u64);
    }
}

#[test]
fn an_entry_of_the_map_seen_before_is_dropped_without_an_allocation() {
    let mut known = Known::new(SIZE);
    let delta = known.write(1, true, |packet| samples::delta(packet, 1, 8).expect("a delta fits"));
    let entry = known.write(1, true, |packet| {
        _ = packet.list(tag::KV_ENTRIES, once(|w: &mut Writer<'_>| w.item(&samples::entry(2))));
    });
    known.turn(&mut delta.clone());
    known.turn(&mut entry.clone());
    while known.node.poll_event().is_some() {}
    assert_eq!(known.node.kv().len(), 9);
    assert_eq!(allocations_of(&mut known, &delta), 0);
    assert_eq!(allocations_of(&mut known, &entry), 0);
    assert_eq!(known.node.stats().kv_duplicates, 9 * (WARM_UP + TIMES) as u64);
}

#[test]
fn a_timer_that_comes_early_does_nothing_without_an_allocation() {
    let mut known = Known::new(SIZE);
    assert_eq!(allocations(|_| known.pass(Duration::ZERO)), 0);
}

#[test]
fn a_broadcast_that_is_new_costs_one_allocation() {
    let mut known = Known::new(SIZE);
    let mut packets: Vec<_> = (0..WARM_UP + TIMES)
        .map(|at| {
            let message = broadcast::Message::new(
                gossip_benches::identity(2),
                1 + at as u64,
                broadcast::Class::Normal,
                b"news",
                &[5; 64],
            );
            known.write(1, true, |packet| _ = packet.list(tag::MESSAGES, once(|w: &mut Writer<'_>| w.item(&message))))
        })
        .collect();
    let made = allocations(|at| {
        known.turn(&mut packets[at]);
        while known.node.poll_event().is_some() {}
    });
    // The history, its indices and the outgoing queues double their capacity now and then. The clock stands still, so
    // messages also wait for the uplink.
    assert!((TIMES as u64..TIMES as u64 + 24).contains(&made), "{made}");
}

#[test]
fn a_direct_message_that_is_new_costs_one_allocation_and_its_repetition_none() {
    let mut known = Known::new(SIZE);
    let to = ClusterKey::new("").short(known.node.identity());
    let packet_of = |known: &Known, at: usize| {
        let message = direct::Message { to, port: 0, sequence: 1 + at as u64, payload: &[5; 64] };
        known.write(1, true, |packet| _ = packet.section(tag::DIRECT, |w| w.item(&message)))
    };
    let mut packets: Vec<_> = (0..WARM_UP + TIMES).map(|at| packet_of(&known, at)).collect();
    let mut again = packets.clone();
    let made = allocations(|at| {
        known.turn(&mut packets[at]);
        while known.node.poll_event().is_some() {}
    });
    assert_eq!(made, TIMES as u64);
    assert_eq!(allocations(|at| _ = known.turn(&mut again[at])), 0);
    assert_eq!(known.node.stats().direct_duplicates, (WARM_UP + TIMES) as u64);
}

#[test]
fn a_direct_message_is_sent_and_its_answer_handled_with_one_allocation() {
    let mut known = Known::new(SIZE);
    let (now, member) = (known.now, gossip_benches::identity(1));
    let to = ClusterKey::new("").short(known.node.identity());
    let mut answers: Vec<_> = (0..WARM_UP + TIMES)
        .map(|at| {
            known.write(1, true, |packet| {
                _ = packet.section(tag::DIRECT_ACK, |w| {
                    w.u32(to)?;
                    w.item(&direct::Answer { sequence: 1 + at as u64, taken: true })
                });
            })
        })
        .collect();
    let made = allocations(|at| {
        known.node.send_to(now, member.id, 0, &[5; 64]).expect("a live member");
        while known.poll().is_some() {}
        known.handle(&mut answers[at]);
        while known.node.poll_event().is_some() {}
    });
    assert_eq!(made, TIMES as u64);
    assert_eq!(known.node.stats().direct_delivered, (WARM_UP + TIMES) as u64);
}

/// Returns a callback that writes one item and then reports the end.
fn once<'b, W>(
    mut write: impl FnMut(&mut W) -> Result<(), gossip_core::internal::wire::NoSpace> + 'b,
) -> impl FnMut(&mut W) -> Result<bool, gossip_core::internal::wire::NoSpace> + 'b {
    let mut written = false;
    move |w| {
        if std::mem::replace(&mut written, true) {
            return Ok(false);
        }
        write(w).map(|()| true)
    }
}

#[test]
fn updating_and_broadcasting_a_large_set_does_not_copy_it() {
    let allocated = |len: u32| {
        let mut known = Known::new(SIZE);
        let mut add = |elements: Range<u32>| {
            let written = known.node.kv_mut(known.now).update(Scope::Shared, b"set", |content, pen| {
                elements.for_each(|element| content.set().add(pen, element.to_be_bytes()[..].into()));
            });
            written.unwrap();
            known.pass(Duration::from_millis(100));
            known.answer();
        };
        add(0..len);
        allocation_counter::measure(|| add(7..8)).bytes_total
    };
    let (small, large) = (allocated(150), allocated(1500));
    assert!(large < 2 * small, "an update allocates {small} bytes among 150 elements, and {large} among 1 500");
}
