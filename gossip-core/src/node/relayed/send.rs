//! Sends packets through a relay, in fragments, or to a verified alternative address.

use alloc::vec::Vec;

use crate::lane::Lane;
use crate::membership::{ME, MemberIndex};
use crate::node::{Node, Transmit};
use crate::path::size::SHORT;
use crate::peer::Peer;
use crate::protocol::Target;
use crate::relay::{Envelope, NextHop, PathProbe, SMALL};
#[cfg(feature = "sealed")]
use crate::seal::{SealClass, SealContext, TAG};
use crate::time::Instant;
use crate::wire::relay::{Carried, Piece};
use crate::wire::{NoSpace, Sender, Writer, tag};

/// Maximum overhead in bytes of encapsulating a whole packet for a relay.
pub(in crate::node) const ENVELOPE: usize = 40;
/// Maximum overhead in bytes of encapsulating one fragment of a packet.
const PIECE_ENVELOPE: usize = ENVELOPE + 8;

/// An indirect route for an outgoing packet.
#[derive(Debug)]
pub(in crate::node) struct Detour<P> {
    row: Option<MemberIndex>,
    pub(in crate::node) next_hop: NextHop<P>,
    /// The body of the packet's `VIA` section, if it needs one. That section tells the receiver that this node is
    /// unreachable at its advertised address, and names its best relay.
    pub(in crate::node) via: Option<u32>,
}

impl<P: Peer> Node<P> {
    /// Selects the route for a packet. Returns `None` for the direct route.
    pub(super) fn plan(&mut self, to: &mut Target<P>, is_join: bool, asks_profiles: bool) -> Option<Detour<P>> {
        let cx = &mut self.shared.cx(Instant::ZERO);
        let cached_row = to.row.filter(|row| cx.table.is_live_at(*row, &to.addr));
        let mut row = cached_row.or_else(|| cx.table.find_addr(&to.addr)).filter(|row| *row != ME && !is_join);
        if let Some(other) = row.filter(|_| asks_profiles).and_then(|row| self.relay.profile_source(cx, row)) {
            (*to, row) = (Target::member(cx.table, other), Some(other));
        }
        let next_hop = match row {
            _ if self.relay.is_joining_by_stream(&to.addr) => NextHop::Direct(to.addr.clone(), Lane::Stream),
            Some(row) => self.relay.next_hop(cx.table, cx.now, row, to.lane),
            None => return None,
        };
        let is_datagram = matches!(next_hop, NextHop::Direct(_, Lane::Datagram));
        if let Some(row) = row.filter(|_| to.lane == Lane::Datagram && !is_datagram) {
            self.relay.record_detour(cx, row);
        }
        if let Some(row) = row.filter(|_| to.lane == Lane::Stream && matches!(next_hop, NextHop::Relay(_))) {
            self.relay.record_frame_detour(cx, row);
        }
        #[cfg(feature = "kv")]
        if let Some(row) = row.filter(|row| next_hop == NextHop::Relay(*row)) {
            cx.table.stream_mut(row).in_pieces_at = Some(cx.now);
        }
        let via = self.relay.via(cx.table).filter(|_| row.is_some());
        (via.is_some() || next_hop != NextHop::Direct(to.addr.clone(), to.lane)).then_some(Detour {
            row,
            next_hop,
            via,
        })
    }

    /// Routes an encoded packet. Returns the destination if the packet can be sent immediately on `lane`. Otherwise
    /// queues the packet and returns `None`.
    pub(super) fn divert(&mut self, detour: Detour<P>, lane: Lane, packet: &[u8]) -> Option<P> {
        match (detour.next_hop, detour.row) {
            (NextHop::Direct(addr, actual_lane), _) if actual_lane == lane => return Some(addr),
            (NextHop::Direct(addr, actual_lane), _) => self.queue(addr, actual_lane, packet),
            (NextHop::Relay(relay), Some(row)) => self.send_via(row, relay, lane, packet),
            (NextHop::Relay(_), None) => (),
        }
        None
    }

    fn send_via(&mut self, row: MemberIndex, relay: MemberIndex, lane: Lane, bytes: &[u8]) {
        let (tag, other) = if relay == row { (tag::RELAYED, ME) } else { (tag::RELAY, row) };
        self.shared.stats.relay_sent += u64::from(relay != row);
        let other = self.shared.table.row(other).short();
        let avoids_streams = self.shared.table.preferred_lane(row, self.shared.now, lane) != lane;
        self.wrap_and_queue(
            relay,
            tag,
            Carried { other, lane, avoids_streams, piece: None, bytes },
            lane == Lane::Stream,
        );
    }

    /// Encapsulates a packet and queues it for the next hop, fragmenting it if necessary.
    pub(super) fn wrap_and_queue(&mut self, hop: MemberIndex, tag: u8, whole: Carried<'_>, can_wait: bool) {
        let now = self.shared.now;
        let wanted =
            if self.config().transport.stream.is_some() && !whole.avoids_streams { whole.lane } else { Lane::Datagram };
        let (addr, lane) = self.relay.direct_hop(&self.shared.table, now, hop, wanted);
        let is_narrow = lane == Lane::Datagram && self.shared.table.paths.sizes.is_narrow(now, &addr);
        let longest = if is_narrow { SHORT } else { self.config().longest(lane) };
        let total = whole.bytes.len();
        let count = if total + ENVELOPE <= longest { 1 } else { total.div_ceil(longest - PIECE_ENVELOPE) };
        // Equal sizes avoid a tiny last fragment.
        let step = total.div_ceil(count);
        self.relay.fragmented_packet_id = self.relay.fragmented_packet_id.wrapping_add(u16::from(count > 1));
        let Carried { other, lane: inner_lane, avoids_streams, .. } = whole;
        let is_own_frame =
            inner_lane == Lane::Stream && (tag == tag::RELAY || other == self.shared.table.row(ME).short());
        let mut outer = core::mem::take(&mut self.relay.outer);
        for (at, bytes) in whole.bytes.chunks(step).enumerate() {
            let piece =
                (count > 1).then_some(Piece { number: self.relay.fragmented_packet_id, total, offset: at * step });
            let section = Carried { other, lane: inner_lane, avoids_streams, piece, bytes: &[] };
            if can_wait && lane == Lane::Datagram {
                let hop = (hop, self.shared.table.row(hop).short());
                let envelope = Envelope { to: addr.clone(), hop, tag, section, is_own_frame };
                self.shared.stats.relay_queue_full += u64::from(!self.relay.queue_deferred(now, envelope, bytes));
                continue;
            }
            let buf = scratch_prefix(&mut outer, bytes.len() + PIECE_ENVELOPE + 4);
            if let Some(len) = self.wrap(hop, lane, tag, Carried { bytes, ..section }, buf) {
                self.queue(addr.clone(), lane, &buf[..len]);
            }
        }
        self.relay.outer = outer;
    }

    fn wrap(&mut self, hop: MemberIndex, lane: Lane, tag: u8, carried: Carried<'_>, buf: &mut [u8]) -> Option<usize> {
        self.write_relay_packet(hop, lane, buf, &|packet| packet.section(tag, |body| carried.write(body)))
    }

    /// Encodes the next datagram that was waiting for uplink capacity, dropping any whose next hop is no longer live.
    fn wrap_deferred(&mut self, buf: &mut [u8]) -> Option<(P, usize)> {
        let (mut bytes, mut packet) = (core::mem::take(&mut self.relay.outer), None);
        while packet.is_none() {
            let Some(envelope) = self.relay.pop_deferred(self.shared.now, &mut bytes) else { break };
            let Envelope { to, hop: (hop, name), tag, section, .. } = envelope;
            if self.shared.table.live_row(hop).is_some_and(|row| row.short() == name) {
                let carried = Carried { bytes: &bytes, ..section };
                packet = self.wrap(hop, Lane::Datagram, tag, carried, buf).map(|len| (to, len));
            }
        }
        self.relay.outer = bytes;
        packet
    }

    fn queue(&mut self, to: P, lane: Lane, packet: &[u8]) {
        self.shared.stats.relay_queue_full += u64::from(!self.relay.queue(self.shared.now, to, lane, packet));
    }

    /// Encodes a relay-layer packet for a member. The header always identifies this node by its short name (a 4-byte
    /// hash), because only members that already know this node accept such packets.
    fn write_relay_packet(
        &mut self,
        row: MemberIndex,
        #[cfg_attr(not(feature = "sealed"), allow(unused_variables, reason = "only seals name it"))] lane: Lane,
        buf: &mut [u8],
        write: &dyn Fn(&mut Writer<'_>) -> Result<(), NoSpace>,
    ) -> Option<usize> {
        let shared = &mut self.shared;
        let (name, takes_frames) =
            (shared.table.local_short_name(shared.me)?, shared.config.transport.stream.is_some());
        let fill = |mut packet: Writer<'_>, finish: &dyn Fn(Writer<'_>) -> usize| {
            if takes_frames {
                packet.take_frames();
            }
            write(&mut packet).ok().map(|()| finish(packet))
        };
        #[cfg(feature = "sealed")]
        if let Some(seal) = &mut self.seal {
            let seal_cx = SealContext {
                now: shared.now,
                table: &shared.table,
                key: &shared.hashes,
                me: shared.me,
                peer: &shared.table.row(row).addr,
                #[cfg(feature = "identities")]
                membership: &self.membership,
            };
            let seal_plan = seal.plan_packet(&seal_cx, Some(row), SealClass::NeedsTrustedSender);
            if seal_plan.is_sealed() {
                let len =
                    fill(seal_plan.writer(buf, &mut shared.ids, true).ok()?, &|mut packet| packet.finish_ids() + TAG)?;
                seal.seal(&seal_plan, lane, &mut buf[..len]);
                return Some(len);
            }
        }
        _ = row;
        let packet = Writer::from_sender(buf, &mut shared.ids, shared.me.id, Sender::Short(name)).ok()?;
        fill(packet, &|packet| packet.finish(&shared.hashes))
    }

    fn send_probe(&mut self, PathProbe { row, next_hop, path, max_len }: PathProbe<P>) {
        let is_live = |row| self.shared.table.live_row(row).is_some();
        let (lane, via) = match next_hop {
            NextHop::Direct(_, lane) if is_live(row) => (lane, None),
            NextHop::Relay(relay) if is_live(row) && is_live(relay) => {
                (Lane::Datagram, self.relay.via(&self.shared.table))
            }
            _ => return,
        };
        let write = |packet: &mut Writer<'_>| {
            write_via(via, packet)?;
            packet.section(tag::PATH, |w| path.write(w))
        };
        let (mut buf, limit) = (core::mem::take(&mut self.relay.inner), max_len.map_or(SHORT, |max| max as usize));
        if let Some(len) = self.write_relay_packet(row, lane, scratch_prefix(&mut buf, limit.min(SHORT)), &write) {
            match next_hop {
                NextHop::Direct(addr, lane) => self.queue(addr, lane, &buf[..len]),
                NextHop::Relay(relay) => self.send_via(row, relay, lane, &buf[..len]),
            }
        }
        self.relay.inner = buf;
    }

    /// Whether the transport has fallen behind, so that both probes and relayed packets are waiting for it. Relaying
    /// more packets would then be pointless, because they would be sent too late, and would delay this node's acks.
    pub(super) fn is_transport_full(&self) -> bool {
        self.shared.table.paths.own_delay.is_backlogged && !self.relay.urgent.is_empty()
    }

    /// Dequeues one of the relay layer's packets. `is_idle` means that this node has no packets of its own to send.
    ///
    /// Large relayed datagrams wait for uplink capacity, and alternate with this node's own packets. Small ones
    /// alternate with this node's probes, so that a busy relay does not appear to be down.
    pub(super) fn poll_queued(&mut self, lane: Lane, buf: &mut [u8], is_idle: bool) -> Option<Transmit<P>> {
        let is_transport_full = self.is_transport_full();
        while let Some(probe) = self.relay.probes.pop_front() {
            if is_transport_full && matches!(probe.next_hop, NextHop::Relay(_)) {
                self.shared.stats.dropped_intents += 1;
            } else {
                self.send_probe(probe);
            }
        }
        let has_capacity = self.may_send_non_urgent();
        let has_own_probes = self.membership.has_urgent();
        // Neither side can use a turn while `max_bytes_per_second` blocks both. If those polls counted, this node's own
        // packets could get every turn that has capacity.
        let is_paused = self.shared.config.max_bytes_per_second > 0
            && self.shared.pacing.is_short()
            && !has_own_probes
            && self.relay.urgent.is_empty();
        let relay = &mut self.relay;
        relay.unpolled[lane as usize] = None;
        if lane == Lane::Datagram && !is_paused {
            let may_go_first = !has_own_probes || !relay.urgent.is_empty();
            relay.has_turn = is_idle || !relay.has_turn && may_go_first;
        }
        let (to, len) = match lane {
            Lane::Stream => relay.frames.pop(buf)?,
            Lane::Datagram if has_own_probes && !relay.has_turn => return None,
            Lane::Datagram if relay.urgent.is_empty() && has_capacity && relay.has_turn => self.wrap_deferred(buf)?,
            Lane::Datagram => relay.urgent.pop(buf)?,
        };
        self.relay.has_turn &= !is_idle;
        self.count_sent(lane, len);
        if len > SMALL && lane == Lane::Datagram && self.shared.uplink.backlog.needs_measuring(self.shared.now) {
            self.membership.probe_idle_uplink(&mut self.shared.cx(Instant::ZERO));
        }
        Some(Transmit { to, len })
    }
}

/// Returns the first `len` bytes of a scratch buffer, growing it if necessary.
fn scratch_prefix(scratch: &mut Vec<u8>, len: usize) -> &mut [u8] {
    if scratch.len() < len {
        scratch.resize(len, 0);
    }
    &mut scratch[..len]
}

/// Writes the `VIA` section, which names this node's best relay. A packet with no other section still counts as empty.
pub(in crate::node) fn write_via(via: Option<u32>, packet: &mut Writer<'_>) -> Result<(), NoSpace> {
    let Some([a, b, c, d]) = via.map(u32::to_be_bytes) else { return Ok(()) };
    packet.bytes(&[tag::VIA, 4, a, b, c, d])
}
