//! Hands off a member's tasks and replicas before it leaves the cluster.
//!
//! A draining member owns its tasks until it has left, so that all members agree on the owner. It sends its records to
//! the replicas that are staying, the first of which is its *successor*.
//!
//! A copy only counts once its receiver has also confirmed that it is staying. That receiver can only start draining
//! after this member did, and will then hand the copy off itself. Members that drain concurrently therefore never
//! depend on each other in a cycle.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::replica::synced::Synced;
use crate::task::{Permit, Record, State, TaskId};
use crate::tasks::Tasks;

#[derive(Debug, Default)]
pub(crate) struct Drain {
    /// Members that were notified that this one is draining.
    informed: BTreeSet<NodeId>,
    /// Members that have responded to a handshake since the drain began.
    answered: BTreeSet<NodeId>,
    /// Whether the waiting tasks are left to the next owner.
    pub(super) has_closed_queues: bool,
    /// Tasks whose permit this member held or had requested when it closed its queues. No other owner can use a permit
    /// that has no claim.
    permitted: Vec<TaskId>,
    /// Tasks whose last attempt was aborted on this member.
    pub(crate) aborted_last_attempts: BTreeSet<TaskId>,
}

impl Drain {
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.informed.remove(&member);
        self.answered.remove(&member);
    }
}

impl Tasks {
    /// Prepares to leave the cluster. This member starts no more tasks, and hands its tasks, copies and results to
    /// members that are staying.
    ///
    /// Once its runs have ended, it only assigns tasks whose permit no other owner could use. The node may leave once
    /// [`Tasks::is_settled`] returns true.
    pub fn leave<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.run_command(node, now, |tasks| {
            tasks.worker.close_slots();
            tasks.cluster.is_draining = true;
            tasks.cluster.clear_replica_cache();
            tasks.hand_over_held_tasks();
            for id in tasks.owned_unfinished() {
                // An owner does not replicate every start, so its replicas may be out of date.
                tasks.store.get_mut_unindexed(id).into_iter().for_each(|record| record.synced = Synced::NONE);
            }
            tasks.close_queues_if_drained();
            tasks.rebalance(&BTreeSet::new());
        });
        // Withdrawing the advert stops further offers. It is harmless if that fails because the key-value store is
        // full.
        _ = self.advertise(node, now);
    }

    fn owned_unfinished(&self) -> Vec<TaskId> {
        let owned = self.store.iter().filter(|(id, record)| !record.has_ended() && self.store.owns(id.origin));
        owned.map(|(id, _)| id).collect()
    }

    /// Leaves the waiting tasks to the next owner, once no local run is delaying the shutdown.
    pub(crate) fn close_queues_if_drained(&mut self) {
        if !self.cluster.is_draining || self.running() > 0 || self.replica.drain.has_closed_queues {
            return;
        }
        self.replica.drain.has_closed_queues = true;
        for id in self.owned_unfinished() {
            let Some(record) = self.store.get(id) else { continue };
            // A worker that is also draining returns its task.
            self.replica.drain.permitted.extend((record.permit != Permit::Missing).then_some(id));
            if !is_bound_by_permit(record) {
                self.dequeue(id);
                self.abandon_start(id);
            }
        }
        self.rebalance(&BTreeSet::new());
    }

    /// Whether a member has announced that it is draining. Its metadata says so only later, if at all.
    pub fn is_draining(&self, member: NodeId) -> bool {
        self.cluster.has_reported_drain(member)
    }

    /// Returns whether no task is running on this member and all of its pending messages have been delivered.
    pub fn is_settled(&self) -> bool {
        self.running() == 0
            && self.outbox.is_empty()
            && self.transfers.are_sent()
            && !self.handshakes.holds_copies()
            && !(self.cluster.is_draining && self.awaits_others())
    }

    fn awaits_others(&self) -> bool {
        !self.outbox.sent.is_empty()
            || self.cluster.has_changed
            || self.worker.has_pending_requests()
            || self.handshakes.awaited().any(|member| self.cluster.participates(member))
            || self.replica.drain.permitted.iter().filter_map(|id| self.store.get(*id)).any(is_bound_by_permit)
            || self.has_unshared_submits()
            || self.is_handing_off_archive()
            || !self.replica.drain.has_closed_queues
            || self.awaits_last_reports()
    }

    /// Returns whether all members are draining and some are still running tasks that this one stores. If it left, no
    /// member would persist their results.
    fn awaits_last_reports(&self) -> bool {
        let participates = |member: &NodeId| *member != self.me.id && self.cluster.participates(*member);
        let others = || self.cluster.live().filter(participates);
        let has_runs = |worker| self.store.running_at(worker).next().is_some();
        others().all(|member| !self.cluster.is_staying(member)) && others().any(has_runs)
    }

    /// Returns the tasks that would be at risk if the node left now, after [`Tasks::leave`]: either no staying member
    /// is known to have their latest state, or their only start depends on this member. This iterates over all tasks.
    pub fn owed(&self) -> BTreeSet<TaskId> {
        let in_flight: BTreeSet<_> = self.outbox.unsettled_copies().collect();
        let mut owed = self.replica.drain.aborted_last_attempts.clone();
        owed.extend(self.worker.running_task_ids().chain(self.outbox.unsettled_ends()));
        owed.extend(self.owed_from_archive());
        for (origin, log) in &self.store.logs {
            let keepers = log.other_keepers.iter().enumerate();
            let staying: Vec<_> = keepers.filter(|(_, keeper)| self.has_confirmed_stay(keeper.id)).collect();
            for (number, record) in &log.records {
                let id = TaskId { origin: *origin, number: *number };
                let mut synced = staying.iter().filter(|(index, _)| record.synced.contains(*index));
                if is_bound_by_permit(record) || synced.all(|(_, keeper)| in_flight.contains(&(keeper.id, id))) {
                    owed.insert(id);
                }
            }
        }
        owed
    }

    /// Returns whether a member has confirmed that it is staying, since this one began to drain.
    pub(crate) fn has_confirmed_stay(&self, member: NodeId) -> bool {
        self.replica.drain.answered.contains(&member) && self.cluster.is_staying(member)
    }

    /// Replicates a change that an owner only needs to replicate while it is draining.
    pub(crate) fn replicate_if_draining(&mut self, id: TaskId) {
        if self.cluster.is_draining {
            self.replicate(id);
        }
    }

    /// If this member is draining, notifies `to` once.
    pub(crate) fn announce_drain(&mut self, to: NodeId) {
        if self.cluster.is_draining && self.cluster.is_live(to) && self.replica.drain.informed.insert(to) {
            self.send_handshake_response(to);
        }
    }

    /// If this member is draining, asks `member` whether it is staying.
    pub(crate) fn request_drain_status(&mut self, member: NodeId) {
        if self.cluster.is_draining
            && self.cluster.is_staying(member)
            && self.handshakes.awaited().all(|it| it != member)
        {
            self.announce_drain(member);
            self.request_version(member);
        }
    }

    /// If this member is draining, asks the origin's successor whether it is staying, unless it has already responded.
    pub(crate) fn request_successor_drain_status(&mut self, origin: NodeId) {
        let successor = self.cluster.is_draining.then(|| self.cluster.successor(origin)).flatten();
        if let Some(successor) = successor.filter(|it| !self.replica.drain.answered.contains(it)) {
            self.request_drain_status(successor);
        }
    }

    /// Handles a member's report of whether it is draining.
    pub(crate) fn handle_drain_status(&mut self, from: Identity, is_draining: bool) {
        if self.cluster.is_live_generation(from) {
            self.cluster.record_drain_status(from.id, is_draining);
            self.replica.drain.answered.extend(self.cluster.is_draining.then_some(from.id));
        }
    }
}

/// Returns whether a waiting task has or awaits the permit for its next start, but has no claim through which the
/// permit could be transferred.
pub(crate) fn is_bound_by_permit(record: &Record) -> bool {
    record.state == State::Waiting
        && record.task.needs_permit
        && record.own_claim.is_none()
        && (record.permit == Permit::Asked || !record.lacks_permit())
}
