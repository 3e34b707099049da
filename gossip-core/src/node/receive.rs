//! Handles incoming packets: decodes each, identifies its sender, decides how far to trust it, and passes each of its
//! *sections* to the protocol that the section belongs to.
//!
//! A header names the sender by its full identity, or by a short name that the member table resolves. A sealed packet's
//! `Proof` says what the seal shows about its sender and its freshness.
//!
//! See [`crate::node`] and [`crate::membership`] for the terms, and [`crate::protocol::Cx`] for `cx`.

use super::relayed::{Disposition, Origin, Received, RelayedBy};
use super::{Node, Proof};
use crate::error::PacketError;
use crate::explain::explain;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Source;
use crate::time::Instant;
use crate::wire::relay::Carried;
use crate::wire::{Packet, Section, Sender, membership, section_sizes, tag};

/// How a packet has arrived, and from whom.
struct Arrival<'a, P> {
    from: &'a P,
    lane: Lane,
    /// The packet's length in bytes.
    len: usize,
    /// `None` if the short name cannot be resolved.
    sender: Option<Identity>,
    row: Option<MemberIndex>,
    is_from_advertised_addr: bool,
    proof: Proof,
}

impl<P: Peer> Node<P> {
    /// Handles a packet from the network. `from` is the observed address of its sender. An encrypted packet is
    /// decrypted in place.
    ///
    /// # Errors
    /// On an error the packet was dropped, and nothing but counters has changed. A driver need not react to it.
    #[inline(never)]
    pub fn handle_packet(&mut self, now: Instant, lane: Lane, from: &P, packet: &mut [u8]) -> Result<(), PacketError> {
        let stats = &mut self.shared.stats;
        stats.frames_received += u64::from(lane == Lane::Stream);
        stats.packets_received += 1;
        stats.bytes_received += packet.len() as u64;

        #[cfg(feature = "access")]
        if let Some(result) = self.receive_access(now, lane, from, packet) {
            self.count_dropped(from, result);
            return result;
        }
        let result = self.process_packet(now, lane, from, packet, None);
        self.count_dropped(from, result);
        if let (Some(_), Some(hooks)) = (self.relay.delivery, self.relay_hooks) {
            // The packet contained a relayed packet. An error in the inner packet is counted but not returned, because
            // the outer packet was valid.
            let carried = (hooks.deliver)(self, now);
            self.count_dropped(from, carried);
        }
        result
    }

    #[inline]
    #[cfg_attr(not(feature = "tracing"), allow(unused_variables, reason = "only the log names the sender"))]
    fn count_dropped(&mut self, from: &P, result: Result<(), PacketError>) {
        let Err(error) = result else { return };
        explain!(DEBUG, ?from, "packet dropped: {error}");
        let stats = &mut self.shared.stats;
        match error {
            PacketError::Checksum => stats.dropped_checksum += 1,
            PacketError::Version(_) | PacketError::Sealed => stats.dropped_version += 1,
            PacketError::Unopened => stats.dropped_unopened += 1,
            PacketError::Unsealed => stats.dropped_unsealed += 1,
            PacketError::Replayed => stats.dropped_replayed += 1,
            PacketError::Denied => stats.dropped_denied += 1,
            PacketError::Malformed(_) => stats.dropped_malformed += 1,
            PacketError::UnknownSender => stats.dropped_unknown_sender += 1,
            PacketError::OwnPacket | PacketError::NotRunning => stats.dropped_not_for_us += 1,
        }
    }

    /// Returns the sender that a packet claims, as [`Node::handle_packet`] would read it. A transport that
    /// authenticates its peers can compare this sender with the authenticated peer before it hands in the packet.
    ///
    /// `None` means that the sender's short name is not known here, or that the bytes are no packet. Such packets are
    /// dropped anyway.
    ///
    /// For a packet that carries a relayed one, this is the sender of the inner packet. So a transport that compares
    /// senders accepts no relayed packets.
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

    /// Decodes a packet, identifies its sender, and dispatches its sections. `relayed` is set if a relay delivered it.
    pub(super) fn process_packet(
        &mut self,
        now: Instant,
        lane: Lane,
        from: &P,
        bytes: &mut [u8],
        relayed: Option<RelayedBy>,
    ) -> Result<(), PacketError> {
        if self.membership.has_left() {
            return Err(PacketError::NotRunning);
        }
        let len = bytes.len();
        let (packet, proof) = self.open(now, lane, from, bytes)?;

        let cx = &mut self.shared.cx(now);
        let (sender, row) = match packet.sender() {
            Sender::Full(sender) => (Some(sender), cx.table.find(sender.id)),
            Sender::Short(short) => {
                let row = cx.table.find_short(short, from);
                (row.map(|row| cx.table.row(row).member), row)
            }
        };
        #[cfg(feature = "identities")]
        let proof = self.membership.authenticate_sender(cx, &packet, sender, row, proof)?;

        // The relay layer sees each packet that may not have come directly. It may consume the packet, or replace the
        // source address with the one that the member advertises.
        let mut is_from_advertised_addr = row.is_some_and(|row| cx.table.row(row).addr == *from);
        let mut from = from;
        let advertised_addr;
        let may_be_detoured =
            !is_from_advertised_addr || self.relay.is_active() || packet.is_detoured() || lane == Lane::Stream;
        if let Some(hooks) = self.relay_hooks.filter(|_| may_be_detoured) {
            let row = row.filter(|row| Some(cx.table.row(*row).member) == sender);
            if relayed.is_some_and(|relayed| row != Some(relayed.sender)) {
                return Err(PacketError::UnknownSender);
            }
            let origin = Origin::from(proof);
            let relay = relayed.map(|relayed| relayed.relay);
            match (hooks.receive)(self, now, &Received { packet: &packet, len, from, lane, relay, row, origin }) {
                Disposition::Consumed => return Ok(()),
                Disposition::Unchanged => (),
                Disposition::From(addr) => {
                    advertised_addr = addr;
                    from = &advertised_addr;
                    is_from_advertised_addr = true;
                }
            }
        }

        let arrival = Arrival { from, lane, len, sender, row, is_from_advertised_addr, proof };
        self.handle_sections(now, &packet, &arrival)
    }

    /// Decides how far to trust a packet, and passes its sections to the protocols.
    #[cfg_attr(feature = "fast", inline(always))]
    fn handle_sections(
        &mut self,
        now: Instant,
        packet: &Packet<'_>,
        arrival: &Arrival<'_, P>,
    ) -> Result<(), PacketError> {
        let Arrival { from, lane, len, sender, row, proof, .. } = *arrival;

        let cx = &mut self.shared.cx(now);
        let is_member_addr = arrival.is_from_advertised_addr || cx.table.find_addr(from).is_some();
        let is_from_member = is_member_addr && proof.permits_member(row.is_some());
        if let Some(row) = row.filter(|_| is_from_member) {
            self.membership.record_stream_support(cx, row, from, packet.takes_frames());
        }

        // A response to an unknown address may be no longer than the request, which prevents amplification attacks.
        let max_answer = (!is_from_member).then_some(len as u32);
        let source = Source { addr: from, sender: sender.unwrap_or(*cx.me), row, max_answer, lane };
        if source.sender == *cx.me {
            return self.handle_unresolved_or_own_sender(now, &source, sender, packet);
        }

        let trust = self.assess_trust(&source, proof);
        for section in packet.raw_sections(source.sender.id) {
            self.dispatch(now, &source, proof, trust, section);
        }
        #[cfg(feature = "sealed")]
        if let Some(seal) = &mut self.seal {
            seal.track_new_member(&self.shared.table, from);
        }
        self.finish_input(now, Some(&source));
        Ok(())
    }

    /// Handles a packet that has no other member as its sender. There are two cases:
    ///
    /// - `sender` is `None`: the short name cannot be resolved. The sender is asked for its full identity.
    /// - `sender` is this node's own identity: the packet has looped back, or another node uses the same id.
    #[cold]
    fn handle_unresolved_or_own_sender(
        &mut self,
        now: Instant,
        source: &Source<'_, P>,
        sender: Option<Identity>,
        packet: &Packet<'_>,
    ) -> Result<(), PacketError> {
        let cx = &mut self.shared.cx(now);
        let mut sections = packet.sections::<P>(cx.me.id);
        if sender.is_some() {
            return if self.membership.handle_own_identity_packet(cx, source, sections) {
                Ok(())
            } else {
                Err(PacketError::OwnPacket)
            };
        }
        // Never respond to WHO_ARE_YOU with another one. It may carry only a short name, so two nodes that do not know
        // each other would loop forever.
        if !sections.any(|section| matches!(section, Section::Membership(membership::Section::WhoAreYou))) {
            self.membership.ask_who(cx, source);
        }
        Err(PacketError::UnknownSender)
    }
}
