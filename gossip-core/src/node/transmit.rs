//! Outgoing packets. Each is made for the most urgent intent of all protocols and filled up with gossip.

use alloc::vec::Vec;

use super::relayed::{Detour, ENVELOPE, write_via};
use super::{Node, Shared, Transmit};
#[cfg(feature = "kv")]
use crate::aggregate::average;
#[cfg(feature = "broadcast")]
use crate::broadcast;
#[cfg(feature = "direct")]
use crate::direct;
use crate::identity::NodeId;
#[cfg(feature = "kv")]
use crate::kv;
use crate::lane::Lane;
use crate::membership::{self, MemberIndex};
use crate::peer::Peer;
use crate::protocol::{Protocol, Target, Urgency as _};
use crate::relay::Way;
#[cfg(feature = "sealed")]
use crate::seal::{Asks, Cover, SealContext, TAG};
use crate::time::{Instant, earliest};
use crate::wire::{Sender, Writer};

/// The intent that a packet is made for.
enum Purpose {
    Membership(membership::Intent),
    #[cfg(feature = "direct")]
    Direct(direct::Intent),
    #[cfg(feature = "broadcast")]
    Broadcast(broadcast::Intent),
    #[cfg(feature = "kv")]
    Kv(kv::Intent),
    #[cfg(feature = "kv")]
    Average(average::Intent),
}

impl Purpose {
    /// Whether the packet is for whichever node is at an address, so that no route to a member applies.
    fn is_for_address(&self) -> bool {
        use membership::Intent;
        #[cfg(feature = "sealed")]
        if matches!(self, Self::Membership(Intent::PingAnyLife(_))) {
            return true;
        }
        matches!(self, Self::Membership(Intent::Join { .. } | Intent::Cookie(_) | Intent::Welcome { .. }))
    }

    fn asks_profiles(&self) -> bool {
        matches!(self, Self::Membership(membership::Intent::ProfileRequest(_)))
    }

    #[cfg(feature = "sealed")]
    fn asks(&self) -> Asks {
        use membership::Intent;
        match self {
            Self::Membership(Intent::WhoAreYou) => Asks::Who,
            Self::Membership(Intent::Ping { .. } | Intent::AskNamesake(_) | Intent::PingAnyLife(_)) => Asks::Anybody,
            Self::Membership(Intent::Join { cookie: 0 }) => Asks::Contact,
            Self::Membership(Intent::Cookie(_) | Intent::Welcome { .. }) => Asks::Joiner,
            Self::Membership(
                Intent::Join { .. }
                | Intent::Ack { .. }
                | Intent::Goodbye(_)
                | Intent::PathProbe(_)
                | Intent::PingReply(_)
                | Intent::Records(_)
                | Intent::Page(_)
                | Intent::Profiles(_),
            ) => Asks::Nothing,
            _ => Asks::Trust,
        }
    }
}

impl<P: Peer> Node<P> {
    /// Writes the next packet into `buf` and returns its receiver and length, or `None` if nothing may be sent now.
    /// Poll only when the transport can take a packet, because a written packet counts as sent. The answer may change
    /// after any call that takes `&mut self`, and with time as [`Node::poll_timeout`] says.
    ///
    /// `buf` should hold `transport.datagram_mtu` bytes, or `transport.stream` bytes for the stream lane. Content that
    /// does not fit in a shorter one is not sent. Packets queued for one lane do not block the other, but both
    /// share the limits on the sending rate.
    #[inline(never)]
    pub fn poll_transmit(&mut self, now: Instant, lane: Lane, buf: &mut [u8]) -> Option<Transmit<P>> {
        loop {
            self.shared.advance(now);
            self.shared.pacing.limit(self.shared.uplink.limit(self.shared.now));
            if !self.shared.pacing.allows(self.shared.now) {
                return None;
            }
            if lane == Lane::Datagram && self.next_question().is_some_and(|at| at <= self.shared.now) {
                self.membership.measure_queue_again(&mut self.shared.cx(now));
            }
            let relay = self.active_relay();
            if let Some(transmit) = relay.and_then(|hooks| (hooks.poll_queued)(self, lane, buf, false)) {
                return Some(transmit);
            }
            let Some((mut target, purpose)) = self.poll_purpose(lane) else {
                return (relay?.poll_queued)(self, lane, buf, true);
            };
            let detour = relay
                .and_then(|hooks| (hooks.plan)(self, &mut target, purpose.is_for_address(), purpose.asks_profiles()));
            let can_wait = !matches!(&purpose, Purpose::Membership(intent) if intent.rank() == 0);
            let mut ids = core::mem::take(&mut self.shared.ids);
            let len = self.write_packet(now, &target, purpose, detour.as_ref(), buf, &mut ids);
            self.shared.ids = ids;
            let Some(len) = len else { continue };
            let mut elsewhere = None;
            if let (Some(detour), Some(hooks)) = (detour, relay) {
                let Some(addr) = (hooks.divert)(self, detour, lane, &buf[..len]) else { continue };
                elsewhere = Some(addr);
            }
            self.count_sent(lane, len);
            // Probes alone may seem to fill the uplink. Without a measurement everything else would wait for them.
            let matters = can_wait || self.is_uplink_full();
            if matters && lane == Lane::Datagram && self.shared.uplink.backlog.is_long(self.shared.now) {
                self.membership.measure_queue(&mut self.shared.cx(now), &target);
            }
            return Some(Transmit { to: elsewhere.unwrap_or(target.addr), len });
        }
    }

    #[inline]
    pub(super) fn count_sent(&mut self, lane: Lane, len: usize) {
        self.shared.stats.pauses += u64::from(self.shared.pacing.spend(len));
        self.shared.uplink.sent(self.shared.now, lane, len);
        self.shared.stats.packets_sent += 1;
        self.shared.stats.frames_sent += u64::from(lane == Lane::Stream);
        self.shared.stats.bytes_sent += len as u64;
    }

    /// Whether other packets than urgent ones may leave.
    pub(super) fn has_room(&self) -> bool {
        !self.shared.pacing.is_short() && !self.is_uplink_full()
    }

    /// Whether only urgent packets may leave. A member that leaves has little time to hand over its writes, and no need of
    /// probes.
    fn is_uplink_full(&self) -> bool {
        self.membership.takes_commands() && self.shared.now < self.shared.uplink.backlog.has_room_at()
    }

    /// Returns when to measure the queue of the uplink again, if packets wait for it. A wrong estimate would hold them
    /// back until its end, so the node keeps asking, as TCP probes a closed window (RFC 9293 §3.8.6.1).
    fn next_question(&self) -> Option<Instant> {
        (self.is_uplink_full() && self.has_intents()).then(|| self.shared.uplink.backlog.ask_at())
    }

    /// Returns when packets may leave that wait for the budget or for the uplink.
    #[inline]
    pub(super) fn next_transmit(&self) -> Option<Instant> {
        let Shared { pacing, uplink, now, .. } = &self.shared;
        let has_room_at = uplink.backlog.has_room_at();
        if !pacing.is_short() && has_room_at <= *now || !self.has_intents() {
            return None;
        }
        earliest([
            pacing.poll_timeout(self.membership.has_urgent() || self.relay.has_urgent()),
            // If there is room already, the next poll sends it.
            Some(has_room_at).filter(|at| at > now),
            self.next_question().filter(|at| at > now),
        ])
    }

    /// Whether any protocol has a packet to send.
    fn has_intents(&self) -> bool {
        [
            self.membership.has_intents(),
            self.relay.has_packets(),
            #[cfg(feature = "direct")]
            self.direct.has_intents(),
            #[cfg(feature = "broadcast")]
            self.broadcast.has_intents(),
            #[cfg(feature = "kv")]
            (self.kv.has_intents() || self.averages.has_intents()),
        ]
        .contains(&true)
    }

    /// Takes the most urgent intent of all protocols.
    fn poll_purpose(&mut self, lane: Lane) -> Option<(Target<P>, Purpose)> {
        if let Some((to, intent)) = self.membership.poll_urgent(lane) {
            return Some((to, Purpose::Membership(intent)));
        }
        if self.shared.pacing.is_short() {
            // The rest of the budget is kept for failure detection.
            return None;
        }
        #[cfg(feature = "broadcast")]
        if let Some((to, intent)) = self.broadcast.poll_urgent(lane) {
            return Some((to, Purpose::Broadcast(intent)));
        }
        // Everything else waits here, not in front of the next probe in the queue of the uplink.
        let waits = if lane == Lane::Datagram { self.is_uplink_full() } else { self.relay.holds_frames_back() };
        if waits {
            return None;
        }
        if let Some((to, intent)) = self.membership.poll_intent(lane) {
            return Some((to, Purpose::Membership(intent)));
        }
        #[cfg(feature = "direct")]
        if let Some((to, intent)) = self.direct.poll_intent(lane) {
            return Some((to, Purpose::Direct(intent)));
        }
        #[cfg(feature = "broadcast")]
        if let Some((to, intent)) = self.broadcast.poll_intent(lane) {
            return Some((to, Purpose::Broadcast(intent)));
        }
        #[cfg(feature = "kv")]
        if let Some((to, intent)) = self.kv.poll_intent(lane) {
            return Some((to, Purpose::Kv(intent)));
        }
        #[cfg(feature = "kv")]
        if let Some((to, intent)) = self.averages.poll_intent(lane) {
            return Some((to, Purpose::Average(intent)));
        }
        // Large payloads come last, because they can always wait.
        #[cfg(feature = "broadcast")]
        if let Some((to, intent)) = self.broadcast.poll_patient(lane) {
            return Some((to, Purpose::Broadcast(intent)));
        }
        None
    }

    /// Returns the length that a packet for this receiver may have.
    fn longest(&self, to: &Target<P>) -> usize {
        let config = &self.shared.config;
        #[cfg(feature = "sealed")]
        let config = self.seal.as_ref().map_or(config, |seal| seal.config());
        let longest = config.longest(to.lane);
        to.max_len.map_or(longest, |max| longest.min(max as usize))
    }

    /// Writes a packet and returns its length, or `None` if there was nothing to write after all.
    fn write_packet(
        &mut self,
        now: Instant,
        to: &Target<P>,
        purpose: Purpose,
        detour: Option<&Detour<P>>,
        buf: &mut [u8],
        ids: &mut Vec<NodeId>,
    ) -> Option<usize> {
        let limit = buf.len().min(self.longest(to));
        let cx = &mut self.shared.cx(now);
        let at_hand = to.row.filter(|row| cx.table.is_live_at(*row, &to.addr));
        let row = match purpose {
            #[cfg(feature = "sealed")]
            Purpose::Membership(membership::Intent::PingAnyLife(_)) => self.seal.as_ref().map(|_| None)?,
            Purpose::Membership(membership::Intent::Join { .. })
                if self.membership.joins_any_life(cx.table, &to.addr) =>
            {
                None
            }
            _ => at_hand.or_else(|| cx.table.find_addr(&to.addr)),
        };
        // `WhoAreYou` gives the full name, or two nodes that do not know each other would ask each other without end.
        let asks_who = matches!(purpose, Purpose::Membership(membership::Intent::WhoAreYou));
        let known = !asks_who && row.is_some_and(|row| cx.table.row(row).knows_me());
        let short = cx.table.own_short(*cx.me).filter(|_| known);
        let sender = short.map_or(Sender::Full(*cx.me), Sender::Short);
        #[cfg(feature = "sealed")]
        let cover = self.seal.as_mut().map(|seal| {
            let seal_cx = SealContext {
                now: cx.now,
                table: cx.table,
                key: cx.hashes,
                me: *cx.me,
                peer: &to.addr,
                #[cfg(feature = "identities")]
                membership: &self.membership,
            };
            seal.cover(&seal_cx, row, purpose.asks())
        });
        #[cfg(feature = "sealed")]
        let packet = match &cover {
            Some(cover) => cover.writer(&mut buf[..limit], ids, short.is_some()),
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
            if matches!(detour.way, Way::Via(_)) {
                // A longer packet goes in pieces. A seal adds 16 bytes.
                packet.keep_below(limit.saturating_sub(ENVELOPE + 16));
            }
        }
        let pads = matches!(purpose, Purpose::Membership(membership::Intent::PathProbe(_)));
        if to.lane == Lane::Datagram && !pads && cx.table.paths.sizes.is_narrow(cx.now, &to.addr) {
            #[cfg(feature = "sealed")]
            let tag = if cover.as_ref().is_some_and(Cover::is_sealed) { TAG } else { 0 };
            #[cfg(not(feature = "sealed"))]
            let tag = 0;
            packet.keep_below(crate::path::size::SHORT - tag);
        }
        let header = packet.len();
        let probe =
            matches!(purpose, Purpose::Membership(membership::Intent::Ping { .. } | membership::Intent::Ack { .. }));
        self.write_purpose(now, to, purpose, &mut packet);
        if let Some(row) = row.filter(|_| to.max_len.is_none()) {
            self.add_gossip(now, to.lane, row, &mut packet, probe);
        }
        if packet.len() <= header {
            return None;
        }
        #[cfg(feature = "sealed")]
        if let (Some(seal), Some(cover)) = (&self.seal, cover.filter(Cover::is_sealed)) {
            let len = packet.finish_ids() + TAG;
            let lane = if let Some(Detour { way: Way::At(_, taken), .. }) = detour { *taken } else { to.lane };
            seal.seal(&cover, lane, &mut buf[..len]);
            return Some(len);
        }
        Some(packet.finish(&self.shared.hashes))
    }

    /// Frames carry no gossip: it should go to many members, a little to each. If sending has to wait, probes carry
    /// none either, so that they do not delay the next ones.
    #[inline]
    fn add_gossip(&mut self, now: Instant, lane: Lane, row: MemberIndex, packet: &mut Writer<'_>, is_probe: bool) {
        if lane == Lane::Datagram && self.has_room() {
            self.fill(now, row, packet, is_probe);
        }
        // A member that joins over the stream lane needs the fingerprint to find out that it has all keys.
        #[cfg(feature = "kv")]
        if lane == Lane::Stream && is_probe {
            self.kv.piggyback_on_probe(&mut self.shared.cx(now), packet);
        }
    }

    /// Writes the sections for which the packet is made, and counts their bytes.
    fn write_purpose(&mut self, now: Instant, to: &Target<P>, purpose: Purpose, packet: &mut Writer<'_>) {
        let (cx, header) = (&mut self.shared.cx(now), packet.len());
        let bytes = match purpose {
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
        *bytes += (packet.len() - header) as u64;
    }

    /// Fills the room that is left. Data for every probe comes first. Queued gossip follows, in equal shares for the
    /// protocols that have some. An unused share goes to the next protocol. A receiver in doubt gets only the claim
    /// against it.
    fn fill(&mut self, now: Instant, row: MemberIndex, packet: &mut Writer<'_>, probe: bool) {
        let cx = &mut self.shared.cx(now);
        if self.membership.doubts(cx.table, row) {
            return self.membership.accuse(cx.now, cx.table, row, packet);
        }
        let mut len = packet.len();
        // The bytes that were written since the last call.
        let mut written = |packet: &Writer<'_>| (packet.len() - core::mem::replace(&mut len, packet.len())) as u64;
        if probe {
            #[cfg(feature = "broadcast")]
            {
                self.broadcast.piggyback_on_probe(cx, packet);
                cx.stats.broadcast_bytes += written(packet);
            }
            #[cfg(feature = "kv")]
            {
                self.kv.piggyback_on_probe(cx, packet);
                cx.stats.kv_bytes += written(packet);
                self.monitor.piggyback_on_probe(cx, &self.kv, packet);
                written(packet);
            }
        }
        #[cfg(feature = "kv")]
        if self.kv.has_gossip() {
            let share = if self.membership.has_gossip() { packet.room() / 2 } else { packet.room() };
            packet.with_share(share, |packet| self.kv.piggyback(cx, packet));
            cx.stats.kv_bytes += written(packet);
        }
        if self.membership.has_gossip() {
            self.membership.piggyback(cx, packet);
            cx.stats.membership_bytes += written(packet);
        }
    }
}
