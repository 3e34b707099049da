//! Notifies the origin once all members have a large payload, so that the origin can evict the payload.
//!
//! Confirmations retrace the manifest's path. A member confirms upstream once it has the payload and all its downstream
//! neighbours have confirmed (the echo algorithm: Chang, IEEE TSE 1982). If a link fails or a member runs an older
//! version, the result is *doubtful*: some members may lack the payload. The origin then retains it until requests for
//! it have stopped for a while.

use alloc::vec::Vec;
use core::time::Duration;

use super::Bulk;
use super::body::Body;
use super::capacity::{IDLE, base_timeout};
use super::short_map::ShortMap;
use crate::broadcast::overlay::slots::{LinkSlot, Slots};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::random::MapHasher;
use crate::time::{Instant, earliest};
use crate::wire::broadcast::ShortId;
use crate::wire::streamed::Status;

/// Maximum number of payloads with pending confirmations.
const MAX_PENDING: usize = 1 << 16;
/// How long to wait for a confirmation. Waiting longer is unnecessary, because by then a neighbour that has the
/// manifest but still needs the payload sends its own reminders to the origin.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before querying a neighbour for a missing confirmation, in multiples of [`base_timeout`].
const QUERY_TIMEOUTS: u32 = 4;
/// How long a neighbour is still expected to confirm payloads after its link leaves the tree. While the neighbour
/// switches parents, it might not receive a manifest from either the old parent or the new one.
const FORMER_BRANCH: Duration = Duration::from_millis(500);

#[derive(Debug)]
struct PendingConfirmation {
    /// The neighbour that pushed the manifest. The confirmation sent to that neighbour covers this node's entire
    /// subtree.
    upstream: Option<LinkSlot>,
    /// Other neighbours that are waiting for a confirmation. The confirmations sent to them cover only this node.
    requesters: Slots,
    /// Neighbours that have not confirmed yet.
    unconfirmed: Slots,
    is_doubtful: bool,
    since: Instant,
    ask_at: Instant,
}

#[derive(Debug)]
pub(super) struct Confirmations {
    /// The confirmation state of each payload. If this node reports upstream that some members may lack the payload (a
    /// *doubtful* result), the entry is kept so that the report can be retransmitted.
    pending: ShortMap<PendingConfirmation>,
    /// Payloads whose confirmation state has changed, so that a confirmation may now be due.
    pub(super) changed: Vec<ShortId>,
}

impl Confirmations {
    pub(super) fn new(hasher: &MapHasher) -> Self {
        Self { pending: ShortMap::new(hasher), changed: Vec::new() }
    }

    /// Whether a neighbour has yet to confirm a payload.
    pub(super) fn is_awaited(&self, short: ShortId) -> bool {
        self.pending.get(short).is_some_and(|pending| pending.unconfirmed != Slots::default())
    }

    pub(super) fn remove(&mut self, short: ShortId) {
        self.pending.remove(short);
    }

    pub(super) fn forget_link(&mut self, slot: LinkSlot) {
        let refers_to_link = |pending: &PendingConfirmation| {
            pending.upstream == Some(slot) || pending.requesters.union(pending.unconfirmed).contains(slot)
        };
        for short in self.pending.keys_where(refers_to_link) {
            let Some(pending) = self.pending.get_mut(short) else { continue };
            pending.upstream.take_if(|upstream| *upstream == slot);
            pending.requesters.remove(slot);
            if pending.unconfirmed.contains(slot) {
                pending.unconfirmed.remove(slot);
                pending.is_doubtful = true;
                self.changed.push(short);
            }
        }
    }
}

impl<P: Peer> Bulk<P> {
    /// Starts collecting confirmations for a new manifest. `branches` are this node's tree links.
    pub(in crate::broadcast) fn collect(
        &mut self,
        cx: &Cx<'_, P>,
        short: ShortId,
        upstream: Option<LinkSlot>,
        branches: Slots,
    ) {
        if self.confirmations.pending.len() >= cx.budget.cap(MAX_PENDING) {
            return;
        }
        let mut unconfirmed = Slots::default();
        for slot in self.neighbours.all().iter() {
            let Some(neighbour) = self.neighbours.get_mut(slot) else { continue };
            if branches.contains(slot) {
                neighbour.was_branch = Some(cx.now);
            } else if Some(slot) != upstream && neighbour.was_branch.is_some_and(|at| cx.now < at + FORMER_BRANCH) {
                unconfirmed.insert(slot);
            }
        }
        let (ask_at, is_doubtful) = (cx.now + base_timeout(cx) * QUERY_TIMEOUTS, branches == Slots::default());
        let pending = PendingConfirmation {
            upstream,
            requesters: Slots::default(),
            unconfirmed,
            is_doubtful,
            since: cx.now,
            ask_at,
        };
        self.confirmations.pending.insert(short, pending);
        self.confirmations.changed.push(short);
        self.neighbours.review_by(ask_at);
    }

    /// Records that a manifest was pushed to a neighbour, which must now confirm the payload.
    pub(in crate::broadcast) fn await_confirmation(&mut self, short: ShortId, slot: LinkSlot) {
        let Some(pending) = self.confirmations.pending.get_mut(short).filter(|pending| pending.upstream != Some(slot))
        else {
            return;
        };
        match self.neighbours.get(slot) {
            Some(_) => pending.unconfirmed.insert(slot),
            None => pending.is_doubtful = true,
        }
    }

    pub(super) fn handle_confirmation(&mut self, slot: LinkSlot, short: ShortId, is_doubtful: bool) {
        if let Some(pending) =
            self.confirmations.pending.get_mut(short).filter(|pending| pending.unconfirmed.contains(slot))
        {
            pending.unconfirmed.remove(slot);
            pending.is_doubtful |= is_doubtful;
            self.confirmations.changed.push(short);
        }
    }

    /// Handles a neighbour's request to confirm a payload whose manifest this node has received. If the payload is
    /// still missing, the response is deferred until it arrives.
    pub(in crate::broadcast) fn handle_confirmation_query(&mut self, now: Instant, slot: LinkSlot, short: ShortId) {
        if let Some(pending) = self.confirmations.pending.get_mut(short) {
            if pending.upstream != Some(slot) {
                pending.requesters.insert(slot);
            }
            self.confirmations.changed.push(short);
        } else if !self.is_missing(short) {
            self.neighbours.queue_status(now, slot, Status::Confirmed, short);
        }
    }

    /// Returns the number of parts in a payload, or `None` if it is not stored.
    pub(in crate::broadcast) fn parts(&self, short: ShortId) -> Option<u32> {
        self.bodies.get(short).map(|body| body.parts())
    }

    pub(in crate::broadcast) fn is_confirmed(&self, short: ShortId) -> bool {
        self.bodies.get(short).is_some_and(|body| body.is_confirmed)
    }

    /// Whether a member may still need a payload from this node.
    pub(in crate::broadcast) fn is_in_demand(&self, now: Instant, short: ShortId) -> bool {
        let is_open = |body: &Body| !body.is_confirmed || self.confirmers.is_unconfirmed(body.rank, short);
        self.confirmations.is_awaited(short)
            || self.bodies.get(short).is_some_and(|body| is_open(body) && now < body.touched + IDLE)
    }

    pub(super) fn is_missing(&self, short: ShortId) -> bool {
        self.bodies.get(short).map_or_else(|| self.backlog.contains(short), |body| !body.is_complete())
    }

    /// Sends the confirmations that have become due. The caller must first add newly announced payloads to the store or
    /// the backlog. A payload that is in neither would be confirmed without having been downloaded.
    pub(super) fn confirm(&mut self, now: Instant) {
        while let Some(short) = self.confirmations.changed.pop() {
            let is_missing = self.is_missing(short);
            let Some(pending) = self.confirmations.pending.get_mut(short).filter(|_| !is_missing) else { continue };
            for requester in core::mem::take(&mut pending.requesters).iter() {
                self.neighbours.queue_status(now, requester, Status::Confirmed, short);
            }
            if pending.unconfirmed != Slots::default() {
                continue;
            }
            let status = if pending.is_doubtful { Status::Doubtful } else { Status::Confirmed };
            pending
                .upstream
                .into_iter()
                .for_each(|upstream| self.neighbours.queue_status(now, upstream, status, short));
            if pending.is_doubtful {
                pending.ask_at = pending.since + TIMEOUT;
            } else {
                self.confirmations.remove(short);
                self.bodies.confirm(now, short);
            }
        }
    }

    /// Queries neighbours for overdue confirmations and discards expired entries. Returns the next deadline.
    pub(super) fn review_confirmations(&mut self, cx: &Cx<'_, P>) -> Option<Instant> {
        let mut next = None;
        let due = self.confirmations.pending.keys_where(|pending| {
            let is_due = pending.ask_at <= cx.now || cx.now >= pending.since + TIMEOUT;
            next = earliest([next, (!is_due).then_some(pending.ask_at)]);
            is_due
        });

        for short in due {
            let Some(pending) = self.confirmations.pending.get_mut(short) else { continue };
            if cx.now >= pending.since + TIMEOUT {
                self.confirmations.remove(short);
                continue;
            }
            for slot in pending.unconfirmed.iter() {
                self.neighbours.queue_status(cx.now, slot, Status::Question, short);
            }
            pending.ask_at = (cx.now + cx.now.since(pending.since) / 2).min(pending.since + TIMEOUT);
            next = earliest([next, Some(pending.ask_at)]);
        }
        self.confirmations.pending.release_if_empty();
        next
    }
}
