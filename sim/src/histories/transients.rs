//! Tolerates a deleted count for the short time in which a returning member is being repaired.

use std::time::Duration;

use gossip_core::Instant;

use super::log::{KeyLog, NEVER};
use super::report::{Limit, Verdict, Violation};
use super::values::Kind;

/// The time for which [`Limit::ReclaimedDeletion`] applies. It allows for a few comparisons despite packet loss.
const REPAIR_TIME: Duration = Duration::from_secs(10);

/// The end of the tolerance for a member's wrong reading, or `None` if its reading is right.
#[derive(Clone, Copy, Default)]
pub(super) struct Repair(Option<Instant>);

impl KeyLog {
    /// Exempts those verdicts on a member's reading that [`Limit::ReclaimedDeletion`] explains.
    pub(super) fn tolerate_transients(&mut self, now: Instant, member: usize, verdicts: &mut [Verdict]) {
        let reclaimed = self.reclaimed & self.select(|write| write.adds.is_some_and(Kind::is_count));
        let replica = &mut self.replicas[member];
        let content = replica.reading.content;
        let is_candidate = content & reclaimed != 0 && content & replica.deleted & !reclaimed == 0;

        let mut end = None;
        for verdict in verdicts.iter_mut().filter(|verdict| is_candidate && verdict.exemption.is_none()) {
            if matches!(verdict.violation, Violation::Immortal | Violation::Returned) {
                end = replica.repair.0.or(Some(now + REPAIR_TIME));
                verdict.exemption = (Some(now) < end).then_some(Limit::ReclaimedDeletion);
            }
        }
        replica.repair = Repair(end);
    }

    /// Extends the tolerance for repairs that are in progress, until [`Self::resume_repairs`].
    pub(super) fn interrupt_repairs(&mut self, now: Instant) {
        for end in self.replicas.iter_mut().filter_map(|replica| replica.repair.0.as_mut()) {
            if now < *end {
                *end = NEVER;
            }
        }
    }

    /// Records that the cluster has healed.
    pub(super) fn resume_repairs(&mut self, now: Instant) {
        for end in self.replicas.iter_mut().filter_map(|replica| replica.repair.0.as_mut()) {
            *end = (*end).min(now + REPAIR_TIME);
        }
    }
}
