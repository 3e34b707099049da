//! Eviction and backpressure for the store of large payloads.
//!
//! The origin retains a payload until all members have confirmed it, or until ten seconds pass without a request for
//! that payload or an earlier one. If the store fills up before then, the origin rejects new messages. Other members
//! only cache payloads. A receiver whose store is full keeps the manifest, reminds the origin that it still needs the
//! payload, and downloads it later.

use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use super::backlog::Deferred;
use super::body::Body;
use super::{Bulk, DOWNLOAD_STALL_TIMEOUTS, Intent, PARTNER_IDLE_TIMEOUTS, SHORTEST_TICK};
use crate::broadcast::MessageId;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::ShortId;

/// How long a payload must go unrequested before its origin may evict it.
pub(super) const IDLE: Duration = Duration::from_secs(10);
/// Interval at which a receiver reminds origins of the payloads that it still needs.
const REMINDER_INTERVAL: Duration = Duration::from_secs(2);
/// Limit on concurrent downloads from partners, checked before a deferred download starts. For a newly published
/// payload, the limit is twice as high.
pub(super) const MAX_FETCHING: usize = 256;
/// How long a cached payload must go unrequested before it may be evicted, in multiples of [`base_timeout`].
const CACHED_IDLE_TIMEOUTS: u32 = 4;
/// Used instead of [`CACHED_IDLE_TIMEOUTS`] for a payload that a neighbour has not confirmed yet.
const UNCONFIRMED_IDLE_TIMEOUTS: u32 = 20;
/// Suggested retry delay when publishing is blocked until other members confirm that they have earlier payloads.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// Returns the typical response timeout, with a lower bound that allows for a busy machine.
pub(super) fn base_timeout<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.table.typical_response_timeout().max(Duration::from_millis(100))
}

impl<P: Peer> Bulk<P> {
    /// Frees space for a payload that this node publishes. On failure, returns the delay before retrying.
    pub(in crate::broadcast) fn reserve_own(&mut self, cx: &mut Cx<'_, P>, len: usize) -> Result<(), Duration> {
        let max = cx.config.broadcast.bulk_bytes;
        if !self.bodies.has_own_capacity(max) || !self.bodies.has_capacity(len, max) {
            self.verify_doubtful(cx);
        }
        self.query_confirmers(cx);
        while !self.bodies.has_own_capacity(max) {
            let oldest = self.unused_own(cx).ok_or_else(|| self.own_retry_after())?;
            self.forget(oldest);
        }
        if self.is_store_full && self.backlog.has_fresh() && !self.bodies.has_capacity(len, max) {
            // Deferred downloads have been waiting longer than this new payload, so they get the next free space.
            return Err(RETRY_AFTER);
        }
        if !self.evict(cx, len) {
            self.review_stalled(cx, true);
            self.defer_unavailable(cx, len);
        }
        let retry_after = if self.bodies.has_only_own() { self.own_retry_after() } else { base_timeout(cx) };
        if self.bodies.has_capacity(len, max) { Ok(()) } else { Err(retry_after) }
    }

    /// Estimates how long it will take until this node's oldest payload can be evicted.
    fn own_retry_after(&self) -> Duration {
        let is_soon = |(short, body): (ShortId, &Body)| {
            body.is_confirmed || self.confirmations.is_awaited(short) || self.confirmers.is_verifying(body.rank, short)
        };
        if self.bodies.oldest_own().is_some_and(is_soon) { RETRY_AFTER } else { IDLE }
    }

    /// Returns the oldest payload that this node published, if it can be evicted. A payload is retained briefly even
    /// after it has been confirmed, because a member that is switching to a new parent in the tree may still need it.
    fn unused_own(&self, cx: &Cx<'_, P>) -> Option<ShortId> {
        let (short, body) = self.bodies.oldest_own()?;
        let is_confirmed = body.is_confirmed && !self.confirmers.is_unconfirmed(body.rank, short);
        let idle = if is_confirmed { base_timeout(cx) } else { IDLE };
        (cx.now >= body.touched + idle && !self.confirmations.is_awaited(short)).then_some(short)
    }

    /// Returns another member's payload that can be evicted.
    fn unused_cached(&mut self, cx: &Cx<'_, P>) -> Option<ShortId> {
        [true, false].into_iter().find_map(|is_confirmed| {
            let (short, touched) = self.bodies.oldest_cached(is_confirmed)?;
            let waits = match is_confirmed {
                true => 1,
                false if self.confirmations.is_awaited(short) => UNCONFIRMED_IDLE_TIMEOUTS,
                false => CACHED_IDLE_TIMEOUTS,
            };
            (cx.now >= touched + base_timeout(cx) * waits).then_some(short)
        })
    }

    /// Frees space for another member's payload, and returns whether the payload can be admitted. If the store holds
    /// only this node's own payloads, the new one is always admitted, because two publishers with full stores would
    /// otherwise deadlock.
    pub(super) fn reserve(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        self.is_store_full = !self.evict(cx, len) && !self.bodies.has_only_own();
        !self.is_store_full
    }

    /// Evicts unused payloads until `len` bytes fit, and returns whether it succeeded.
    fn evict(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        while !self.bodies.has_capacity(len, cx.config.broadcast.bulk_bytes) {
            let Some(unused) = self.unused_cached(cx).or_else(|| self.unused_own(cx)) else { return false };
            self.forget(unused);
        }
        true
    }

    /// Periodically evicts complete payloads that have been unused for `broadcast.history`.
    pub(super) fn forget_old(&mut self, cx: &Cx<'_, P>) {
        if cx.now < self.forget_at {
            return;
        }
        let history = cx.config.broadcast.history;
        self.forget_at = cx.now + (history / 16).max(SHORTEST_TICK);
        loop {
            let own = self.bodies.oldest_own().map(|(short, body)| (short, body.touched));
            let oldest = [own, self.bodies.oldest_cached(true), self.bodies.oldest_cached(false)];
            let Some((old, _)) = oldest.into_iter().flatten().find(|(_, used)| cx.now >= *used + history) else {
                return;
            };
            self.forget(old);
        }
    }

    /// Adds a payload to the backlog.
    pub(super) fn defer(&mut self, cx: &mut Cx<'_, P>, deferred: Deferred) {
        let id = deferred.message.id;
        if !self.backlog.push(deferred, cx.budget) {
            self.abandon(cx, id);
        }
        self.tick_soon(cx);
    }

    /// Abandons a download, and reports a gap if the application was due to receive the message.
    pub(super) fn abandon(&mut self, cx: &mut Cx<'_, P>, id: MessageId) {
        cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(1);
        if self.awaited.remove(&id).is_some() {
            self.lost.push(id);
        }
    }

    /// Does the periodic work for payloads that are incomplete or in the backlog.
    pub(super) fn process_backlog(&mut self, cx: &mut Cx<'_, P>) {
        if cx.now >= self.review_at {
            self.review_at = cx.now + base_timeout(cx);
            self.review_stalled(cx, !self.backlog.is_empty());
        }
        self.admit(cx);
        if cx.now >= self.remind_at {
            self.remind_at = cx.now + REMINDER_INTERVAL;
            self.remind(cx);
        }
    }

    /// Starts as many deferred downloads as capacity allows.
    fn admit(&mut self, cx: &mut Cx<'_, P>) {
        let mut last = None;
        while let Some(first) = self.backlog.first() {
            let (short, len) = (first.short, first.manifest.len as usize);
            let supplier = self.choose_supplier(cx, first);
            let has_turn = match supplier {
                None => self.bodies.fetching() < MAX_FETCHING,
                // A link serves its requests in order, so stale payloads must not queue up ahead of future ones.
                Some(_) => !first.is_stale || self.bodies.incomplete() < MAX_FETCHING,
            };
            if !has_turn || !self.reserve(cx, len) {
                break;
            }
            let Some(Deferred { message, manifest, progress, is_stale, .. }) = self.backlog.remove(short) else {
                break;
            };
            let (origin, mut body) = (message.id.origin, Body::wanted(cx.now, message, manifest));
            body.progress = progress;
            body.announced = progress;
            body.is_stale = is_stale;
            if let Some(supplier) = supplier {
                self.order(cx, supplier, short, body);
                continue;
            }
            // Add the origin as a source, since other members may have evicted the payload by now.
            if last.replace(origin) != Some(origin) {
                self.add_origin_as_source(cx, origin, base_timeout(cx) * DOWNLOAD_STALL_TIMEOUTS);
            }
            self.bodies.insert(short, body);
        }
        if last.is_some() {
            self.partners.iter_mut().for_each(|(_, partner)| partner.ask_again = true);
        }
    }

    /// Abandons downloads that are permanently unavailable. If space is needed, returns other stalled downloads to the
    /// backlog.
    fn review_stalled(&mut self, cx: &mut Cx<'_, P>, needs_space: bool) {
        let is_gone = |body: &Body| body.is_evicted_by_origin || cx.now >= body.progress + cx.config.broadcast.history;
        let stalled = self.bodies.active().filter(|(_, body)| self.is_stalled(cx, body, needs_space));
        let stalled: Vec<(ShortId, bool)> =
            stalled.map(|(short, body)| (short, is_gone(body))).filter(|(_, gone)| *gone || needs_space).collect();
        for (short, gone) in stalled {
            if !gone {
                self.return_to_backlog(cx, short);
            } else if let Some(body) = self.forget(short) {
                self.abandon(cx, body.message.id);
            }
        }
    }

    /// Frees space for publishing by moving downloads to the backlog. A download is moved if its origin has departed,
    /// it has made no progress for `IDLE`, and neither this node nor any partner is known to have any of its parts.
    ///
    /// Such downloads would otherwise cycle between the backlog and the store, keeping the store full until they time
    /// out.
    fn defer_unavailable(&mut self, cx: &mut Cx<'_, P>, len: usize) {
        while !self.bodies.has_capacity(len, cx.config.broadcast.bulk_bytes) {
            let is_unavailable = |body: &Body| {
                let origin = body.message.id.origin();
                cx.now >= body.progress + IDLE
                    && body.have.is_empty()
                    && body.is_held_by_nobody()
                    && !cx.table.find(origin.id).is_some_and(|row| cx.table.is_member(row, origin))
            };
            let Some((short, _)) = self.bodies.active().find(|(_, body)| is_unavailable(body)) else { return };
            self.return_to_backlog(cx, short);
        }
    }

    fn return_to_backlog(&mut self, cx: &mut Cx<'_, P>, short: ShortId) {
        if let Some(Body { message, manifest, progress, .. }) = self.forget(short) {
            self.defer(cx, Deferred { short, message, manifest, progress, supplier: None, is_stale: true });
        }
    }

    /// Whether a download has made no recent progress. A download that is only waiting behind other downloads from an
    /// active partner does not count as stalled.
    fn is_stalled(&self, cx: &Cx<'_, P>, body: &Body, needs_space: bool) -> bool {
        let idle = IDLE.max(base_timeout(cx) * PARTNER_IDLE_TIMEOUTS);
        let wait = match (body.have.is_empty() && body.is_held_by_nobody(), body.is_evicted_by_origin && needs_space) {
            (true, true) => base_timeout(cx) * CACHED_IDLE_TIMEOUTS,
            (true, false) => base_timeout(cx) * DOWNLOAD_STALL_TIMEOUTS,
            (false, _) => idle,
        };
        let mut holders =
            self.partners.iter().filter(|(slot, _)| body.is_held_by(*slot) && !body.is_unserved_by(*slot));
        !body.is_complete()
            && cx.now >= body.touched + wait
            && !holders.any(|(_, holder)| cx.now < holder.last_part_at + idle)
    }

    /// Tells each origin which of its payloads is the oldest that this node still needs, so that the origin retains
    /// that payload and all later ones.
    fn remind(&mut self, cx: &mut Cx<'_, P>) {
        let mut after = Bound::Unbounded;
        while let Some((&id, &(short, since))) = self.awaited.range((after, Bound::Unbounded)).next() {
            after = Bound::Excluded(MessageId { sequence: u64::MAX, ..id });
            let origin = cx.table.find(id.origin).filter(|row| cx.table.is_member(*row, id.origin()));
            let Some(origin) = origin.filter(|row| cx.table.row(*row).status.is_live()) else { continue };
            if cx.now >= since + REMINDER_INTERVAL {
                self.intents.push(cx.stats, Target::member(cx.table, origin), Intent::Reminder(short));
            }
            let idle = IDLE.max(base_timeout(cx) * PARTNER_IDLE_TIMEOUTS);
            if self.bodies.get(short).is_some_and(|body| cx.now >= body.progress + idle) {
                self.add_origin_as_source(cx, id.origin, base_timeout(cx) * DOWNLOAD_STALL_TIMEOUTS);
            }
        }
    }
}
