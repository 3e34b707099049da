//! Keeps a payload that cannot be downloaded from blocking the others.
//!
//! A partner's window is filled from the oldest payload first, but the partner may never send that payload's parts:
//!
//! - A neighbour that pushes a payload is assumed to have all parts, although the origin may have crashed before
//!   sending them.
//! - The parts may be too large for the partner's datagrams, or for the path.
//!
//! After several timeouts in a row, this node therefore asks the partner again which parts it has, and marks the payload
//! as *unserved* by that partner. Such a payload gets no share of the window. Instead, each report from the partner
//! triggers a *probe*, which is a request for a single part. The first part that arrives restores the payload's place
//! in the order, so a download that was only unlucky on a lossy link does not starve behind newer ones.

use super::partners::PartnerSlot;
use super::{Bulk, PARTNER_IDLE_TIMEOUTS};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::ShortId;

/// Number of consecutive timeouts after which a payload counts as unserved.
pub(super) const UNSERVED_TIMEOUTS: u8 = 3;
/// Maximum number of outstanding probes for each partner, since they do not count against any window.
const MAX_PROBES: usize = 4;

impl<P: Peer> Bulk<P> {
    /// Forgets which parts a partner has, and asks it again. A report alone could not correct a wrong assumption,
    /// because reports only add parts.
    pub(super) fn forget_availability(&mut self, slot: PartnerSlot) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        partner.ask_again = true;
        for at in 0..self.bodies.active_len() {
            if let Some((_, body)) = self.bodies.active_mut(at) {
                body.forget_availability(slot);
            }
        }
    }

    /// Requests one part of an unserved payload, unless a request for that payload is already outstanding.
    pub(super) fn probe_unserved(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, short: ShortId) {
        let (Some(partner), Some(body)) = (self.partners.get_mut(slot), self.bodies.get(short)) else { return };
        if !body.is_unserved_by(slot) || !body.may_ask(slot) || partner.is_remote && !body.crosses_zones {
            return;
        }

        let sent = partner.asked.iter().filter(|asked| asked.is_probe).map(|asked| asked.body);
        let queued = partner.to_get.iter().map(|(queued, _)| *queued);
        let is_unserved = |short: &ShortId| self.bodies.get(*short).is_some_and(|body| body.is_unserved_by(slot));
        let mut probed = sent.chain(queued.filter(is_unserved));
        if probed.clone().count() >= MAX_PROBES || probed.any(|probed| probed == short) {
            return;
        }

        let Some(body) = self.bodies.get_mut(short) else { return };
        let start = cx.rng.below(body.have.words().len().max(1) * 64);
        if let Some(part) = body.choose(slot, start) {
            body.asked.insert(part);
            partner.to_get.push((short, part));
            self.queue_control(cx, slot);
        }
    }

    /// Stops downloading from the partners that have supplied nothing for a long time, to free their slots for a new
    /// payload. They would otherwise stay for as long as they respond to queries about a stalled download.
    pub(super) fn release_idle_sources(&mut self, cx: &Cx<'_, P>) {
        let idle_timeout = cx.table.typical_response_timeout() * PARTNER_IDLE_TIMEOUTS;
        for (_, partner) in self.partners.iter_mut() {
            let is_idle = cx.now >= partner.last_part_at.max(partner.source_since) + idle_timeout;
            if is_idle && partner.requested() == 0 {
                partner.is_source = false;
            }
        }
    }
}
