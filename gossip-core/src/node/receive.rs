//! Incoming packets: who sent them, what they are worth, and which protocol gets each section.

use super::Node;
use super::relayed::{Origin, Received, Rest};
use crate::error::PacketError;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Protocol, Source};
#[cfg(feature = "sealed")]
use crate::seal::Proof;
use crate::time::Instant;
use crate::wire::relay::Carried;
use crate::wire::{Packet, Section, Sender, membership, section_sizes, tag};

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
    /// Handles a packet from the network. `from` is the observed address of its sender. A sealed packet is opened in
    /// place.
    ///
    /// # Errors
    /// On an error the packet was dropped, and nothing but counters has changed. A driver need not react to it.
    #[inline(never)]
    pub fn handle_packet(&mut self, now: Instant, lane: Lane, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        let stats = &mut self.shared.stats;
        stats.frames_received += u64::from(lane == Lane::Stream);
        stats.packets_received += 1;
        stats.bytes_received += packet.len() as u64;
        let handled = self.handle_sections(now, lane, from, packet, None);
        self.count_dropped(handled);
        if let (Some(_), Some(hooks)) = (self.relay.delivery, self.relay_hooks) {
            // The relay is not to blame for the packet that it carries.
            let carried = (hooks.deliver)(self, now);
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
    pub(super) fn handle_sections(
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
        let may_be_detoured = !is_home || self.relay.is_active() || packet.is_detoured() || lane == Lane::Stream;
        if let Some(hooks) = self.relay_hooks.filter(|_| may_be_detoured) {
            let row = row.filter(|row| Some(cx.table.row(*row).member) == sender);
            if relayed.is_some_and(|(named, _)| row != Some(named)) {
                return Err(PacketError::UnknownSender);
            }
            #[cfg(feature = "sealed")]
            let origin = Origin::from(proof);
            #[cfg(not(feature = "sealed"))]
            let origin = Origin::Claimed;
            let relay = relayed.map(|(_, relay)| relay);
            match (hooks.receive)(self, now, &Received { packet: &packet, len, from, lane, relay, row, origin }) {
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
        if source.sender == *cx.me {
            return self.handle_unknown_or_own(now, &source, sender, &packet);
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

    /// Handles a packet with an unknown short name, or with this node's own name.
    #[cold]
    fn handle_unknown_or_own(
        &mut self,
        now: Instant,
        source: &Source<'_, P>,
        sender: Option<Identity>,
        packet: &Packet<'_>,
    ) -> Result<(), PacketError> {
        let cx = &mut self.shared.cx(now);
        let mut sections = packet.sections::<P>(cx.me.id);
        if sender.is_some() {
            return if self.membership.hear_namesake(cx, source, sections) {
                Ok(())
            } else {
                Err(PacketError::OwnPacket)
            };
        }
        // A sealed WHO_ARE_YOU has a short name. Two unknown senders would ask each other without end.
        if !sections.any(|section| matches!(section, Section::Membership(membership::Section::WhoAreYou))) {
            self.membership.ask_who(cx, source);
        }
        Err(PacketError::UnknownSender)
    }

    /// Passes a section to its protocol, if the packet is worth enough for it.
    fn handle_section(&mut self, now: Instant, source: &Source<'_, P>, worth: Worth, section: Section<'_, P>) {
        #[cfg(any(feature = "broadcast", feature = "kv"))]
        if self.hand_over.is_some() && worth.heard {
            self.hear_heir(now, source, &section);
        }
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
            Section::Unknown(tag::KV_JOINING, _) if worth.known => self.kv.hear_joining(source.sender),
            #[cfg(feature = "kv")]
            Section::Unknown(tag::PROGRESS, body) if worth.known => {
                self.monitor.handle(cx, &self.kv, source, body);
            }
            #[cfg(feature = "kv")]
            Section::Unknown(tag @ (tag::AVERAGE_ASK | tag::AVERAGE_ANSWER), body) if worth.known => {
                if let Some(hooks) = self.aggregate_hooks {
                    (hooks.handle)(&mut self.averages, cx, &self.kv, source, tag, body);
                }
            }
            _ => (),
        }
    }
}
