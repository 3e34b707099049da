//! Flow control. The origin keeps a payload until all members have confirmed it. Without a confirmation it keeps it until
//! no member has asked for it, or for an earlier one, for ten seconds. It refuses new messages instead of dropping it.
//! Other members only cache payloads. A receiver without room keeps the manifest, reminds the origin, and fetches the
//! payload later.

use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use super::backlog::Deferred;
use super::body::Body;
use super::{Bulk, Intent, SHORTEST_TICK, STALL, USELESS};
use crate::broadcast::MessageId;
use crate::peer::Peer;
use crate::protocol::{Cx, Target};
use crate::wire::broadcast::ShortId;

/// Time without a request after which an own payload may be dropped to make room.
pub(super) const IDLE: Duration = Duration::from_secs(10);
/// Interval at which a receiver reminds origins of the payloads that it lacks.
const REMINDER_INTERVAL: Duration = Duration::from_secs(2);
/// Number of payloads that are fetched at a time from the backlog. New ones may begin up to twice that number.
pub(super) const MAX_FETCHING: usize = 256;
/// Time without a request after which a cached payload may be dropped to make room, in units of [`patience`].
const CACHED_IDLE_WAITS: u32 = 4;
/// The same for a payload that a neighbour has yet to confirm.
const AWAITED_IDLE_WAITS: u32 = 20;
/// Time after which a sender that waits for confirmations should try again.
const RETRY_AFTER: Duration = Duration::from_millis(20);

/// Returns the typical wait for an answer, but no less than a busy machine needs.
pub(super) fn patience<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.table.typical_response_timeout().max(Duration::from_millis(100))
}

impl<P: Peer> Bulk<P> {
    /// Makes room for an own payload. If there is none, returns when to try again.
    pub(in crate::broadcast) fn make_own_room(&mut self, cx: &mut Cx<'_, P>, len: usize) -> Result<(), Duration> {
        let max = cx.config.broadcast.bulk_bytes;
        self.ask_witnesses(cx);
        while !self.bodies.has_own_room(max) {
            let oldest = self.unused_own(cx).ok_or_else(|| self.own_retry_after())?;
            self.forget(oldest);
        }
        if self.is_cramped && self.backlog.has_fresh() && !self.bodies.has_room(len, max) {
            // Payloads of others have waited longer for the next room.
            return Err(RETRY_AFTER);
        }
        if !self.evict(cx, len) {
            self.review_stalled(cx, true);
            self.set_hopeless_aside(cx, len);
        }
        let retry_after = if self.bodies.has_only_own() { self.own_retry_after() } else { patience(cx) };
        if self.bodies.has_room(len, max) { Ok(()) } else { Err(retry_after) }
    }

    /// Returns how long it may take until the oldest own payload can be dropped.
    fn own_retry_after(&self) -> Duration {
        let is_soon = |(short, body): (ShortId, &Body)| body.is_confirmed || self.confirmations.is_awaited(short);
        if self.bodies.oldest_own().is_some_and(is_soon) { RETRY_AFTER } else { IDLE }
    }

    /// Returns the oldest own payload, if it may be dropped. A confirmed one stays for a moment, for members that change
    /// their place in the tree.
    fn unused_own(&self, cx: &Cx<'_, P>) -> Option<ShortId> {
        let (short, body) = self.bodies.oldest_own()?;
        let is_confirmed = body.is_confirmed && !self.witnesses.lack(body.rank, short);
        let idle = if is_confirmed { patience(cx) } else { IDLE };
        (cx.now >= body.touched + idle && !self.confirmations.is_awaited(short)).then_some(short)
    }

    /// Returns a payload of another member that may be dropped.
    fn unused_cached(&mut self, cx: &Cx<'_, P>) -> Option<ShortId> {
        [true, false].into_iter().find_map(|is_confirmed| {
            let (short, touched) = self.bodies.oldest_cached(is_confirmed)?;
            let waits = match is_confirmed {
                true => 1,
                false if self.confirmations.is_awaited(short) => AWAITED_IDLE_WAITS,
                false => CACHED_IDLE_WAITS,
            };
            (cx.now >= touched + patience(cx) * waits).then_some(short)
        })
    }

    /// Makes room for a payload of another member. One always fits beside own ones, or two senders with full stores
    /// would wait for each other.
    pub(super) fn make_room(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        self.is_cramped = !self.evict(cx, len) && !self.bodies.has_only_own();
        !self.is_cramped
    }

    /// Drops unused payloads until one of this length fits. Returns whether it does.
    fn evict(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        while !self.bodies.has_room(len, cx.config.broadcast.bulk_bytes) {
            let Some(unused) = self.unused_cached(cx).or_else(|| self.unused_own(cx)) else { return false };
            self.forget(unused);
        }
        true
    }

    /// Forgets whole payloads that were not used for as long as messages are kept. Checks this only now and then.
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

    /// Puts a payload into the backlog. `stale` ones come after all others.
    pub(super) fn defer(&mut self, cx: &mut Cx<'_, P>, deferred: Deferred, stale: bool) {
        let id = deferred.head.id;
        if !self.backlog.push(deferred, stale, cx.budget) {
            self.lose(cx, id);
        }
        self.tick_soon(cx);
    }

    /// Gives up a payload. The application hears of it if it awaits the message.
    pub(super) fn lose(&mut self, cx: &mut Cx<'_, P>, id: MessageId) {
        cx.stats.broadcast_missed = cx.stats.broadcast_missed.saturating_add(1);
        if self.awaited.remove(&id).is_some() {
            self.lost.push(id);
        }
    }

    /// Does the periodic work for payloads that are incomplete or in the backlog.
    pub(super) fn tend_backlog(&mut self, cx: &mut Cx<'_, P>) {
        if cx.now >= self.review_at {
            self.review_at = cx.now + patience(cx);
            self.review_stalled(cx, !self.backlog.is_empty());
        }
        self.admit(cx);
        if cx.now >= self.remind_at {
            self.remind_at = cx.now + REMINDER_INTERVAL;
            self.remind(cx);
        }
    }

    /// Begins to fetch payloads of the backlog, as many as there is room for.
    fn admit(&mut self, cx: &mut Cx<'_, P>) {
        let mut last = None;
        while let Some(first) = self.backlog.first() {
            let (short, len) = (first.short, first.manifest.len as usize);
            let supplier = first.supplier.filter(|slot| self.may_order(cx, *slot));
            if (supplier.is_none() && self.bodies.fetching() >= MAX_FETCHING) || !self.make_room(cx, len) {
                break;
            }
            let Some(Deferred { head, manifest, progress, .. }) = self.backlog.remove(short) else { break };
            let (origin, mut body) = (head.id.origin, Body::wanted(cx.now, head, manifest));
            body.progress = progress;
            body.announced = progress;
            if let Some(supplier) = supplier {
                self.order(cx, supplier, short, body);
                continue;
            }
            // The caches of other members may have dropped it by now.
            if last.replace(origin) != Some(origin) {
                self.engage_origin(cx, origin, patience(cx) * STALL);
            }
            self.bodies.insert(short, body);
        }
        if last.is_some() {
            self.partners.iter_mut().for_each(|(_, partner)| partner.ask_again = true);
        }
    }

    /// Gives up payloads that are gone for good. If others need room, returns stalled ones to the backlog.
    fn review_stalled(&mut self, cx: &mut Cx<'_, P>, crowded: bool) {
        let is_gone = |body: &Body| body.disowned || cx.now >= body.progress + cx.config.broadcast.history;
        let stalled = self.bodies.unsettled().filter(|(_, body)| self.is_stalled(cx, body, crowded));
        let stalled: Vec<(ShortId, bool)> =
            stalled.map(|(short, body)| (short, is_gone(body))).filter(|(_, gone)| *gone || crowded).collect();
        for (short, gone) in stalled {
            if !gone {
                self.return_to_backlog(cx, short);
            } else if let Some(body) = self.forget(short) {
                self.lose(cx, body.head.id);
            }
        }
    }

    /// Makes room for an own payload at the cost of those whose origin is gone, and that nobody has offered for long. They
    /// take turns in the store until they are given up, and would keep it full all that time.
    fn set_hopeless_aside(&mut self, cx: &mut Cx<'_, P>, len: usize) {
        while !self.bodies.has_room(len, cx.config.broadcast.bulk_bytes) {
            let is_hopeless = |body: &Body| {
                let origin = body.head.id.origin();
                cx.now >= body.progress + IDLE
                    && body.have.is_empty()
                    && body.is_held_by_nobody()
                    && !cx.table.find(origin.id).is_some_and(|row| cx.table.is_member(row, origin))
            };
            let Some((short, _)) = self.bodies.unsettled().find(|(_, body)| is_hopeless(body)) else { return };
            self.return_to_backlog(cx, short);
        }
    }

    fn return_to_backlog(&mut self, cx: &mut Cx<'_, P>, short: ShortId) {
        if let Some(Body { head, manifest, progress, .. }) = self.forget(short) {
            self.defer(cx, Deferred { short, head, manifest, progress, supplier: None }, true);
        }
    }

    /// Whether no part of a payload has come for a while, and it does not merely wait for its turn at a partner.
    fn is_stalled(&self, cx: &Cx<'_, P>, body: &Body, crowded: bool) -> bool {
        let idle = IDLE.max(patience(cx) * USELESS);
        let wait = match (body.have.is_empty() && body.is_held_by_nobody(), body.disowned && crowded) {
            (true, true) => patience(cx) * CACHED_IDLE_WAITS,
            (true, false) => patience(cx) * STALL,
            (false, _) => idle,
        };
        let mut holders = self.partners.iter().filter(|(slot, _)| body.is_held_by(*slot));
        !body.is_whole() && cx.now >= body.touched + wait && !holders.any(|(_, holder)| cx.now < holder.flowed + idle)
    }

    /// Names to each origin the oldest of its payloads that is awaited here, so that it keeps that one and all later ones.
    fn remind(&mut self, cx: &mut Cx<'_, P>) {
        let mut after = Bound::Unbounded;
        while let Some((&id, &(short, since))) = self.awaited.range((after, Bound::Unbounded)).next() {
            after = Bound::Excluded(MessageId { sequence: u64::MAX, ..id });
            let origin = cx.table.find(id.origin).filter(|row| cx.table.is_member(*row, id.origin()));
            let Some(origin) = origin.filter(|row| cx.table.row(*row).status.is_live()) else { continue };
            if cx.now >= since + REMINDER_INTERVAL {
                self.intents.push(cx.stats, Target::member(cx.table, origin), Intent::Keep(short));
            }
            let idle = IDLE.max(patience(cx) * USELESS);
            if self.bodies.get(short).is_some_and(|body| cx.now >= body.progress + idle) {
                self.engage_origin(cx, id.origin, patience(cx) * STALL);
            }
        }
    }
}
