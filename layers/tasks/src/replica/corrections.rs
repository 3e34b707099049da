//! Tracks which members must be sent a task's outcome because they have a different one, but are no longer its
//! replicas.
//!
//! Current [keepers](crate::task) receive every change of a record. A member that was one during a failure retains its
//! copy for a while. It is often down or just returning when the conflict is resolved, so a correction stays pending
//! until it is acknowledged.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use gossip_core::NodeId;

use crate::task::TaskId;

/// Maximum number of pending corrections. Beyond that, a correction is sent once if possible and never retried, and
/// counts as [dropped](crate::Counters::dropped).
const MAX_PENDING_CORRECTIONS: usize = 4096;

/// The pending corrections: each task with the member that needs its outcome.
#[derive(Debug, Default)]
pub(crate) struct Corrections(BTreeSet<(TaskId, NodeId)>);

impl Corrections {
    /// Adds a correction if there is capacity. Returns whether it is now pending.
    pub(super) fn add(&mut self, id: TaskId, member: NodeId) -> bool {
        if self.0.len() < MAX_PENDING_CORRECTIONS {
            self.0.insert((id, member));
        }
        self.is_pending(id, member)
    }

    pub(crate) fn is_pending(&self, id: TaskId, member: NodeId) -> bool {
        self.0.contains(&(id, member))
    }

    pub(super) fn settle(&mut self, id: TaskId, member: NodeId) {
        self.0.remove(&(id, member));
    }

    /// Drops the corrections for deleted tasks, and returns the others.
    pub(super) fn review(&mut self, is_known: impl Fn(TaskId) -> bool) -> Vec<(TaskId, NodeId)> {
        self.0.retain(|(id, _)| is_known(*id));
        self.0.iter().copied().collect()
    }

    pub(super) fn receivers(&self, id: TaskId) -> impl Iterator<Item = NodeId> + '_ {
        let from_first = self.0.range((id, NodeId::from_bytes([0; 16]))..);
        from_first.take_while(move |(other, _)| *other == id).map(|(_, member)| *member)
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::Identity;

    use super::*;

    #[test]
    fn only_a_new_correction_is_refused_at_the_limit() {
        let member = NodeId::from_name("member");
        let mut corrections = Corrections::default();
        let mut owe = |number| corrections.add(TaskId { origin: Identity::new(member, 1), number }, member);
        assert!((0..MAX_PENDING_CORRECTIONS as u64).all(&mut owe));
        assert_eq!([MAX_PENDING_CORRECTIONS as u64, 0].map(owe), [false, true]);
    }
}
