//! Tracks one member's progress with this node's messages, and decides how long to wait for that member.

use core::time::Duration;

use gossip_collections::backoff;

use super::window::{MAX_MESSAGES, Window};
use crate::identity::NodeId;
use crate::time::Instant;
use crate::wire::flow::Report;

/// The publisher stops waiting for a member that has made no progress for this long.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
/// Minimum number of queries that the publisher must send to a stalled member before `PROGRESS_TIMEOUT` applies. This
/// ensures that a pause of the publisher's own process is not mistaken for a stall of the member.
const MIN_QUERIES: u32 = 8;
/// How long a member stays excluded from flow control if it kept responding but made no progress.
const PROBATION: Duration = Duration::from_secs(60);
/// Maximum backoff exponent for the query interval.
const MAX_DOUBLINGS: u32 = 4;
/// Backoff does not extend the query interval beyond this duration.
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// How long after the most recent loss the count of missed messages is still reported.
const LOSS_SHOWN: Duration = Duration::from_secs(300);
/// How long a member must keep the flow control window from advancing before it is reported as a laggard.
const WAIT_SHOWN: Duration = Duration::from_secs(1);

/// A member that does not keep up with this node's messages, from
/// [`Broadcasts::laggards`](crate::broadcast::Broadcasts::laggards).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Laggard {
    /// The member.
    pub id: NodeId,
    /// Approximate number of messages that the member has missed, or 0 if it is only slowing this node down. If a
    /// subscriber on that member has stalled, the count includes messages from other publishers.
    pub missed: u64,
}

/// A count of missed messages that resets after a period without losses.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    count: u64,
    shown_until: Instant,
}

impl Missed {
    pub(crate) fn recent(&self, now: Instant) -> u64 {
        if now < self.shown_until { self.count } else { 0 }
    }

    /// Adds to the count. Returns whether this is the first loss since the count was last reset.
    pub(super) fn add(&mut self, now: Instant, count: u64) -> bool {
        if count == 0 {
            return false;
        }
        let before = self.recent(now);
        *self = Self { count: before.saturating_add(count), shown_until: now + LOSS_SHOWN };
        before == 0
    }
}

#[derive(Debug, Default)]
pub(super) struct Follower {
    pub(super) generation: u64,
    /// The member no longer needs any message up to this sequence number.
    pub(super) received: u64,
    /// The member's subscribers have consumed all messages up to this sequence number.
    pub(super) read: u64,
    /// Whether the member's subscribers are behind by several flow control windows, because many members are
    /// publishing.
    pub(super) is_overloaded: bool,
    /// Total messages missed by the member's subscribers as of its last report, or `None` before the first report.
    pub(super) dropped: Option<u64>,
    /// The token that the member's next progress report must echo. It is incremented for each retransmission of missing
    /// messages, so that stale reports cannot request the same messages again.
    pub(super) token: u64,
    /// Whether the member has requested missing messages since it last caught up with a flow control checkpoint.
    pub(super) is_in_repair: bool,
    pub(super) ask_at: Instant,
    /// Whether a packet to the member (a query or a repair) is already queued.
    pub(super) is_queued: bool,
    queries_since_mark: u32,
    stall: Option<Stall>,
    /// The earliest time at which a progress report can readmit the member to flow control. Set only if the publisher
    /// has stopped waiting for the member.
    readmit_at: Option<Instant>,
    /// The sequence number up to which losses have already been added to `missed`.
    counted: u64,
    /// When the member started lagging, meaning that its unread messages fill most of the window.
    pub(super) lags_since: Option<Instant>,
    pub(super) missed: Missed,
}

/// Counts queries and responses since a member last made progress.
#[derive(Debug)]
struct Stall {
    since: Instant,
    queries: u32,
    answers: u32,
}

impl Follower {
    pub(super) fn new(generation: u64, released: u64) -> Self {
        Self { generation, received: released, read: released, ..Self::default() }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.readmit_at.is_none()
    }

    /// Whether to ask the member for its progress. If the publisher has stopped waiting for the member, it asks only
    /// once per flow control checkpoint.
    pub(super) fn needs_query(&self, window: &Window) -> bool {
        if self.is_awaited() {
            self.read < window.mark || self.is_overloaded && !window.is_empty()
        } else {
            self.queries_since_mark == 0
        }
    }

    pub(super) fn on_new_mark(&mut self, now: Instant) {
        self.queries_since_mark = 0;
        self.ask_at = now;
    }

    pub(super) fn on_asked(&mut self, now: Instant, interval: Duration) {
        self.ask_at = now + backoff(interval, self.queries_since_mark, MAX_DOUBLINGS).min(MAX_INTERVAL).max(interval);
        self.queries_since_mark = self.queries_since_mark.saturating_add(1);
        let stall = self.stall.get_or_insert(Stall { since: now, queries: 0, answers: 0 });
        stall.queries = stall.queries.saturating_add(1);
    }

    /// Restarts the progress timeout.
    pub(super) fn reset_stall_timer(&mut self) {
        self.stall = None;
    }

    pub(super) fn on_report(&mut self, now: Instant, window: &Window, report: &Report<'_>) {
        if self.readmit_at.take_if(|at| *at <= now).is_some() {
            self.reset_stall_timer();
        }
        if !self.is_awaited() {
            return;
        }
        let received = report.received.clamp(window.released, window.last());
        // A member that has received every message up to the checkpoint (`mark`) is not stalled. It is only waiting for
        // its local subscribers, and applies its own timeout to them.
        if received > self.received || received >= window.mark {
            self.reset_stall_timer();
        } else if let Some(stall) = &mut self.stall {
            stall.answers = stall.answers.saturating_add(1);
        }
        self.received = self.received.max(received);
        self.read = self.read.max(received.saturating_sub(report.unread));
        self.is_overloaded = report.unread > 2 * MAX_MESSAGES;
    }

    /// Stops waiting for the member if it is down or has stalled.
    pub(super) fn review(&mut self, now: Instant, window: &Window, is_live: bool) {
        if !self.is_awaited() {
            return;
        }
        let stall = self.stall.as_ref().filter(|it| now >= it.since + PROGRESS_TIMEOUT && it.queries >= MIN_QUERIES);
        if !is_live || stall.is_some() {
            let responds_without_progress = stall.is_some_and(|stall| stall.answers > stall.queries / 2);
            self.readmit_at = Some(if responds_without_progress { now + PROBATION } else { now });
            self.lags_since = None;
        } else {
            self.received = self.received.max(window.released);
            self.read = self.read.max(window.released);
        }
    }

    /// Returns how many messages have become unrecoverable for the member since the last call. `evicted` is the last
    /// sequence number evicted from the history.
    pub(super) fn take_missed(&mut self, released: u64, evicted: u64) -> u64 {
        if self.is_awaited() {
            return 0;
        }
        let gone = released.min(evicted);
        let missed = gone.saturating_sub(self.counted.max(self.received));
        self.counted = gone;
        missed
    }

    pub(super) fn as_laggard(&self, now: Instant, id: NodeId) -> Option<Laggard> {
        let missed = self.missed.recent(now);
        (missed > 0 || self.lags_since.is_some_and(|since| now >= since + WAIT_SHOWN)).then_some(Laggard { id, missed })
    }
}
