//! Replicates tombstones, so that a stale copy of a task that has ended and been deleted cannot start it again.
//!
//! Replicas exchange ranges of ended task numbers in the same way as records. A member that still has such a task as
//! unfinished drops it. On the submitting member a caller may be waiting for it, so there it ends as lost.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use gossip_core::{Identity, NodeId};

use crate::store::tombstones::Tombstone;
use crate::task::{Moment, Outcome, Record, State, TaskId};
use crate::tasks::Tasks;

/// Maximum encoded size of a tombstone in a message.
const TOMBSTONE_LEN: usize = 60;
/// The reason given for a task that a tombstone ends. The simulator recognises such tasks by the last two words.
const RESULT_EXPIRED_REASON: &[u8] = b"it ended while this member was away, and its result is forgotten";

impl Tasks {
    /// Returns the tombstone of a task for which this member has no record.
    pub(crate) fn tombstone_of(&self, id: TaskId) -> Option<Tombstone> {
        self.store.tombstones.starting_at(self.now, id).filter(|_| self.store.get(id).is_none())
    }

    /// Returns the task's tombstone if it supersedes this copy.
    pub(super) fn tombstone_superseding(&self, id: TaskId, copy: &Record) -> Option<Tombstone> {
        let has_result = matches!(&copy.state, State::Ended { result, .. } if **result != *RESULT_EXPIRED_REASON);
        self.tombstone_of(id).filter(|_| !has_result)
    }

    pub(crate) fn send_tombstones(&mut self, to: NodeId, tombstones: &[Tombstone]) {
        for tombstones in tombstones.chunks((self.lanes.datagram / TOMBSTONE_LEN).max(1)) {
            self.send_refusal(to, tombstones.iter().flat_map(Tombstone::to_ids).collect());
        }
    }

    /// Sends each origin's tombstones to its new replicas, if this member is one of the old or new ones.
    pub(super) fn hand_off_tombstones(&mut self) {
        let mut by_keeper: BTreeMap<NodeId, Vec<Tombstone>> = BTreeMap::new();
        for origin in self.store.tombstones.origins().collect::<Vec<Identity>>() {
            let keepers = self.cluster.replica_set(origin.id);
            let Some(before) = self.store.tombstones.replace_keepers(origin, &keepers) else { continue };
            if before.is_empty() || before.contains(&self.me) || keepers.contains(&self.me) {
                for keeper in keepers.iter().filter(|keeper| keeper.id != self.me.id && !before.contains(keeper)) {
                    by_keeper.entry(keeper.id).or_default().extend(self.store.tombstones.for_origin(self.now, origin));
                    self.store.receipts.of(origin).for_each(|id| self.outbox.queue_copies(keeper.id, [id]));
                }
            }
        }
        by_keeper.into_iter().for_each(|(keeper, tombstones)| self.send_tombstones(keeper, &tombstones));
    }

    /// Handles tombstones from another member.
    pub(crate) fn handle_tombstones(&mut self, from: NodeId, ids: &[TaskId]) {
        let mut by_keeper: BTreeMap<NodeId, Vec<Tombstone>> = BTreeMap::new();
        for tombstone in ids.chunks(3).filter_map(Tombstone::from_ids) {
            let first = TaskId { origin: tombstone.origin, number: *tombstone.numbers.start() };
            if tombstone.origin == self.me && !self.owner.may_have_ended(*tombstone.numbers.end()) {
                self.counters.dropped += 1;
                continue;
            }
            self.apply_tombstone(&tombstone);
            if self.store.tombstones.add(self.now, &tombstone) {
                self.store.unsaved_tombstones.extend(self.store.unsaved_ids.is_some().then(|| tombstone.clone()));
                let keepers = self.cluster.replica_set(tombstone.origin.id);
                for keeper in keepers.iter().filter(|keeper| ![from, self.me.id].contains(&keeper.id)) {
                    by_keeper.entry(keeper.id).or_default().push(tombstone.clone());
                }
            }
            // The tombstone may be the response to a query.
            self.stop_awaiting_copy(from, first);
            self.on_recovery_response(from, first);
            self.on_fetch_response(from, first);
        }
        by_keeper.into_iter().for_each(|(keeper, tombstones)| self.send_tombstones(keeper, &tombstones));
    }

    fn apply_tombstone(&mut self, tombstone: &Tombstone) {
        let Some(log) = self.store.logs.get(&tombstone.origin).filter(|log| log.unfinished_count > 0) else { return };
        let open = log.records.range(tombstone.numbers.clone()).filter(|(_, record)| !record.has_ended());
        let open: Vec<TaskId> = open.map(|(number, _)| TaskId { origin: tombstone.origin, number: *number }).collect();
        for id in open {
            if id.origin.id == self.me.id {
                let end = State::Ended { outcome: Outcome::Lost, by: self.me.id, result: RESULT_EXPIRED_REASON.into() };
                self.set_ended(id, end, false, Moment::new(self.now));
            } else {
                self.dequeue(id);
                self.owner.recovery().end(id);
                self.store.remove(id);
            }
        }
    }
}
