//! Merges two replicas' records of a task. The result does not depend on the order of merging.

use alloc::sync::Arc;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::Instant;

use crate::task::{Moment, Outcome, Record, State};

/// Ages that differ by less than this count as equal, because a copy's age excludes its time in transit.
const AGE_TOLERANCE: Duration = Duration::from_secs(10);

impl Record {
    /// Ranks the task's outcome. In a conflict, the highest rank wins. Returns `None` if the task has not ended.
    ///
    /// Observed outcomes rank above presumed ones, regardless of which member decided them.
    pub(crate) fn end_rank(&self) -> Option<impl Ord + use<>> {
        let weight = match self.outcome()? {
            Outcome::Done => 4,
            Outcome::Cancelled => 3,
            Outcome::Failed => 2,
            Outcome::Expired => 1,
            Outcome::Lost => 0,
        };
        let State::Ended { outcome, by, result } = &self.state else { return None };
        let tie_break = (Reverse(*by), Reverse(*outcome as u8), Arc::clone(result));
        Some((weight, self.is_decided_by_origin, tie_break))
    }

    /// Adopts the state of another unfinished copy if it is newer. Returns whether it was.
    pub(crate) fn merge_state(&mut self, other: &Self) -> bool {
        // A task waits again only after its last run has ended.
        let progress = |record: &Self| {
            let assignments = u64::from(record.starts) + u64::from(record.returned_starts);
            (assignments, record.state == State::Waiting, record.returned_starts, record.worker())
        };
        let is_later = progress(other) > progress(self);
        if is_later {
            self.state = other.state.clone();
            self.starts = other.starts;
            self.returned_starts = other.returned_starts;
            self.since = other.since;
            self.adoption = other.adoption;
        }
        is_later
    }

    /// Merges the claims, times and lost machines of another unfinished copy. Returns whether this one has changed.
    pub(crate) fn merge_details(&mut self, other: &Self, now: Instant) -> bool {
        let details = |it: &Self| (it.claims.clone(), it.extras.clone(), it.is_unconfirmed, it.age(now), it.adoption);
        let before = details(self);
        if let Some(claims) = &other.claims {
            self.claims.get_or_insert_default().merge(claims);
        }
        if self.worker().is_some() && self.worker() == other.worker() && self.starts == other.starts {
            self.adoption = self.adoption.max(other.adoption);
        }
        if other.extras.delay() > self.extras.delay() {
            self.extras.lengthen_delay(other.extras.delay());
        }
        self.extras.raise_lost_machines(other.extras.lost_machines());

        // The age of a copy from disk depends on one member's wall clock. If two clocks disagree, the earlier one does
        // less harm.
        let is_other_younger = other.age(now).saturating_add(AGE_TOLERANCE) < self.age(now);
        if self.is_unconfirmed && (!other.is_unconfirmed || is_other_younger) {
            self.set_submitted(Moment::new(now).earlier(other.age(now)));
            self.expiry = other.expiry;
            self.is_unconfirmed = other.is_unconfirmed;
        }
        details(self) != before
    }
}
