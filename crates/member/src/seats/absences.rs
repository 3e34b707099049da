//! Measures for how long members of the committee have been unable to vote.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

/// Longest pause between two observations. A member may have been back during a longer one.
const MAX_PAUSE: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Absences {
    since: BTreeMap<NodeId, Instant>,
    observed_at: Instant,
}

impl Absences {
    /// Notes all members that are absent now.
    pub(super) fn observe(&mut self, now: Instant, absent: &[NodeId]) {
        let is_continuous = now.since(self.observed_at) <= MAX_PAUSE;
        self.observed_at = now;
        self.since.retain(|id, _| is_continuous && absent.contains(id));
        for id in absent {
            self.since.entry(*id).or_insert(now);
        }
    }

    /// The members that have been absent for at least this time.
    pub(super) fn lasting(&self, time: Duration) -> Vec<NodeId> {
        self.since.iter().filter(|(_, since)| self.observed_at.since(**since) >= time).map(|(id, _)| *id).collect()
    }
}
