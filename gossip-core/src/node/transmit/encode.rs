//! Encodes one packet: its header, the sections for its purpose, piggybacked gossip, and a checksum or authentication
//! tag.

use alloc::vec::Vec;

use super::{PacketKind, Purpose};
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::{self, MemberIndex};
use crate::node::relayed::{Detour, ENVELOPE, write_via};
use crate::node::{Node, Shared};
use crate::peer::Peer;
use crate::protocol::{Protocol, Target};
use crate::relay::NextHop;
#[cfg(feature = "sealed")]
use crate::seal::{SealContext, SealPlan, TAG};
use crate::time::Instant;
use crate::wire::{Sender, Writer};

/// Length of the authentication tag of an encrypted packet, in bytes.
const AUTH_TAG_LEN: usize = 16;

impl<P: Peer> Node<P> {
    /// Returns the maximum length of a packet to this receiver, in bytes.
    fn max_packet_len(&self, to: &Target<P>) -> usize {
        let config = &self.shared.config;
        #[cfg(feature = "sealed")]
        let config = self.seal.as_ref().map_or(config, |seal| seal.config());
        let longest = config.longest(to.lane);
        to.max_len.map_or(longest, |max| longest.min(max as usize))
    }

    /// Encodes a packet into `buf`: the header, the sections for `purpose`, gossip, and a checksum or authentication
    /// tag. Returns its length, or `None` if it turned out to be empty. `ids` is scratch space.
    pub(super) fn write_packet(
        &mut self,
        now: Instant,
        to: &Target<P>,
        purpose: Purpose,
        detour: Option<&Detour<P>>,
        buf: &mut [u8],
        ids: &mut Vec<NodeId>,
    ) -> Option<usize> {
        let limit = buf.len().min(self.max_packet_len(to));
        self.shared.advance(now);
        #[cfg(feature = "sealed")]
        if self.seal.is_none() && matches!(purpose, Purpose::Membership(membership::Intent::PingAnyGeneration(_))) {
            // This extra ping is for a member that may have restarted, and so cannot decrypt packets addressed to its
            // previous generation. Without encryption, the ordinary ping is enough.
            return None;
        }
        let row = self.receiver_row(to, &purpose);

        let short_name = self.short_name_for(row, &purpose, limit);
        #[cfg(feature = "sealed")]
        let seal_plan = self.plan_seal(to, row, &purpose);
        let cx = &mut self.shared.cx(now);
        let sender = short_name.map_or(Sender::Full(*cx.me), Sender::Short);

        #[cfg(feature = "sealed")]
        let packet = match &seal_plan {
            Some(seal_plan) => seal_plan.writer(&mut buf[..limit], ids, short_name.is_some()),
            None => Writer::from_sender(&mut buf[..limit], ids, cx.me.id, sender),
        };
        #[cfg(not(feature = "sealed"))]
        let packet = Writer::from_sender(&mut buf[..limit], ids, cx.me.id, sender);
        let mut packet = packet.ok()?;
        if cx.config.transport.stream.is_some() {
            packet.take_frames();
        }

        if let Some(detour) = detour {
            write_via(detour.via, &mut packet).ok()?;
            if matches!(detour.next_hop, NextHop::Relay(_)) {
                // Leave room for the relay's header and the authentication tag. A longer packet would be fragmented.
                packet.set_soft_limit(limit.saturating_sub(ENVELOPE + AUTH_TAG_LEN));
            }
        }

        // On a path that drops large datagrams, only MTU probes may be full-size.
        let is_mtu_probe = matches!(purpose, Purpose::Membership(membership::Intent::PathProbe(_)));
        if to.lane == Lane::Datagram && !is_mtu_probe && cx.table.paths.sizes.is_narrow(cx.now, &to.addr) {
            #[cfg(feature = "sealed")]
            let tag_len = if seal_plan.as_ref().is_some_and(SealPlan::is_sealed) { TAG } else { 0 };
            #[cfg(not(feature = "sealed"))]
            let tag_len = 0;
            packet.set_soft_limit(crate::path::size::SHORT - tag_len);
        }

        let header_len = packet.len();
        let kind = purpose.kind();
        self.write_purpose(now, to, purpose, &mut packet);
        if let Some(row) = row.filter(|_| to.max_len.is_none()) {
            self.add_gossip(now, to.lane, row, &mut packet, kind);
        }
        if packet.len() <= header_len {
            return None;
        }

        #[cfg(feature = "sealed")]
        if let (Some(seal), Some(seal_plan)) = (&self.seal, seal_plan.filter(SealPlan::is_sealed)) {
            let len = packet.finish_ids() + TAG;
            let lane = if let Some(Detour { next_hop: NextHop::Direct(_, actual_lane), .. }) = detour {
                *actual_lane
            } else {
                to.lane
            };
            seal.seal(&seal_plan, lane, &mut buf[..len]);
            return Some(len);
        }
        Some(packet.finish(&self.shared.hashes))
    }

    /// Returns this node's short name (a 4-byte hash) if the packet's header should use it instead of the full
    /// identity. `limit` is the maximum length of the packet.
    #[inline]
    fn short_name_for(&self, receiver: Option<MemberIndex>, purpose: &Purpose, limit: usize) -> Option<u32> {
        let Shared { table, me, .. }: &Shared<P> = &self.shared;
        let is_short = if matches!(purpose, Purpose::Membership(membership::Intent::WhoAreYou)) {
            // The receiver may not know this node either, so prefer the full identity. Fall back to the short name if
            // the packet would otherwise exceed `limit`, as in a response to a minimal ping. Sending nothing would make
            // this node appear to have failed.
            limit < full_who_are_you_len(*me)
        } else {
            receiver.is_some_and(|row| table.row(row).knows_me())
        };
        table.local_short_name(*me).filter(|_| is_short)
    }

    /// Decides how to encrypt a packet. Returns `None` if this node has no keyring.
    #[cfg(feature = "sealed")]
    #[inline]
    fn plan_seal(&mut self, to: &Target<P>, receiver: Option<MemberIndex>, purpose: &Purpose) -> Option<SealPlan> {
        let seal = self.seal.as_mut()?;
        let seal_cx = SealContext {
            now: self.shared.now,
            table: &self.shared.table,
            key: &self.shared.hashes,
            me: self.shared.me,
            peer: &to.addr,
            #[cfg(feature = "identities")]
            membership: &self.membership,
        };
        Some(seal.plan_packet(&seal_cx, receiver, purpose.seal_class()))
    }

    /// Returns the receiver's index in the member table. Returns `None` if the receiver is not listed, or if the packet
    /// must be readable even if the node at that address has restarted.
    #[inline]
    fn receiver_row(&self, to: &Target<P>, purpose: &Purpose) -> Option<MemberIndex> {
        let table = &self.shared.table;
        match purpose {
            #[cfg(feature = "sealed")]
            Purpose::Membership(membership::Intent::PingAnyGeneration(_)) => None,
            Purpose::Membership(membership::Intent::Join { .. })
                if self.membership.joins_any_generation(table, &to.addr) =>
            {
                None
            }
            _ => to.row.filter(|row| table.is_live_at(*row, &to.addr)).or_else(|| table.find_addr(&to.addr)),
        }
    }

    /// Piggybacks gossip on a datagram. No gossip is added while sending is throttled, because longer packets would then
    /// delay the next pings.
    ///
    /// Stream packets carry no gossip, because each update is transmitted only a limited number of times, and one large
    /// packet would spend those transmissions on a single receiver.
    #[inline]
    fn add_gossip(&mut self, now: Instant, lane: Lane, row: MemberIndex, packet: &mut Writer<'_>, kind: PacketKind) {
        if kind == PacketKind::Probe {
            self.announce_absence(packet);
        }
        if lane == Lane::Datagram && self.may_send_non_urgent() {
            self.fill_with_gossip(now, row, packet, kind);
        }
        // A joining member needs the key-value store's fingerprint to tell whether it has all the keys. That includes
        // one that joins over a stream, or through a member whose other traffic saturates `max_bytes_per_second`.
        #[cfg(feature = "kv")]
        if kind == PacketKind::Probe
            && (lane == Lane::Stream || self.is_at_configured_limit() && self.kv.offers_keys_while_throttled(now))
        {
            self.kv.piggyback_on_probe(&mut self.shared.cx(now), packet);
        }
    }

    /// Encodes the sections for a queued send request, and adds their size to the protocol's byte counter.
    fn write_purpose(&mut self, now: Instant, to: &Target<P>, purpose: Purpose, packet: &mut Writer<'_>) {
        let cx = &mut self.shared.cx(now);
        let header_len = packet.len();
        let byte_counter = match purpose {
            Purpose::Membership(intent) => {
                self.membership.write(cx, to, intent, packet);
                &mut cx.stats.membership_bytes
            }
            #[cfg(feature = "direct")]
            Purpose::Direct(intent) => {
                self.direct.write(cx, to, intent, packet);
                &mut cx.stats.direct_bytes
            }
            #[cfg(feature = "broadcast")]
            Purpose::Broadcast(intent) => {
                self.broadcast.write(cx, to, intent, packet);
                &mut cx.stats.broadcast_bytes
            }
            #[cfg(feature = "kv")]
            Purpose::Kv(intent) => {
                self.kv.write(cx, to, intent, packet);
                &mut cx.stats.kv_bytes
            }
            #[cfg(feature = "kv")]
            Purpose::Average(intent) => {
                if let Some(hooks) = self.aggregate_hooks {
                    (hooks.write)(&self.averages, &intent, packet);
                }
                &mut cx.stats.aggregate_bytes
            }
        };
        *byte_counter += (packet.len() - header_len) as u64;
    }

    /// Fills the rest of a packet with gossip. A ping or ack first gets each protocol's fingerprint (state hash).
    /// Key-value updates may then use half of the free bytes, or all of them if no membership updates are queued.
    /// Membership updates take the rest.
    fn fill_with_gossip(&mut self, now: Instant, row: MemberIndex, packet: &mut Writer<'_>, kind: PacketKind) {
        #[cfg(feature = "kv")]
        let withholds_keys =
            self.shared.pacing.is_saturated() && self.kv.withholds_keys_from(now, self.shared.table.row(row).member);
        let cx = &mut self.shared.cx(now);
        if self.membership.may_be_down(cx.table, row) {
            // The receiver may be down, so gossip would be wasted. Send only the report of its own failure, if there is
            // one, so that the receiver can refute the report if it is alive.
            return self.membership.write_claim_against(cx.now, cx.table, row, packet);
        }

        let mut len = packet.len();
        // This closure returns the number of bytes written since it was last called.
        let mut newly_written_bytes =
            |packet: &Writer<'_>| (packet.len() - core::mem::replace(&mut len, packet.len())) as u64;
        if kind == PacketKind::Probe {
            #[cfg(feature = "broadcast")]
            {
                self.broadcast.piggyback_on_probe(cx, packet);
                cx.stats.broadcast_bytes += newly_written_bytes(packet);
            }
            #[cfg(feature = "kv")]
            {
                if !withholds_keys {
                    self.kv.piggyback_on_probe(cx, packet);
                }
                cx.stats.kv_bytes += newly_written_bytes(packet);
                self.monitor.piggyback_on_probe(cx, &self.kv, packet);
                newly_written_bytes(packet);
            }
        }
        #[cfg(feature = "kv")]
        if self.kv.has_gossip() {
            let share = if self.membership.has_gossip() { packet.room() / 2 } else { packet.room() };
            packet.with_share(share, |packet| self.kv.piggyback(cx, packet));
            cx.stats.kv_bytes += newly_written_bytes(packet);
        }
        if self.membership.has_gossip() {
            self.membership.piggyback(cx, packet);
            cx.stats.membership_bytes += newly_written_bytes(packet);
        }
    }
}

/// Returns the length in bytes of an unencrypted `WHO_ARE_YOU` packet with the sender's full identity.
fn full_who_are_you_len(sender: Identity) -> usize {
    /// The version, the checksum, the sender's id, and the section's tag and length.
    const FIXED_LEN: usize = 1 + 4 + 16 + 2;
    FIXED_LEN + gossip_collections::varint::encode(sender.generation).count()
}
