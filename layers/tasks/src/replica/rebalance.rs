//! Rebalances tasks after a membership change: updates which member owns them, and sends records to replicas that are
//! missing them.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, NodeId};

use crate::replica::copies::MissingReason;
use crate::replica::placement::Site;
use crate::replica::synced::Synced;
use crate::replica::{STALE_COPY_RETENTION, TAKEOVER_DELAY};
use crate::store::Role;
use crate::task::{State, TaskId};
use crate::tasks::Tasks;

/// Changes within this time of an owner's failure may not have reached all replicas. It is longer than failure
/// detection takes.
pub(crate) const REPLICATION_SETTLE_TIME: Duration = Duration::from_secs(60);

/// The members to which this one must send an origin's records.
#[derive(Clone, Copy, Debug)]
enum ReplicationTargets {
    /// An owner sends them to all replicas.
    All,
    /// A replica sends them to the owner.
    Owner,
    /// A draining replica sends them to all, unless the successor at this index has the record.
    AllUnless(usize),
}

impl ReplicationTargets {
    fn receivers(self, keepers: &[Identity], synced: Synced) -> impl Iterator<Item = NodeId> {
        let count = match self {
            Self::Owner => 1,
            Self::AllUnless(successor) if synced.contains(successor) => 0,
            Self::All | Self::AllUnless(_) => keepers.len(),
        };
        keepers.iter().take(count).enumerate().filter(move |(at, _)| !synced.contains(*at)).map(|(_, it)| it.id)
    }
}

impl Tasks {
    /// Sets the site of a member, which may be this one. Replica placement prefers members with a disk, then other
    /// zones, then other hosts. Copies move with the next command or membership change.
    ///
    /// All members that have a site must be given the same sites. Pass `None` for a member that is gone or does not use
    /// sites.
    pub fn set_site(&mut self, member: NodeId, site: Option<Site>) {
        self.cluster.set_site(member, site);
    }

    /// Moves records to their replica sets after a membership change. `left` lists the members that left gracefully.
    pub(crate) fn rebalance(&mut self, left: &BTreeSet<NodeId>) {
        self.cluster.has_changed = false;
        let keepers = self.cluster.replica_set(self.me.id).len();
        if keepers != self.replica.keeper_count {
            self.replica.keeper_count = keepers;
            self.replica.keeper_count_changed_at = Some(self.now);
        }
        for origin in self.store.logs.keys().copied().collect::<Vec<_>>() {
            let is_new_owner = self.update_role(origin, left);
            let has_new_keepers = self.update_keepers(origin);
            if is_new_owner || has_new_keepers || self.cluster.is_draining {
                self.replicate_log(origin, is_new_owner);
            }
        }
        self.resend_corrections();
        self.hand_off_tombstones();
        self.hand_off_archive();
        self.report_runs_to_new_owners();
        self.review_restored();
        self.check_pending_submits();
    }

    /// Updates this member's role for an origin's log. Returns whether the owner has changed.
    fn update_role(&mut self, origin: Identity, left: &BTreeSet<NodeId>) -> bool {
        let Some(owner) = self.cluster.replica_set(origin.id).first().copied() else { return false };
        let Some(log) = self.store.logs.get_mut(&origin) else { return false };
        let before = log.role;
        // On a replica, the owner is first in the list.
        let previous = if before == Role::Replica { log.other_keepers.first().copied() } else { Some(self.me) };
        if owner.id != self.me.id {
            log.role = Role::Replica;
        } else if before == Role::Replica {
            let is_graceful = previous.is_some_and(|previous| left.contains(&previous.id));
            log.role = Role::TakingOver { at: self.now + TAKEOVER_DELAY, is_graceful };
        }
        if before != Role::Replica && log.role == Role::Replica {
            let waiting = log.records.iter().filter(|(_, record)| record.state == State::Waiting);
            let waiting: Vec<TaskId> = waiting.map(|(number, _)| TaskId { origin, number: *number }).collect();
            waiting.into_iter().for_each(|id| self.dequeue(id));
        }
        previous != Some(owner)
    }

    /// Updates the replica set of an origin's log. Returns whether it has changed.
    fn update_keepers(&mut self, origin: Identity) -> bool {
        let now = self.now;
        let replica_set = self.cluster.replica_set(origin.id);
        let Some(log) = self.store.logs.get_mut(&origin) else { return false };
        let others: Vec<Identity> = replica_set.iter().copied().filter(|keeper| keeper.id != self.me.id).collect();
        log.drop_at = (others.len() == replica_set.len()).then(|| log.drop_at.unwrap_or(now + STALE_COPY_RETENTION));
        if log.other_keepers == others {
            return false;
        }

        let before = core::mem::replace(&mut log.other_keepers, others);
        before.iter().for_each(|keeper| log.add_former_keeper(keeper.id));
        let was_steady = log.replication_settles_at.replace(now + REPLICATION_SETTLE_TIME).is_some_and(|at| at <= now);
        for (number, record) in &mut log.records {
            // The owner has had time to send an old result to all replicas, so they need not send it to each other.
            if was_steady
                && record.has_ended()
                && record.since + REPLICATION_SETTLE_TIME <= now
                && record.missing_copies.is_empty()
            {
                record.synced = Synced::ALL;
            }
            record.synced = record.synced.renumbered(&before, &log.other_keepers);
            record.missing_copies.retain(|missing| log.other_keepers.iter().any(|keeper| keeper.id == missing.keeper));
            for new in log.other_keepers.iter().filter(|keeper| log.role != Role::Replica && !before.contains(keeper)) {
                record.mark_copy_missing(new.id, now, MissingReason::InFlight);
                // A response from the replica's previous generation no longer counts.
                self.owner.forget_copy_response(TaskId { origin, number: *number }, new.id);
            }
        }
        let under_replicated = log.records.iter().filter(|(_, record)| record.is_under_replicated());
        log.under_replicated = under_replicated.map(|(number, _)| *number).collect();
        true
    }

    fn replicate_log(&mut self, origin: Identity, is_new_owner: bool) {
        let replication_targets = self.replication_targets(origin);
        let Some(log) = self.store.logs.get(&origin).filter(|log| !log.records.is_empty()) else { return };
        for (number, record) in &log.records {
            // An ack may have been for an earlier state of an unfinished task.
            let is_repeated = !record.has_ended() && is_new_owner;
            let synced = if is_repeated { Synced::NONE } else { record.synced };
            let id = TaskId { origin, number: *number };
            replication_targets
                .receivers(&log.other_keepers, synced)
                .for_each(|keeper| self.outbox.queue_copies(keeper, [id]));
        }
        self.request_successor_drain_status(origin.id);
    }

    /// Forwards a record that is new to this member, because its sender may have a different replica set.
    pub(crate) fn forward_record(&mut self, id: TaskId) {
        let replication_targets = self.replication_targets(id.origin);
        let Some(log) = self.store.logs.get(&id.origin) else { return };
        let Some(record) = log.records.get(&id.number) else { return };
        replication_targets
            .receivers(&log.other_keepers, record.synced)
            .for_each(|keeper| self.outbox.queue_copies(keeper, [id]));
    }

    fn replication_targets(&self, origin: Identity) -> ReplicationTargets {
        let Some(log) = self.store.logs.get(&origin).filter(|log| log.role == Role::Replica) else {
            return ReplicationTargets::All;
        };
        let successor =
            log.other_keepers.iter().position(|keeper| self.cluster.is_draining && self.cluster.is_staying(keeper.id));
        successor.map_or(ReplicationTargets::Owner, ReplicationTargets::AllUnless)
    }
}
