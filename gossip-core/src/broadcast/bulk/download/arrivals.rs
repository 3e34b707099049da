//! Stores the parts that arrive, updates the congestion estimates, and delivers complete payloads.

use core::ops::Range;

use crate::broadcast::bulk::body::Completion;
use crate::broadcast::bulk::partners::PartnerSlot;
use crate::broadcast::bulk::pushed::{is_pushed, push_fallback_delay};
use crate::broadcast::bulk::{ALL_PARTS, Bulk, has_bulk_writes};
use crate::membership::MemberIndex;
use crate::path::congestion::fetch_window::FetchWindow;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::Part;

/// A download is abandoned once this many members have sent corrupt parts.
const MAX_CORRUPT_SOURCES: usize = 8;

impl<P: Peer> Bulk<P> {
    /// Handles a part from any live member.
    pub(in crate::broadcast::bulk) fn receive_part(&mut self, cx: &mut Cx<'_, P>, from: MemberIndex, part: &Part<'_>) {
        let Some(body) = self.bodies.get(part.body) else { return self.buffer_early_part(cx, from, part) };
        let pushed = is_pushed(&body.manifest);
        match self.partners.find(from).or_else(|| pushed.then(|| self.add_partner(cx, from)).flatten()) {
            Some(slot) => self.handle_part(cx, slot, part),
            None => cx.stats.bulk_strangers += 1,
        }
    }

    fn handle_part(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, part: &Part<'_>) {
        let Part { body: short, number, sent, bytes } = *part;
        let in_flight = self.parts_in_flight();
        let (Some(partner), Some(body)) = (self.partners.get_mut(slot), self.bodies.get_mut(short)) else { return };
        let pushed = is_pushed(&body.manifest);
        if !(partner.is_source || pushed) || body.count(number, bytes) != Some(1) {
            cx.stats.bulk_unasked += 1;
            return;
        }
        let at = partner.asked.iter().position(|asked| (asked.body, asked.part) == (short, number));
        if let Some((at, asked)) = at.and_then(|at| Some((at, partner.take_request(at)?))) {
            let took = cx.now.since(asked.at);
            if !(asked.pushed || asked.again) {
                if partner.window.has_impossible_base(cx.now, sent, took) {
                    partner.window = FetchWindow::new(cx.now, cx.table.typical_jitter());
                }
                partner.rtt.sample(took);
                partner.window.record_rtt(took);
            }
            // Repeated requests count too. At the end of a download there are no others, so the shared window could
            // otherwise never recover from the losses.
            let delay = partner.window.excess_delay(took, cx.table.round_trip(partner.row));
            if let Some(delay) = delay.filter(|_| !asked.pushed) {
                let overtaken_by = cx.now.since(asked.overtaken.unwrap_or(cx.now));
                self.downlink.on_arrival(delay, overtaken_by, in_flight);
            }
            self.jitter.sample(cx.now.since(partner.last_part_at), sent, partner.sent);
            partner.window.on_part(cx.now, sent, took);
            if !asked.again {
                partner.asked.iter_mut().take(at).for_each(|before| _ = before.overtaken.get_or_insert(cx.now));
            }
        }
        partner.heard = cx.now;
        partner.last_part_at = cx.now;
        partner.sent = sent;
        partner.backoff_exponent = 0;
        if let Some(held) = body.held_by_mut(slot) {
            held.insert(number);
        }
        if body.is_unserved_by(slot) {
            body.set_unserved_by(slot, false);
            partner.cursor = 0;
        }
        if body.have.contains(number) {
            cx.stats.bulk_again += 1;
            if pushed {
                self.push_backoff.on_spurious_request();
            } else if body.lost.contains(number) {
                self.min_timeout.on_spurious_request(cx.table.response_timeout(partner.row));
            }
        } else if !body.may_ask(slot) {
            // After a checksum failure, parts are accepted from only one partner.
            cx.stats.bulk_unasked += 1;
        } else {
            body.asked.remove(number);
            cx.stats.bulk_parts += 1;
            self.min_timeout.on_new_part();
            if cx.now < body.ask_at {
                body.ask_at = cx.now + push_fallback_delay(cx);
            }
            let completion = body.put(cx.now, cx.hashes, number..number + 1, bytes);
            if matches!(completion, Completion::Corrupt)
                && body.sole_source.take().is_some_and(|(sole_source, _)| sole_source == slot)
            {
                body.corrupt_sources.push(partner.row);
            }
            self.on_parts_stored(cx, short, number..number + 1, completion);
        }
        self.request_parts(cx, slot, false);
    }

    /// Announces and forwards new parts, and delivers the payload if it is complete.
    pub(in crate::broadcast::bulk) fn on_parts_stored(
        &mut self,
        cx: &mut Cx<'_, P>,
        short: ShortId,
        parts: Range<u32>,
        completion: Completion,
    ) {
        self.received_at = cx.now;
        if self.bodies.get(short).is_some_and(|body| has_bulk_writes(&body.message, &body.manifest)) {
            self.writes_at = Some(cx.now);
        }
        match completion {
            Completion::Missing => {
                if self.is_busy() {
                    parts.clone().for_each(|number| self.queue_announcement(short, number));
                }
                self.forward_parts(cx, short, parts);
            }
            Completion::Complete(message) => {
                if self.is_busy() {
                    self.queue_announcement(short, ALL_PARTS);
                }
                self.forward_parts(cx, short, parts);
                self.bodies.cache(short);
                self.awaited.remove(&message.id);
                self.complete.push(message);
                self.confirmations.changed.push(short);
                self.push_backoff.on_complete();
                self.announce_parts(cx);
            }
            Completion::Corrupt => {
                cx.stats.bulk_spoiled += 1;
                if !self.corrupt.contains(&short) {
                    self.corrupt.push(short);
                }
                for (_, partner) in self.partners.iter_mut() {
                    partner.withdraw_requests(short);
                }
                self.abandoned_orders.push((short, None));
                if self.bodies.get(short).is_some_and(|body| body.corrupt_sources.len() >= MAX_CORRUPT_SOURCES) {
                    self.remove(short).into_iter().for_each(|id| self.abandon(cx, id));
                }
            }
        }
        self.resume_supply(cx);
    }
}
