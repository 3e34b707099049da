//! Tracks which replicas hold a copy of a task.
//!
//! See [`crate::task`] for keepers and replicas.

use gossip_core::{Identity, Instant, Node, NodeId, Peer, Status};

use crate::replica::placement::KEEPERS;
use crate::replica::synced::Missing;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;

/// A task's replication status, from [`Tasks::copies`]. The owner's own record is not counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Copies {
    /// Number of live members that hold a copy.
    pub held: usize,
    /// The target number of copies: two, or one in a cluster of two. It is zero if this member has never been in a
    /// cluster and is not joining one.
    pub promised: usize,
}

impl Copies {
    /// Returns whether the task is under-replicated.
    pub fn is_short(&self) -> bool {
        self.held < self.promised
    }
}

/// Why a keeper does not hold its copy of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MissingReason {
    /// The copy has not been acknowledged yet.
    InFlight,
    /// The keeper has refused the copy.
    Refused,
}

/// A peer's response to the copy of a task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CopyResponse {
    /// The peer has acknowledged the message with the copy.
    Stored,
    /// The peer has no memory for the copy, or its protocol version cannot receive it.
    Refused,
}

impl Record {
    /// Records whether `member` has the current state. Does nothing unless it is one of the `other_keepers`.
    pub(crate) fn set_has_copy(&mut self, other_keepers: &[Identity], member: NodeId, has_copy: bool) {
        if let Some(index) = other_keepers.iter().position(|keeper| keeper.id == member) {
            self.synced.set(index, has_copy);
        }
    }

    /// Records that a keeper has no copy of this record.
    pub(crate) fn mark_copy_missing(&mut self, keeper: NodeId, now: Instant, reason: MissingReason) {
        let is_refused = reason == MissingReason::Refused;
        match self.missing_copies.iter_mut().find(|missing| missing.keeper == keeper) {
            Some(missing) => missing.is_refused = is_refused,
            None => self.missing_copies.push(Missing { keeper, since: now, is_refused }),
        }
    }
}

impl Tasks {
    /// Returns how many replicas a task should have, given the members whose status passes `is_counted`.
    pub(crate) fn promised_copies<P: Peer>(&self, node: &Node<P>, is_counted: impl Fn(Status) -> bool) -> usize {
        match node.members().len() {
            0 | 1 if node.cluster_id().is_none() && !self.is_joining() => 0,
            // The size of the cluster is not known yet.
            0 | 1 => KEEPERS - 1,
            _ => {
                node.members().iter().filter(|member| is_counted(member.status)).take(KEEPERS).count().saturating_sub(1)
            }
        }
    }

    /// Counts a task's copies. Returns `None` unless this member owns it.
    ///
    /// Check this on [`crate::News::Kept`], because a member accepts tasks even if it cannot reach enough replicas.
    pub fn copies<P: Peer>(&self, node: &Node<P>, id: TaskId) -> Option<Copies> {
        let is_owner = self.cluster.peek_replica_set(id.origin.id).first().is_some_and(|owner| owner.id == self.me.id);
        let held = self.count_copies(id).filter(|_| is_owner)?;
        Some(Copies { held, promised: self.promised_copies(node, |_| true) })
    }

    /// Returns how many keepers other than this member hold a copy of a task.
    pub(crate) fn count_copies(&self, id: TaskId) -> Option<usize> {
        let record = self.store.get(id)?;
        let holds =
            |keeper| keeper != self.me.id && record.missing_copies.iter().all(|missing| missing.keeper != keeper);
        Some(self.cluster.peek_replica_set(id.origin.id).iter().filter(|keeper| holds(keeper.id)).count())
    }

    /// Records whether a keeper has stored its copy. A refusal may overtake the ack of the message that carried the
    /// copy, so an ack does not clear a refusal. Sending the next copy does.
    pub(crate) fn record_copy_response(&mut self, keeper: NodeId, id: TaskId, response: CopyResponse) {
        let is_stored = response == CopyResponse::Stored;
        let is_keeper = self.cluster.replica_set(id.origin.id).iter().any(|other| other.id == keeper);
        if !is_stored && self.cluster.is_draining {
            self.store.archive.record_refusal(id, keeper);
        }

        let now = self.now;
        let status = self.store.change_copies(id, |record, other_keepers| {
            if is_stored {
                record.missing_copies.retain(|missing| missing.keeper != keeper || missing.is_refused);
            } else if is_keeper {
                record.mark_copy_missing(keeper, now, MissingReason::Refused);
            }
            let holds = is_stored && record.missing_copies.iter().all(|missing| missing.keeper != keeper);
            record.set_has_copy(other_keepers, keeper, holds);
            (record.has_ended(), holds)
        });
        if status.is_none_or(|(has_ended, _)| has_ended) {
            self.replica.corrections.settle(id, keeper);
        }

        let Some((_, holds)) = status else { return };
        if holds && is_keeper {
            // A draining member asks whether the replica is staying. A replica without memory sends its rejection
            // before that response.
            self.request_drain_status(keeper);
        }
    }
}
