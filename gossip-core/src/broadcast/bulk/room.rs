//! Flow control. The origin keeps a payload until no member has asked for it, or for an earlier one, for ten seconds. It
//! refuses new messages instead of dropping it. Other members only cache payloads. A receiver without room keeps the
//! manifest, reminds the origin, and fetches the payload later.

use alloc::vec::Vec;
use core::ops::Bound;
use core::time::Duration;

use super::backlog::Deferred;
use super::body::Body;
use super::{Bulk, Intent, STALL, USELESS};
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

/// Returns the typical wait for an answer, but no less than a busy machine needs.
fn patience<P: Peer>(cx: &Cx<'_, P>) -> Duration {
    cx.table.typical_patience().max(Duration::from_millis(100))
}

impl<P: Peer> Bulk<P> {
    /// Makes room for an own payload. If there is none, returns when to try again.
    pub(in crate::broadcast) fn make_own_room(&mut self, cx: &mut Cx<'_, P>, len: usize) -> Result<(), Duration> {
        let max = cx.config.broadcast.bulk_bytes;
        while !self.bodies.has_own_room(max) {
            let oldest = self.bodies.idle_own(cx.now, IDLE).ok_or(IDLE)?;
            self.forget(oldest);
        }
        if !self.evict(cx, len) {
            self.review_stalled(cx, true);
        }
        let retry_after = if self.bodies.has_only_own() { IDLE } else { patience(cx) * CACHED_IDLE_WAITS };
        if self.bodies.has_room(len, max) { Ok(()) } else { Err(retry_after) }
    }

    /// Makes room for a payload of another member. One always fits beside own ones, or two senders with full stores
    /// would wait for each other.
    pub(super) fn make_room(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        self.evict(cx, len) || self.bodies.has_only_own()
    }

    /// Drops unused payloads until one of this length fits. Returns whether it does.
    fn evict(&mut self, cx: &Cx<'_, P>, len: usize) -> bool {
        while !self.bodies.has_room(len, cx.config.broadcast.bulk_bytes) {
            let cached = self.bodies.idle_cached(cx.now, patience(cx) * CACHED_IDLE_WAITS);
            let Some(unused) = cached.or_else(|| self.bodies.idle_own(cx.now, IDLE)) else { return false };
            self.forget(unused);
        }
        true
    }

    /// Puts a payload into the backlog. `stale` ones come after all others.
    pub(super) fn defer(&mut self, cx: &mut Cx<'_, P>, deferred: Deferred, stale: bool) {
        let id = deferred.head.id;
        if !self.backlog.push(deferred, stale) {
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
        while let Some((short, len)) = self.backlog.first().map(|first| (first.short, first.manifest.len as usize)) {
            if self.bodies.fetching() >= MAX_FETCHING || !self.make_room(cx, len) {
                break;
            }
            let Some(Deferred { head, manifest, progress, .. }) = self.backlog.remove(short) else { break };
            // The caches of other members may have dropped it by now.
            if last.replace(head.id.origin) != Some(head.id.origin) {
                self.engage_origin(cx, head.id.origin, patience(cx) * STALL);
            }
            let mut body = Body::wanted(cx.now, head, manifest);
            body.progress = progress;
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
            let Some(Body { head, manifest, progress, .. }) = self.forget(short) else { continue };
            if gone {
                self.lose(cx, head.id);
            } else {
                self.defer(cx, Deferred { short, head, manifest, progress }, true);
            }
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

    /// Handles a reminder. Returns whether the payload is here.
    pub(super) fn keep(&mut self, cx: &Cx<'_, P>, short: ShortId) -> bool {
        self.bodies.get_mut(short).filter(|body| body.is_whole()).map(|body| body.touched = cx.now).is_some()
    }
}
