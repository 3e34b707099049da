//! Replication of task records, and failover to a new owner.
//!
//! All tasks submitted at one member (their *origin*) are stored by the same few members, the *keepers*. Keepers send
//! each other copies of their records and merge the copies that they receive. When the owner fails, the next keeper
//! takes over.
//!
//! See [`crate::task`] for these roles, runs and outcomes, and [`crate::store`] for logs, generations and tombstones.
//!
//! - A member *drains* while it hands off its tasks before it leaves the cluster.
//! - A record's field `starts` counts the runs so far.
//! - The *rank* of an outcome resolves conflicts. If a task has two different outcomes, the higher rank wins.

pub(crate) mod copies;
mod corrections;
pub(crate) mod drain;
mod holders;
pub(crate) mod placement;
mod rebalance;
pub(crate) mod synced;
mod tombstones;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use self::corrections::Corrections;
use self::drain::Drain;
use self::synced::Synced;
use crate::links::handshake::VERSION;
use crate::links::outbox::Sent;
use crate::owner::Handover;
use crate::replica::rebalance::REPLICATION_SETTLE_TIME;
use crate::store::{OriginLog, Role};
use crate::task::{Outcome, Record, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// How long a new owner waits before it starts tasks, so that workers can first report the tasks that they run.
pub(crate) const TAKEOVER_DELAY: Duration = Duration::from_secs(2);
/// How long a member retains its copies after other members have replaced it as a keeper.
pub(crate) const STALE_COPY_RETENTION: Duration = Duration::from_secs(60);

/// The state of this member in its role as a replica.
#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// The current number of keepers for the tasks that are submitted here, this member included.
    keeper_count: usize,
    /// When `keeper_count` last changed.
    keeper_count_changed_at: Option<Instant>,
    /// The progress of handing this member's tasks over to others before it leaves the cluster.
    drain: Drain,
    pub(crate) corrections: Corrections,
}

impl Replica {
    /// Returns when the number of keepers last changed.
    pub(crate) fn keeper_count_changed_at(&self) -> Option<Instant> {
        self.keeper_count_changed_at
    }

    /// Whether this member drains, and leaves its waiting tasks to the next owner.
    pub(crate) fn has_closed_queues(&self) -> bool {
        self.drain.has_closed_queues
    }

    /// Records that a task's last attempt was aborted on this member while it was draining.
    pub(crate) fn record_aborted_last_attempt(&mut self, id: TaskId) {
        self.drain.aborted_last_attempts.insert(id);
    }

    /// Forgets that a peer was told about this member's drain, and that it has responded. Called when the peer is gone
    /// or has restarted.
    pub(crate) fn forget_peer(&mut self, member: NodeId) {
        self.drain.forget(member);
    }
}

impl Tasks {
    /// Whether this member is the task's first keeper. It then owns the task, or will after the takeover delay.
    pub(crate) fn is_owner(&mut self, id: TaskId) -> bool {
        self.cluster.replica_set(id.origin.id).first().is_some_and(|owner| owner.id == self.me.id)
    }

    /// Queues a copy of a task's record for each replica. Does nothing unless this member is the owner.
    pub(crate) fn replicate(&mut self, id: TaskId) {
        let keepers = self.cluster.replica_set(id.origin.id);
        let Some((owner, replicas)) = keepers.split_first() else { return };
        if owner.id == self.me.id {
            for replica in replicas {
                self.outbox.queue_copies(replica.id, [id]);
            }
        }
    }

    /// Sends a task's outcome to a member, as soon as the task has ended and the member is live.
    pub(crate) fn queue_correction(&mut self, id: TaskId, member: NodeId) {
        if !self.replica.corrections.add(id, member) {
            self.counters.dropped += 1;
        }
        self.send_outcome(id, member);
    }

    /// Sends a task's first outcome to the members with a pending correction. An owner also notifies former replicas
    /// that are draining, which would otherwise keep the task on disk as unfinished.
    pub(crate) fn send_first_outcome(&mut self, id: TaskId) {
        let mut receivers: Vec<NodeId> = self.replica.corrections.receivers(id).collect();
        if let Some(log) = self.store.logs.get(&id.origin).filter(|_| self.store.owns(id.origin)) {
            receivers.extend(log.former_keepers.iter().filter(|member| !self.cluster.is_staying(**member)));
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
            self.queue_correction(id, member);
        }
    }

    /// Resends the pending corrections after a membership change.
    fn resend_corrections(&mut self) {
        for (id, member) in self.replica.corrections.review(|id| self.store.get(id).is_some()) {
            self.send_outcome(id, member);
        }
    }

    fn send_outcome(&mut self, id: TaskId, member: NodeId) {
        if self.cluster.is_live(member) && self.store.get(id).is_some_and(Record::has_ended) {
            self.outbox.queue_copies(member, [id]);
        }
    }

    /// Stores or merges the records that a peer has sent. Returns the ids of those for which there was no memory.
    pub(crate) fn handle_copies(&mut self, from: NodeId, records: Vec<(TaskId, Record)>) -> Vec<TaskId> {
        self.announce_drain(from);

        let mut refused_ids = Vec::new();
        let mut tombstones = Vec::new();
        for (id, record) in records {
            if record.is_receipt() {
                self.store.keep_receipt(id, record);
            } else if let Some(tombstone) = self.tombstone_superseding(id, &record) {
                // The task has ended and its record is deleted here. The sender gets the tombstone in return.
                tombstones.push(tombstone);
            } else if !self.handle_copy(from, id, record) {
                refused_ids.push(id);
            }
        }

        self.send_tombstones(from, &tombstones);
        self.counters.refused += refused_ids.len() as u64;
        refused_ids
    }

    /// Stores or merges one record from a peer. Returns false if there is no memory for it.
    fn handle_copy(&mut self, from: NodeId, id: TaskId, received: Record) -> bool {
        let received_state = received.state.clone();
        let mut is_new_state = true;
        let mut is_accepted = true;
        self.add_holder(id, from);
        let was_stored = self.store.change_copies(id, |local, _| {
            local.is_from_disk = false;
            local.missing_copies.retain(|missing| missing.keeper != from);
        });
        if let Some(local) = was_stored.and_then(|()| self.store.get(id)) {
            if received.has_ended() && local.end_rank() > received.end_rank() {
                self.correct_outcome(from, id);
            }
            let has_peer_ended = received.has_ended();
            is_new_state = self.merge_record(id, received);
            if has_peer_ended && self.store.get(id).is_some_and(|local| !local.has_ended()) {
                // The peer has presumed the task lost, but this member knows that it is not.
                self.queue_correction(id, from);
            }
        } else {
            is_accepted = self.insert_copy(id, received);
        }

        // If the local record now has the received state, the sender needs no copy of it. If this member has only just
        // learned that state, other keepers may still lack it, so the record is forwarded.
        let stored = self.store.change_copies(id, |local, other_keepers| {
            if local.state == received_state {
                local.set_has_copy(other_keepers, from, true);
            }
        });
        if is_new_state && stored.is_some() {
            self.forward_record(id);
            self.request_successor_drain_status(id.origin.id);
        }
        if let Some(log) = self.store.logs.get_mut(&id.origin) {
            log.add_former_keeper(from);
        }

        // This member may have asked for the record: for a submission, after a restore, or for the application.
        self.stop_awaiting_copy(from, id);
        self.on_recovery_response(from, id);
        self.on_fetch_response(from, id);
        is_accepted
    }

    /// Sends the local outcome to a peer that has a lower one, and to the replicas, which may have that one too.
    fn correct_outcome(&mut self, peer: NodeId, id: TaskId) {
        // An outdated member might respond to each correction with its own, in an endless loop.
        if self.version(peer).is_none_or(|version| version >= VERSION) {
            self.queue_correction(id, peer);
            self.replicate(id);
        }
    }

    /// Creates the log for `origin`, unless it exists. If this member is the first keeper, it becomes the owner after
    /// [`TAKEOVER_DELAY`].
    fn ensure_log(&mut self, origin: Identity) {
        if self.store.logs.contains_key(&origin) {
            return;
        }

        let keepers = self.cluster.replica_set(origin.id);
        let is_owner = keepers.first().is_some_and(|owner| owner.id == self.me.id);
        let role = if is_owner {
            Role::TakingOver { at: self.now + TAKEOVER_DELAY, is_graceful: false }
        } else {
            Role::Replica
        };

        let other_keepers = keepers.iter().copied().filter(|keeper| keeper.id != self.me.id).collect();
        let is_keeper = keepers.iter().any(|keeper| keeper.id == self.me.id);
        let drop_at = if is_keeper { None } else { Some(self.now + STALE_COPY_RETENTION) };
        let replication_settles_at = Some(self.now + REPLICATION_SETTLE_TIME);
        self.store
            .logs
            .insert(origin, OriginLog { replication_settles_at, ..OriginLog::new(role, other_keepers, drop_at) });
    }

    /// Adds a record that was read from disk, or merges it with the record that a peer has sent meanwhile.
    pub(crate) fn restore_record(&mut self, id: TaskId, mut record: Record) {
        self.join_holders(&mut record);
        self.add_holders(id, record.holders.iter());
        if let Some(local) = self.store.get(id) {
            if record.has_ended() || record.starts > local.starts {
                self.merge_record(id, record);
            }
            return;
        }

        self.ensure_log(id.origin);
        let is_unfinished = !record.has_ended();
        if !self.store.insert(self.now, id, Record { is_from_disk: true, ..record }) {
            self.counters.refused += 1;
            return;
        }

        if is_unfinished {
            self.owner.recovery().begin(self.now, id);
            // The owner sends a whole log only when its keepers change. Until then they would lack this record.
            self.replicate(id);
            if self.store.owns(id.origin) {
                self.take_over(id, Handover::Abrupt);
            }
        }
    }

    /// Stores a peer's record of a task that has no local record. Returns false if there is no memory for it.
    fn insert_copy(&mut self, id: TaskId, mut record: Record) -> bool {
        // A tombstone without a record means that this member has deleted the task's result. While memory is low, the
        // copy is dropped, because storing it could evict a newer result. The exceptions are a copy that the
        // application has asked for, and one that can move to the archive. The drop does not count as a refusal.
        let is_memory_low = self.store.bytes() + record.size() > self.config.max_bytes / 2;
        let is_wanted = self.is_fetching(id) || self.archive_wants(id, &record);
        if is_memory_low && self.tombstone_of(id).is_some() && !is_wanted {
            return true;
        }

        self.ensure_log(id.origin);
        self.join_holders(&mut record);
        if !self.store.insert(self.now, id, record) {
            // Refused copies must not leave empty logs behind, or a peer could fill the memory with those.
            if id.origin != self.me && self.store.logs.get(&id.origin).is_some_and(|log| log.records.is_empty()) {
                self.store.logs.remove(&id.origin);
            }
            return false;
        }

        if self.store.owns(id.origin) {
            self.take_over(id, Handover::Late);
        }
        if id.origin.id == self.me.id && self.store.get(id).is_some_and(Record::has_ended) {
            self.notify_ended(id);
        }
        true
    }

    /// [Merges](crate::rules::merge) another record of a task into the local one. Returns whether that has changed.
    pub(crate) fn merge_record(&mut self, id: TaskId, received: Record) -> bool {
        if !received.holders.is_empty() {
            self.add_holders(id, received.holders.iter());
        }
        if let Some(retry) = received.retried_as() {
            self.link_retry(id, retry);
        }
        let is_owner = self.is_owner(id);
        let Some(local) = self.store.get(id) else { return false };
        let sees_worker = is_owner && local.worker().is_some_and(|worker| self.cluster.is_live_generation(worker));
        if !local.has_ended() && !received.has_ended() {
            return self.merge_unfinished(id, &received, sees_worker);
        }

        // A member that could not reach the worker has wrongly presumed the task lost.
        let is_refuted = received.outcome() == Some(Outcome::Lost) && sees_worker;
        if is_refuted || received.end_rank() <= local.end_rank() {
            return false;
        }
        let ended_at = received.state_changed_at();
        self.store.change(id, |local| local.starts = local.starts.max(received.starts));
        self.set_ended(id, received.state, received.is_decided_by_origin, ended_at);
        true
    }

    /// Merges two unfinished records. `sees_worker` means that this member is the owner and that its record shows the
    /// task running on a live worker.
    fn merge_unfinished(&mut self, id: TaskId, received: &Record, sees_worker: bool) -> bool {
        let Some(mut merged) = self.store.get(id).cloned() else { return false };
        let owns = self.store.owns(id.origin);

        // An owner learns of a run's end from its worker. The copy's sender may merely have lost contact with that
        // worker.
        let may_be_presumed = received.state == State::Waiting && received.task.is_repeatable();
        let awaits_report = sees_worker && (may_be_presumed || owns && !self.is_deferred(id));
        let knows_better = owns && received.worker() == Some(self.me) && !self.is_running(id);
        let has_new_state = !awaits_report && !knows_better && merged.merge_state(received);
        if !merged.merge_details(received, self.now) && !has_new_state {
            return false;
        }

        self.dequeue(id);
        merged.synced = Synced::NONE;
        self.store.change(id, |record| *record = merged);
        if owns && !awaits_report {
            self.take_over(id, Handover::Late);
        }
        true
    }

    /// Drops the logs that this member no longer needs. Makes this member the owner of each log whose takeover delay
    /// has passed.
    pub(crate) fn handle_log_timeouts(&mut self) {
        let now = self.now;
        let mut takeovers = Vec::new();
        let mut expired_origins = Vec::new();
        for (origin, log) in &mut self.store.logs {
            let is_empty_and_origin_gone =
                log.records.is_empty() && *origin != self.me && !self.cluster.is_live_generation(*origin);
            if is_empty_and_origin_gone || log.drop_at.is_some_and(|drop_at| drop_at <= now) {
                expired_origins.push(*origin);
            } else if let Role::TakingOver { at: takeover_at, is_graceful } = log.role
                && takeover_at <= now
            {
                log.role = Role::Owner;
                let handover = if is_graceful { Handover::Graceful } else { Handover::Abrupt };
                takeovers.push((*origin, handover));
            }
        }

        for origin in expired_origins {
            self.store.drop_log(origin, now + STALE_COPY_RETENTION);
        }
        for (origin, handover) in takeovers {
            self.take_over_log(origin, handover);
        }
    }

    /// Begins to act as the owner of all unfinished tasks of `origin`.
    fn take_over_log(&mut self, origin: Identity, handover: Handover) {
        let Some(log) = self.store.logs.get(&origin) else { return };
        let unfinished_ids: Vec<TaskId> = log
            .records
            .iter()
            .filter(|(_, record)| !record.has_ended())
            .map(|(number, _)| TaskId { origin, number: *number })
            .collect();
        for id in unfinished_ids {
            self.take_over(id, handover);
        }
    }

    /// Sends a peer a `Refuse` message, which says that this member has no record of these tasks. Sends nothing if
    /// `ids` is empty.
    pub(crate) fn send_refusal(&mut self, to: NodeId, ids: Vec<TaskId>) {
        if !ids.is_empty() {
            self.queue_message(to, &Message::Refuse(ids), Sent::FireAndForget);
        }
    }
}
