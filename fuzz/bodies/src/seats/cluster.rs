//! Four seats and a member without a seat, with direct messages in memory. The honest seats are checked at each step.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_committee::registry::{Command, Condition, Registry};
use gossip_committee::{Committee, Faults, Moment, News, PORT};
use gossip_core::{Config, Identity, Instant, KeyPair, Lane, Layer, Node};

use super::{SLACK, TIMEOUT};

/// The seat that may lie, the seat that writes, and the member without a seat.
pub(super) const LIAR: usize = 0;
pub(super) const WRITER: usize = 1;
pub(super) const STRANGER: usize = 4;
/// Maximum number of turns at one moment. More than that means an endless loop.
const MAX_TURNS: usize = 10_000;
const FRAME: usize = 1 << 16;

pub(super) struct Member {
    pub(super) key: KeyPair,
    pub(super) node: Node<u64>,
    pub(super) committee: Committee<Registry>,
    log: Vec<u8>,
}

pub(super) struct Cluster {
    pub(super) members: Vec<Member>,
    pub(super) now: Instant,
    /// Whether the liar's real committee instance has stopped, so that it sends only messages from the input.
    pub(super) is_liar_silent: bool,
    /// The length of the commands that the liars have sent within the limits. They may be decided.
    pub(super) decided_bytes: usize,
    /// Number of honest writes that were answered.
    pub(super) writes: usize,
    /// When the writes without an answer were asked for.
    asked: VecDeque<Instant>,
    /// The decided time at each height that an honest seat has shown.
    clocks: BTreeMap<u64, u64>,
    buffer: Vec<u8>,
}

impl Cluster {
    pub(super) fn new(faults: Faults) -> Self {
        let now = Instant::from_micros(1 << 30);
        let mut config = Config::lan();
        config.transport.stream = Some(FRAME);
        let keys: Vec<KeyPair> = (1..=5).map(|seed| KeyPair::new(&[seed; 32])).collect();
        let all: Vec<(Identity, u64)> = keys.iter().map(|key| Identity::new(key.id(), 1)).zip(0..).collect();
        let member = |(key, (me, address)): (KeyPair, &(Identity, u64))| {
            let mut node = Node::new(*me, *address, config.clone(), [*address as u8; 32], now).expect("it is valid");
            node.set_inbox_room(PORT, usize::MAX);
            if *address > 0 {
                node.join(now, 0).expect("it is new");
            }
            let mut committee = Committee::new(&node);
            committee.set_key_pair(key.clone());
            Member { key, node, committee, log: Vec::new() }
        };
        let mut cluster = Self {
            members: keys.into_iter().zip(&all).map(member).collect(),
            now,
            is_liar_silent: false,
            decided_bytes: 0,
            writes: 0,
            asked: VecDeque::new(),
            clocks: BTreeMap::new(),
            buffer: vec![0; FRAME],
        };
        cluster.run(Duration::from_millis(300));

        let seats: Vec<_> = all[..STRANGER].iter().map(|(identity, _)| identity.id).collect();
        let Member { node, committee, .. } = &mut cluster.members[LIAR];
        committee.found(node, cluster.now, &seats, faults).expect("there is none yet");
        cluster.run(Duration::from_secs(3));
        assert!(cluster.members[..STRANGER].iter().all(|seat| seat.committee.has_vote()), "the founding has failed");
        cluster
    }

    /// The committee as the writer knows it.
    pub(super) fn honest(&self) -> &Committee<Registry> {
        &self.members[WRITER].committee
    }

    /// Asks for an honest write.
    pub(super) fn ask(&mut self) {
        let write = Command::Write { key: "k".into(), value: Some(vec![1]), condition: Condition::Always };
        let Member { node, committee, .. } = &mut self.members[WRITER];
        committee.ask_for(node, self.now, &write.to_bytes()).expect("an honest write is taken");
        self.asked.push_back(self.now);
    }

    /// Starts a committee from its log. The writer keeps its commands, so it does not restart.
    pub(super) fn restart(&mut self, at: usize) {
        let Member { key, node, committee, log } = &mut self.members[at];
        if at != WRITER {
            *committee = Committee::open(node, log).expect("a seat can read its own log");
            committee.set_key_pair(key.clone());
        }
    }

    /// Lets time pass.
    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            self.settle();
            if self.now >= end {
                return;
            }
            let deadlines = (0..self.members.len()).filter_map(|at| self.deadline(at));
            self.now = deadlines.fold(end, Instant::min);
        }
    }

    fn deadline(&self, at: usize) -> Option<Instant> {
        let Member { node, committee, .. } = &self.members[at];
        let own = Layer::<u64>::poll_timeout(committee).filter(|_| self.has_committee(at));
        node.poll_timeout().into_iter().chain(own).min()
    }

    fn has_committee(&self, at: usize) -> bool {
        at != LIAR || !self.is_liar_silent
    }

    /// Does all that is due at this moment, and checks the honest seats.
    fn settle(&mut self) {
        let is_busy = |cluster: &mut Self| (0..cluster.members.len()).filter(|at| cluster.turn(*at)).count() > 0;
        assert!((0..MAX_TURNS).any(|_| !is_busy(self)), "the members never come to rest");

        let liar = self.members[LIAR].key.id();
        for seat in &self.members[WRITER..STRANGER] {
            let Moment { height, clock } = seat.committee.moment();
            assert_eq!(*self.clocks.entry(height).or_insert(clock), clock, "two decisions at height {height}");
            assert!(seat.committee.proofs().iter().all(|proof| proof.by == liar), "an honest seat is accused");
            assert!(seat.log.len() < SLACK + 4 * self.decided_bytes, "a log has {} bytes", seat.log.len());
        }
        let waited = self.asked.front().map(|at| self.now.since(*at));
        assert!(waited <= Some(TIMEOUT), "an honest write has waited for {waited:?}");
    }

    /// Handles the timers, events, writes and packets of a member. Returns whether it may have more to do.
    fn turn(&mut self, at: usize) -> bool {
        let now = self.now;
        let has_committee = self.has_committee(at);
        let Member { node, committee, log, .. } = &mut self.members[at];
        if node.poll_timeout().is_some_and(|due| due <= now) {
            node.handle_timeout(now);
        }
        while let Some(event) = node.poll_event() {
            _ = has_committee && committee.handle_event(node, now, &event);
        }
        if has_committee && Layer::<u64>::poll_timeout(committee).is_some_and(|due| due <= now) {
            committee.handle_timeout(node, now);
        }
        while let Some(write) = committee.take_write() {
            if write.replace {
                *log = Vec::new();
            }
            log.extend(write.bytes);
            committee.written(node, now, write.number);
        }
        while let Some(news) = committee.take_news() {
            if at == WRITER && matches!(news, News::Answer { .. }) && self.asked.pop_front().is_some() {
                self.writes += 1;
            }
        }

        let mut has_sent = false;
        for lane in [Lane::Datagram, Lane::Stream] {
            while let Some(sent) = self.members[at].node.poll_transmit(now, lane, &mut self.buffer) {
                let receiver = &mut self.members[sent.to as usize].node;
                _ = receiver.handle_packet(now, lane, &(at as u64), &mut self.buffer[..sent.len]);
                has_sent = true;
            }
        }
        has_sent || self.deadline(at).is_some_and(|due| due <= now)
    }
}
