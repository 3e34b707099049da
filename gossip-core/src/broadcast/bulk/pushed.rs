//! Pushes payloads of a few parts along the tree, directly after their manifest. This avoids a request round trip, so
//! such payloads arrive as quickly as single-datagram messages. The receiver requests only the parts that were lost.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::ops::Range;
use core::time::Duration;

use super::Bulk;
use super::bits::BitSet;
use super::body::Body;
use super::partners::{MAX_SERVED, PartRequest, PartnerSlot};
use crate::broadcast::overlay::estimate::Path;
use crate::broadcast::timing::MAX_PROPAGATION_TIME;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::{Manifest, Part};

/// Maximum number of parts in a pushed payload. This matches TCP's initial window of ten segments (RFC 6928 §2).
const MAX_PARTS: u32 = 10;
/// Maximum size of a pushed payload that has more than two parts. This also matches TCP's initial window.
const MAX_BYTES: u32 = 14_600;
/// Maximum number of parts that are buffered because they arrived before their manifest.
const MAX_EARLY: usize = 64;
/// Maximum total size of the parts that arrived before their manifest.
const MAX_EARLY_BYTES: usize = 128 << 10;

/// A part that arrived before its manifest.
#[derive(Debug)]
pub(super) struct EarlyPart {
    from: MemberIndex,
    at: Instant,
    body: ShortId,
    number: u32,
    sent: u16,
    bytes: Box<[u8]>,
}

/// Whether a payload is small enough to be pushed.
pub(super) fn is_pushed(manifest: &Manifest) -> bool {
    manifest.parts() <= MAX_PARTS && manifest.len <= MAX_BYTES.max(2 * u32::from(manifest.part))
}

/// Returns how long to wait for the next pushed part before falling back to other members.
///
/// The delay is four response timeouts, each extended by the time needed to send four datagrams. The extension is
/// needed because the neighbour sends about four copies of every part, over an uplink that may be as slow as this
/// node's. The result is capped, because a node overestimates RTTs for a while after it has lagged.
pub(super) fn push_fallback_delay<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    let copies = cx.uplink.backlog.time_for(4 * cx.config.transport.datagram_mtu as u64);
    ((cx.table.typical_response_timeout() + copies) * 4).min(MAX_PROPAGATION_TIME)
}

impl<P: Peer> Bulk<P> {
    /// Pushes the available parts to a neighbour that was sent the manifest. The rest are forwarded as they arrive.
    pub(super) fn push_parts(&mut self, cx: &mut Cx<'_, P>, short: ShortId, (row, path): (MemberIndex, Path)) {
        let pushed = |body: &Body| is_pushed(&body.manifest) && !body.is_corrupt;
        if !self.bodies.get(short).is_some_and(pushed) {
            return;
        }
        let Some(slot) = self.partners.find(row).or_else(|| self.add_partner(cx, row)) else { return };
        let (Some(body), Some(partner)) = (self.bodies.get_mut(short), self.partners.get_mut(slot)) else { return };
        partner.path = Some(path);
        partner.used = Some(cx.now);
        body.pushed_to |= 1 << slot;
        for number in 0..body.parts() {
            self.push_part(cx, short, number, slot);
        }
    }

    /// Forwards new parts to the neighbours that were sent the manifest.
    pub(super) fn forward_parts(&mut self, cx: &mut Cx<'_, P>, short: ShortId, parts: Range<u32>) {
        let mut pushed_to = self.bodies.get(short).map_or(0, |body| body.pushed_to);
        while pushed_to != 0 {
            let slot = pushed_to.trailing_zeros() as PartnerSlot;
            pushed_to &= pushed_to - 1;
            parts.clone().for_each(|number| self.push_part(cx, short, number, slot));
        }
    }

    fn push_part(&mut self, cx: &mut Cx<'_, P>, short: ShortId, number: u32, slot: PartnerSlot) {
        let Some(body) = self.bodies.get(short).filter(|body| body.have.contains(number)) else { return };
        let Some(partner) = self.partners.get_mut(slot) else { return };
        if !body.held_by(slot).is_some_and(|held| held.contains(number)) && partner.serve.len() < MAX_SERVED {
            partner.used = Some(cx.now);
            partner.serve.push_back((short, number));
            self.serve(cx, slot);
        }
    }

    /// Records the parts of a pushed payload as outstanding, because the neighbour that sent the manifest will send
    /// them without being asked.
    pub(super) fn expect(&mut self, cx: &mut Cx<'_, P>, short: ShortId, (from, path): (MemberIndex, Path)) {
        self.add_source(cx, from);
        let Some(slot) = self.partners.find(from) else { return };
        let reorder_window = self.partners.get(slot).map_or(Duration::ZERO, |partner| self.reorder_window(cx, partner));
        // Time out no later than `push_fallback_delay`, because a part cannot be requested from other members while it
        // is still expected from the neighbour.
        let wait = self.push_backoff.wait(reorder_window, path.timeout).min(push_fallback_delay(cx));
        let (Some(body), Some(partner)) = (self.bodies.get_mut(short), self.partners.get_mut(slot)) else { return };
        partner.path = Some(path);
        let parts = body.parts();
        body.ask_at = cx.now + push_fallback_delay(cx);
        *body.held_by_mut(slot) = Some(BitSet::full(parts));
        partner.exempt += parts as usize;
        for part in 0..parts {
            body.asked.insert(part);
            partner.asked.push_back(PartRequest {
                body: short,
                part,
                at: cx.now,
                in_flight: 0,
                wait,
                overtaken: None,
                pushed: true,
                again: false,
                is_probe: false,
            });
        }
    }

    /// Buffers a part that arrived before its manifest.
    pub(super) fn buffer_early_part(&mut self, cx: &mut Cx<'_, P>, from: MemberIndex, part: &Part<'_>) {
        self.drop_early(cx);
        let bytes: usize = self.early.iter().map(|early| early.bytes.len()).sum();
        let fits = self.early.len() < MAX_EARLY && bytes + part.bytes.len() <= MAX_EARLY_BYTES.min(cx.budget.relay);
        if !fits || part.number >= MAX_PARTS {
            cx.stats.bulk_unasked += 1;
            return;
        }
        let Part { body, number, sent, bytes } = *part;
        self.early.push(EarlyPart { from, at: cx.now, body, number, sent, bytes: bytes.into() });
        self.tick_soon(cx);
    }

    /// Drops early parts whose manifest did not follow in time.
    pub(super) fn drop_early(&mut self, cx: &mut Cx<'_, P>) {
        let timeout = cx.table.typical_response_timeout() * 2;
        let before = self.early.len();
        self.early.retain(|early| cx.now < early.at + timeout);
        cx.stats.bulk_unasked += (before - self.early.len()) as u64;
    }

    /// Processes the parts of a payload that were buffered because they arrived before its manifest.
    pub(super) fn take_early(&mut self, cx: &mut Cx<'_, P>, short: ShortId) {
        let (matching, others) = core::mem::take(&mut self.early).into_iter().partition(|early| early.body == short);
        self.early = others;
        let matching: Vec<EarlyPart> = matching;
        for EarlyPart { from, body, number, sent, bytes, .. } in &matching {
            self.receive_part(cx, *from, &Part { body: *body, number: *number, sent: *sent, bytes });
        }
    }
}
