//! Recovery of tasks that were restored from disk.
//!
//! Another member may have finished a task while this one was down, so the owner reconciles each unfinished task with
//! the other replicas before acting on it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::links::outbox::Sent;
use crate::owner::Handover;
use crate::replica::TAKEOVER_DELAY;
use crate::task::{Record, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// Time after a restore during which no restored task starts, so that the member can join. Also the retry interval for
/// queries.
pub(crate) const JOIN_WAIT: Duration = Duration::from_secs(5);
/// The owner stops waiting for a live replica that has not responded for this long.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);
/// Maximum number of queries in flight to one replica.
const MAX_QUERIES_IN_FLIGHT: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// Restored tasks that have neither ended nor started since.
    tasks: BTreeMap<TaskId, Restored>,
    queries: BTreeMap<NodeId, Queries>,
    /// The end of the wait for joining.
    joins_until: Option<Instant>,
    /// When the held tasks are checked again.
    pub(crate) deadline: Option<Instant>,
}

#[derive(Debug, Default)]
struct Restored {
    /// Members that have sent their copy, or have none.
    answered: BTreeSet<NodeId>,
    /// Whether the owner has deferred acting on the task.
    is_held: bool,
}

/// The queries for one replica.
#[derive(Debug)]
struct Queries {
    queued: BTreeSet<TaskId>,
    sent: BTreeSet<TaskId>,
    silent_since: Instant,
}

impl Recovery {
    /// Records that an unfinished task was restored.
    pub(crate) fn begin(&mut self, now: Instant, id: TaskId) {
        self.tasks.insert(id, Restored::default());
        self.joins_until = Some(now + JOIN_WAIT);
    }

    /// Schedules a task for reconciliation like a restored one, unless it already is.
    pub(super) fn reconcile_once(&mut self, id: TaskId) {
        self.tasks.entry(id).or_default();
    }

    /// Shortens the wait once a replica that stayed up has responded, which proves that this member has joined. Workers
    /// still need time to report their runs.
    fn shorten_join_wait(&mut self, end: Instant) {
        if self.joins_until.is_some_and(|until| until > end) {
            self.joins_until = Some(end);
            self.deadline = Some(end);
        }
    }

    /// Marks a task's record as up to date.
    pub(crate) fn end(&mut self, id: TaskId) {
        self.tasks.remove(&id);
    }

    /// Returns whether a query about a task is in flight to this replica.
    pub(crate) fn has_asked(&self, keeper: NodeId, id: TaskId) -> bool {
        self.queries.get(&keeper).is_some_and(|queries| queries.sent.contains(&id))
    }

    /// Drops the queries to a member that has failed or restarted.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.queries.remove(&member);
    }
}

impl Tasks {
    /// Returns the other replicas of a restored task that have not responded yet.
    pub(crate) fn keepers_yet_to_respond(&mut self, id: TaskId) -> Vec<NodeId> {
        let Some(restored) = self.owner.recovery.tasks.get(&id) else { return Vec::new() };
        let replica_set = self.cluster.replica_set(id.origin.id);
        let keepers = replica_set.iter().map(|keeper| keeper.id);
        keepers.filter(|keeper| *keeper != self.me.id && !restored.answered.contains(keeper)).collect()
    }

    /// Returns true if the owner must not act on a task yet. In that case it queries the replicas, and takes the task
    /// over later.
    pub(crate) fn defer_if_restored(&mut self, id: TaskId) -> bool {
        let now = self.now;
        let unanswered = self.keepers_yet_to_respond(id);
        let recovery = &mut self.owner.recovery;
        let Some(restored) = recovery.tasks.get_mut(&id) else { return false };
        let joins_until = recovery.joins_until.filter(|until| *until > now);
        restored.is_held = joins_until.is_some() || !unanswered.is_empty();
        if restored.is_held {
            recovery.deadline.get_or_insert(joins_until.unwrap_or(now + JOIN_WAIT));
        }
        for keeper in unanswered {
            let new = || Queries { queued: BTreeSet::new(), sent: BTreeSet::new(), silent_since: now };
            let queries = recovery.queries.entry(keeper).or_insert_with(new);
            if !queries.sent.contains(&id) {
                queries.queued.insert(id);
            }
        }
        restored.is_held
    }

    /// Sends the queries that fit in each replica's window.
    pub(crate) fn query_keepers(&mut self) {
        let mut asked = Vec::new();
        self.owner.recovery.queries.retain(|keeper, queries| {
            while queries.sent.len() < MAX_QUERIES_IN_FLIGHT {
                let Some(id) = queries.queued.pop_first() else { break };
                queries.sent.insert(id);
                asked.push((*keeper, id));
            }
            !queries.sent.is_empty()
        });
        for (keeper, id) in asked {
            // The handshake excludes a member that does not support this protocol.
            self.send_handshake(keeper);
            self.queue_message(keeper, &Message::Want(id), Sent::FireAndForget);
        }
    }

    /// Records that a member has sent its copy of a task, or has none.
    pub(crate) fn on_recovery_response(&mut self, from: NodeId, id: TaskId) {
        if let Some(queries) = self.owner.recovery.queries.get_mut(&from)
            && (queries.sent.remove(&id) || queries.queued.remove(&id))
        {
            queries.silent_since = self.now;
        }
        let Some(restored) = self.owner.recovery.tasks.get_mut(&id) else { return };
        restored.answered.insert(from);
        if self.store.get(id).is_some_and(|record| !record.is_unconfirmed) {
            self.owner.recovery.shorten_join_wait(self.now + TAKEOVER_DELAY);
        }
        if self.cluster.replica_set(id.origin.id).first().is_some_and(|owner| owner.id == from) {
            self.owner.recovery.end(id);
        } else {
            self.review(id);
        }
    }

    /// Retries queries, and gives up on unresponsive replicas.
    pub(crate) fn handle_recovery(&mut self) {
        let now = self.now;
        if self.owner.recovery.deadline.take_if(|at| *at <= now).is_none() {
            return;
        }
        let Recovery { tasks, queries, .. } = &mut self.owner.recovery;
        queries.retain(|keeper, queries| {
            queries.queued.append(&mut queries.sent);
            let is_silent = queries.silent_since + RESPONSE_TIMEOUT <= now;
            if is_silent {
                tasks.values_mut().for_each(|restored| _ = restored.answered.insert(*keeper));
            }
            !is_silent
        });
        self.review_restored();
    }

    /// Checks all restored tasks against their current replicas.
    pub(crate) fn review_restored(&mut self) {
        self.owner.recovery.tasks.retain(|id, _| self.store.get(*id).is_some_and(|record| !record.has_ended()));
        let ids: Vec<TaskId> = self.owner.recovery.tasks.keys().copied().collect();
        ids.into_iter().for_each(|id| self.review(id));
    }

    /// Takes over a deferred task if that is now allowed, and defers a waiting one again if it has a new replica.
    fn review(&mut self, id: TaskId) {
        let Some(restored) = self.owner.recovery.tasks.get(&id).filter(|_| self.store.owns(id.origin)) else { return };
        let waits = |record: &Record| record.state == State::Waiting;
        if restored.is_held {
            self.take_over(id, Handover::Abrupt);
        } else if self.store.get(id).is_some_and(waits) && self.defer_if_restored(id) {
            self.dequeue(id);
        }
    }

    /// Whether the owner has put off acting on a task, because it is restored or held.
    pub(crate) fn is_deferred(&self, id: TaskId) -> bool {
        self.is_held(id) || self.owner.recovery.tasks.get(&id).is_some_and(|restored| restored.is_held)
    }
}
