//! The decided time, measured by this member's clock.

use std::time::Duration;

use gossip_core::Instant;

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::context::Id;

/// Maximum number of proposals whose time is noted.
const MAX_SEEN: usize = 64;
/// Time by which the decided time may be ahead of a member's own clock, for values of members that may lie.
pub(crate) const MAX_CLOCK_LEAD: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// Whether the times below were read from this generation's clock. [`Committee::open`] is not told the time.
    is_started: bool,
    decided_at: Instant,
    /// When the decided time had its present value. It is the time of the last proposal, as far as this member knows.
    proposed_at: Instant,
    /// When this member first saw the proposals for the decision in flight.
    seen: Vec<(Id, Instant)>,
    /// A moment, and the decided time then. The decided time may not run faster than this member's clock.
    anchor: (Instant, u64),
}

impl Clock {
    /// Notes the decided time of a state that this member did not see decided.
    pub(crate) fn reset(&mut self, now: Instant, decided: u64) {
        self.decided_at = now;
        self.proposed_at = now;
        self.anchor = (now, decided);
    }

    /// When this member applied the last decision.
    pub(crate) fn decided_at(&self) -> Instant {
        self.decided_at
    }

    /// Milliseconds since the proposal of the last decision that this member knows.
    pub(crate) fn elapsed(&self, now: Instant) -> u64 {
        now.since(self.proposed_at).as_millis() as u64
    }

    /// The moment at which the decided time has advanced by this many milliseconds.
    pub(crate) fn after(&self, millis: u64) -> Instant {
        self.proposed_at + Duration::from_millis(millis)
    }

    /// The latest decided time that this member agrees to.
    pub(crate) fn latest(&self, now: Instant) -> u64 {
        let (since, decided) = self.anchor;
        decided.saturating_add((now.since(since) + MAX_CLOCK_LEAD).as_millis() as u64)
    }

    /// Notes when a value was proposed.
    pub(crate) fn on_proposal_seen(&mut self, now: Instant, id: Id) {
        if self.seen.len() < MAX_SEEN && self.seen.iter().all(|(other, _)| *other != id) {
            self.seen.push((id, now));
        }
    }

    pub(crate) fn forget_proposals(&mut self) {
        self.seen.clear();
    }

    /// Notes that a value is decided, and the decided time after it.
    pub(crate) fn advance(&mut self, now: Instant, value: Id, decided: u64) {
        let seen_at = self.seen.drain(..).find(|(id, _)| *id == value).map(|(_, at)| at);
        self.decided_at = now;
        self.proposed_at = seen_at.unwrap_or(now);
        if decided > self.latest(self.proposed_at) {
            // Enough others agreed, so this member began to measure too late.
            self.anchor = (self.proposed_at, decided);
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Measures decided time from the first call of this generation. A clock may begin anywhere, and the time since the
    /// last decision of the log is unknown. Counting none of it can only make a lease longer.
    pub(crate) fn start_clock(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.clock.is_started, true) {
            self.clock.reset(now, self.moment().clock);
            self.resume_restore(now);
        }
    }
}
