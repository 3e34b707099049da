//! Large payloads are shared with the application, not copied. The tests count each node's allocations.

#![cfg(all(feature = "broadcast", feature = "direct", feature = "kv"))]

use std::hint::black_box;
use std::time::Duration;

use gossip_core::broadcast::{Class, Message, SendOptions};
use gossip_core::config::TransportConfig;
use gossip_core::kv::{Blob, KvError, Scope, WriteOptions};
use gossip_core::{Bytes, Config, Event, Node};

use crate::cluster::meter::Meter;
use crate::cluster::{Cluster, id};

const MB: usize = 1 << 20;
const SLACK: usize = 64_000;

/// Starts nodes 1 and 2, and counts the memory that each allocates after they have met.
fn pair() -> Cluster {
    let mut config = Config::lan();
    config.transport.stream = Some(TransportConfig::FRAME);
    let mut pair = Cluster::joined(2, &config);
    // The first key allocates the index of the store.
    pair.with(1, |node, now| node.kv_mut(now).set(Scope::Shared, b"first", b"")).unwrap();
    pair.run(3);
    pair.meters = [1, 2].map(|at| (at, Meter::default())).into();
    pair
}

/// Runs until node 2 has a new event that `select` takes, and its ack has arrived.
fn next_event<T>(pair: &mut Cluster, select: impl Fn(&Event<u64>) -> Option<T>) -> T {
    let find = |pair: &Cluster| pair.events.get(&2)?.iter().find_map(&select);
    pair.events.clear();
    pair.until(30, "the event arrives", |pair| find(pair).is_some());
    pair.run_for(Duration::from_millis(10));
    assert_eq!(pair.rejected, 0);
    find(pair).unwrap()
}

fn next_message(pair: &mut Cluster) -> Message {
    next_event(pair, |event| if let Event::Broadcast(message) = event { Some(message.clone()) } else { None })
}

fn allocated(pair: &Cluster) -> [usize; 2] {
    [1, 2].map(|at| pair.meters[&at].total)
}

fn payload(len: usize) -> Bytes {
    (0..len).map(|at| (at.wrapping_mul(31) >> 3) as u8).collect()
}

#[test]
fn a_megabyte_is_not_copied_by_its_publisher_and_is_held_once_by_a_receiver() {
    let mut pair = pair();
    let sent = payload(MB);
    pair.with(1, |node, now| node.broadcasts_mut(now).send_bytes(Class::Bulk, b"t", sent.clone())).unwrap();
    let message = next_message(&mut pair);
    let received = pair.with(2, |_, _| black_box(message.payload_bytes()));
    assert!(received == sent && message.topic() == b"t");
    assert_eq!(received.as_ptr(), message.payload().as_ptr());
    let [sender, receiver] = allocated(&pair);
    println!("the sender allocated {sender} bytes, the receiver {} beyond the payload", receiver - MB);
    assert!(sender < SLACK && receiver < MB + SLACK, "{sender} and {receiver} bytes");
}

#[test]
fn a_borrowed_payload_is_copied_once() {
    let mut pair = pair();
    let sent = payload(MB);
    pair.with(1, |node, now| node.broadcasts_mut(now).send(b"t", &sent)).unwrap();
    assert!(next_message(&mut pair).payload() == sent);
    assert!(allocated(&pair).iter().all(|bytes| (MB..MB + SLACK).contains(bytes)), "{:?}", allocated(&pair));
}

#[test]
fn the_bytes_of_a_message_of_any_length_are_its_payload_alone() {
    let mut pair = pair();
    for len in [0, 1, 1000, 1200, 5000] {
        let options = SendOptions::new().key(b"key");
        pair.with(1, |node, now| node.broadcasts_mut(now).send_bytes(options, b"topic", payload(len))).unwrap();
        let message = next_message(&mut pair);
        assert_eq!((message.topic(), message.key()), (&b"topic"[..], Some(&b"key"[..])));
        assert_eq!(message.payload_bytes(), payload(len));
        assert_eq!(message, message.clone());
    }
}

#[test]
fn a_direct_message_is_not_copied_by_its_sender_and_is_held_once_by_its_receiver() {
    let mut pair = pair();
    let sent = payload(60_000);
    pair.with(1, |node, now| node.send_bytes_to(now, id(2), 5, sent.clone())).unwrap();
    let direct =
        next_event(&mut pair, |event| if let Event::Direct(direct) = event { Some(direct.clone()) } else { None });
    assert!(pair.with(2, |_, _| direct.data_bytes()) == sent);
    let [sender, receiver] = allocated(&pair);
    assert!(sender < 10_000 && receiver < sent.len() + 10_000, "{sender} and {receiver} bytes");
}

#[test]
fn a_long_value_is_shared_with_the_map() {
    let mut pair = pair();
    let value = payload(60_000);
    let options = WriteOptions::default();
    let read = |node: &mut Node<u64>, _| node.kv().key(Scope::Shared, b"k").unwrap().value_bytes().unwrap();
    pair.with(1, |node, now| node.kv_mut(now).set_bytes(Scope::Shared, b"k", value.clone(), &options)).unwrap();
    assert_eq!(pair.with(1, read).as_ptr(), value.as_ptr());
    assert!(allocated(&pair)[0] < 10_000, "{:?}", allocated(&pair));

    next_event(&mut pair, |event| matches!(event, Event::Kv(_)).then_some(()));
    assert!(pair.with(2, read) == value);
    // The receiver has the message with the write, and the value.
    let receiver = allocated(&pair)[1];
    assert!(receiver < 2 * value.len() + 30_000, "{receiver} bytes");
    assert!(pair.nodes.values().all(|node| node.kv().key(Scope::Shared, b"k").unwrap().is_plain()));
}

#[test]
fn values_of_any_length_replace_each_other_and_keep_the_limit() {
    let mut pair = pair();
    let options = WriteOptions::default();
    pair.with(1, |node, now| {
        for (turn, len) in [2000, 2000, 3, 3, 1024, 1023, 0, 5000].into_iter().enumerate() {
            let (value, mut kv) = (payload(turn + len).slice(turn..), node.kv_mut(now));
            let set = match turn % 2 {
                0 => kv.set_bytes(Scope::Shared, b"k", value.clone(), &options),
                _ => kv.set(Scope::Shared, b"k", &value),
            };
            let holding = node.kv().key(Scope::Shared, b"k").unwrap();
            assert_eq!(holding.entry().map(|entry| (entry.value, entry.version)), Some((&*value, set.unwrap())));
            assert_eq!(holding.value_bytes().as_ref(), Some(&value));
            assert_eq!(Blob::from(value.clone()), Blob::from(&*value));
        }
        let refused = node.kv_mut(now).set_bytes(Scope::Shared, b"k", payload(MB), &options);
        assert!(matches!(refused, Err(KvError::TooLarge { .. })));
    });
}
