//! The node, which routes sections to the protocols and merges their deadlines.

mod commands;
#[cfg(all(feature = "ablation", debug_assertions, not(test)))]
mod compiled;
#[cfg(feature = "identities")]
mod identities;
#[cfg(feature = "kv")]
mod journal;
mod relayed;
#[cfg(feature = "sealed")]
mod sealed;
mod transmit;

use alloc::vec::Vec;

use self::relayed::{Origin, Received, Rest};
#[cfg(feature = "kv")]
pub use journal::Recovery;

#[cfg(feature = "kv")]
use crate::aggregate::{self, Renewal, average::Averages};
#[cfg(feature = "broadcast")]
use crate::broadcast;
use crate::config::{Config, ConfigError};
use crate::congestion::pacing::Pacing;
use crate::congestion::uplink::Uplink;
#[cfg(feature = "direct")]
use crate::direct;
use crate::error::PacketError;
use crate::event::{Event, Events};
use crate::identity::{Identity, NodeId};
#[cfg(feature = "kv")]
use crate::kv;
use crate::lane::Lane;
use crate::membership::{MemberIndex, Membership, Table};
#[cfg(feature = "kv")]
use crate::monitor::MonitorState;
use crate::peer::Peer;
use crate::protocol::{Cx, Protocol, Source};
use crate::random::Rng;
use crate::relay::{Relay, Signal};
#[cfg(feature = "sealed")]
use crate::seal::{Proof, Seal};
use crate::snapshot::{Content, Snapshot, SnapshotError};
use crate::stats::Stats;
use crate::time::{Instant, earliest};
use crate::wire::relay::Carried;
use crate::wire::{ClusterKey, Packet, Section, Sender, section_sizes, tag};

/// A packet to send.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Transmit<P> {
    /// The receiver's address.
    pub to: P,
    /// The bytes are `buf[..len]`.
    pub len: usize,
}

/// One cluster member. Feed it packets, commands and the time. Poll it for packets to send, events, and the next
/// deadline. It does no I/O, reads no clock, and is deterministic: the same seed and calls give the same answers.
///
/// The driving loop, in any order that suits the caller:
///
/// ```
/// use gossip_core::{Config, Identity, Instant, Lane, Node, NodeId, Transmit};
///
/// let mut a = Node::new(Identity::new(NodeId::from_name("a"), 1), 1_u64, Config::lan(), [1; 32], Instant::ZERO)?;
/// let mut b = Node::new(Identity::new(NodeId::from_name("b"), 1), 2_u64, Config::lan(), [2; 32], Instant::ZERO)?;
/// b.join(Instant::ZERO, 1)?;
///
/// let mut now = Instant::ZERO;
/// let mut buf = [0; 1200];
/// while b.members().live() < 2 {
///     for (node, addr) in [(&mut a, 1), (&mut b, 2)] {
///         if node.poll_timeout().is_some_and(|deadline| deadline <= now) {
///             node.handle_timeout(now);
///         }
///     }
///     // The network of this example: what one sends the other receives at once.
///     while let Some(Transmit { len, .. }) = b.poll_transmit(now, Lane::Datagram, &mut buf) {
///         a.handle_packet(now, Lane::Datagram, &2, &mut buf[..len])?;
///     }
///     while let Some(Transmit { len, .. }) = a.poll_transmit(now, Lane::Datagram, &mut buf) {
///         b.handle_packet(now, Lane::Datagram, &1, &mut buf[..len])?;
///     }
///     while let Some(event) = b.poll_event() {
///         println!("{event:?}");
///     }
///     now = now + core::time::Duration::from_millis(1);
/// }
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug)]
pub struct Node<P: Peer> {
    shared: Shared<P>,
    #[cfg(feature = "sealed")]
    seal: Option<alloc::boxed::Box<Seal<P>>>,
    membership: Membership<P>,
    relay: Relay<P>,
    #[cfg(feature = "direct")]
    direct: direct::DirectState<P>,
    #[cfg(feature = "broadcast")]
    broadcast: broadcast::Broadcast<P>,
    #[cfg(feature = "kv")]
    kv: kv::KvState<P>,
    #[cfg(feature = "kv")]
    renewal: Renewal,
    #[cfg(feature = "kv")]
    averages: Averages<P>,
    #[cfg(feature = "kv")]
    monitor: MonitorState,
}

/// State that all protocols of a node share.
#[derive(Debug)]
struct Shared<P> {
    now: Instant,
    /// The last wall clock reading: a moment, and the Unix time in milliseconds at it.
    wall: (Instant, u64),
    me: Identity,
    config: Config,
    hashes: ClusterKey,
    table: Table<P>,
    rng: Rng,
    events: Events<P>,
    stats: Stats,
    pacing: Pacing,
    uplink: Uplink,
    handed_over: bool,
    /// Scratch memory for the packet that is being written.
    ids: Vec<NodeId>,
}

impl<P: Peer> Shared<P> {
    /// Moves the time on. An older `now` counts as the newest seen, and `FAR_FUTURE` as the moment before it.
    fn advance(&mut self, now: Instant) {
        self.now = self.now.max(now.min(Instant::LAST));
    }

    #[cfg_attr(not(feature = "fast"), inline(never))]
    fn cx(&mut self, now: Instant) -> Cx<'_, P> {
        self.advance(now);
        Cx {
            now: self.now,
            wall: self.wall,
            me: &mut self.me,
            config: &self.config,
            hashes: &self.hashes,
            table: &mut self.table,
            rng: &mut self.rng,
            events: &mut self.events,
            stats: &mut self.stats,
            uplink: &mut self.uplink,
            handed_over: &mut self.handed_over,
        }
    }
}

/// The worth of a packet, for each of its sections.
#[derive(Clone, Copy)]
struct Worth {
    #[cfg(feature = "sealed")]
    proof: Proof,
    /// Whether it came from the address of a member.
    #[cfg(feature = "kv")]
    known: bool,
    /// Whether all protocols listen to its sender.
    heard: bool,
    /// Whether its sender has yet to show a key pair. Only membership listens to it then, which checks signatures.
    #[cfg(feature = "identities")]
    is_unsigned: bool,
}

impl<P: Peer> Node<P> {
    /// Creates a member that knows nobody yet. `seed` must be unpredictable to outsiders, and different for every node
    /// and start.
    ///
    /// # Errors
    /// If a field of the configuration is invalid; the error names it.
    pub fn new(me: Identity, addr: P, config: Config, seed: [u8; 32], now: Instant) -> Result<Self, ConfigError> {
        config.validate()?;
        let now = now.min(Instant::LAST);
        let key = ClusterKey::new(&config.cluster);
        let mut rng = Rng::new(seed);
        let mut node = Self {
            #[cfg(feature = "sealed")]
            seal: None,
            membership: Membership::new(now, &config.membership, &mut rng),
            relay: Relay::new(),
            #[cfg(feature = "direct")]
            direct: direct::DirectState::new(&config),
            #[cfg(feature = "broadcast")]
            broadcast: broadcast::Broadcast::new(&mut rng, now, &config.broadcast),
            #[cfg(feature = "kv")]
            kv: kv::KvState::new(now, &config.kv, &key, key.body(&seed) as u16),
            #[cfg(feature = "kv")]
            renewal: Renewal::default(),
            #[cfg(feature = "kv")]
            averages: Averages::new(now),
            #[cfg(feature = "kv")]
            monitor: MonitorState::new(now),
            shared: Shared {
                now,
                wall: (now, 0),
                me,
                table: Table::new(key.clone(), &mut rng, me, addr, config.membership.probe_timeout),
                hashes: key,
                rng,
                events: Events::new(config.max_events),
                stats: Stats::default(),
                pacing: Pacing::new(now, config.max_bytes_per_second),
                uplink: Uplink::new(now, config.membership.suspicion.patience),
                handed_over: true,
                ids: Vec::new(),
                config,
            },
        };
        #[cfg(feature = "broadcast")]
        node.broadcast.restrict_as_configured(&mut node.shared.cx(now));
        if !node.shared.config.membership.zone.is_empty() {
            // Cannot fail: a new node takes commands, and no profile field is too long.
            _ = node.membership.set_profile(&mut node.shared.cx(now), None, None);
        }
        Ok(node)
    }

    /// Broadcast's state and a context for it, for tests of broadcast alone.
    #[cfg(all(test, feature = "broadcast"))]
    pub(crate) fn broadcast_parts(&mut self, now: Instant) -> (&mut broadcast::Broadcast<P>, Cx<'_, P>) {
        (&mut self.broadcast, self.shared.cx(now))
    }

    /// The state that this node needs after a restart.
    pub fn snapshot(&self) -> Snapshot<'_, P> {
        Snapshot {
            table: &self.shared.table,
            membership: &self.membership,
            #[cfg(feature = "kv")]
            kv: (&self.kv, self.shared.now),
        }
    }

    /// Restores the state of an earlier run of this node, or of another node. The key-value store is taken over as it
    /// was. The members become contacts to try, since it is not known which of them are still alive. Those that do not
    /// answer are tried now and then for `membership.forget_after`, so that a partition still heals.
    ///
    /// # Errors
    /// A snapshot that is damaged, cut short or of another version is refused as a whole.
    pub fn restore(&mut self, now: Instant, snapshot: &[u8]) -> Result<(), SnapshotError> {
        let content = Content::<P>::decode(snapshot)?;
        #[cfg(feature = "kv")]
        let map = kv::Persisted::read(content.map).ok_or(SnapshotError::Damaged)?;
        let cx = &mut self.shared.cx(now);
        self.membership.remember(cx, &content.members);
        #[cfg(feature = "kv")]
        self.kv.restore(cx, map);
        #[cfg(feature = "kv")]
        self.renewal.plan(cx.now);
        self.membership.settle(cx, None);
        Ok(())
    }

    /// Enters members as live at the given addresses, for a node that starts in a cluster it knows by other means. No
    /// event reports them, and no other member is informed. Failure detection finds those that do not answer. Members
    /// that are already in the table, or for which it has no room, are skipped.
    pub fn assume(&mut self, now: Instant, members: impl ExactSizeIterator<Item = (Identity, P)>) {
        self.membership.assume(&mut self.shared.cx(now), members);
    }

    /// Handles a packet from the network. `from` is the observed address of its sender. A sealed packet is opened in
    /// place.
    ///
    /// # Errors
    /// On an error the packet was dropped, and nothing but counters has changed. A driver need not react to it.
    pub fn handle_packet(&mut self, now: Instant, lane: Lane, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        let stats = &mut self.shared.stats;
        stats.frames_received += u64::from(lane == Lane::Stream);
        stats.packets_received += 1;
        stats.bytes_received += packet.len() as u64;
        let handled = self.handle_sections(now, lane, from, packet, None);
        self.count_dropped(handled);
        if self.relay.delivery.is_some() {
            // The relay is not to blame for the packet that it carries.
            let carried = self.deliver(now);
            self.count_dropped(carried);
        }
        handled
    }

    #[inline]
    fn count_dropped(&mut self, handled: Result<(), PacketError>) {
        let stats = &mut self.shared.stats;
        match handled {
            Ok(()) => (),
            Err(PacketError::Checksum) => stats.dropped_checksum += 1,
            Err(PacketError::Version(_) | PacketError::Sealed) => stats.dropped_version += 1,
            Err(PacketError::Unopened) => stats.dropped_unopened += 1,
            Err(PacketError::Unsealed) => stats.dropped_unsealed += 1,
            Err(PacketError::Replayed) => stats.dropped_replayed += 1,
            Err(PacketError::Denied) => stats.dropped_denied += 1,
            Err(PacketError::Malformed(_)) => stats.dropped_malformed += 1,
            Err(PacketError::UnknownSender) => stats.dropped_unknown_sender += 1,
            Err(PacketError::OwnPacket | PacketError::NotRunning) => stats.dropped_not_for_us += 1,
        }
    }

    /// The sender that a packet claims, as [`Node::handle_packet`] would read it. Only the header is read. A transport
    /// that authenticates its peers can compare the two before it hands in the packet. `None` means that the short name
    /// is not known here or that the bytes are no packet; such packets are dropped anyway.
    ///
    /// For a packet that relays another one, it is the sender of that one. So such a transport takes no relayed packets.
    pub fn sender_of(&self, from: &P, packet: &[u8]) -> Option<NodeId> {
        if section_sizes(packet).any(|(tag, _)| tag == tag::RELAYED) {
            let carried = Carried::read(Packet::decode::<P>(&self.shared.hashes, packet).ok()?.find(tag::RELAYED)?)?;
            return self.shared.table.find_live(carried.other).map(|row| self.shared.table.row(row).member.id);
        }
        match Sender::peek(packet)? {
            Sender::Full(sender) => Some(sender.id),
            Sender::Short(short) => {
                let table = &self.shared.table;
                table.find_short(short, from).map(|row| table.row(row).member.id)
            }
        }
    }

    /// `relayed` has the sender as its relay names it, and that relay.
    fn handle_sections(
        &mut self,
        now: Instant,
        lane: Lane,
        from: &P,
        bytes: &mut [u8],
        relayed: Option<(MemberIndex, MemberIndex)>,
    ) -> Result<(), PacketError> {
        if self.membership.has_left() {
            return Err(PacketError::NotRunning);
        }
        let len = bytes.len();
        #[cfg(feature = "sealed")]
        let (packet, proof) = self.open(now, lane, from, bytes)?;
        #[cfg(not(feature = "sealed"))]
        let packet = Packet::decode::<P>(&self.shared.hashes, bytes)?;
        let cx = &mut self.shared.cx(now);
        let (sender, row) = match packet.sender() {
            Sender::Full(sender) => (Some(sender), cx.table.find(sender.id)),
            Sender::Short(short) => {
                let row = cx.table.find_short(short, from);
                (row.map(|row| cx.table.row(row).member), row)
            }
        };
        #[cfg(feature = "identities")]
        let proof = self.membership.judge(cx, &packet, sender, row, proof)?;
        let mut is_home = row.is_some_and(|row| cx.table.row(row).addr == *from);
        let (mut from, home) = (from, &mut None);
        if !is_home || self.relay.is_active() || packet.is_detoured() || lane == Lane::Stream {
            let row = row.filter(|row| Some(cx.table.row(*row).member) == sender);
            if relayed.is_some_and(|(named, _)| row != Some(named)) {
                return Err(PacketError::UnknownSender);
            }
            #[cfg(feature = "sealed")]
            let origin = Origin::from(proof);
            #[cfg(not(feature = "sealed"))]
            let origin = Origin::Claimed;
            let relay = relayed.map(|(_, relay)| relay);
            match self.receive(now, &Received { packet: &packet, len, from, lane, relay, row, origin }) {
                Rest::Nothing => return Ok(()),
                Rest::AsItCame => (),
                Rest::From(addr) => (from, is_home) = (home.insert(addr), true),
            }
        }
        let cx = &mut self.shared.cx(now);
        let known = is_home || cx.table.find_addr(from).is_some();
        #[cfg(feature = "sealed")]
        let known = known && (proof == Proof::Unsealed || proof.is_fresh() && row.is_some());
        if let Some(row) = row.filter(|_| known) {
            self.membership.hears_frames(cx, row, from, packet.takes_frames());
        }
        let max_answer = (!known).then_some(len as u32);
        let source = Source { addr: from, sender: sender.unwrap_or(*cx.me), row, max_answer, lane };
        if sender.is_none() {
            // A sealed WHO_ARE_YOU has a short name. Two unknown senders would ask each other without end.
            let asks = |section| matches!(section, Section::Membership(crate::wire::membership::Section::WhoAreYou));
            if !packet.sections::<P>(cx.me.id).any(asks) {
                self.membership.ask_who(cx, &source);
            }
            return Err(PacketError::UnknownSender);
        }
        if source.sender == *cx.me {
            let another = self.membership.hear_namesake(cx, &source, packet.sections(source.sender.id));
            return if another { Ok(()) } else { Err(PacketError::OwnPacket) };
        }
        let heard = self.membership.listens_to(cx.table, &source);
        #[cfg(feature = "sealed")]
        let heard = heard && (known || self.membership.hears_sealed(&source, proof));
        let worth = Worth {
            #[cfg(feature = "sealed")]
            proof,
            #[cfg(feature = "kv")]
            known,
            heard,
            #[cfg(feature = "identities")]
            is_unsigned: row.is_none() && self.membership.takes_unsigned() == Some(false),
        };
        for section in packet.sections::<P>(source.sender.id) {
            self.handle_section(now, &source, worth, section);
        }
        #[cfg(feature = "sealed")]
        if let Some(seal) = &mut self.seal {
            seal.settle(&self.shared.table, from);
        }
        self.settle(now, Some(&source));
        Ok(())
    }

    /// Passes a section to its protocol, if the packet is worth enough for it.
    fn handle_section(&mut self, now: Instant, source: &Source<'_, P>, worth: Worth, section: Section<'_, P>) {
        let cx = &mut self.shared.cx(now);
        match section {
            #[cfg(feature = "sealed")]
            Section::Unknown(tag @ (tag::KEY | tag::SEEN | tag::PAIR), body) => {
                if let Some(seal) = &mut self.seal {
                    seal.handle(cx.table, source, worth.proof, tag, body);
                }
            }
            #[cfg(feature = "identities")]
            Section::Membership(section) if worth.proof == Proof::Shared => {
                self.membership.handle_unproved(cx, source, section);
            }
            #[cfg(feature = "sealed")]
            Section::Membership(section) if worth.proof == Proof::Question => {
                self.membership.handle_question(cx, source, section);
            }
            Section::Membership(section) if worth.heard || section.is_conversation() => {
                self.membership.handle(cx, source, section);
            }
            // These are also read from unknown senders, which may ask to join.
            Section::Unknown(tag @ (tag::CLUSTER | tag::SEEN_AT), body) => {
                self.membership.handle_cluster(cx, source, tag, body);
            }
            _ if !worth.heard => cx.stats.ignored_sections += 1,
            #[cfg(feature = "identities")]
            _ if worth.is_unsigned => cx.stats.ignored_sections += 1,
            #[cfg(feature = "direct")]
            Section::Direct(section) => self.direct.handle(cx, source, section),
            #[cfg(feature = "broadcast")]
            Section::Broadcast(section) => self.broadcast.handle(cx, source, section),
            #[cfg(feature = "broadcast")]
            Section::Bulk(section) => self.broadcast.handle_bulk(cx, source, section),
            #[cfg(feature = "broadcast")]
            Section::Unknown(tag @ tag::BODY_STATUS..=tag::BODY_SPAN, body) => {
                self.broadcast.handle_streamed(cx, source, tag, body);
            }
            #[cfg(feature = "kv")]
            Section::Kv(section) => {
                if let crate::wire::kv::Section::Summary(fingerprint) = section {
                    self.monitor.hear_summary(cx, &self.kv, fingerprint);
                }
                self.kv.handle(cx, source, section);
            }
            #[cfg(feature = "kv")]
            Section::Unknown(tag::PROGRESS, body) if worth.known => {
                self.monitor.handle(cx, &self.kv, source, body);
            }
            #[cfg(feature = "kv")]
            Section::Unknown(tag @ (tag::AVERAGE_ASK | tag::AVERAGE_ANSWER), body) if worth.known => {
                self.averages.handle(cx, &self.kv, source, tag, body);
            }
            _ => (),
        }
    }

    /// Acts on every deadline that has passed. An early call is harmless. A late one delays detection: if it comes much
    /// later than [`Node::poll_timeout`], nobody is accused until the packets that arrived meanwhile could be handled.
    pub fn handle_timeout(&mut self, now: Instant) {
        let due = self.poll_timeout();
        // Relays and membership give each other work, so relays have a turn before the protocols and one after them.
        self.run_relay(now);
        let cx = &mut self.shared.cx(now);
        let patience = cx.config.membership.probe_timeout;
        if due.is_some_and(|due| cx.now > due + patience) {
            self.membership.put_off(cx, cx.now + patience);
            cx.table.signals.raise(Signal::Slept(due.unwrap_or(cx.now)));
        }
        self.membership.handle_timeout(cx);
        #[cfg(feature = "direct")]
        self.direct.handle_timeout(cx);
        #[cfg(feature = "broadcast")]
        if !self.membership.has_left() {
            self.broadcast.handle_timeout(cx);
        }
        #[cfg(feature = "kv")]
        {
            self.kv.handle_timeout(cx);
            self.monitor.check_if_due(cx, &self.kv);
            if self.membership.has_left() {
                self.averages = Averages::new(cx.now);
            } else {
                let newer = self.averages.handle_timeout(cx, &self.kv);
                aggregate::write_newer(self, now, &newer);
            }
            aggregate::renew_if_due(self, now);
            #[cfg(feature = "identities")]
            self.repair_own_keys(now);
        }
        self.settle(now, None);
        self.run_relay(now);
    }

    /// Lets each protocol act on what a packet or the timeouts have changed. See [`Protocol::settle`].
    fn settle(&mut self, now: Instant, from: Option<&Source<'_, P>>) {
        let cx = &mut self.shared.cx(now);
        #[cfg(feature = "direct")]
        self.direct.settle(cx, from);
        #[cfg(feature = "kv")]
        self.kv.settle(cx, from);
        #[cfg(feature = "broadcast")]
        self.broadcast.settle(cx, from);
        #[cfg(all(feature = "broadcast", feature = "kv"))]
        self.kv.exchange(cx, &mut self.broadcast);
        self.membership.settle(cx, from);
        if !cx.table.signals.is_empty() {
            self.relay.settle(cx);
        }
    }

    /// Sets the Unix time in milliseconds, which orders concurrent writes. Without it, this node's own time does.
    pub fn handle_wall_clock(&mut self, now: Instant, unix_ms: u64) {
        self.shared.advance(now);
        self.shared.wall = (self.shared.now, unix_ms);
    }

    /// Hints that the transport cannot reach an address at the moment.
    pub fn handle_unreachable(&mut self, now: Instant, peer: &P) {
        self.membership.unreachable(&self.shared.cx(now), peer);
    }

    /// Reports that a datagram of this length was too long for the path to an address. The node sends shorter ones
    /// there for ten minutes. Messages that cannot be divided stay longer; the transport may send them in fragments.
    pub fn handle_too_large(&mut self, now: Instant, peer: &P, len: usize) {
        self.membership.too_large(&mut self.shared.cx(now), peer, len);
    }

    /// Hints that the transport cannot reach an address over the stream lane. It gets datagrams for 30 seconds, or
    /// until it is back from a restart or a failure. Direct messages that need a frame are still tried.
    pub fn handle_no_stream(&mut self, now: Instant, peer: &P) {
        self.membership.no_stream(&mut self.shared.cx(now), peer);
        self.relay.no_stream(&self.shared.table, self.shared.now, peer);
    }

    /// Returns the next event. The answer may change after any call that takes `&mut self`.
    pub fn poll_event(&mut self) -> Option<Event<P>> {
        self.shared.events.poll(&mut self.shared.stats.dropped_events)
    }

    /// The next time to call [`Node::handle_timeout`], or [`Node::poll_transmit`] if packets wait for
    /// `max_bytes_per_second`. Read it again after any call that takes `&mut self`.
    pub fn poll_timeout(&self) -> Option<Instant> {
        earliest([
            self.membership.poll_timeout(),
            self.relay.poll_timeout(),
            #[cfg(feature = "direct")]
            self.direct.poll_timeout(),
            #[cfg(feature = "broadcast")]
            if self.shared.config.broadcast.enabled && !self.membership.has_left() {
                self.broadcast.poll_timeout()
            } else {
                None
            },
            #[cfg(feature = "kv")]
            self.kv.poll_timeout(),
            #[cfg(feature = "kv")]
            self.renewal.poll_timeout(),
            #[cfg(feature = "kv")]
            self.averages.poll_timeout(),
            self.next_transmit(),
        ])
    }
}
