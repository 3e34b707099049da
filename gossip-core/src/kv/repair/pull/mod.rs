//! Schedules the key-value store's anti-entropy requests: which member to query for missing writes, and when. A request
//! consists of this node's causal context (the set of writes it has seen), in one or more *pages*.
//!
//! At most one request is outstanding. The next one waits until the response is complete or times out. The timeout is
//! based on the measured round-trip time, so a slow or saturated link carries fewer requests. A request that returns
//! nothing new doubles the interval to the next one, and new writes reset the interval (Trickle, RFC 6206).

mod exchange;
mod transfers;

use core::time::Duration;

use gossip_crdt::Dot;

use crate::identity::Identity;
use crate::kv::KvState;
use crate::kv::repair::streamed_response::StreamedResponse;
use crate::kv::repair::timeouts::response_timeout;
use crate::path::round_trip::TIMER_GRANULARITY;
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::time::{Instant, earliest};

/// Maximum number of times that the request interval doubles while requests return nothing new.
pub(in crate::kv) const MAX_DOUBLINGS: u32 = 2;
/// Maximum number of datagrams in a request. Each contains one page of the context.
const MAX_PAGES: u8 = 8;
/// Maximum number of times that the response timeout doubles.
const MAX_TIMEOUT_DOUBLINGS: u32 = 2;
/// Size in bytes above which a context is considered large, because it does not fit in a datagram.
const LARGE_CONTEXT: usize = 1536;
/// Number of members sampled when looking for a closer member to request writes from.
const NEAR_CANDIDATES: usize = 16;

/// The range of writers that one page of the causal context covers. It starts after the writer `after`, and extends at
/// least to the writer `through`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Span {
    pub(in crate::kv) after: Option<Identity>,
    pub(in crate::kv) through: Option<Identity>,
}

impl Span {
    /// Returns the span from `first` to `last`, inclusive.
    pub(in crate::kv) fn of(first: Identity, last: Identity) -> Self {
        let before = first.generation.checked_sub(1).map(|generation| Identity { generation, ..first });
        Self { after: before, through: Some(last) }
    }

    pub(in crate::kv) fn contains(&self, writer: Identity) -> bool {
        self.after.is_none_or(|after| writer > after) && self.through.is_none_or(|through| writer <= through)
    }
}

/// The reason for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    /// Another member's fingerprint differs from this node's.
    Summary,
    /// Another member reported this fingerprint, which differs from this node's. The store was being written
    /// continuously, so writes in flight may explain the difference.
    Steady(u64),
    /// A write from this writer has arrived, but earlier ones are missing.
    Gap(Identity),
    /// The last request carried only part of the causal context and revealed no difference, so the remaining writers
    /// must be checked.
    Page,
    /// The last response indicated that more writes remain, or some of its packets were lost.
    More,
    /// The last response contained many new writes. Other members may have further writes, or may be missing the new
    /// ones.
    Updates,
}

#[derive(Debug)]
struct NextRequest<P> {
    with: P,
    at: Instant,
    reason: Reason,
}

/// An outstanding request.
#[derive(Debug)]
struct OpenRequest<P> {
    with: P,
    /// When the response is considered complete or lost.
    until: Instant,
    is_answered: bool,
    /// Whether the queried member is known to have writes that this node is missing. If this is false, the member may
    /// have nothing to send.
    expects_writes: bool,
    /// Number of ranges in the response that contained new writes.
    new_ranges: u32,
    /// Where the request started in the sorted list of writers: its first page covers the writers after this one.
    after: Option<Identity>,
    /// Number of additional pages of the causal context that the request may send.
    pages: u8,
    expected: Option<Expected>,
}

/// The evidence that the queried member has writes to send. If those writes do not arrive, a packet was lost.
#[derive(Clone, Copy, Debug)]
enum Expected {
    /// The last response indicated that more writes remain, or the member's causal context lists writes that this node
    /// is missing.
    Answer,
    /// Part of the response arrived, but the part before it did not. The missing part ends with this write.
    Part(Dot<Identity>),
}

/// The outstanding request and the next scheduled one.
#[derive(Debug)]
pub(in crate::kv) struct Pull<P> {
    next: Option<NextRequest<P>>,
    open: Option<OpenRequest<P>>,
    /// When the last request was sent.
    last: Instant,
    streamed_response: Option<StreamedResponse>,
    /// Number of consecutive requests that returned nothing new, up to [`MAX_DOUBLINGS`].
    pub(in crate::kv) fruitless_requests: u32,
    /// Number of consecutive requests without a response, up to [`MAX_TIMEOUT_DOUBLINGS`].
    pub(in crate::kv) unanswered_requests: u32,
    /// Maximum number of pages of the causal context in the next request. It doubles after a request that returns new
    /// writes, and resets to 1 after an unanswered one.
    pages: u8,
    /// Where to resume in the sorted list of writers: the next page of the causal context covers the writers after this
    /// one.
    after: Option<Identity>,
    /// Whether the keys under `kv.priority` have been requested, or do not need to be.
    has_requested_priority: bool,
    /// Whether this node is leaving. Its requests are then not rate-limited, because each request carries its causal
    /// context, from which other members learn which of this node's writes they are missing.
    pub(in crate::kv::repair) is_leaving: bool,
    /// When a large broadcast of writes last made progress.
    #[cfg(feature = "broadcast")]
    pub(in crate::kv) bulk_writes_at: Option<Instant>,
    /// Whether the broadcast protocol is still downloading payloads.
    #[cfg(feature = "broadcast")]
    pub(in crate::kv) is_fetching_payloads: bool,
    /// When this node started skipping requests because broadcast was delivering the writes. It eventually sends a
    /// request anyway, in case broadcast has lost some.
    #[cfg(feature = "broadcast")]
    yields_since: Option<Instant>,
}

impl<P: Peer> Pull<P> {
    pub(in crate::kv) fn new(now: Instant) -> Self {
        Self {
            next: None,
            open: None,
            last: now,
            streamed_response: None,
            fruitless_requests: 0,
            unanswered_requests: 0,
            pages: 1,
            after: None,
            has_requested_priority: false,
            is_leaving: false,
            #[cfg(feature = "broadcast")]
            bulk_writes_at: None,
            #[cfg(feature = "broadcast")]
            is_fetching_payloads: false,
            #[cfg(feature = "broadcast")]
            yields_since: None,
        }
    }

    pub(in crate::kv) fn poll_timeout(&self) -> Option<Instant> {
        let expected = self.open.as_ref().filter(|open| open.expected.is_some());
        earliest([self.next.as_ref().map(|next| next.at), expected.map(|open| open.until)])
    }

    /// Whether the outstanding request is to the member `with`, and was sent at `since` or later.
    pub(in crate::kv) fn has_asked_since(&self, with: &P, since: Instant) -> bool {
        self.last >= since && self.open.as_ref().is_some_and(|open| open.with == *with)
    }

    /// Whether a response may have been in flight at the time `at`.
    pub(in crate::kv) fn was_waiting_at(&self, at: Instant) -> bool {
        self.streamed_response.is_some() || self.open.as_ref().is_some_and(|open| open.until > at)
    }

    /// Whether the last few requests returned nothing new.
    pub(in crate::kv) fn is_fruitless(&self) -> bool {
        self.fruitless_requests == MAX_DOUBLINGS
    }

    /// Cancels requests to departed members. Cancelling the outstanding request also cancels the next one, because the
    /// next request may have been deferred until the outstanding one times out.
    pub(in crate::kv) fn cancel_departed(&mut self, is_gone: &dyn Fn(&P) -> bool) {
        let was_open = self.open.take_if(|open| is_gone(&open.with)).is_some();
        self.next.take_if(|next| was_open || is_gone(&next.with));
    }

    /// Returns the minimum interval between requests triggered by differing fingerprints.
    fn pace(&self, cx: &Cx<'_, P>) -> Duration {
        if self.is_leaving { Duration::ZERO } else { cx.config.kv.sync_interval }
    }

    /// Completes the outstanding request and updates the backoff. Returns whether the request returned new writes.
    fn close(&mut self) -> bool {
        let Some(open) = self.open.take() else { return false };
        self.unanswered_requests =
            if open.is_answered { 0 } else { (self.unanswered_requests + 1).min(MAX_TIMEOUT_DOUBLINGS) };
        self.pages = if open.is_answered { self.pages } else { 1 };
        if open.new_ranges > 0 {
            self.fruitless_requests = 0;
            self.pages = (self.pages * 2).min(MAX_PAGES);
        } else if self.after.is_none() {
            self.fruitless_requests = (self.fruitless_requests + 1).min(MAX_DOUBLINGS);
        }
        open.new_ranges > 0
    }
}

impl<P: Peer> KvState<P> {
    /// Stops pacing requests, so that this node can hand off its writes before it leaves.
    pub(crate) fn leave(&mut self) {
        self.pull.is_leaving = true;
        self.pull.next = None;
    }

    /// Schedules a request to the member `with`, to be sent as soon as no other request is outstanding. Does nothing if
    /// the next scheduled request continues a transfer that is already in progress.
    pub(in crate::kv) fn pull_immediately(&mut self, now: Instant, with: &P) {
        if self
            .pull
            .next
            .as_ref()
            .is_none_or(|next| matches!(next.reason, Reason::Summary | Reason::Steady(_) | Reason::Gap(_)))
        {
            self.pull.next = Some(NextRequest { with: with.clone(), at: now, reason: Reason::Updates });
        }
    }

    /// Whether requests are rate-limited because the store is being written continuously. Requests are then expensive,
    /// and most differences are merely writes in flight.
    pub(in crate::kv::repair) fn is_pull_paced(&self, now: Instant) -> bool {
        self.steady_writes.is_active(now)
            && self.context.size() > LARGE_CONTEXT
            && !self.pull.is_leaving
            && !self.is_joining
            && !self.resumption.is_fetching()
    }

    pub(in crate::kv::repair) fn is_pull_paused(&self, now: Instant) -> bool {
        self.is_pull_paced(now) && self.steady_writes.is_paused(now)
    }

    /// Schedules a request because the fingerprint in a probe differs.
    pub(in crate::kv) fn on_differing_probe(&mut self, cx: &mut Cx<'_, P>, with: &P, fingerprint: u64) {
        if !self.is_pull_paced(cx.now) {
            self.on_fingerprint_mismatch(cx, with);
        } else if self.pull.next.is_none()
            && !self.is_pull_paused(cx.now)
            && !self.stability.had_fingerprint(fingerprint)
        {
            let at = cx.now + self.pull.pace(cx) + response_timeout(cx, with);
            self.pull.next = Some(NextRequest { with: with.clone(), at, reason: Reason::Steady(fingerprint) });
        }
    }

    /// Schedules a request because a member's fingerprint differs. The missing writes are usually in flight, so the
    /// request is delayed briefly. The delay is random, so that the two members do not query each other simultaneously.
    pub(in crate::kv) fn on_fingerprint_mismatch(&mut self, cx: &mut Cx<'_, P>, with: &P) {
        match &mut self.pull.next {
            Some(NextRequest { reason: reason @ (Reason::Gap(_) | Reason::Page | Reason::Steady(_)), .. }) => {
                *reason = Reason::Summary;
            }
            Some(_) => (),
            None => self.pull_later(cx, with, Reason::Summary),
        }
    }

    /// Requests the keys under `kv.priority` from the first live member that this node hears from. This is unnecessary
    /// if the node has already seen any writes.
    pub(in crate::kv) fn request_priority_keys(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) {
        if self.pull.has_requested_priority || !cx.config.kv.enabled {
            return;
        }
        let row = cx.table.find(from.sender.id).filter(|row| cx.table.is_live_at(*row, from.addr));
        if self.context.writers() > 0 || row.is_some() {
            self.pull.has_requested_priority = true;
        }
        if self.context.writers() == 0 && row.is_some() {
            self.send_priority_request(cx, from);
        }
    }

    /// Schedules a request because a pushed write reveals that earlier writes are missing. The earlier writes are
    /// usually still in flight, but if they were lost, the request recovers them without waiting for the next probe.
    pub(in crate::kv) fn on_missing_writes(&mut self, cx: &mut Cx<'_, P>, with: &P, writer: Identity) {
        if self.pull.next.as_ref().is_none_or(|next| matches!(next.reason, Reason::Steady(_))) {
            self.pull_later(cx, with, Reason::Gap(writer));
        }
    }

    fn pull_later(&mut self, cx: &mut Cx<'_, P>, with: &P, reason: Reason) {
        let jitter = cx.rng.below(self.pull.pace(cx).as_micros() as usize / 2 + 1);
        let at = cx.now + Duration::from_micros(jitter as u64);
        self.pull.next = Some(NextRequest { with: with.clone(), at, reason });
    }

    pub(in crate::kv) fn pull_if_due(&mut self, cx: &mut Cx<'_, P>) {
        self.detect_pause(cx);
        self.repeat_if_lost(cx.now);
        let Some(NextRequest { with, reason, .. }) = self.pull.next.take_if(|next| next.at <= cx.now) else {
            return;
        };
        let later = |at| Some(NextRequest { with: with.clone(), at, reason });
        if let Some(open) = self.pull.open.as_ref().filter(|open| open.until > cx.now) {
            self.pull.next = later(open.until);
            return;
        }
        let had_updates = self.pull.close();
        let pace = self.pull.pace(cx);
        let wait = match reason {
            Reason::Steady(fingerprint) if self.stability.had_fingerprint(fingerprint) => return,
            Reason::Updates if self.is_pull_paused(cx.now) => return,
            Reason::Summary | Reason::Steady(_) => pace * (1 << self.pull.fruitless_requests),
            Reason::Gap(writer) if self.context.has_gap(writer) => pace,
            Reason::Page if !had_updates => Duration::ZERO,
            Reason::More | Reason::Updates => Duration::ZERO,
            Reason::Gap(_) | Reason::Page => return,
        };
        if self.pull.last + wait > cx.now {
            self.pull.next = later(self.pull.last + wait);
            return;
        }
        if self.are_writes_arriving(cx, &with) {
            return;
        }
        cx.stats.kv_syncs += 1;
        let span = match reason {
            Reason::Gap(writer) if self.is_pull_paced(cx.now) => Span::of(writer, writer),
            Reason::Gap(writer) => {
                self.pull.after = None;
                Span { through: None, ..Span::of(writer, writer) }
            }
            _ => Span { after: self.pull.after.take(), through: None },
        };
        if let Some(near) = (reason == Reason::More).then(|| nearer_member(cx, &with)).flatten() {
            // Query the nearby member first, and schedule a request to the distant one in case the nearby member has
            // nothing to send.
            self.pull.after = span.after;
            self.pull.next = Some(NextRequest { with, at: cx.now, reason: Reason::Updates });
            return self.ask(cx, near, span, false, None);
        }
        self.ask(cx, with, span, false, (reason == Reason::More).then_some(Expected::Answer));
    }
}

/// Samples a few random members, and returns one that is much closer than the member `than`, if there is one.
fn nearer_member<P: Peer>(cx: &mut Cx<'_, P>, than: &P) -> Option<P> {
    let table = &*cx.table;
    let far = table.find_addr(than)?;
    let distance = |row| {
        #[cfg(feature = "broadcast")]
        if table.is_in_remote_zone(far) && !table.is_in_remote_zone(row) {
            return Duration::ZERO;
        }
        table.round_trip(row) * 4 + TIMER_GRANULARITY
    };
    let near = table.sample(cx.rng, NEAR_CANDIDATES, |_| true).into_iter().min_by_key(|row| distance(*row))?;
    (distance(near) < table.round_trip(far)).then(|| table.row(near).addr.clone())
}
