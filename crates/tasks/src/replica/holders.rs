//! Keeps the [holders](crate::rules::holders) of each unfinished task up to date.

use gossip_core::{Identity, NodeId};

use crate::rules::holders::Holders;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

impl Tasks {
    /// Lists further holders, without those that have left.
    pub(crate) fn add_holders(&mut self, id: TaskId, members: impl IntoIterator<Item = Identity>) {
        let Some(record) = self.store.get_mut_unindexed(id).filter(|record| !record.has_ended()) else { return };
        if record.holders.add(members.into_iter().filter(|member| !self.cluster.left.contains(&member.id))) {
            self.store.mark_unsaved(id);
        }
    }

    /// Lists the receiver of a copy. A member that is not live has no known generation, so it gets the earliest.
    pub(crate) fn add_holder(&mut self, id: TaskId, member: NodeId) {
        self.add_holders(id, [Identity::new(member, self.cluster.generation(member).unwrap_or(0))]);
    }

    /// Prepares the holders of a record from a peer or from disk, before it is stored.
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

    /// Handles a member that has handed its tasks over, or was removed.
    pub(crate) fn release_holder(&mut self, member: NodeId) {
        // Two members that stop together must not both take themselves for the last holder.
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
