//! Large payloads are shared with the application, not copied. The tests count each node's allocations.

#![cfg(all(feature = "broadcast", feature = "direct", feature = "kv"))]

use std::hint::black_box;
use std::time::Duration;

use allocation_counter::{AllocationInfo, measure};
use gossip_core::broadcast::{Class, Message, SendOptions};
use gossip_core::config::TransportConfig;
use gossip_core::kv::{Blob, KvError, Scope, WriteOptions};
use gossip_core::{Bytes, Config, Event, Instant, Lane, Node};

use crate::cluster::{Cluster, id};

const MB: usize = 1 << 20;
const SLACK: usize = 64_000;

/// Two nodes at the addresses 1 and 2, with the memory that each has allocated since they met.
struct Pair {
    now: Instant,
    nodes: [Node<u64>; 2],
    heaps: [AllocationInfo; 2],
    /// The events of the second node.
    events: Vec<Event<u64>>,
}

impl Pair {
    fn new() -> Self {
        let mut config = Config::lan();
        config.transport.stream = Some(TransportConfig::FRAME);
        let mut cluster = Cluster::joined(2, &config);
        // The first key allocates the index of the store.
        let now = cluster.now;
        cluster.node(1).kv_mut(now).set(Scope::Shared, b"first", b"").unwrap();
        cluster.run(3);
        let nodes = [1, 2].map(|at| cluster.nodes.remove(&at).unwrap());
        Self { now: cluster.now, nodes, heaps: Default::default(), events: Vec::new() }
    }

    fn at<R>(&mut self, at: usize, f: impl FnOnce(&mut Node<u64>, Instant) -> R) -> R {
        let mut result = None;
        self.heaps[at] += measure(|| result = Some(f(&mut self.nodes[at], self.now)));
        result.unwrap()
    }

    /// Runs until the second node has an event that `select` takes.
    fn until<T>(&mut self, select: impl Fn(&Event<u64>) -> Option<T>) -> T {
        let (mut buf, end) = (vec![0; 70_000], self.now + Duration::from_secs(30));
        loop {
            for (from, to) in [(0, 1), (1, 0)] {
                self.at(from, Node::handle_timeout);
                for lane in [Lane::Datagram, Lane::Stream] {
                    while let Some(sent) = self.at(from, |node, now| node.poll_transmit(now, lane, &mut buf)) {
                        self.at(to, |node, now| {
                            node.handle_packet(now, lane, &(from as u64 + 1), &mut buf[..sent.len])
                        })
                        .unwrap();
                    }
                }
                self.now = self.now + Duration::from_millis(1);
            }
            self.events.extend(std::iter::from_fn(|| self.nodes[1].poll_event()));
            if let Some(found) = self.events.drain(..).find_map(|event| select(&event)) {
                return found;
            }
            assert!(self.now < end, "nothing arrived");
        }
    }

    fn message(&mut self) -> Message {
        self.until(|event| if let Event::Broadcast(message) = event { Some(message.clone()) } else { None })
    }

    /// The sum of all allocations of each node, freed ones included.
    fn allocated(&self) -> [usize; 2] {
        self.heaps.map(|heap| heap.bytes_total as usize)
    }
}

fn payload(len: usize) -> Bytes {
    (0..len).map(|at| (at.wrapping_mul(31) >> 3) as u8).collect()
}

#[test]
fn a_megabyte_is_not_copied_by_its_publisher_and_is_held_once_by_a_receiver() {
    let (mut pair, sent) = (Pair::new(), payload(MB));
    pair.at(0, |node, now| node.broadcasts_mut(now).send_bytes(Class::Bulk, b"t", sent.clone())).unwrap();
    let message = pair.message();
    let received = pair.at(1, |_, _| black_box(message.payload_bytes()));
    assert!(received == sent && message.topic() == b"t");
    assert_eq!(received.as_ptr(), message.payload().as_ptr());
    let [sender, receiver] = pair.allocated();
    println!("the sender allocated {sender} bytes, the receiver {} beyond the payload", receiver - MB);
    assert!(sender < SLACK && receiver < MB + SLACK, "{sender} and {receiver} bytes");
}

#[test]
fn a_borrowed_payload_is_copied_once() {
    let (mut pair, sent) = (Pair::new(), payload(MB));
    pair.at(0, |node, now| node.broadcasts_mut(now).send(b"t", &sent)).unwrap();
    assert!(pair.message().payload() == sent);
    assert!(pair.allocated().iter().all(|bytes| (MB..MB + SLACK).contains(bytes)), "{:?}", pair.allocated());
}

#[test]
fn the_bytes_of_a_message_of_any_length_are_its_payload_alone() {
    let mut pair = Pair::new();
    for len in [0, 1, 1000, 1200, 5000] {
        let options = SendOptions::new().key(b"key");
        pair.at(0, |node, now| node.broadcasts_mut(now).send_bytes(options, b"topic", payload(len))).unwrap();
        let message = pair.message();
        assert_eq!((message.topic(), message.key()), (&b"topic"[..], Some(&b"key"[..])));
        assert_eq!(message.payload_bytes(), payload(len));
        assert_eq!(message, message.clone());
    }
}

#[test]
fn a_direct_message_is_not_copied_by_its_sender_and_is_held_once_by_its_receiver() {
    let (mut pair, sent) = (Pair::new(), payload(60_000));
    pair.at(0, |node, now| node.send_bytes_to(now, id(2), 5, sent.clone())).unwrap();
    let direct = pair.until(|event| if let Event::Direct(direct) = event { Some(direct.clone()) } else { None });
    assert!(pair.at(1, |_, _| direct.data_bytes()) == sent);
    let [sender, receiver] = pair.allocated();
    assert!(sender < 10_000 && receiver < sent.len() + 10_000, "{sender} and {receiver} bytes");
}

#[test]
fn a_long_value_is_shared_with_the_map() {
    let (mut pair, value, options) = (Pair::new(), payload(60_000), WriteOptions::default());
    let read = |node: &mut Node<u64>, _| node.kv().key(Scope::Shared, b"k").unwrap().value_bytes().unwrap();
    pair.at(0, |node, now| node.kv_mut(now).set_bytes(Scope::Shared, b"k", value.clone(), &options)).unwrap();
    assert_eq!(pair.at(0, read).as_ptr(), value.as_ptr());
    assert!(pair.allocated()[0] < 10_000, "{:?}", pair.allocated());

    pair.until(|event| matches!(event, Event::Kv(_)).then_some(()));
    assert!(pair.at(1, read) == value);
    // The receiver has the message with the write, and the value.
    let receiver = pair.allocated()[1];
    assert!(receiver < 2 * value.len() + 30_000, "{receiver} bytes");
    assert!(pair.nodes.iter().all(|node| node.kv().key(Scope::Shared, b"k").unwrap().is_plain()));
}

#[test]
fn values_of_any_length_replace_each_other_and_keep_the_limit() {
    let (mut pair, options) = (Pair::new(), WriteOptions::default());
    pair.at(0, |node, now| {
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
