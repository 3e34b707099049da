//! Downloads large payloads: chooses which members to use as partners, which parts to request, and how many at a time.

use core::ops::Range;
use core::time::Duration;

use gossip_collections::SmallVec;

use super::bits::Bits;
use super::body::{Body, Completion};
use super::partners::{Asked, MAX_PARTNERS, MAX_TOLD, Partner, PartnerSlot};
use super::pushed::{alone, is_pushed};
use super::room::patience;
use super::telling::{INTEREST, MAX_WANTED};
use super::waits::MAX_DOUBLINGS;
use super::zone::Transfer;
use super::{ALL, Bulk, STALL, USELESS};
use crate::identity::NodeId;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::earliest;
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::{Have, Part, Run, runs};
use crate::wire::{Item as _, Writer, tag};

/// Number of partners to download from.
const PARTNERS: usize = 10;
/// Maximum number of download partners in this node's zone, if it has one.
const HOME_PARTNERS: usize = 6;
/// Number of extra partners allowed for bringing payloads into a zone: origins, the gateway, and neighbours that push.
const SOURCES: usize = 4;
/// Interval between availability queries to a responsive partner, in typical response timeouts.
const POLL_WAITS: u32 = 8;
/// A download is abandoned once this many members have sent corrupt parts.
const MAX_SPOILERS: usize = 8;
/// Number of parts to batch into one request, if the window allows.
const REQUEST_BATCH: usize = 4;
/// Approximate number of requests needed to fill a large window. Batches grow accordingly.
const REQUESTS_PER_WINDOW: usize = 64;
const MAX_REQUEST_BATCH: usize = 16;

impl<P: Peer> Bulk<P> {
    /// Returns how many more download partners may be added in remote zones or in the local zone. A node that shares no
    /// zone with others has a single quota for both.
    fn vacancies(&self, is_abroad: bool) -> usize {
        let mine = self.partners.iter().filter(|(_, partner)| partner.mine);
        let taken = mine.filter(|(_, partner)| !self.zone.is_shared() || partner.is_abroad == is_abroad).count();
        let home = self.zone.members.len().min(HOME_PARTNERS);
        let quota = if is_abroad || home == 0 { PARTNERS - home } else { home };
        quota.saturating_sub(taken)
    }

    /// Adds a member as a download partner, unless the quota is full.
    pub(super) fn engage(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        if self.vacancies(cx.table.is_abroad(row)) > 0 {
            self.engage_source(cx, row);
        }
    }

    /// Adds a member as a download partner, ignoring the per-zone quotas but not the overall limit.
    pub(super) fn engage_source(&mut self, cx: &mut Cx<'_, P>, row: MemberIndex) {
        let max = if self.zone.is_shared() { PARTNERS + SOURCES } else { PARTNERS };
        if self.partners.iter().filter(|(_, partner)| partner.mine).count() >= max {
            return;
        }
        let mut found = self.partners.find(row).or_else(|| self.add_partner(cx, row));
        if found.is_none() {
            // Evict a partner that this node only uploads to.
            let guests = self.partners.iter().filter(|(_, partner)| !partner.mine);
            let guest = guests.min_by_key(|(slot, partner)| (partner.wanted, *slot)).map(|(slot, _)| slot);
            guest.into_iter().for_each(|guest| self.remove_partner(guest));
            found = self.add_partner(cx, row);
        }
        let Some(slot) = found else { return };
        if let Some(partner) = self.partners.get_mut(slot).filter(|partner| !partner.mine) {
            partner.mine = true;
            (partner.heard, partner.engaged, partner.ask_at) = (cx.now, cx.now, cx.now);
        }
    }

    /// Adds a payload's origin as a download partner. If the quota is full, it replaces a partner that has sent no part
    /// for `useless`.
    pub(super) fn engage_origin(&mut self, cx: &mut Cx<'_, P>, origin: NodeId, useless: Duration) {
        let Some(row) = cx.table.find(origin).filter(|row| cx.table.row(*row).status.is_live()) else { return };
        let mine = || self.partners.iter().filter(|(_, partner)| partner.mine);
        if mine().count() >= PARTNERS && mine().all(|(_, partner)| partner.row != row) {
            let oldest = mine().map(|(slot, partner)| (partner.flowed.max(partner.engaged), slot)).min();
            if let Some((_, slot)) = oldest.filter(|(used, _)| cx.now >= *used + useless) {
                self.partners.get_mut(slot).into_iter().for_each(|partner| partner.mine = false);
                self.release(slot);
            }
        }
        self.engage_source(cx, row);
    }

    /// Decides which payloads to fetch from other zones. A zone's top-ranked members also add the origin or the gateway
    /// as a partner, since those have the payload first.
    pub(super) fn choose_sources(&mut self, cx: &mut Cx<'_, P>) {
        let mut last_source = None;
        for at in 0..self.bodies.unsettled_len() {
            let body = self.bodies.unsettled_mut(at).map(|(_, body)| body);
            let Some(body) = body.filter(|body| !body.crosses_zones && !body.is_whole()) else { continue };
            let origin = cx.table.find(body.head.id.origin).filter(|row| cx.table.row(*row).status.is_live());
            let transfer = Transfer {
                is_origin_home: origin.is_some_and(|row| !cx.table.is_abroad(row)),
                wait: origin.map_or(Duration::ZERO, |row| cx.table.response_timeout(row)).max(patience(cx)),
                age: cx.now.since(body.announced),
                silence: cx.now.since(body.announced.max(self.received_at)),
            };
            body.crosses_zones = self.zone.has_turn(&transfer);
            if !self.zone.is_shared() {
                continue;
            }

            if body.crosses_zones {
                self.partners.iter_mut().for_each(|(_, partner)| partner.ask_again |= partner.is_abroad);
            }
            let source = if body.crosses_zones || transfer.is_origin_home { origin } else { self.zone.gateway };
            if let Some(row) = source.filter(|_| self.zone.rank < HOME_PARTNERS && source != last_source) {
                last_source = source;
                self.engage_source(cx, row);
            }
        }
    }

    /// Adds random members as partners, along with the origins of payloads that no partner can supply.
    pub(super) fn find_partners(&mut self, cx: &mut Cx<'_, P>) {
        let is_shared = self.zone.is_shared();
        if is_shared || self.vacancies(true) > 0 {
            self.turn_to_origins(cx);
        }
        if is_shared && self.vacancies(false) > 0 {
            // A partial shuffle samples without replacement.
            let count = self.zone.members.len();
            for at in 0..count.min(HOME_PARTNERS) {
                self.zone.members.swap(at, at + cx.rng.below(count - at));
                self.engage(cx, self.zone.members[at]);
            }
        }

        let is_asked = |row| self.partners.iter().any(|(_, partner)| partner.row == row && partner.mine);
        let fits = |row| !is_asked(row) && (!is_shared || cx.table.is_abroad(row));
        for row in cx.table.pick(cx.rng, self.vacancies(true), fits) {
            self.engage(cx, row);
        }
    }

    fn turn_to_origins(&mut self, cx: &mut Cx<'_, P>) {
        let useless = cx.table.typical_response_timeout() * USELESS;
        let alone = |body: &Body| {
            !body.is_whole() && cx.now >= body.since + useless && body.have.is_empty() && body.is_held_by_nobody()
        };
        let alone = self.bodies.unsettled().map(|(_, body)| body).filter(|body| alone(body));
        let origins: SmallVec<[MemberIndex; 4]> =
            alone.filter_map(|body| cx.table.find(body.head.id.origin)).take(4).collect();
        for row in origins {
            if cx.table.is_live_at(row, &cx.table.row(row).addr) {
                self.engage_source(cx, row);
            }
        }
    }

    /// Removes partners that have departed or are idle in both directions.
    pub(super) fn drop_partners(&mut self, cx: &mut Cx<'_, P>) {
        let lacking = self.bodies.unsettled().any(|(_, body)| !body.is_whole());
        let useless = cx.table.typical_response_timeout() * USELESS;
        let all: SmallVec<[PartnerSlot; 24]> = self.partners.iter().map(|(slot, _)| slot).collect();
        for slot in all {
            let Some(partner) = self.partners.get_mut(slot) else { continue };
            let there =
                cx.table.is_member(partner.row, partner.member) && cx.table.is_live_at(partner.row, &partner.addr);
            partner.is_abroad = there && cx.table.is_abroad(partner.row);
            let was = partner.mine;
            partner.mine &= lacking && cx.now < partner.heard + useless;
            let stops = was && !partner.mine;
            let wants = partner.wanted.max(partner.used).is_some_and(|wanted| cx.now < wanted + useless.max(INTEREST));
            if !there || !(partner.mine || wants) {
                self.remove_partner(slot);
            } else if stops {
                self.release(slot);
            }
        }
    }

    /// Selects a single source for each payload that failed its checksum, and replaces a source that has stalled.
    fn choose_only(&mut self, cx: &Cx<'_, P>) {
        let now = cx.now;
        let stall = cx.table.typical_response_timeout() * STALL;
        for at in 0..self.bodies.unsettled_len() {
            let unsettled = self.bodies.unsettled_mut(at).map(|(_, body)| body);
            let Some(body) = unsettled.filter(|body| body.spoiled && !body.is_whole()) else { continue };
            let stalled = body.only.take_if(|(_, since)| now >= body.touched.max(*since) + stall).map(|(slot, _)| slot);
            if body.only.is_some() {
                continue;
            }
            let trusted = |partner: &Partner<P>| partner.mine && !body.spoilers.contains(&partner.row);
            let can = self.partners.iter().filter(|(slot, partner)| trusted(partner) && body.is_held_by(*slot));
            let next =
                can.map(|(slot, _)| slot).min_by_key(|slot| (stalled.is_some_and(|stalled| *slot <= stalled), *slot));
            if next != stalled {
                // Discard the parts from other partners, so that any corruption can be attributed to this one.
                body.have.clear();
                body.asked.clear();
            }
            body.only = next.map(|next| (next, now));
        }
    }

    /// Sends every download partner the part requests and availability queries that are due.
    pub(super) fn ask_all(&mut self, cx: &mut Cx<'_, P>) {
        let mut all: SmallVec<[PartnerSlot; 24]> =
            self.partners.iter().filter(|(_, partner)| partner.mine).map(|(slot, _)| slot).collect();
        self.choose_only(cx);
        // Shuffle, so that the same parts are not repeatedly assigned to an unresponsive partner.
        cx.rng.shuffle(&mut all);
        for slot in all {
            let Some(partner) = self.partners.get_mut(slot) else { continue };
            if core::mem::take(&mut partner.ask_again) || cx.now >= partner.ask_at {
                // Retry until the partner responds. After that, it announces new parts without being asked.
                partner.ask_at = cx.now + cx.table.response_timeout(partner.row) * (1 << partner.unanswered);
                partner.unanswered = (partner.unanswered + 1).min(MAX_DOUBLINGS);
                partner.to_want = true;
                self.talk(cx, slot);
            }
            self.ask_more(cx, slot, true);
        }
    }

    /// Resumes the requests that were delayed by pacing.
    pub(super) fn ask_paced(&mut self, cx: &mut Cx<'_, P>) {
        if self.paced_at.take_if(|at| *at <= cx.now).is_some() {
            (0..MAX_PARTNERS).for_each(|slot| self.ask_more(cx, slot as PartnerSlot, false));
        }
    }

    /// Fills a partner's congestion window with part requests. Unless `now` is set, small batches are held back, and
    /// payloads that had nothing to request last time are skipped.
    pub(super) fn ask_more(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, now: bool) {
        let shared_room = self.downlink.parts().saturating_sub(self.parts_in_flight());
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| partner.mine) else { return };
        let mut room = partner.room().min(shared_room);
        if now {
            partner.cursor = 0;
        }
        // Members that download from remote zones start with different payloads, to avoid duplicate transfers.
        let count = self.bodies.unsettled_len();
        let offset = if partner.is_abroad { self.zone.offset(count) } else { 0 };
        while room > 0 && partner.cursor < count {
            if let Some(until) = partner.window.pause(cx.now) {
                self.paced_at = earliest([self.paced_at, Some(until)]);
                break;
            }
            let Some((short, body)) = self.bodies.unsettled_mut((partner.cursor + offset) % count) else { break };
            let may_ask = body.may_ask(slot) && (body.crosses_zones || !partner.is_abroad);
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
            self.talk(cx, slot);
        }
    }

    pub(super) fn handle_have(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, have: &Have<'_>) {
        let Some(partner) = self.partners.get_mut(slot).filter(|partner| partner.mine) else { return };
        let many = self.bodies.fetching() > MAX_WANTED;
        let Some(body) = self.bodies.get_mut(have.body).filter(|body| !body.is_whole()) else { return };
        partner.ask_again |= many && body.answered >> slot & 1 == 0;
        body.answered |= 1 << slot;
        body.disowned |= have.is_nothing() && partner.member == body.head.id.origin();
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
            partner.doublings = partner.doublings.min(1);
        }
        partner.ask_at = cx.now + cx.table.typical_response_timeout() * POLL_WAITS;
        let held = held.get_or_insert_with(|| Bits::new(parts));
        have.ranges().for_each(|range| held.insert_range(range.start..range.end.min(parts)));
        partner.cursor = self.bodies.position(have.body).map_or(partner.cursor, |at| at.min(partner.cursor));
        self.ask_more(cx, slot, false);
    }

    /// Handles a part from any live member.
    pub(super) fn take_part(&mut self, cx: &mut Cx<'_, P>, from: MemberIndex, part: &Part<'_>) {
        let Some(body) = self.bodies.get(part.body) else { return self.keep_early(cx, from, part) };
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
        if !(partner.mine || pushed) || body.count(number, bytes) != Some(1) {
            cx.stats.bulk_unasked += 1;
            return;
        }
        let at = partner.asked.iter().position(|asked| (asked.body, asked.part) == (short, number));
        if let Some((at, asked)) = at.and_then(|at| Some((at, partner.take_asked(at)?))) {
            let took = cx.now.since(asked.at);
            if !(asked.pushed || asked.again) {
                partner.way.sample(took);
                let delay = partner.window.note_round_trip(took, cx.table.round_trip(partner.row));
                let overtaken_by = cx.now.since(asked.overtaken.unwrap_or(cx.now));
                self.downlink.on_arrival(delay, overtaken_by, in_flight);
            }
            self.jitter.sample(cx.now.since(partner.flowed), sent, partner.sent);
            partner.window.came(cx.now, sent, took);
            if !asked.again {
                partner.asked.iter_mut().take(at).for_each(|before| _ = before.overtaken.get_or_insert(cx.now));
            }
        }
        partner.heard = cx.now;
        partner.flowed = cx.now;
        partner.sent = sent;
        partner.doublings = 0;
        if let Some(held) = body.held_by_mut(slot) {
            held.insert(number);
        }
        if body.have.contains(number) {
            cx.stats.bulk_again += 1;
            if pushed {
                self.lenience.was_hasty();
            } else if body.lost.contains(number) {
                self.slack.was_hasty(cx.table.response_timeout(partner.row));
            }
        } else if !body.may_ask(slot) {
            // After a checksum failure, parts are accepted from only one partner.
            cx.stats.bulk_unasked += 1;
        } else {
            body.asked.remove(number);
            cx.stats.bulk_parts += 1;
            self.slack.was_needed();
            if cx.now < body.ask_at {
                body.ask_at = cx.now + alone(cx);
            }
            let completion = body.put(cx.now, cx.hashes, number..number + 1, bytes);
            if matches!(completion, Completion::Spoiled) && body.only.take().is_some_and(|(only, _)| only == slot) {
                body.spoilers.push(partner.row);
            }
            self.took(cx, short, number..number + 1, completion);
        }
        self.ask_more(cx, slot, false);
    }

    /// Announces and forwards new parts, and delivers the payload if it is complete.
    pub(super) fn took(&mut self, cx: &mut Cx<'_, P>, short: ShortId, parts: Range<u32>, completion: Completion) {
        self.received_at = cx.now;
        if self.bodies.get(short).is_some_and(|body| super::has_bulk_writes(&body.head, &body.manifest)) {
            self.writes_at = Some(cx.now);
        }
        match completion {
            Completion::Missing => {
                if self.is_busy() {
                    parts.clone().for_each(|number| self.add_news(short, number));
                }
                self.pass_on(cx, short, parts);
            }
            Completion::Whole(message) => {
                if self.is_busy() {
                    self.add_news(short, ALL);
                }
                self.pass_on(cx, short, parts);
                self.bodies.cache(short);
                self.awaited.remove(&message.id);
                self.complete.push(message);
                self.confirmations.changed.push(short);
                self.lenience.was_complete();
                self.tell_news(cx);
            }
            Completion::Spoiled => {
                cx.stats.bulk_spoiled += 1;
                for (_, partner) in self.partners.iter_mut() {
                    partner.withdraw_requests(short);
                }
                self.orphans.push(short);
                if self.bodies.get(short).is_some_and(|body| body.spoilers.len() >= MAX_SPOILERS) {
                    self.remove(short).into_iter().for_each(|id| self.lose(cx, id));
                }
            }
        }
        self.resume_supply(cx);
    }

    /// Writes the availability queries and part requests for a partner.
    pub(super) fn write_questions(&mut self, cx: &mut Cx<'_, P>, slot: PartnerSlot, packet: &mut Writer<'_>) {
        let Some(partner) = self.partners.get_mut(slot) else { return };
        if core::mem::take(&mut partner.to_want) {
            let is_wanted = |body: &Body| body.is_asked_for(cx.now) && (body.crosses_zones || !partner.is_abroad);
            let incomplete = || self.bodies.unsettled().filter(|(_, body)| is_wanted(body));
            // Start at a random payload, because the partner responds to only a limited number.
            let count = incomplete().count();
            let first = cx.rng.below(count);
            let circle = || incomplete().skip(first).chain(incomplete().take(first));
            // If there are too many payloads, prioritise those that the partner has not reported on.
            let is_urgent = |(_, body): &(ShortId, &Body)| count <= MAX_WANTED || body.answered >> slot & 1 == 0;
            let urgent = circle().filter(is_urgent).take(MAX_TOLD);
            let others = circle().filter(|one| !is_urgent(one)).take(MAX_WANTED);
            let mut wanted = urgent.chain(others).take(MAX_TOLD).map(|(short, _)| short);
            for _ in 0..MAX_TOLD / MAX_WANTED {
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
            let all: SmallVec<[Run; 16]> = runs(partner.to_get[..of].iter().map(|(_, part)| *part)).collect();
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
            // A pushing neighbour may itself be waiting for the part, so its delay is not a valid RTT sample.
            let of = self.bodies.get(short);
            let pushed = of.is_some_and(|body| cx.now < body.ask_at);
            let wait = partner.wait(cx.table, pushed);
            let ask = |(body, part)| {
                let again = of.is_some_and(|body| body.lost.contains(part));
                Asked { body, part, at: cx.now, wait, overtaken: None, pushed, again }
            };
            partner.expected += if pushed { written } else { 0 };
            partner.asked.extend(partner.to_get.drain(..written).map(ask));
        }
    }
}
