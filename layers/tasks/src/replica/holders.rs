//! Maintains each unfinished task's list of [holders](crate::rules::holders), the members that may have a copy of it.

use gossip_core::{Identity, NodeId};

use crate::rules::holders::Holders;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

impl Tasks {
    /// Adds holders, except for members that have left.
    pub(crate) fn add_holders(&mut self, id: TaskId, members: impl IntoIterator<Item = Identity>) {
        let Some(record) = self.store.get_mut_unindexed(id).filter(|record| !record.has_ended()) else { return };
        if record.holders.add(members.into_iter().filter(|member| !self.cluster.left.contains(&member.id))) {
            self.store.mark_unsaved(id);
        }
    }

    /// Adds the receiver of a copy. If it is not live, its generation is unknown, so the earliest one is assumed.
    pub(crate) fn add_holder(&mut self, id: TaskId, member: NodeId) {
        self.add_holders(id, [Identity::new(member, self.cluster.generation(member).unwrap_or(0))]);
    }

    /// Normalises the holders of a record from a peer or from disk, before it is stored.
    pub(super) fn join_holders(&self, record: &mut Record) {
        if record.has_ended() {
            return;
        }
        if record.holders.is_empty() {
            record.holders = Holders::unknown();
        }
        record.holders.remove(|member| self.cluster.left.contains(&member));
        record.holders.add([self.me]);
    }

    /// Removes a member that has handed off its tasks, or was removed, from all lists of holders.
    pub(crate) fn release_holder(&mut self, member: NodeId) {
        // Two members that stop concurrently must not both conclude that they are the last holder.
        if self.cluster.is_draining {
            return;
        }
        self.cluster.left.insert(member);
        for id in self.unfinished_tasks(|record| record.holders.iter().any(|holder| holder.id == member)) {
            if self.store.get_mut_unindexed(id).is_some_and(|record| record.holders.remove(|it| it == member)) {
                self.store.mark_unsaved(id);
            }
        }
    }
}
