//! Measures how long committee seats have been unable to vote, so that dead ones can be replaced.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

/// Maximum gap between observations. After a longer one the timers restart, because a member may have been back in
/// between.
const MAX_OBSERVATION_GAP: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Absences {
    since: BTreeMap<NodeId, Instant>,
    observed_at: Instant,
}

impl Absences {
    /// Records the members that are currently absent.
    pub(super) fn observe(&mut self, now: Instant, absent: &[NodeId]) {
        let is_continuous = now.since(self.observed_at) <= MAX_OBSERVATION_GAP;
        self.observed_at = now;
        self.since.retain(|id, _| is_continuous && absent.contains(id));
        for id in absent {
            self.since.entry(*id).or_insert(now);
        }
    }

    /// Returns the members that have been absent for at least `time`.
    pub(super) fn absent_for(&self, time: Duration) -> Vec<NodeId> {
        self.since.iter().filter(|(_, since)| self.observed_at.since(**since) >= time).map(|(id, _)| *id).collect()
    }
}
