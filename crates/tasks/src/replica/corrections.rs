//! The outcomes of tasks that are owed to members which show another one, but are no keepers.
//!
//! [Keepers](crate::task) get each change of a record. A member that was a keeper during a fault still has its copy for a
//! while. It is often down or just returning when the outcomes meet, so a correction stays owed until it is acknowledged.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use gossip_core::NodeId;

use crate::task::TaskId;

/// Maximum number of owed corrections. A further one is sent at once if that is possible, and is never repeated.
/// It counts as [dropped](crate::Counters::dropped).
const MAX_OWED: usize = 4096;

/// The tasks whose outcome is owed, each with the member that lacks it.
#[derive(Debug, Default)]
pub(crate) struct Corrections(BTreeSet<(TaskId, NodeId)>);

impl Corrections {
    /// Returns whether the correction is owed now.
    pub(super) fn owe(&mut self, id: TaskId, member: NodeId) -> bool {
        if self.0.len() < MAX_OWED {
            self.0.insert((id, member));
        }
        self.is_owed(id, member)
    }

    pub(crate) fn is_owed(&self, id: TaskId, member: NodeId) -> bool {
        self.0.contains(&(id, member))
    }

    pub(super) fn settle(&mut self, id: TaskId, member: NodeId) {
        self.0.remove(&(id, member));
    }

    /// Drops the corrections of forgotten tasks, and returns the others.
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
        let mut owe = |number| corrections.owe(TaskId { origin: Identity::new(member, 1), number }, member);
        assert!((0..MAX_OWED as u64).all(&mut owe));
        assert_eq!([MAX_OWED as u64, 0].map(owe), [false, true]);
    }
}
