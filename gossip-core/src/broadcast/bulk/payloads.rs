//! Connects broadcast to the transfer of large payloads: dispatches packets, starts downloads and delivers the results.

use gossip_collections::{SmallVec, sort};

use super::MAX_ASKED;
use super::admission::ManifestContext;
use crate::broadcast::log::gaps::report_gap;
use crate::broadcast::overlay::estimate::Path;
use crate::broadcast::overlay::slots::LinkSlot;
use crate::broadcast::{Broadcast, Intent, MessageId};
use crate::lane::Lane;
use crate::membership::MemberIndex;
use crate::peer::Peer;
use crate::protocol::{Cx, Protocol as _, Source, Target};
use crate::wire::broadcast::ShortId;
use crate::wire::bulk::Section;
use crate::wire::streamed::{self, Status};
use crate::wire::{List, Writer};

impl<P: Peer> Broadcast<P> {
    /// Handles a packet section that queries, announces, requests or carries parts of a large payload.
    pub(crate) fn handle_bulk(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Section<'_>) {
        let row = from.row.filter(|row| cx.table.is_live_at(*row, from.addr));
        if let Some(link) = row.and_then(|row| self.links.find(row)).and_then(|slot| self.links.get_mut(slot)) {
            link.heard = cx.now;
        }
        if let (Section::Have(have), Some(_)) = (&section, row) {
            let is_whole = |parts| have.ranges().next() == Some(0..parts);
            if self.receipts.surveys.is_running(have.body) && self.bulk.parts(have.body).is_some_and(is_whole) {
                self.receipts.surveys.handle_payload_receipt(cx.now, from.sender, have.body);
            }
        }
        self.bulk.handle(cx, from, section);
        self.report_complete(cx);
    }

    /// Tells a neighbour that this node supports payload confirmations, and whether it can also stream payloads. If the
    /// payload store is empty, the advertisement is sent only on new links.
    pub(in crate::broadcast) fn write_capability(&mut self, cx: &Cx<'_, P>, to: &Target<P>, packet: &mut Writer<'_>) {
        let link = to.row.and_then(|row| self.links.find(row)).and_then(|slot| self.links.get_mut(slot));
        if let Some(link) = link.filter(|link| link.capability_adverts > 0 || self.bulk.bytes() > 0) {
            link.capability_adverts = link.capability_adverts.saturating_sub(1);
            super::stream::capability(cx.config).write(&[], packet);
        }
    }

    /// Handles a packet section that confirms payloads, requests that they be streamed, or carries streamed parts.
    pub(crate) fn handle_streamed(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, tag: u8, body: &[u8]) {
        let row = from.row.filter(|row| from.is_known() && cx.table.is_live_at(*row, from.addr));
        let Some(row) = row else {
            cx.stats.bulk_strangers += 1;
            return;
        };
        let Ok(section) = streamed::Section::read(tag, body) else { return };
        if let streamed::Section::Status(Status::Confirmed | Status::Doubtful, ids) = section {
            self.bulk.handle_direct_confirmation(cx.now, row, ids.iter());
            ids.iter().for_each(|short| self.receipts.surveys.handle_payload_receipt(cx.now, from.sender, short));
        }
        match (self.links.find(row), section) {
            (Some(slot), _) => self.handle_streamed_by_link(cx, from, slot, section),
            (None, streamed::Section::Status(Status::Question, ids)) => self.answer_origin(cx, from, ids),
            (None, _) => (),
        }
    }

    /// Tells an origin that is not a neighbour which of its payloads this node no longer needs.
    fn answer_origin(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, asked: List<'_, ShortId>) {
        let is_settled = |short: &ShortId| self.has_message(*short) && !self.bulk.is_missing(*short);
        let settled: SmallVec<ShortId, 1> = asked.iter().take(MAX_ASKED).filter(is_settled).collect();
        if !settled.is_empty() {
            self.intents.push(cx.stats, Target::answer(from), Intent::PayloadResponse(settled));
        }
    }

    fn handle_streamed_by_link(
        &mut self,
        cx: &mut Cx<'_, P>,
        from: &Source<'_, P>,
        slot: LinkSlot,
        section: streamed::Section<'_>,
    ) {
        let Some(link) = self.links.get_mut(slot) else { return };
        link.heard = cx.now;
        let orders = &mut self.bulk.neighbours.get_or_insert(slot, link.row, &link.addr).orders;
        if from.lane == Lane::Stream {
            orders.on_frame(cx.now, cx.table.stream_mut(link.row));
        }
        match section {
            streamed::Section::Status(status @ (Status::Confirms | Status::Supplies), _) => {
                orders.are_accepted = status == Status::Supplies;
            }
            streamed::Section::Status(Status::Question, ids) => {
                for short in ids.iter().filter(|short| self.log.history.find_short(*short).is_some()) {
                    self.bulk.handle_confirmation_query(cx.now, slot, short);
                }
            }
            streamed::Section::Status(status, ids) => {
                ids.iter().for_each(|short| self.bulk.handle_confirmation(slot, short, status == Status::Doubtful));
            }
            streamed::Section::Orders(orders) => self.bulk.handle_orders(cx, slot, orders),
            streamed::Section::Span(span) => self.bulk.handle_span(cx, slot, &span),
        }
    }

    /// Returns the next queued packet for the transfer of large payloads. These packets have the lowest priority, so
    /// the node polls for them after all other protocols.
    pub(crate) fn poll_bulk_intent(&mut self, lane: Lane) -> Option<(Target<P>, Intent)> {
        self.bulk.poll_intent(lane).map(|(to, intent)| (to, Intent::Bulk(intent)))
    }

    /// Starts downloads for new manifests, pushes parts after their manifests, and drops the payloads of withdrawn
    /// messages.
    #[inline]
    pub(in crate::broadcast) fn follow_manifests(&mut self, cx: &mut Cx<'_, P>) {
        if self.bulk.skipped.is_due(cx.table) {
            self.fetch_skipped(cx);
        }
        let has_news = !self.manifests.is_empty()
            || !self.pushed_manifests.is_empty()
            || self.log.history.has_withdrawn_payloads();
        if has_news || self.bulk.has_work() {
            self.advance_payloads(cx);
        }
    }

    #[inline(never)]
    fn advance_payloads(&mut self, cx: &mut Cx<'_, P>) {
        if !self.manifests.is_empty() {
            self.begin_fetches(cx);
        }
        self.bulk.follow(cx, &mut self.pushed_manifests, self.log.history.take_withdrawn_payloads());
        self.report_complete(cx);
    }

    fn begin_fetches(&mut self, cx: &mut Cx<'_, P>) {
        let mut needs_tick = false;
        for message in core::mem::take(&mut self.manifests) {
            // With topic filtering, the neighbours may not have the payload, so also request it from the origin.
            let is_own = message.id.origin == cx.me.id;
            let origin = cx.table.find(message.id.origin).filter(|_| self.topics.is_active() && !is_own);
            let upstream = self.upstream(message.id);
            let (is_filtered, is_busy) = (origin.is_some(), self.flights.is_busy(cx.now));
            let near = origin.into_iter().chain(self.links.iter().map(|(_, link)| link.row));
            let index = self.log.history.find(message.id);
            let published_at = index.and_then(|index| self.log.history.published_at(index)).unwrap_or(cx.now.into());
            // Skip key-value writes that were published before this node joined, because the key-value store transfers
            // them through its own anti-entropy.
            if message.topic() == crate::reserved::topic::KV && !self.was_member_at(published_at) {
                continue;
            }
            // A restarted publisher never skips its own payloads, because other members rely on it to serve them.
            if let Some(index) = index.filter(|_| !is_own && self.bulk.skipped.covers(cx.table, published_at)) {
                self.bulk.skipped.insert(index, self.log.history.indices().start);
                continue;
            }
            let is_expected = self.was_member_at(published_at)
                || self.log.heads.is_expected(message.id.origin(), message.id.sequence);
            let awaited = message.topic().first() != Some(&0) && is_expected && !is_own;
            let context = ManifestContext { upstream, is_filtered, is_busy, published_at, awaited };
            needs_tick |= self.bulk.begin(cx, message, context, near);
        }
        if needs_tick {
            self.bulk.tick(cx);
        }
    }

    /// Stops skipping the payloads that were published before this node started, and starts downloading the ones
    /// skipped so far.
    #[cold]
    pub(in crate::broadcast) fn fetch_skipped(&mut self, cx: &mut Cx<'_, P>) {
        if self.bulk.skipped.before.take().is_some() {
            let manifests = self.bulk.skipped.indices.iter().filter_map(|index| self.log.history.get(*index));
            self.manifests.extend(manifests.filter(|message| self.topics.wants(message)).cloned());
            self.advance_payloads(cx);
        }
    }

    /// Returns the messages whose payloads were skipped because they were published before this node started. Messages
    /// that have left the history, or whose download has since completed or been abandoned, are excluded.
    pub(in crate::broadcast) fn skipped(&self) -> impl Iterator<Item = MessageId> {
        let history = &self.log.history;
        let is_waiting = self.bulk.skipped.before.is_some();
        let indices = self.bulk.skipped.indices.iter().copied();
        let open =
            indices.filter(move |index| is_waiting || history.short(*index).is_some_and(|id| self.bulk.is_missing(id)));
        open.filter_map(|index| Some(history.get(index)?.id))
    }

    /// When a download of key-value writes last started or made progress. Small payloads that neighbours push without a
    /// request do not count.
    #[cfg(feature = "kv")]
    pub(crate) fn last_bulk_writes(&self) -> Option<crate::time::Instant> {
        self.bulk.writes_at
    }

    #[cfg(feature = "kv")]
    pub(crate) fn is_fetching_payloads(&self) -> bool {
        self.bulk.bodies.incomplete() > 0
    }

    /// Returns the neighbour that delivered a message, if it came over a link.
    fn upstream(&mut self, id: MessageId) -> Option<(LinkSlot, MemberIndex, Path)> {
        let have = self.flights.get_mut(self.log.history.find(id)?)?.holders;
        let links = have.iter().filter_map(|slot| Some((slot, self.links.get(slot)?)));
        // The publisher is always recorded as having the message, even if it was not the last hop, so prefer any other
        // neighbour that has it.
        let (slot, link) = links.min_by_key(|(_, link)| link.member.id == id.origin)?;
        Some((slot, link.row, Path::of(&link.path)))
    }

    /// Delivers messages whose payload is complete, and reports those whose payload is lost.
    pub(in crate::broadcast) fn report_complete(&mut self, cx: &mut Cx<'_, P>) {
        if self.bulk.complete.is_empty() && self.bulk.lost.is_empty() {
            return;
        }
        for message in core::mem::take(&mut self.bulk.complete) {
            if message.id.origin != cx.me.id {
                self.report(cx, message);
            }
        }
        let mut lost = core::mem::take(&mut self.bulk.lost);
        sort(&mut lost);
        for id in &lost {
            self.record_lost_payload(*id);
        }
        for run in lost.chunk_by(|a, b| a.origin() == b.origin() && b.sequence - a.sequence <= 1) {
            report_gap(cx, run[0].origin(), run[0].sequence, run[run.len() - 1].sequence);
        }
    }
}
