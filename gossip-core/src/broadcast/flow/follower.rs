//! Tracks one member's progress with this node's messages, and decides how long to wait for that member.

use core::time::Duration;

use gossip_collections::backoff;

use super::window::{MAX_MESSAGES, Window};
use crate::identity::NodeId;
use crate::time::Instant;
use crate::wire::flow::Report;

/// A member is left behind after this time without progress, and this many questions. Counting questions keeps a pause of
/// this node from being blamed on the others.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(10);
const MIN_QUESTIONS: u32 = 8;
/// Time for which a member is not awaited again after it has answered without making progress.
const PROBATION: Duration = Duration::from_secs(60);
/// Number of times that the interval between questions doubles, and the interval at which the doubling ends.
const MAX_DOUBLINGS: u32 = 4;
const MAX_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a loss is shown.
const LOSS_SHOWN: Duration = Duration::from_secs(300);
/// Time from which a wait is shown.
const WAIT_SHOWN: Duration = Duration::from_secs(1);

/// A member that does not keep up with this node's messages, from [`Broadcasts::laggards`](crate::broadcast::Broadcasts::laggards).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Laggard {
    /// The member.
    pub id: NodeId,
    /// Approximate number of messages that it has missed, or 0 if it only holds this node up. For a stuck reader, the
    /// messages of other senders count too.
    pub missed: u64,
}

/// A count of missed messages that begins anew after a time without any.
#[derive(Debug, Default)]
pub(crate) struct Missed {
    count: u64,
    shown_until: Instant,
}

impl Missed {
    pub(crate) fn recent(&self, now: Instant) -> u64 {
        if now < self.shown_until { self.count } else { 0 }
    }

    /// Returns whether these are the first messages of a count.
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
    /// The member needs no message up to this number.
    pub(super) received: u64,
    /// Its readers have taken the messages up to this number.
    pub(super) read: u64,
    /// Whether its readers lag by several windows, because many members send.
    pub(super) is_crowded: bool,
    /// The number of messages that its readers had missed by its last report. `None` before the first report.
    pub(super) dropped: Option<u64>,
    /// It changes with each repair, so that older reports do not request the same messages again.
    pub(super) token: u64,
    /// Whether the member has requested messages since it last reached a mark.
    pub(super) is_in_repair: bool,
    pub(super) ask_at: Instant,
    /// Whether an intent for the member is queued.
    pub(super) is_queued: bool,
    questions_since_mark: u32,
    stall: Option<Stall>,
    /// Set while the member is left behind: the time from which an answer makes it awaited again.
    readmit_at: Option<Instant>,
    /// The messages up to this number are accounted for in `missed`.
    counted: u64,
    /// Since when the member holds most of the window.
    pub(super) lags_since: Option<Instant>,
    pub(super) missed: Missed,
}

/// The questions since a member's last progress.
#[derive(Debug)]
struct Stall {
    since: Instant,
    questions: u32,
    answers: u32,
}

impl Follower {
    pub(super) fn new(generation: u64, released: u64) -> Self {
        Self { generation, received: released, read: released, ..Self::default() }
    }

    pub(super) fn is_awaited(&self) -> bool {
        self.readmit_at.is_none()
    }

    /// Whether the member has to be asked. One that was left behind is asked once for each mark.
    pub(super) fn owes_report(&self, window: &Window) -> bool {
        if self.is_awaited() {
            self.read < window.mark || self.is_crowded && !window.is_empty()
        } else {
            self.questions_since_mark == 0
        }
    }

    pub(super) fn on_new_mark(&mut self, now: Instant) {
        self.questions_since_mark = 0;
        self.ask_at = now;
    }

    pub(super) fn on_asked(&mut self, now: Instant, interval: Duration) {
        self.ask_at = now + backoff(interval, self.questions_since_mark, MAX_DOUBLINGS).min(MAX_INTERVAL).max(interval);
        self.questions_since_mark = self.questions_since_mark.saturating_add(1);
        let stall = self.stall.get_or_insert(Stall { since: now, questions: 0, answers: 0 });
        stall.questions = stall.questions.saturating_add(1);
    }

    /// Begins the wait for the member's progress anew.
    pub(super) fn excuse(&mut self) {
        self.stall = None;
    }

    pub(super) fn on_report(&mut self, now: Instant, window: &Window, report: &Report<'_>) {
        if self.readmit_at.take_if(|at| *at <= now).is_some() {
            self.excuse();
        }
        if !self.is_awaited() {
            return;
        }
        let received = report.received.clamp(window.released, window.last());
        // A member that has all messages waits only for its readers, and ends that wait itself.
        if received > self.received || received >= window.mark {
            self.excuse();
        } else if let Some(stall) = &mut self.stall {
            stall.answers = stall.answers.saturating_add(1);
        }
        self.received = self.received.max(received);
        self.read = self.read.max(received.saturating_sub(report.unread));
        self.is_crowded = report.unread > 2 * MAX_MESSAGES;
    }

    /// Leaves the member behind if it is down or makes no progress.
    pub(super) fn review(&mut self, now: Instant, window: &Window, is_live: bool) {
        if !self.is_awaited() {
            return;
        }
        let stall =
            self.stall.as_ref().filter(|it| now >= it.since + PROGRESS_TIMEOUT && it.questions >= MIN_QUESTIONS);
        if !is_live || stall.is_some() {
            let answers_in_vain = stall.is_some_and(|stall| stall.answers > stall.questions / 2);
            self.readmit_at = Some(if answers_in_vain { now + PROBATION } else { now });
            self.lags_since = None;
        } else {
            self.received = self.received.max(window.released);
            self.read = self.read.max(window.released);
        }
    }

    /// Returns the number of further messages that the member can no longer get. The history has dropped those up to
    /// `evicted`.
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
