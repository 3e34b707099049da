//! Keeps a task without retries from starting on both sides of a partition.
//!
//! A member that starts during a partition never learns of the other side, so it may mistake its own side for a
//! majority.
//!
//! An owner therefore relies on its own count only if it has witnessed the failure of each missing
//! [holder](crate::rules::holders). Otherwise it holds a task without retries until all live holders *approve*, which
//! they do if their own counts let it proceed. As in Raft's pre-vote (Ongaro 2014, §9.6), this precedes the claim, so a
//! crash during the wait loses no task.
//!
//! The request is a `Claims` message without an open claim, and any response approves. Older versions always respond.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use gossip_core::{Identity, Node, NodeId, Peer};

use super::Hold;
use crate::task::TaskId;
use crate::tasks::Tasks;

/// An approval covers many tasks. Those of the owner itself are separate, because they need only half of the members.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Approval {
    by: NodeId,
    is_for_origin: bool,
}

#[derive(Debug, Default)]
pub(super) struct Approvals {
    /// The members that this one was in contact with before they failed. Cleared whenever it is in a minority.
    witnessed_failures: BTreeSet<NodeId>,
    /// The approvals since the last failure.
    granted: BTreeSet<Approval>,
}

impl Approvals {
    pub(super) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.witnessed_failures.retain(&is_known);
        self.granted.retain(|approval| is_known(&approval.by));
    }
}

impl Tasks {
    /// Records that a member was declared down. A new member may have known it only from a peer's member list.
    pub(crate) fn record_failure<P: Peer>(&mut self, node: &Node<P>, member: NodeId) {
        let has_acked = node.members().hearing(member).is_some_and(|hearing| hearing.round_trip.is_some());
        let approvals = &mut self.owner.approvals;
        approvals.granted.clear();
        if (has_acked || self.handshakes.has_heard(member)) && !self.owner.authority.has_just_resumed() {
            approvals.witnessed_failures.insert(member);
        } else {
            approvals.witnessed_failures.remove(&member);
        }
    }

    pub(super) fn is_approved(&self, id: TaskId) -> bool {
        self.missing_approvals(id).is_empty()
    }

    fn missing_approvals(&self, id: TaskId) -> Vec<Approval> {
        let Some(record) = self.store.get(id).filter(|record| record.records_its_start()) else { return Vec::new() };
        let Approvals { witnessed_failures, granted } = &self.owner.approvals;
        let is_accounted_for =
            |holder: Identity| self.reaches_holder(holder) || witnessed_failures.contains(&holder.id);
        if record.holders.iter().all(is_accounted_for) {
            return Vec::new();
        }

        // The keepers are included because a copy from an older version lists no holders.
        let keepers = self.cluster.peek_replica_set(id.origin.id);
        (record.holders.iter().chain(keepers.iter().copied()))
            .filter(|it| it.id != self.me.id && self.cluster.participates(it.id) && !self.handshakes.is_legacy(it.id))
            .map(|it| self.approval(it.id, id))
            .filter(|approval| !granted.contains(approval))
            .collect()
    }

    fn approval(&self, by: NodeId, id: TaskId) -> Approval {
        Approval { by, is_for_origin: id.origin.id == self.me.id }
    }

    /// Sends one request for each missing approval, however many tasks wait for it.
    pub(super) fn request_approvals(&mut self) {
        let mut requests = BTreeMap::new();
        for (id, _) in self.owner.held.iter().filter(|(id, hold)| **hold == Hold::Start && self.has_authority(**id)) {
            requests.extend(self.missing_approvals(*id).into_iter().map(|approval| (approval, *id)));
        }
        for (approval, id) in requests {
            // The versions without claims cannot read the request.
            if self.version(approval.by).is_some() {
                self.send_claims(approval.by, false, vec![id]);
            }
        }
    }

    pub(super) fn approves(&self, owner: NodeId, id: TaskId) -> bool {
        let is_disputed = self.store.get(id).is_some_and(|record| record.disputed_among > 0);
        !is_disputed && self.owner.authority.approves(id.origin.id == owner)
    }

    /// Handles a response about a task. It is an approval if the task is held, because a held task has no pending
    /// claim.
    pub(super) fn handle_approval(&mut self, from: NodeId, id: TaskId) {
        let approval = self.approval(from, id);
        if self.owner.held.get(&id) == Some(&Hold::Start) && self.owner.approvals.granted.insert(approval) {
            self.owner.review_at = Some(self.now);
        }
    }
}
