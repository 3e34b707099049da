//! Tells the outcome of a task to members that show another one, but are no keepers.
//!
//! [Keepers](crate::task) get each change of a record. A member that was a keeper during a fault still has its copy for a
//! while. It is often down or just returning when the outcomes meet, so a correction stays owed until it is acknowledged.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use gossip_core::NodeId;

use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

/// Maximum number of owed corrections. Further ones are sent once.
const MAX_OWED: usize = 4096;

/// The tasks whose outcome is owed, each with the member that lacks it.
#[derive(Debug, Default)]
pub(crate) struct Corrections(BTreeSet<(TaskId, NodeId)>);

impl Corrections {
    pub(crate) fn is_owed(&self, id: TaskId, member: NodeId) -> bool {
        self.0.contains(&(id, member))
    }

    pub(crate) fn settle(&mut self, id: TaskId, member: NodeId) {
        self.0.remove(&(id, member));
    }

    fn receivers(&self, id: TaskId) -> impl Iterator<Item = NodeId> + '_ {
        let from_first = self.0.range((id, NodeId::from_bytes([0; 16]))..);
        from_first.take_while(move |(other, _)| *other == id).map(|(_, member)| *member)
    }
}

impl Tasks {
    /// Sends a task's outcome to a member, as soon as the task has ended and the member is live.
    pub(crate) fn owe_outcome(&mut self, id: TaskId, member: NodeId) {
        if self.replica.corrections.0.len() < MAX_OWED {
            self.replica.corrections.0.insert((id, member));
        }
        self.send_outcome(id, member);
    }

    /// Sends the first outcome of a task to the members that are owed it. An owner also tells its former replicas that
    /// drain: they would keep the task as unfinished on their disks.
    pub(crate) fn send_first_outcome(&mut self, id: TaskId) {
        let mut receivers: Vec<NodeId> = self.replica.corrections.receivers(id).collect();
        if let Some(log) = self.store.logs.get(&id.origin).filter(|_| self.store.owns(id.origin)) {
            receivers.extend(log.former_keepers.iter().filter(|member| !self.cluster.stays(**member)));
        }
        for member in receivers {
            self.send_outcome(id, member);
        }
    }

    /// Sends an outcome that has replaced another one to all keepers, current or former.
    pub(crate) fn send_corrected_outcome(&mut self, id: TaskId) {
        let Some(log) = self.store.logs.get(&id.origin) else { return };
        let current_keepers = log.other_keepers.iter().map(|keeper| keeper.id);
        let receivers: Vec<NodeId> = log.former_keepers.iter().copied().chain(current_keepers).collect();
        for member in receivers {
            self.owe_outcome(id, member);
        }
    }

    /// Sends the owed outcomes again, after members came or went. Those of forgotten tasks are dropped.
    pub(super) fn repeat_corrections(&mut self) {
        let mut owed = core::mem::take(&mut self.replica.corrections.0);
        owed.retain(|(id, _)| self.store.get(*id).is_some());
        for (id, member) in &owed {
            self.send_outcome(*id, *member);
        }
        self.replica.corrections.0 = owed;
    }

    fn send_outcome(&mut self, id: TaskId, member: NodeId) {
        if self.cluster.is_live(member) && self.store.get(id).is_some_and(Record::has_ended) {
            self.outbox.queue_copies(member, [id]);
        }
    }
}
