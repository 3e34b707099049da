//! Nodes in virtual time. The allocations of the first one, the *subject*, are counted.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::broadcast::MessageId;
use gossip_core::{Config, Event, ExtraConfig, Identity, Instant, Lane, MemberChange, Node};

use crate::cluster::{id, is_lost};

pub(super) const SUBJECT: usize = 0;
/// The time between two turns of a node, and that which a packet travels.
const TURN: Duration = Duration::from_millis(10);
pub(super) const TURNS_PER_SECOND: usize = 100;

#[derive(Default)]
pub(super) struct Meter {
    held: i64,
    pub(super) peak: usize,
}

impl Meter {
    fn count<T>(&mut self, work: impl FnOnce() -> T) -> T {
        let mut result = None;
        let counted = allocation_counter::measure(|| result = Some(work()));
        self.peak = self.peak.max(self.held as usize + counted.bytes_max as usize);
        self.held += counted.bytes_current;
        result.unwrap()
    }
}

pub(super) struct Net {
    pub(super) nodes: Vec<Node<u64>>,
    pub(super) meter: Meter,
    /// Number of events that the subject reads in a turn.
    pub(super) reads: usize,
    pub(super) loss_permille: u64,
    /// Bytes to and from the subject.
    pub(super) traffic: usize,
    /// Number of messages that each node has got.
    pub(super) delivered: Vec<usize>,
    seen_by_subject: BTreeSet<MessageId>,
    now: Instant,
    inboxes: Vec<Vec<(Lane, u64, Vec<u8>)>>,
    packets: u64,
    buffer: Vec<u8>,
}

impl Net {
    pub(super) fn new(size: usize, config: &Config, memory: usize, seed: u64) -> Self {
        let create = |at: u64| {
            let mut bytes = [seed as u8; 32];
            bytes[..8].copy_from_slice(&at.to_le_bytes());
            let mut node = Node::new(Identity::new(id(at), 1), at, config.clone(), bytes, Instant::ZERO).unwrap();
            node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
            node
        };
        let mut meter = Meter { held: size_of::<Node<u64>>() as i64, peak: 0 };
        let mut subject = meter.count(|| create(0));
        meter.count(|| subject.set_extra(&ExtraConfig::default().with_memory(memory))).unwrap();
        Self {
            nodes: [subject].into_iter().chain((1..size as u64).map(create)).collect(),
            meter,
            reads: usize::MAX,
            loss_permille: 0,
            traffic: 0,
            delivered: vec![0; size],
            seen_by_subject: BTreeSet::new(),
            now: Instant::ZERO,
            inboxes: vec![Vec::new(); size],
            packets: 0,
            buffer: vec![0; 1 << 16],
        }
    }

    /// Calls a node.
    pub(super) fn with<T>(&mut self, at: usize, call: impl FnOnce(&mut Node<u64>, Instant) -> T) -> T {
        let work = || call(&mut self.nodes[at], self.now);
        if at == SUBJECT { self.meter.count(work) } else { work() }
    }

    pub(super) fn run(&mut self, seconds: usize) {
        (0..seconds * TURNS_PER_SECOND).for_each(|_| self.step(false));
    }

    /// Gives a turn to each node that has work. After commands, any node may have some.
    pub(super) fn step(&mut self, had_commands: bool) {
        self.now = self.now + TURN;
        let inboxes = std::mem::replace(&mut self.inboxes, vec![Vec::new(); self.nodes.len()]);
        for (at, inbox) in inboxes.into_iter().enumerate() {
            let is_due = self.nodes[at].poll_timeout().is_some_and(|due| due <= self.now);
            if !is_due && inbox.is_empty() && !had_commands {
                continue;
            }
            for (lane, from, mut packet) in inbox {
                _ = self.with(at, |node, now| node.handle_packet(now, lane, &from, &mut packet));
            }
            self.with(at, Node::handle_timeout);
            self.transmit(at);
            self.read_events(at);
        }
    }

    fn transmit(&mut self, at: usize) {
        let mut buffer = std::mem::take(&mut self.buffer);
        for lane in [Lane::Datagram, Lane::Stream] {
            while let Some(sent) = self.with(at, |node, now| node.poll_transmit(now, lane, &mut buffer)) {
                let to = sent.to as usize;
                self.packets += 1;
                if at == SUBJECT || to == SUBJECT {
                    self.traffic += sent.len;
                }
                if lane == Lane::Stream || !is_lost(self.packets, self.loss_permille) {
                    self.inboxes[to].push((lane, at as u64, buffer[..sent.len].to_vec()));
                }
            }
        }
        self.buffer = buffer;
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
