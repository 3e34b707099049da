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
//! A holder in a minority also approves an origin whose tasks were all submitted after the last failure, because the
//! missing members cannot have a copy of those. Otherwise the survivors of a scale-down would block the tasks of new
//! members forever.
//!
//! The request is a `Claims` message without an open claim, and any response approves.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use gossip_core::{Identity, Node, NodeId, Peer};

use super::Hold;
use crate::task::{Record, TaskId};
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
    /// For the tasks of an origin, the first generation of each member that restarted while this one owned them.
    witnessed_restarts: BTreeMap<(Identity, NodeId), u64>,
    /// The approvals since the last failure.
    granted: BTreeSet<Approval>,
}

impl Approvals {
    pub(super) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.witnessed_failures.retain(&is_known);
        self.witnessed_restarts.retain(|(_, id), _| is_known(id));
        self.granted.retain(|approval| is_known(&approval.by));
    }
}

impl Tasks {
    /// Records that a member was declared down. A new member may have known it only from a peer's member list.
    pub(crate) fn record_failure<P: Peer>(&mut self, node: &Node<P>, member: NodeId) {
        // A member that this one has never seen alive did not fail just now. In particular, the node reports those that
        // it knew before its restart only after its join timeout.
        if self.cluster.is_live(member) || self.owner.failed_at.contains_key(&member) {
            self.owner.failed_at.insert(member, self.now);
        }
        self.owner.approvals.granted.clear();
        if self.is_witness(node, member) {
            self.owner.approvals.witnessed_failures.insert(member);
        } else {
            self.owner.approvals.witnessed_failures.remove(&member);
        }
    }

    /// Records the end of a live member's previous generation, if `member` is a new one. This counts only for the tasks
    /// that this member owns now, because it could have started those a moment ago.
    pub(crate) fn record_restart<P: Peer>(&mut self, node: &Node<P>, member: Identity) {
        let previous = self.cluster.generation(member.id).filter(|previous| *previous < member.generation);
        let Some(previous) = previous.filter(|_| self.is_witness(node, member.id)) else { return };
        let restarts = &mut self.owner.approvals.witnessed_restarts;
        restarts.retain(|(origin, _), _| self.store.owns(*origin));
        for origin in self.store.logs.keys().filter(|origin| self.store.owns(**origin)) {
            restarts.entry((*origin, member.id)).or_insert(previous);
        }
    }

    /// Returns whether this member was in contact with `member`, and was not paused while it disappeared.
    fn is_witness<P: Peer>(&self, node: &Node<P>, member: NodeId) -> bool {
        let has_acked = node.members().hearing(member).is_some_and(|hearing| hearing.round_trip.is_some());
        (has_acked || self.handshakes.has_heard(member)) && !self.owner.authority.has_just_resumed()
    }

    pub(super) fn is_approved(&self, id: TaskId) -> bool {
        self.missing_approvals(id).is_empty()
    }

    fn missing_approvals(&self, id: TaskId) -> Vec<Approval> {
        let Some(record) = self.store.get(id).filter(|record| record.records_its_start()) else { return Vec::new() };
        let Approvals { witnessed_failures, witnessed_restarts, granted } = &self.owner.approvals;
        let is_accounted_for = |holder: Identity| {
            let has_restarted =
                witnessed_restarts.get(&(id.origin, holder.id)).is_some_and(|it| *it <= holder.generation);
            self.reaches_holder(holder) || witnessed_failures.contains(&holder.id) || has_restarted
        };
        // The holder that a task was held for may have just returned from a side that has started the task.
        let may_be_healing = self.owner.held.contains_key(&id) && self.owner.authority.has_recent_arrival();
        if !may_be_healing && record.holders.iter().all(is_accounted_for) {
            return Vec::new();
        }

        // The keepers are included because a copy from an older version lists no holders.
        let keepers = self.cluster.peek_replica_set(id.origin.id);
        (record.holders.iter().chain(keepers.iter().copied()))
            .filter(|it| it.id != self.me.id && self.cluster.participates(it.id))
            .map(|it| self.approval(it.id, id))
            .filter(|approval| !granted.contains(approval))
            .collect()
    }

    fn approval(&self, by: NodeId, id: TaskId) -> Approval {
        Approval { by, is_for_origin: id.origin.id == self.me.id }
    }

    /// Returns the members whose approval this one needs before it starts its [held](Tasks::is_held) tasks.
    pub fn awaited_approvers(&self) -> Vec<NodeId> {
        let held = self.owner.held.iter().filter(|(id, hold)| **hold == Hold::Start && self.has_authority(**id));
        let approvals = held.flat_map(|(id, _)| self.missing_approvals(*id));
        approvals.map(|approval| approval.by).collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Sends one request for each missing approval, however many tasks wait for it.
    pub(super) fn request_approvals(&mut self) {
        let mut requests = BTreeMap::new();
        for (id, _) in self.owner.held.iter().filter(|(id, hold)| **hold == Hold::Start && self.has_authority(**id)) {
            requests.extend(self.missing_approvals(*id).into_iter().map(|approval| (approval, *id)));
        }
        for (approval, id) in requests {
            self.send_claims(approval.by, false, vec![id]);
        }
    }

    pub(super) fn approves(&self, owner: NodeId, id: TaskId) -> bool {
        let is_disputed = self.store.get(id).is_some_and(|record| record.disputed_among > 0);
        let is_origin = id.origin.id == owner;
        (!is_disputed && self.owner.authority.approves(is_origin)) || (is_origin && self.follows_all_failures(id))
    }

    /// Returns whether a task was submitted after the failure of each missing member. The same must hold for the other
    /// tasks of its origin, because the approval covers them too.
    fn follows_all_failures(&self, id: TaskId) -> bool {
        let Some(started_at) = self.owner.authority.knows_failures_since() else { return false };
        let is_missing = |member: &NodeId| !self.cluster.is_live(*member) && !self.cluster.left.contains(member);
        let failures = self.owner.failed_at.iter().filter(|(member, _)| is_missing(member));
        let last_failure = failures.fold(started_at, |last, (_, at)| last.max(*at));
        let is_young = |record: &Record| {
            let has_live_holders = record.holders.iter().all(|holder| self.cluster.is_live(holder.id));
            record.submitted > last_failure && has_live_holders && !record.is_unconfirmed && record.disputed_among == 0
        };
        let records = self.store.logs_of(id.origin.id).flat_map(|(_, log)| log.records.values());
        self.store.get(id).is_some() && records.filter(|it| !it.has_ended() && it.records_its_start()).all(is_young)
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
