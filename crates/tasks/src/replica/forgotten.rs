//! Replicates tombstones, so that a stale copy of a task that has ended and been deleted cannot start it again.
//!
//! Replicas exchange ranges of ended task numbers in the same way as records. A member that still has such a task as
//! unfinished drops it. On the submitting member a caller may be waiting for it, so there it ends as lost.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use gossip_core::{Identity, NodeId};

use crate::store::ends::Mark;
use crate::task::{Moment, Outcome, Record, State, TaskId};
use crate::tasks::Tasks;

/// Maximum encoded size of a tombstone in a message.
const MARK_LEN: usize = 60;
/// The reason given for a task that a tombstone ends.
const FORGOTTEN: &[u8] = b"it ended while this member was away, and its result is forgotten";

impl Tasks {
    /// Returns the tombstone of a task for which this member has no record.
    pub(crate) fn mark_of(&self, id: TaskId) -> Option<Mark> {
        self.store.tombstones.starting_at(self.now, id).filter(|_| self.store.get(id).is_none())
    }

    /// Returns the task's tombstone if it supersedes this copy.
    pub(super) fn mark_superseding(&self, id: TaskId, copy: &Record) -> Option<Mark> {
        let has_result = matches!(&copy.state, State::Ended { result, .. } if **result != *FORGOTTEN);
        self.mark_of(id).filter(|_| !has_result)
    }

    pub(crate) fn send_marks(&mut self, to: NodeId, marks: &[Mark]) {
        for marks in marks.chunks((self.lanes.datagram / MARK_LEN).max(1)) {
            self.send_refusal(to, marks.iter().flat_map(Mark::to_ids).collect());
        }
    }

    /// Sends each origin's tombstones to its new replicas, if this member is one of the old or new ones.
    pub(super) fn hand_over_marks(&mut self) {
        let mut by_keeper: BTreeMap<NodeId, Vec<Mark>> = BTreeMap::new();
        for origin in self.store.tombstones.origins().collect::<Vec<Identity>>() {
            let keepers = self.cluster.replica_set(origin.id);
            let Some(before) = self.store.tombstones.replace_keepers(origin, &keepers) else { continue };
            if before.is_empty() || before.contains(&self.me) || keepers.contains(&self.me) {
                for keeper in keepers.iter().filter(|keeper| keeper.id != self.me.id && !before.contains(keeper)) {
                    by_keeper.entry(keeper.id).or_default().extend(self.store.tombstones.marks(self.now, origin));
                    self.store.receipts.of(origin).for_each(|id| self.outbox.queue_copies(keeper.id, [id]));
                }
            }
        }
        by_keeper.into_iter().for_each(|(keeper, marks)| self.send_marks(keeper, &marks));
    }

    /// Handles tombstones from another member.
    pub(crate) fn handle_marks(&mut self, from: NodeId, ids: &[TaskId]) {
        let mut by_keeper: BTreeMap<NodeId, Vec<Mark>> = BTreeMap::new();
        for mark in ids.chunks(3).filter_map(Mark::from_ids) {
            let first = TaskId { origin: mark.origin, number: *mark.numbers.start() };
            if mark.origin == self.me && !self.owner.may_have_ended(*mark.numbers.end()) {
                self.counters.dropped += 1;
                continue;
            }
            self.drop_marked(&mark);
            if self.store.tombstones.add(self.now, &mark) {
                self.store.unsaved_marks.extend(self.store.unsaved_ids.is_some().then(|| mark.clone()));
                let keepers = self.cluster.replica_set(mark.origin.id);
                for keeper in keepers.iter().filter(|keeper| ![from, self.me.id].contains(&keeper.id)) {
                    by_keeper.entry(keeper.id).or_default().push(mark.clone());
                }
            }
            // The tombstone may be the response to a query.
            self.stop_awaiting_copy(from, first);
            self.on_recovery_response(from, first);
            self.on_fetch_response(from, first);
        }
        by_keeper.into_iter().for_each(|(keeper, marks)| self.send_marks(keeper, &marks));
    }

    fn drop_marked(&mut self, mark: &Mark) {
        let Some(log) = self.store.logs.get(&mark.origin).filter(|log| log.unfinished_count > 0) else { return };
        let open = log.records.range(mark.numbers.clone()).filter(|(_, record)| !record.has_ended());
        let open: Vec<TaskId> = open.map(|(number, _)| TaskId { origin: mark.origin, number: *number }).collect();
        for id in open {
            if id.origin.id == self.me.id {
                let end = State::Ended { outcome: Outcome::Lost, by: self.me.id, result: FORGOTTEN.into() };
                self.set_ended(id, end, false, Moment::new(self.now));
            } else {
                self.dequeue(id);
                self.owner.recovery().end(id);
                self.store.remove(id);
            }
        }
    }
}
