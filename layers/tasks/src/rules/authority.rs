//! Decides whether an owner may start a task, or presume it lost or expired, given that the cluster may be partitioned.
//!
//! An owner that can reach all [holders](super::holders) of a copy decides alone. Otherwise the task may have a second
//! owner, and only a count of the members can determine which of the two proceeds.
//!
//! In that case the owner is *in doubt* while it is joining or in a minority. A task is *disputed* if its owner is in a
//! minority and may be about to forget the missing members. This is persisted with the task, so a restart does not
//! clear it. It ends when a member is removed, or when the owner can reach more members than that minority had.
//!
//! A *presumed* outcome is one inferred from the owner's view alone: lost or expired.

use core::time::Duration;

use gossip_core::Instant;

use crate::task::Record;

/// How long doubt persists after a minority ends. The origin may be among the last members to return.
const SETTLE_TIME: Duration = Duration::from_secs(5);
/// Time for a member that has just reappeared to send its copies, or for the origin to reappear as well.
const REJOIN_GRACE_PERIOD: Duration = Duration::from_secs(2);
/// How long after startup a member waits for others to confirm records restored from disk.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(600);
/// A failure detected within this time after a process pause may have happened during the pause.
const DETECTION_WINDOW: Duration = Duration::from_secs(60);

/// This member's relationship to a task that it owns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ownership {
    /// Whether the task was submitted on this member, as opposed to taken over.
    pub(crate) is_origin: bool,
    pub(crate) reaches_all_holders: bool,
}

/// This member's view of its cluster.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct View {
    pub(crate) is_joining: bool,
    pub(crate) is_in_minority: bool,
    /// Exactly half of the members is neither a majority nor a minority.
    pub(crate) has_majority: bool,
    pub(crate) hears_all: bool,
    /// Number of reachable members, including this one.
    pub(crate) alive: u16,
    /// If so, more members may soon be suspected, leaving this one in a minority.
    pub(crate) has_suspects: bool,
    /// The time after which the node forgets members that are down.
    pub(crate) forget_after: Duration,
}

#[derive(Debug, Default)]
pub(crate) struct Authority {
    view: View,
    now: Instant,
    started_at: Option<Instant>,
    /// The end of [`SETTLE_TIME`] after the last minority.
    settles_at: Instant,
    /// The end of [`SETTLE_TIME`] after this member last lacked a majority, which it also does in an even split.
    majority_settles_at: Instant,
    /// When a member last joined, returned or was removed.
    membership_changed_at: Instant,
    /// The end of [`SETTLE_TIME`] after a member last joined or returned.
    arrivals_settle_at: Instant,
    /// When this member first reached all the members that it knew before it started.
    reached_all_at: Option<Instant>,
    /// After a process pause, nothing is decided until this time, because another member may have owned the tasks in
    /// the meantime.
    catches_up_until: Instant,
    /// Since when this member has been in a minority without any member being removed.
    isolated_since: Option<Instant>,
    /// The size of the minority in which this member has forgotten the others, or is about to.
    forgets_among: Option<u16>,
    /// Whether this member has been outside a minority since it started.
    has_been_connected: bool,
    /// Whether a member has been removed since startup. The join may be waiting for exactly that member.
    has_seen_removal: bool,
}

impl Authority {
    /// Updates the view. Returns true if the unfinished tasks become disputed.
    pub(crate) fn observe(&mut self, now: Instant, view: View) -> bool {
        self.forgets_among = self.forgets_among.filter(|size| view.alive <= *size);
        let begins_dispute = self.forgets_among.is_none() && self.forgets_others(now, view);
        if begins_dispute {
            self.forgets_among = Some(view.alive);
        }
        self.has_been_connected |= !view.is_in_minority;
        if self.view.is_in_minority || self.forgets_among.is_some() {
            self.settles_at = now + SETTLE_TIME;
        }
        if self.started_at.is_some() && !self.view.has_majority {
            self.majority_settles_at = now + SETTLE_TIME;
        }
        self.isolated_since = view.is_in_minority.then(|| self.isolated_since.unwrap_or(now));
        self.view = view;
        self.now = now;
        self.started_at.get_or_insert(now);
        if view.hears_all && (!view.is_joining || self.has_seen_removal) {
            self.reached_all_at.get_or_insert(now);
        }
        begins_dispute
    }

    /// Returns whether the missing members may be about to be forgotten. That ends a minority even though they may
    /// still be running.
    fn forgets_others(&self, now: Instant, view: View) -> bool {
        // Their absence is measured across restarts, so after a restart they can be forgotten at any moment.
        let timeout = if self.has_been_connected { view.forget_after / 2 } else { SETTLE_TIME };
        let has_rejoined = !view.is_in_minority && self.reaches_more(view);
        !has_rejoined && self.isolated_since.is_some_and(|since| now >= since + timeout)
    }

    /// Returns whether `view` has more reachable members than the current one.
    pub(crate) fn reaches_more(&self, view: View) -> bool {
        view.alive > self.view.alive
    }

    pub(crate) fn may_forget(&self) -> bool {
        self.view.is_in_minority && self.forgets_among.is_none()
    }

    /// Records that tasks are no longer disputed. Their other owners may be among the members that are about to return.
    pub(crate) fn on_dispute_ended(&mut self) {
        self.settles_at = self.now + SETTLE_TIME;
    }

    pub(crate) fn on_resume(&mut self, at: Instant) {
        self.catches_up_until = at + REJOIN_GRACE_PERIOD;
    }

    pub(crate) fn has_just_resumed(&self) -> bool {
        self.catches_up_until != Instant::ZERO && self.now < self.catches_up_until + DETECTION_WINDOW
    }

    /// Records that a member has joined or returned.
    pub(crate) fn on_member_up(&mut self) {
        self.membership_changed_at = self.now;
        self.arrivals_settle_at = self.now + SETTLE_TIME;
    }

    /// Returns whether a member has joined or returned so recently that it may not have sent its copies yet.
    pub(crate) fn has_recent_arrival(&self) -> bool {
        self.now < self.arrivals_settle_at
    }

    /// Records that a member that was down has been removed.
    pub(crate) fn on_member_removed(&mut self) {
        self.has_seen_removal = true;
        self.membership_changed_at = self.now;
        self.isolated_since = None;
        self.forgets_among = None;
    }

    pub(crate) fn is_in_doubt(&self) -> bool {
        self.is_joining() || self.view.is_in_minority || self.now < self.settles_at
    }

    fn is_joining(&self) -> bool {
        self.view.is_joining && !self.has_seen_removal
    }

    /// Returns whether the task has no other owner. A holder that has just returned is first given time to send its
    /// copy.
    fn is_sole_owner(&self, ownership: Ownership, record: &Record) -> bool {
        let is_new = ownership.is_origin && !record.is_unconfirmed && record.submitted >= self.membership_changed_at;
        let is_settled = is_new || self.membership_changed_at + SETTLE_TIME <= self.now;
        ownership.reaches_all_holders && is_settled && !(record.is_unconfirmed && self.is_joining())
    }

    /// Returns whether this member's side of a partition may proceed. In an even split, the origin's side does.
    pub(crate) fn wins_partition(&self, ownership: Ownership, record: &Record) -> bool {
        !self.is_in_doubt() && record.disputed_among == 0 && (self.has_settled_majority() || ownership.is_origin)
    }

    fn has_settled_majority(&self) -> bool {
        self.view.has_majority && self.majority_settles_at <= self.now
    }

    /// Returns whether this member's count allows another owner on its side of a partition to proceed.
    pub(crate) fn approves(&self, is_origin: bool) -> bool {
        let is_settled = self.settles_at.max(self.catches_up_until) <= self.now;
        is_settled && !self.view.is_in_minority && (self.has_settled_majority() || is_origin)
    }

    /// Returns since when this member has observed failures, or `None` if it may be about to detect another, or a
    /// member that has just returned may not have sent its copies yet.
    pub(crate) fn knows_failures_since(&self) -> Option<Instant> {
        let settles_at = self.catches_up_until.max(self.membership_changed_at + SETTLE_TIME);
        self.started_at.filter(|_| !self.view.has_suspects && settles_at <= self.now)
    }

    pub(crate) fn doubts(&self, ownership: Ownership, record: &Record) -> bool {
        (self.is_in_doubt() || record.disputed_among > 0) && !self.is_sole_owner(ownership, record)
    }

    pub(crate) fn may_start(&self, ownership: Ownership, record: &Record) -> bool {
        if self.now < self.catches_up_until {
            return false;
        }
        if self.is_sole_owner(ownership, record) {
            return true;
        }
        if record.records_its_start() {
            // After a full cluster shutdown, only the member that stopped last may know of a start.
            let has_heard_all = self.reached_all_at.is_some_and(|at| at + REJOIN_GRACE_PERIOD <= self.now);
            return self.wins_partition(ownership, record) && (has_heard_all || !self.awaits_confirmation(record));
        }
        // Either the task may run twice, or its permit prevents that. It only waits to learn of a cancellation or the
        // correct time.
        let may_be_outdated = if ownership.is_origin {
            self.awaits_confirmation(record) && !record.extras.delay().is_zero()
        } else {
            self.awaits_confirmation(record) || self.now < self.membership_changed_at + REJOIN_GRACE_PERIOD
        };
        !may_be_outdated || self.wins_partition(ownership, record)
    }

    pub(crate) fn may_presume_outcome(&self, ownership: Ownership, record: &Record) -> bool {
        if self.now < self.catches_up_until {
            return false;
        }
        // The worker may be among the members that are just returning.
        let is_rejoining = self.is_in_doubt() && self.now < self.membership_changed_at + SETTLE_TIME;
        let is_authoritative = ownership.is_origin && !self.awaits_confirmation(record) && !is_rejoining;
        is_authoritative || !self.doubts(ownership, record) && !self.view.has_suspects
    }

    /// Returns whether a failed run counts as an attempt on all members. It always does if no other member can have
    /// repeated the run.
    pub(crate) fn counts_failure(&self, ownership: Ownership, record: &Record) -> bool {
        ownership.is_origin || !self.doubts(ownership, record) || !record.task.is_repeatable()
    }

    fn awaits_confirmation(&self, record: &Record) -> bool {
        record.is_unconfirmed && self.started_at.is_none_or(|at| self.now < at + CONFIRMATION_TIMEOUT)
    }
}
