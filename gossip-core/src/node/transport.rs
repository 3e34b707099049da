//! Accepts a transport's reports of failures, and answers its queries about packets and connections.

use super::Node;
use crate::identity::NodeId;
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::relay::Carried;
use crate::wire::{Packet, Sender, section_sizes, tag};

/// # Transport integration
impl<P: Peer> Node<P> {
    /// Reports that the transport currently cannot reach an address, for example after an ICMP error. This is only a
    /// hint.
    pub fn handle_unreachable(&mut self, now: Instant, peer: &P) {
        self.membership.handle_unreachable(&self.shared.cx(now), peer);
    }

    /// Reports that a datagram of `len` bytes exceeded the path MTU to an address.
    ///
    /// The node sends smaller datagrams to that address for ten minutes. Messages that cannot be split may still exceed
    /// the MTU, and the transport may fragment them.
    pub fn handle_too_large(&mut self, now: Instant, peer: &P, len: usize) {
        self.membership.handle_too_large(&mut self.shared.cx(now), peer, len);
    }

    /// Reports that the transport cannot reach an address over the stream lane.
    ///
    /// The node falls back to datagrams for 30 seconds, or until the member returns from a restart or a failure. Direct
    /// messages that are too large for a datagram are still attempted.
    pub fn handle_no_stream(&mut self, now: Instant, peer: &P) {
        self.membership.handle_stream_failure(&mut self.shared.cx(now), peer);
        self.relay.handle_stream_failure(self.shared.now, peer);
        #[cfg(feature = "direct")]
        self.direct.handle_no_stream(&mut self.shared.cx(now), peer);
    }

    /// Returns the sender that a packet claims to be from, as [`Node::handle_packet`] would determine it.
    ///
    /// A transport that authenticates its peers can compare this with the authenticated peer before passing the packet
    /// on. `None` means that the sender's short name is unknown or the packet is malformed, so the node would drop the
    /// packet anyway.
    ///
    /// For a relayed packet this is the original sender instead of the relay, so a transport that compares senders
    /// rejects relayed packets.
    pub fn sender_of(&self, from: &P, packet: &[u8]) -> Option<NodeId> {
        if section_sizes(packet).any(|(tag, _)| tag == tag::RELAYED) {
            let inner = Carried::read(Packet::decode::<P>(&self.shared.hashes, packet).ok()?.find(tag::RELAYED)?)?;
            return self.shared.table.find_live(inner.other).map(|row| self.shared.table.row(row).member.id);
        }
        match Sender::peek(packet)? {
            Sender::Full(sender) => Some(sender.id),
            Sender::Short(short) => {
                let table = &self.shared.table;
                table.find_short(short, from).map(|row| table.row(row).member.id)
            }
        }
    }

    /// Returns whether a stream transport should keep an inbound connection from an address that is not a member's, and
    /// use it for frames to that address.
    ///
    /// This is the case if the last frame from the address was part of a join or an access control exchange, or came
    /// from a member behind NAT.
    pub fn is_guest(&self, addr: &P) -> bool {
        self.relay.is_guest(addr)
    }
}
