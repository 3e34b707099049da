//! Maps the committee's logical clock to the local one.
//!
//! *Decided time* is the clock that leases use. Each decision advances it by the time that its proposer measured.

use std::time::Duration;

use gossip_core::Instant;

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::context::Id;

/// Maximum number of proposals whose arrival time is recorded.
const MAX_SEEN: usize = 64;
/// In Byzantine mode, how far a proposal may move decided time ahead of the local clock.
pub(crate) const MAX_CLOCK_LEAD: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct Clock {
    /// Whether the times below come from this generation's clock. [`Committee::open`] does not receive the time.
    is_started: bool,
    decided_at: Instant,
    /// The local time that corresponds to the current decided time: when the last decided batch was proposed, as far as
    /// this member knows.
    proposed_at: Instant,
    /// When this member first saw each proposal for the current height.
    seen: Vec<(Id, Instant)>,
    /// A local time and the corresponding decided time. Decided time must not run faster than the local clock.
    anchor: (Instant, u64),
}

impl Clock {
    /// Resets the clock to the decided time of a state that was loaded rather than decided here.
    pub(crate) fn reset(&mut self, now: Instant, decided: u64) {
        self.decided_at = now;
        self.proposed_at = now;
        self.anchor = (now, decided);
    }

    /// When this member applied the last decision.
    pub(crate) fn decided_at(&self) -> Instant {
        self.decided_at
    }

    /// Returns the milliseconds since the last known decision was proposed.
    pub(crate) fn elapsed(&self, now: Instant) -> u64 {
        now.since(self.proposed_at).as_millis() as u64
    }

    /// Returns the local time at which decided time will have advanced by `millis`.
    pub(crate) fn after(&self, millis: u64) -> Instant {
        self.proposed_at + Duration::from_millis(millis)
    }

    /// Returns the highest decided time that this member accepts in a proposal.
    pub(crate) fn latest(&self, now: Instant) -> u64 {
        let (since, decided) = self.anchor;
        decided.saturating_add((now.since(since) + MAX_CLOCK_LEAD).as_millis() as u64)
    }

    /// Records when a value was proposed.
    pub(crate) fn on_proposal_seen(&mut self, now: Instant, id: Id) {
        if self.seen.len() < MAX_SEEN && self.seen.iter().all(|(other, _)| *other != id) {
            self.seen.push((id, now));
        }
    }

    pub(crate) fn forget_proposals(&mut self) {
        self.seen.clear();
    }

    /// Records that a value was decided, and the resulting decided time.
    pub(crate) fn advance(&mut self, now: Instant, value: Id, decided: u64) {
        let seen_at = self.seen.drain(..).find(|(id, _)| *id == value).map(|(_, at)| at);
        self.decided_at = now;
        self.proposed_at = seen_at.unwrap_or(now);
        if decided > self.latest(self.proposed_at) {
            // A quorum accepted this time, so the local anchor was set too late.
            self.anchor = (self.proposed_at, decided);
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Starts measuring decided time on the first call in this generation.
    ///
    /// The local clock has an arbitrary origin, so the time since the last logged decision is unknown. Counting it as
    /// zero is safe, because that can only lengthen a lease.
    pub(crate) fn start_clock(&mut self, now: Instant) {
        if !std::mem::replace(&mut self.clock.is_started, true) {
            self.clock.reset(now, self.moment().clock);
            self.resume_restore(now);
            self.resume_rivals(now);
        }
    }
}
