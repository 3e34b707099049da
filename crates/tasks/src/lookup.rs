//! Look-ups of tasks that other members keep.
//!
//! The keepers are asked in turn. If the task's origin is gone, they may all be new, so the other members are asked
//! next. The text of an id names only the start of its origin. A member that has never met the origin asks the others
//! for the rest.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::news::News;
use crate::task::TaskId;
use crate::tasks::Tasks;
use crate::wire::Message;

/// Time for an answer before further members are asked.
const TURN: Duration = Duration::from_secs(1);
/// Time after which a live member's answer is no longer awaited. It may queue behind many copies.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(30);
/// Number of members that are asked at a time, after the keepers.
const FAN_OUT: usize = 16;
/// Maximum number of origins that are remembered from answers.
const MAX_ORIGINS: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Lookups {
    open: BTreeMap<TaskId, Lookup>,
    /// Origins that other members have named, the oldest first.
    origins: VecDeque<NodeId>,
    /// When the open look-ups are checked next.
    pub(crate) deadline: Option<Instant>,
}

#[derive(Debug, Default)]
struct Lookup {
    asked: BTreeSet<NodeId>,
    /// Members that owe an answer, and since when.
    awaited: BTreeMap<NodeId, Instant>,
}

impl Tasks {
    /// Asks a task's owner for what it knows. [`News::Fetched`] follows, and then [`Tasks::get`] has the task for at
    /// least a minute, unless no keeper knows it. Returns false if nobody is asked, because this member is the owner
    /// and knows best.
    ///
    /// For a [partial](TaskId::partial) id it asks for the origin. After the news, [`Tasks::find`] has the whole id,
    /// unless no member knows it.
    pub fn fetch<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) -> bool {
        self.run_command(node, now, |tasks| {
            let is_known = tasks.store.get(id).is_some();
            if (id.origin == tasks.me || is_known) && tasks.is_owner(id) {
                return false;
            }
            // Callers share a search. The state of a known task may have changed since the last question.
            !is_known && tasks.is_fetching(id) || tasks.ask_further(id, Lookup::default())
        })
    }

    /// Whether the answer to [`Tasks::fetch`] is still to come.
    pub fn is_fetching(&self, id: TaskId) -> bool {
        self.lookups.open.contains_key(&id)
    }

    /// Reads the id of a task as [`TaskId`] is displayed. `None` if it is invalid, or its origin is not known.
    pub fn find<P: Peer>(&self, node: &Node<P>, text: &str) -> Option<TaskId> {
        self.complete(node, TaskId::partial(text)?)
    }

    fn complete<P: Peer>(&self, node: &Node<P>, partial: TaskId) -> Option<TaskId> {
        let generation = partial.origin.generation;
        // A worker may have joined after the origin of its task has left.
        let runs = self.worker.running_task_ids().map(|id| id.origin);
        let origins =
            self.store.logs.keys().copied().chain(runs).filter(|it| it.generation == generation).map(|it| it.id);
        let members = node.members().iter().map(|member| member.id);
        let origin = origins
            .chain(members)
            .chain(self.lookups.origins.iter().copied())
            .find(|it| partial.may_have_origin(*it))?;
        Some(TaskId { origin: Identity::new(origin, generation), ..partial })
    }

    /// Answers a question for a partial id.
    pub(crate) fn tell_origin<P: Peer>(&mut self, node: &Node<P>, to: NodeId, partial: TaskId) {
        self.send_refusal(to, core::iter::once(partial).chain(self.complete(node, partial)).collect());
    }

    /// Handles such an answer that has the whole id.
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

    /// Handles a member's answer, or its silence, about a task that the application has fetched.
    pub(crate) fn on_fetch_response(&mut self, from: NodeId, id: TaskId) {
        let Some(mut lookup) = self.lookups.open.remove(&id) else { return };
        lookup.awaited.remove(&from);
        if self.store.get(id).is_some() || !self.ask_further(id, lookup) {
            self.end_lookup(id);
        }
    }

    fn end_lookup(&mut self, id: TaskId) {
        let log = self.store.logs.get_mut(&id.origin).filter(|log| log.records.contains_key(&id.number));
        if let Some(log) = log.filter(|log| log.drop_at.is_some()) {
            log.fetched.insert(id.number);
        }
        self.news.push_back(News::Fetched(id));
    }

    /// Goes on without the members that do not answer.
    pub(crate) fn continue_lookups(&mut self) {
        self.lookups.deadline = None;
        for (id, mut lookup) in core::mem::take(&mut self.lookups.open) {
            lookup.awaited.retain(|member, since| {
                if self.transfers.is_receiving(*member) {
                    *since = self.now;
                }
                self.cluster.takes_part(*member) && *since + ANSWER_TIMEOUT > self.now
            });
            if !self.ask_further(id, lookup) {
                self.end_lookup(id);
            }
        }
    }

    /// Asks the members whose turn it is. Returns whether the look-up is still open.
    fn ask_further(&mut self, id: TaskId, mut lookup: Lookup) -> bool {
        // Only the owner knows more of a task than a member that has it.
        let needs_more = lookup.asked.is_empty() || self.store.get(id).is_none();
        if needs_more && lookup.awaited.values().all(|since| *since + TURN <= self.now) {
            for member in self.next_to_ask(id, &lookup.asked) {
                lookup.asked.insert(member);
                lookup.awaited.insert(member, self.now);
                // A member that does not know this protocol is passed over after its greeting.
                self.greet(member);
                self.queue_message(member, &Message::Want(id), Sent::Want(id));
            }
        }
        let is_open = !lookup.awaited.is_empty() || self.joining.waits_until().is_some();
        if is_open {
            self.lookups.open.insert(id, lookup);
            self.lookups.deadline.get_or_insert(self.now + TURN);
        }
        is_open
    }

    fn next_to_ask(&mut self, id: TaskId, asked: &BTreeSet<NodeId>) -> Vec<NodeId> {
        let is_new = |member: &NodeId| *member != self.me.id && !asked.contains(member);
        match self.cluster.replica_set(id.origin.id).iter().map(|keeper| keeper.id).find(is_new) {
            Some(keeper) => vec![keeper],
            None if self.cluster.is_live_generation(id.origin) => Vec::new(),
            None => {
                self.cluster.live().filter(is_new).filter(|it| self.cluster.takes_part(*it)).take(FAN_OUT).collect()
            }
        }
    }
}
