//! Learns which parts each partner has, and decides which to request and how many at a time.

use gossip_collections::SmallVec;

use crate::broadcast::bulk::Bulk;
use crate::broadcast::bulk::bits::BitSet;
use crate::broadcast::bulk::body::Body;
use crate::broadcast::bulk::loss::MAX_DOUBLINGS;
use crate::broadcast::bulk::partners::{MAX_PARTNERS, MAX_REPORTS, PartRequest, PartnerSlot};
use crate::broadcast::bulk::upload::MAX_WANTED;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::earliest;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::{Have, Run, runs};
use crate::wire::{Item as _, Writer, tag};

/// Interval at which a responsive partner is asked which parts it has, as a multiple of the typical response timeout.
const POLL_TIMEOUTS: u32 = 8;
/// Number of parts to batch into one request, if the window allows.
const REQUEST_BATCH: usize = 4;
/// Approximate number of requests needed to fill a large congestion window. The larger the window, the more parts each
/// request asks for.
const REQUESTS_PER_WINDOW: usize = 64;
/// Upper limit on the number of parts to accumulate before sending a request, however large the window is.
const MAX_REQUEST_BATCH: usize = 16;

impl<P: Peer> Bulk<P> {
    /// Sends every download partner the part requests and availability queries that are due.
    pub(in crate::broadcast::bulk) fn request_from_all(&mut self, cx: &mut Cx<'_, P>) {
        let mut all: SmallVec<PartnerSlot, 24> =
            self.partners.iter().filter(|(_, partner)| partner.is_source).map(|(slot, _)| slot).collect();
        self.choose_sole_sources(cx);
        // Shuffle, so that the same parts are not repeatedly assigned to an unresponsive partner.
        cx.rng.shuffle(&mut all);
        for slot in all {
            let Some(partner) = self.partners.get_mut(slot) else { continue };
            if core::mem::take(&mut partner.ask_again) || cx.now >= partner.ask_at {
                // Repeat the query until the partner responds. From then on, the partner announces new parts
                // unprompted.
                partner.ask_at = cx.now + cx.table.response_timeout(partner.row) * (1 << partner.unanswered);
                partner.unanswered = (partner.unanswered + 1).min(MAX_DOUBLINGS);
                partner.to_want = true;
                self.queue_control(cx, slot);
            }
            self.request_parts(cx, slot, true);
        }
    }

    /// Resumes the requests that were delayed by pacing.
    pub(in crate::broadcast::bulk) fn resume_paced_requests(&mut self, cx: &mut Cx<'_, P>) {
        if self.paced_at.take_if(|at| *at <= cx.now).is_some() {
            (0..MAX_PARTNERS).for_each(|slot| self.request_parts(cx, slot as PartnerSlot, false));
        }
    }

    /// Fills a partner's congestion window with part requests. If `now` is false, a small batch of requests may be held
    /// back until it grows, and payloads that had nothing to request on the previous call are skipped.
    pub(in crate::broadcast::bulk) fn request_parts(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, now: bool) {
        let shared_room = self.downlink.parts().saturating_sub(self.parts_in_flight());
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| partner.is_source) else { return };
        let mut room = partner.room().min(shared_room);
        if now {
            partner.cursor = 0;
        }
        // Members that download from remote zones start with different payloads, to avoid duplicate transfers.
        let count = self.bodies.active_len();
        let offset = if partner.is_remote { self.zone.offset(count) } else { 0 };
        while room > 0 && partner.cursor < count {
            if let Some(until) = partner.window.pause(cx.now) {
                self.paced_at = earliest([self.paced_at, Some(until)]);
                break;
            }
            let Some((short, body)) = self.bodies.active_mut((partner.cursor + offset) % count) else { break };
            let may_ask =
                body.may_ask(slot) && !body.is_unserved_by(slot) && (body.crosses_zones || !partner.is_remote);
            let start = may_ask.then(|| cx.rng.below(body.have.words().len().max(1) * 64));
            match start.and_then(|start| body.choose(slot, start)) {
                Some(part) => {
                    body.asked.insert(part);
                    partner.to_get.push((short, part));
                    partner.window.requested(cx.now);
                    room -= 1;
                }
                None => partner.cursor += 1,
            }
        }
        let window = partner.window.parts().min(self.downlink.parts() / REQUEST_BATCH).max(1);
        let batch = (window / REQUESTS_PER_WINDOW).clamp(REQUEST_BATCH, MAX_REQUEST_BATCH);
        let enough = partner.to_get.len() >= batch.min(window.div_ceil(2));
        if enough || ((now || partner.asked.is_empty()) && !partner.to_get.is_empty()) {
            self.queue_control(cx, slot);
        }
    }

    pub(in crate::broadcast::bulk) fn handle_have(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, have: &Have<'_>) {
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| partner.is_source) else { return };
        let many = self.bodies.fetching() > MAX_WANTED;
        let Some(body) = self.bodies.get_mut(have.body).filter(|body| !body.is_complete()) else { return };
        partner.ask_again |= many && body.answered >> slot & 1 == 0;
        body.answered |= 1 << slot;
        body.is_evicted_by_origin |= have.is_nothing() && partner.member == body.message.id.origin();
        let parts = body.parts();
        let held = body.held_by_mut(slot);
        if have.is_nothing() {
            *held = None;
            return;
        }
        partner.heard = cx.now;
        partner.unanswered = 0;
        if partner.asked.is_empty() {
            // The partner is responsive and has no outstanding requests from this node, so reduce the backoff.
            partner.backoff_exponent = partner.backoff_exponent.min(1);
        }
        partner.ask_at = cx.now + cx.table.typical_response_timeout() * POLL_TIMEOUTS;
        let held = held.get_or_insert_with(|| BitSet::new(parts));
        have.ranges().for_each(|range| held.insert_range(range.start..range.end.min(parts)));
        partner.cursor = self.bodies.position(have.body).map_or(partner.cursor, |at| at.min(partner.cursor));
        self.probe_unserved(cx, slot, have.body);
        self.request_parts(cx, slot, false);
    }

    /// Writes the availability queries and part requests for a partner.
    pub(in crate::broadcast::bulk) fn write_requests(
        &mut self,
        cx: &mut Cx<'_, P>,
        slot: PartnerSlot,
        packet: &mut Writer<'_>,
    ) {
        let in_flight = self.parts_in_flight() as u32;
        let Some(partner) = self.partners.get_mut(slot) else { return };
        if core::mem::take(&mut partner.to_want) {
            let is_wanted = |body: &Body| body.is_asked_for(cx.now) && (body.crosses_zones || !partner.is_remote);
            let incomplete = || self.bodies.active().filter(|(_, body)| is_wanted(body));
            // Start at a random payload, because the partner reports on only a limited number of payloads per query.
            let count = incomplete().count();
            let first = cx.rng.below(count);
            let circle = || incomplete().skip(first).chain(incomplete().take(first));
            // The query may not cover every payload, so prioritise the payloads that the partner has not reported on
            // yet.
            let is_urgent = |(_, body): &(ShortId, &Body)| count <= MAX_WANTED || body.answered >> slot & 1 == 0;
            let urgent = circle().filter(is_urgent).take(MAX_REPORTS);
            let others = circle().filter(|one| !is_urgent(one)).take(MAX_WANTED);
            let mut wanted = urgent.chain(others).take(MAX_REPORTS).map(|(short, _)| short);
            for _ in 0..MAX_REPORTS / MAX_WANTED {
                let mut some = wanted.by_ref().take(MAX_WANTED);
                let next = |w: &mut Writer<'_>| some.next().map_or(Ok(false), |short| short.write(w).map(|()| true));
                if packet.list(tag::BODY_WANT, next) < MAX_WANTED {
                    break;
                }
            }
        }
        partner.to_get.sort_unstable();
        while let Some((short, _)) = partner.to_get.first().copied() {
            let of = partner.to_get.partition_point(|(body, _)| *body <= short);
            let all: SmallVec<Run, 16> = runs(partner.to_get[..of].iter().map(|(_, part)| *part)).collect();
            let mut written = 0;
            _ = packet.section(tag::BODY_GET, |w| {
                short.write(w)?;
                let mut all = all.iter();
                w.items(|w| {
                    let Some(run) = all.next() else { return Ok(false) };
                    run.write(w)?;
                    written += run.more as usize + 1;
                    Ok(true)
                });
                Ok(())
            });
            if written == 0 {
                return;
            }
            // A neighbour that is pushing the payload may not have the part yet, so the response time for such a part
            // is not a valid RTT sample.
            let of = self.bodies.get(short);
            let pushed = of.is_some_and(|body| cx.now < body.ask_at);
            let is_probe = of.is_some_and(|body| body.is_unserved_by(slot));
            let wait = partner.wait(cx.table, pushed);
            let ask = |(body, part)| {
                let again = of.is_some_and(|body| body.lost.contains(part));
                PartRequest { body, part, at: cx.now, in_flight, wait, overtaken: None, pushed, again, is_probe }
            };
            partner.exempt += if pushed || is_probe { written } else { 0 };
            partner.asked.extend(partner.to_get.drain(..written).map(ask));
        }
    }
}
