//! Node under test, whose memory is counted and whose invariants are checked.

mod checks;
mod memory;

use std::hash::{DefaultHasher, Hasher as _};

use gossip_core::internal::NodeExt as _;
use gossip_core::internal::event_queue::Kind;
use gossip_core::internal::wire::kv::inquiry::Inquiry;
use gossip_core::internal::wire::{ClusterKey, Packet, Section, section_sizes, tag};
use gossip_core::kv::{KvError, KvMut};
use gossip_core::{Config, Event, Identity, Instant, Lane, Node, NodeId, PacketError, Transmit};

use self::memory::Memory;
use crate::limits;

/// Maximum number of packets that may be due at one moment.
const MAX_BURST: usize = 20_000;
/// Maximum number of turns at one moment. Relays come last in a turn, and may create work for the next one: a stalled
/// stream leads to a detour, to retransmissions and to their fragments. A busy timer never ends, so it exceeds any limit.
const MAX_TURNS: usize = 6;
/// Number of bytes at the start of a packet that include its checksum, which stands for the rest.
const HASHED_LEN: usize = 5;
/// Number of kinds of events.
const KINDS: usize = Kind::Other as usize + 1;

pub(crate) struct Subject {
    node: Node<u64>,
    /// Latest time at which the node was asked to handle its deadlines.
    newest: Instant,
    memory: Memory,
    /// Size of all snapshots that the node was given, in bytes.
    restored: usize,
    /// Number of direct messages that the node has sent to itself. `direct.max_pending` does not limit those.
    own_directs: usize,
    /// A buffer for outgoing packets that is longer than any of them.
    buffer: Vec<u8>,
    /// Whether events were polled before. Only then may the node queue a burst.
    has_polled: bool,
    /// Whether all events were read before. Until then, the node may evict those between two losses.
    has_read_all: bool,
    /// Hash of all packets that the node sent.
    sent: DefaultHasher,
    last_question: u32,
    checked_members: Option<MembersSummary>,
    checked_kv: Option<KvSummary>,
}

/// The revision, and the numbers of live members and of rows.
type MembersSummary = (u64, usize, usize);
/// The revision, the fingerprint, and the numbers of keys and of tombstones.
type KvSummary = (u64, u64, usize, usize);

/// State that must not change when a call is refused.
#[derive(Debug, PartialEq)]
pub(crate) struct State {
    me: Identity,
    next: Option<Instant>,
    members: MembersSummary,
    kv: KvSummary,
    history: (usize, usize),
    under_way: usize,
}

impl Subject {
    /// Creates a node with this address, and with an id made from it.
    pub(crate) fn new(at: u64, config: &Config) -> Self {
        let me = Identity::new(NodeId::from_bytes([at as u8; 16]), 1);
        Self::start(|| Node::new(me, at, config.clone(), [at as u8; 32], Instant::ZERO).expect("a valid configuration"))
    }

    /// Creates a node. `create` must allocate all that the node keeps, and nothing else that outlives the call.
    pub(crate) fn start(create: impl FnOnce() -> Node<u64>) -> Self {
        let mut created = None;
        let allocations = allocation_counter::measure(|| created = Some(create()));
        let node = created.expect("it was just created");
        let mut memory = Memory::default();
        memory.record(&node, &allocations);
        Self {
            buffer: vec![0; limits::longest_packet(node.config()) + 100],
            node,
            newest: Instant::ZERO,
            memory,
            restored: 0,
            own_directs: 0,
            has_polled: false,
            sent: DefaultHasher::new(),
            has_read_all: false,
            last_question: 0,
            checked_members: None,
            checked_kv: None,
        }
    }

    /// Drops the node, which must free all its memory.
    pub(crate) fn stop(self) {
        let Self { node, memory, .. } = self;
        let leaked = memory.held + allocation_counter::measure(|| drop(node)).bytes_current;
        assert!(leaked <= 0, "{leaked} bytes remain after the node was dropped");
    }

    /// Returns the number of bytes that the node has allocated.
    pub(crate) fn held(&self) -> i64 {
        self.memory.held
    }

    /// Returns the number of allocations so far, as a reproducible measure of the node's work.
    pub(crate) fn allocations(&self) -> u64 {
        self.memory.allocations
    }

    /// Returns how many more bytes the node may allocate.
    pub(crate) fn headroom(&mut self) -> i64 {
        self.memory.headroom(&self.node)
    }

    /// Announces that the next call passes this many bytes to the node.
    pub(crate) fn expect_input(&mut self, len: usize) {
        self.memory.add_input(len);
    }

    pub(crate) fn record_own_direct(&mut self) {
        self.own_directs += 1;
    }

    /// Records that the node keeps each direct message of a port in a table until it is saved.
    pub(crate) fn record_deferred_port(&mut self) {
        self.memory.on_port_deferred();
    }

    /// Announces that the next call restores this many bytes.
    pub(crate) fn expect_snapshot(&mut self, len: usize) {
        // The node may hold the snapshot twice while it reads it.
        self.restored += 2 * len;
        self.memory.add_snapshot(len);
    }

    pub(crate) fn node(&self) -> &Node<u64> {
        &self.node
    }

    /// Returns a hash of all packets that the node sent.
    pub(crate) fn sent(&self) -> u64 {
        self.sent.finish()
    }

    /// Runs a call on the node and checks its use of memory. The result is `Copy`, so it holds no memory of the node.
    pub(crate) fn run<T: Copy>(&mut self, work: impl FnOnce(&mut Node<u64>) -> T) -> T {
        let (node, mut result) = (&mut self.node, None);
        let allocations = allocation_counter::measure(|| result = Some(work(node)));
        self.memory.record(&self.node, &allocations);
        result.expect("it was just run")
    }

    /// Runs a call that the node may refuse. Returns `None` if it does, and then nothing may have changed.
    pub(crate) fn attempt<T: Copy, E: Copy + std::fmt::Debug>(
        &mut self,
        work: impl FnOnce(&mut Node<u64>) -> Result<T, E>,
    ) -> Option<T> {
        let before = self.state();
        match self.run(work) {
            Ok(done) => Some(done),
            Err(error) => {
                assert_eq!(self.state(), before, "a call that failed with {error:?} changed the node");
                None
            }
        }
    }

    /// The same for a call of the key-value store. Opening the store does the upkeep that is due, whatever call follows.
    pub(crate) fn attempt_kv<T: Copy>(
        &mut self,
        now: Instant,
        work: impl FnOnce(KvMut<'_, u64>) -> Result<T, KvError>,
    ) -> Option<T> {
        self.run(|node| _ = node.kv_mut(now));
        self.attempt(|node| work(node.kv_mut(now)))
    }

    pub(crate) fn deliver(
        &mut self,
        now: Instant,
        lane: Lane,
        from: u64,
        packet: &mut [u8],
    ) -> Result<(), PacketError> {
        self.expect_input(packet.len());
        self.run(|node| node.handle_packet(now, lane, &from, packet))
    }

    /// Delivers a datagram in plaintext. A refused packet must change nothing.
    pub(crate) fn receive(&mut self, now: Instant, from: u64, packet: &mut [u8]) {
        let before = self.state();
        if let Err(error) = self.deliver(now, Lane::Datagram, from, packet) {
            let mut after = self.state();
            if error == PacketError::UnknownSender {
                // The node asks for the sender's identity, which the limit of the sending rate may delay.
                after.next = before.next;
            }
            assert_eq!(after, before, "a call that failed with {error:?} changed the node");
        }
    }

    /// Restores a snapshot. Returns false if the node refuses it.
    pub(crate) fn restore(&mut self, now: Instant, snapshot: &[u8]) -> bool {
        self.expect_snapshot(snapshot.len());
        self.attempt(|node| node.restore(now, snapshot)).is_some()
    }

    /// Handles all deadlines and takes all packets that are due. The next deadline must then be later.
    pub(crate) fn tick(&mut self, now: Instant, mut each: impl FnMut(u64, Lane, &[u8])) {
        self.newest = self.newest.max(now);
        for _ in 0..MAX_TURNS {
            self.run(|node| node.handle_timeout(now));
            self.drain(now, &mut each);
            if self.node.poll_timeout().is_none_or(|next| next > self.newest) {
                return;
            }
        }
        let (next, newest) = (self.node.poll_timeout(), self.newest);
        panic!("a busy loop: the next deadline {next:?} is not after {newest:?}");
    }

    /// Takes all packets that may be sent now.
    pub(crate) fn drain(&mut self, now: Instant, mut each: impl FnMut(u64, Lane, &[u8])) {
        let mut buf = std::mem::take(&mut self.buffer);
        for count in 0.. {
            assert!(count < MAX_BURST, "the node sends packets without end at one instant");
            let Some((to, lane, len)) = self.poll_transmit(now, &mut buf) else { break };
            each(to, lane, &buf[..len]);
        }
        self.buffer = buf;
        self.memory.on_drained();
    }

    /// Takes one packet: a datagram, or without one a packet of the stream lane.
    pub(crate) fn poll_transmit(&mut self, now: Instant, buf: &mut [u8]) -> Option<(u64, Lane, usize)> {
        let (to, lane, len) = [Lane::Datagram, Lane::Stream].into_iter().find_map(|lane| {
            let (to, len) =
                self.run(|node| node.poll_transmit(now, lane, buf).map(|Transmit { to, len }| (to, len)))?;
            let transport = &self.node.config().transport;
            let longest = match lane {
                Lane::Datagram => Some(transport.datagram_mtu),
                Lane::Stream => transport.stream,
            };
            let allowed = buf.len().min(longest.expect("a node without a stream lane sends no frames"));
            assert!(0 < len && len <= allowed, "{len} bytes, {allowed} allowed");
            Some((to, lane, len))
        })?;
        self.sent.write(&to.to_le_bytes());
        self.sent.write(&buf[..len.min(HASHED_LEN)]);
        if section_sizes(&buf[..len]).any(|(tag, _)| tag == tag::KV_INQUIRY) {
            self.note_question(&buf[..len]);
        }
        Some((to, lane, len))
    }

    /// Returns the number of the last question that the node sent by KV_INQUIRY.
    pub(crate) fn last_question(&self) -> u32 {
        self.last_question
    }

    fn note_question(&mut self, packet: &[u8]) {
        let Ok(packet) = Packet::decode::<u64>(&ClusterKey::new(&self.node.config().cluster), packet) else { return };
        for section in packet.sections::<u64>(self.node.identity().id) {
            let Section::Unknown(tag::KV_INQUIRY, body) = section else { continue };
            let inquiry = Inquiry::read(body).expect("the node's own inquiry can be read");
            if let Inquiry::AskFates { number, .. } | Inquiry::AskHeads { number, .. } = inquiry {
                self.last_question = number;
            }
        }
    }

    /// Passes all events to `each`, which may allocate only memory that a later call of [`Self::run`] frees.
    pub(crate) fn read_events(&mut self, mut each: impl FnMut(&mut Node<u64>, &Event<u64>)) {
        let is_first = !std::mem::replace(&mut self.has_read_all, true);
        self.run(|node| {
            let mut ends_in_loss = [false; KINDS];
            while let Some(event) = node.poll_event() {
                let is_loss = matches!(event, Event::Lagged(_));
                let kind = if is_loss { node.last_loss().kind() } else { Kind::of(&event).0 };
                let follows_loss = std::mem::replace(&mut ends_in_loss[kind as usize], is_loss);
                assert!(!is_loss || !follows_loss || is_first, "consecutive losses of {kind:?} take an entry each");
                each(node, &event);
            }
        });
        self.memory.on_events_read(&self.node);
    }

    /// Takes up to `most` events, and checks how many of each kind waited. Each change of a member counts as one. The
    /// events of a burst count once they exceed its limit of bytes.
    pub(crate) fn poll_events(&mut self, most: usize) {
        let limits = self.node.event_limits();
        let burst_bytes = if self.has_polled { limits.burst_bytes } else { 0 };
        self.has_polled |= most > 0;
        self.run(|node| {
            let mut kinds = [(0, 0); KINDS];
            for event in (0..most).map_while(|_| node.poll_event()) {
                let (kind, content) = Kind::of(&event);
                let (told, bytes) = &mut kinds[kind as usize];
                *told += match &event {
                    Event::Members(changes) => changes.len(),
                    Event::Lagged(_) => continue,
                    _ => 1,
                };
                assert!(*told <= limits.events || *bytes < burst_bytes, "{told} events of {kind:?} queued");
                *bytes += content + size_of_val(&event);
            }
        });
    }

    pub(crate) fn state(&self) -> State {
        let (members, kv, broadcasts) = (self.node.members(), self.node.kv(), self.node.broadcasts());
        State {
            me: self.node.identity(),
            next: self.node.poll_timeout(),
            members: (members.revision(), members.live(), members.len()),
            kv: (kv.revision(), kv.fingerprint(), kv.len(), kv.tombstones()),
            history: (broadcasts.history_len(), broadcasts.history_bytes()),
            under_way: self.node.directs().pending(),
        }
    }

    /// Returns the complete state of the node as text, without its counters.
    pub(crate) fn in_full(&self) -> String {
        let text = format!("{:?}", self.node);
        let (before, counters) = text.split_once("stats: Stats {").expect("a node has counters");
        let (_, after) = counters.split_once('}').expect("they end");
        format!("{before}{after}")
    }
}
