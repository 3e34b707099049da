//! Looks up tasks that are stored on other members.
//!
//! The task's replicas are queried one at a time. If its origin (the submitting member) is gone, they may all be new,
//! so the remaining members are queried next.
//!
//! The text form of a task id only contains a prefix of the origin's id. A member that has never met the origin asks
//! the others for the rest.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::news::News;
use crate::store::memory::JustFetched;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Time to wait for a response before querying more members.
const QUERY_STAGGER: Duration = Duration::from_secs(1);
/// Timeout for a live member's response, which may be queued behind many copies.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of members queried concurrently after the replicas.
const FAN_OUT: usize = 16;
/// Maximum number of resolved origins that are cached.
const MAX_ORIGINS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Lookups {
    open: BTreeMap<TaskId, Lookup>,
    /// Origins resolved by other members, oldest first.
    origins: VecDeque<NodeId>,
    pub(crate) just_fetched: JustFetched,
    /// When the pending lookups are checked next.
    pub(crate) deadline: Option<Instant>,
}

#[derive(Debug, Default)]
struct Lookup {
    asked: BTreeSet<NodeId>,
    /// Members that have yet to respond, and when each was queried.
    awaited: BTreeMap<NodeId, Instant>,
}

impl Tasks {
    /// Fetches a task's record from its owner. Returns false without sending anything if this member is the owner, or
    /// has [archived](Tasks::is_archived) the task.
    ///
    /// [`News::Fetched`] follows. [`Tasks::get`] then returns the task for at least a minute, unless no replica knows
    /// it.
    ///
    /// For a [partial](TaskId::partial) id, this resolves the origin instead. After the event, [`Tasks::find`] returns
    /// the full id, unless no member knows it.
    pub fn fetch<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) -> bool {
        self.run_command(node, now, |tasks| {
            let is_known = tasks.store.get(id).is_some();
            if tasks.is_archived(id) || (id.origin == tasks.me || is_known) && tasks.is_owner(id) {
                return false;
            }
            // Callers share a pending lookup, unless the task is known: its state may have changed since the last
            // query.
            !is_known && tasks.is_fetching(id) || tasks.query_next_members(id, Lookup::default())
        })
    }

    /// Returns whether a [`Tasks::fetch`] is still pending.
    pub fn is_fetching(&self, id: TaskId) -> bool {
        self.lookups.open.contains_key(&id)
    }

    /// Parses a task id in the form that [`TaskId`] displays. Returns `None` if it is invalid or its origin is unknown.
    pub fn find<P: Peer>(&self, node: &Node<P>, text: &str) -> Option<TaskId> {
        self.complete(node, TaskId::partial(text)?)
    }

    fn complete<P: Peer>(&self, node: &Node<P>, partial: TaskId) -> Option<TaskId> {
        let generation = partial.origin.generation;
        // A worker may have joined after its task's origin left.
        let runs = self.worker.running_task_ids().map(|id| id.origin);
        let origins =
            self.store.logs.keys().copied().chain(runs).filter(|it| it.generation == generation).map(|it| it.id);
        let members = node.members().iter().map(|member| member.id);
        let origin = origins
            .chain(members)
            .chain(self.lookups.origins.iter().copied())
            .chain(self.store.archive.origin_from(partial.lowest_origin()))
            .find(|it| partial.may_have_origin(*it))?;
        Some(TaskId { origin: Identity::new(origin, generation), ..partial })
    }

    /// Responds to a query for a partial id.
    pub(crate) fn send_origin<P: Peer>(&mut self, node: &Node<P>, to: NodeId, partial: TaskId) {
        self.send_refusal(to, core::iter::once(partial).chain(self.complete(node, partial)).collect());
    }

    /// Handles a response that resolves a partial id.
    pub(crate) fn handle_origin(&mut self, partial: TaskId, origin: NodeId) {
        if !partial.may_have_origin(origin) || self.lookups.open.remove(&partial).is_none() {
            return;
        }
        if self.lookups.origins.len() >= MAX_ORIGINS {
            self.lookups.origins.pop_front();
        }
        self.lookups.origins.push_back(origin);
        self.news.push_back(News::Fetched(partial));
    }

    /// Handles a member's response, or its failure to respond, about a task that the application is fetching.
    pub(crate) fn on_fetch_response(&mut self, from: NodeId, id: TaskId) {
        let Some(mut lookup) = self.lookups.open.remove(&id) else { return };
        lookup.awaited.remove(&from);
        if self.store.get(id).is_some() || !self.query_next_members(id, lookup) {
            self.end_lookup(id);
        }
    }

    fn end_lookup(&mut self, id: TaskId) {
        let log = self.store.logs.get_mut(&id.origin).filter(|log| log.records.contains_key(&id.number));
        if let Some(log) = log.filter(|log| log.drop_at.is_some()) {
            log.fetched.insert(id.number);
        }
        if self.store.get(id).is_some_and(|record| record.has_ended() && record.is_large()) {
            self.lookups.just_fetched.add(self.now, id);
        }
        self.news.push_back(News::Fetched(id));
    }

    /// Continues the lookups without the members that have not responded.
    pub(crate) fn continue_lookups(&mut self) {
        self.lookups.deadline = None;
        for (id, mut lookup) in core::mem::take(&mut self.lookups.open) {
            lookup.awaited.retain(|member, since| {
                if self.transfers.is_receiving(*member) {
                    *since = self.now;
                }
                self.cluster.participates(*member) && *since + RESPONSE_TIMEOUT > self.now
            });
            if !self.query_next_members(id, lookup) {
                self.end_lookup(id);
            }
        }
    }

    /// Queries the next members. Returns whether the lookup is still pending.
    fn query_next_members(&mut self, id: TaskId, mut lookup: Lookup) -> bool {
        // If this member already has the task, only its owner can know more.
        let needs_more = lookup.asked.is_empty() || self.store.get(id).is_none();
        if needs_more && lookup.awaited.values().all(|since| *since + QUERY_STAGGER <= self.now) {
            for member in self.next_to_query(id, &lookup.asked) {
                lookup.asked.insert(member);
                lookup.awaited.insert(member, self.now);
                // The handshake excludes a member that does not support this protocol.
                self.send_handshake(member);
                self.queue_message(member, &Message::Want(id), Sent::Want(id));
            }
        }
        let is_open = !lookup.awaited.is_empty() || self.joining.waits_until().is_some();
        if is_open {
            self.lookups.open.insert(id, lookup);
            self.lookups.deadline.get_or_insert(self.now + QUERY_STAGGER);
        }
        is_open
    }

    fn next_to_query(&mut self, id: TaskId, asked: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let is_new = |member: &NodeId| *member != self.me.id && !asked.contains(member);
        match self.cluster.replica_set(id.origin.id).iter().map(|keeper| keeper.id).find(is_new) {
            Some(keeper) => vec![keeper],
            None if self.cluster.is_live_generation(id.origin) => Vec::new(),
            None => {
                self.cluster.live().filter(is_new).filter(|it| self.cluster.participates(*it)).take(FAN_OUT).collect()
            }
        }
    }
}
