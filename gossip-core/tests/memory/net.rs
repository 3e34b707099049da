//! A cluster whose first node, the *subject*, has a memory budget and may read its events slowly.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::broadcast::MessageId;
use gossip_core::{Config, Event, Identity, Instant, MemberChange, Node};

use crate::cluster::meter::{Meter, metered};
use crate::cluster::{Cluster, id};

pub(super) const SUBJECT: usize = 0;
/// The time between two turns of a node, and that which a packet travels.
const TURN: Duration = Duration::from_millis(10);
pub(super) const TURNS_PER_SECOND: usize = 100;

pub(super) struct Net {
    pub(super) cluster: Cluster,
    /// Number of events that the subject reads in a turn.
    pub(super) reads: usize,
    /// Number of messages that each node has got.
    pub(super) delivered: Vec<usize>,
    seen_by_subject: BTreeSet<MessageId>,
}

impl Net {
    pub(super) fn new(size: usize, config: &Config, memory: usize, seed: u64) -> Self {
        let create = |at: u64| {
            let mut bytes = [seed as u8; 32];
            bytes[..8].copy_from_slice(&at.to_le_bytes());
            let config = Config { memory: (at == 0).then_some(memory), ..config.clone() };
            let mut node = Node::new(Identity::new(id(at), 1), at, config, bytes, Instant::ZERO).unwrap();
            node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
            node
        };
        let mut meter = Meter { held: size_of::<Node<u64>>() as i64, ..Meter::default() };
        let mut cluster = Cluster::empty();
        cluster.tick = TURN;
        cluster.nodes.insert(0, metered(Some(&mut meter), || create(0)));
        cluster.nodes.extend((1..size as u64).map(|at| (at, create(at))));
        cluster.unpolled.extend(0..size as u64);
        cluster.meters.insert(0, meter);
        Self { cluster, reads: usize::MAX, delivered: vec![0; size], seen_by_subject: BTreeSet::new() }
    }

    pub(super) fn node(&self, at: usize) -> &Node<u64> {
        &self.cluster.nodes[&(at as u64)]
    }

    pub(super) fn with<T>(&mut self, at: usize, call: impl FnOnce(&mut Node<u64>, Instant) -> T) -> T {
        self.cluster.with(at as u64, call)
    }

    pub(super) fn meter(&mut self) -> &mut Meter {
        self.cluster.meters.get_mut(&(SUBJECT as u64)).unwrap()
    }

    /// Bytes to and from the subject so far.
    pub(super) fn traffic(&self) -> usize {
        let datagrams = self.cluster.bytes.iter().map(|(&(from, to), &len)| (from, to, len as usize));
        let all = datagrams.chain(self.cluster.frames.iter().copied());
        all.filter(|&(from, to, _)| [from, to].contains(&(SUBJECT as u64))).map(|(.., len)| len).sum()
    }

    pub(super) fn run(&mut self, seconds: usize) {
        (0..seconds * TURNS_PER_SECOND).for_each(|_| self.step());
    }

    /// Reads events last, so that they still take memory while the node sends.
    pub(super) fn step(&mut self) {
        self.cluster.advance();
        self.cluster.send_due();
        (0..self.cluster.nodes.len()).for_each(|at| self.read_events(at));
    }

    fn read_events(&mut self, at: usize) {
        for _ in 0..if at == SUBJECT { self.reads } else { usize::MAX } {
            let Some(event) = self.with(at, |node, _| node.poll_event()) else { return };
            match &event {
                Event::Broadcast(message) => {
                    self.delivered[at] += 1;
                    assert!(at != SUBJECT || self.seen_by_subject.insert(message.id), "a message came twice");
                }
                Event::Members(changes) => {
                    assert!(changes.iter().all(|it| it.change != MemberChange::Down), "at {at}: {changes:?}");
                }
                _ => (),
            }
            self.with(at, |_, _| drop(event));
        }
    }
}
