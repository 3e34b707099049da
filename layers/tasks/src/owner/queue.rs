//! The owner's queue of waiting tasks for one skill.
//!
//! The queue also tracks its [offers](crate::worker), which notify workers of waiting tasks. A new task triggers a few
//! offers immediately. While tasks keep waiting, more are sent in *rounds* of growing size. See `routing/offers.rs` for
//! a task's audience.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::Entry;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::owner::routing::{Audience, needs_working_worker};
use crate::task::{Permit, Record, TaskId};

/// The number of offers that a new task causes immediately.
const INITIAL_OFFERS: usize = 3;
/// The number of offers that a new task causes if it should go to the best worker.
const INITIAL_OFFERS_CHOOSE_BEST: usize = 8;
/// Interval between rounds of offers. The number of offers doubles in each round while tasks wait.
const ROUND_INTERVAL: Duration = Duration::from_millis(400);
/// Maximum number of offers in a round.
const MAX_OFFERS: usize = 64;
/// A worker that has not requested a task this long after an offer may get a new offer.
const OFFER_LIFETIME: Duration = Duration::from_secs(30);
/// How many tasks at the front of each subqueue are searched for one that a worker may take.
const MAX_SEARCH_DEPTH: usize = 16;

/// The sort key of a queued task: the higher priority comes first, then the earlier submission.
pub(crate) type SortKey = (Reverse<u8>, Instant, TaskId);

/// The reasons for which a worker may skip a task. Skipped tasks must not hide others from its search, so each
/// combination has its own subqueue.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Restrictions {
    last_failed_worker: Option<NodeId>,
    has_crashed: bool,
    awaits_last_attempt: bool,
    needs_working_worker: bool,
}

/// Queued tasks, each with the time at which it began to wait.
type Subqueue = BTreeMap<SortKey, Instant>;
/// The tasks of one audience.
type Subqueues = BTreeMap<Restrictions, Subqueue>;

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The waiting tasks, grouped by their audience. `None` stands for all workers that have the skill.
    waiting: BTreeMap<Option<Audience>, Subqueues>,
    /// The workers that have an offer, with its time and its priority.
    offered: BTreeMap<NodeId, (Instant, u8)>,
    /// The number of offers that the next flush should send.
    due_offer_count: usize,
    /// When the next round of offers is due.
    next_round_at: Option<Instant>,
    /// The number of offers in the last round.
    last_round_size: usize,
}

pub(crate) fn sort_key(id: TaskId, record: &Record) -> SortKey {
    (Reverse(record.task.priority), record.submitted, id)
}

impl Queue {
    pub(crate) fn push(&mut self, id: TaskId, record: &Record, audience: Option<Audience>) {
        let subqueues = self.waiting.entry(audience).or_default();
        let restrictions = Restrictions {
            last_failed_worker: record.last_failed_worker,
            has_crashed: record.has_crashed,
            awaits_last_attempt: record.last_failed_worker.is_some() && record.awaits_last_attempt(),
            needs_working_worker: record.last_failed_worker.is_some() && needs_working_worker(record),
        };
        subqueues.entry(restrictions).or_default().insert(sort_key(id, record), record.since);
        if matches!(record.permit, Permit::Granted(_)) {
            // Workers that got nothing while the task waited for its permit need a new offer.
            self.offered.clear();
        }
        let offer_count = if record.task.choose_best { INITIAL_OFFERS_CHOOSE_BEST } else { INITIAL_OFFERS };
        self.due_offer_count = (self.due_offer_count + offer_count).min(MAX_OFFERS);
    }

    /// Returns when the task began to wait, if it was in the queue.
    pub(crate) fn remove(&mut self, sort_key: SortKey, audience: Option<Audience>) -> Option<Instant> {
        let Entry::Occupied(mut subqueues) = self.waiting.entry(audience) else { return None };
        let mut since = None;
        subqueues.get_mut().retain(|_, sort_keys| {
            since = sort_keys.remove(&sort_key).or(since);
            !sort_keys.is_empty()
        });
        if subqueues.get().is_empty() {
            subqueues.remove();
        }
        since
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Returns the number of tasks that have no requirement but the skill.
    pub(crate) fn count_without_audience(&self) -> usize {
        self.waiting.get(&None).map_or(0, |subqueues| subqueues.values().map(Subqueue::len).sum())
    }

    /// Returns the tasks that have no requirement but the skill.
    pub(crate) fn tasks_without_audience(&self) -> impl Iterator<Item = TaskId> {
        self.waiting.get(&None).into_iter().flat_map(Subqueues::values).flat_map(Subqueue::keys).map(|(_, _, id)| *id)
    }

    pub(crate) fn audiences(&self) -> impl Iterator<Item = &Audience> {
        self.waiting.keys().flatten()
    }

    /// Returns the first task whose audience includes `worker` and that `is_eligible` accepts. Tasks for other
    /// audiences do not block it.
    pub(crate) fn next_for(
        &self,
        worker: NodeId,
        is_eligible: impl Fn(TaskId, Option<&Audience>) -> bool,
    ) -> Option<TaskId> {
        let first_of_each_subqueue = self.subqueues_for(worker).filter_map(|(audience, sort_keys)| {
            sort_keys.keys().take(MAX_SEARCH_DEPTH).find(|(_, _, id)| is_eligible(*id, audience))
        });
        first_of_each_subqueue.min().map(|(_, _, id)| *id)
    }

    /// Returns the subqueues whose audience includes `worker`.
    fn subqueues_for(&self, worker: NodeId) -> impl Iterator<Item = (Option<&Audience>, &Subqueue)> {
        let includes_worker = move |audience: &Audience| audience.workers.binary_search(&worker).is_ok();
        let groups = self.waiting.iter().filter(move |(audience, _)| audience.as_ref().is_none_or(includes_worker));
        groups.flat_map(|(audience, subqueues)| subqueues.values().map(move |keys| (audience.as_ref(), keys)))
    }

    /// Returns the number of offers to send now, and schedules the next round.
    pub(crate) fn take_due_offer_count(&mut self, now: Instant) -> usize {
        if self.waiting.is_empty() {
            self.due_offer_count = 0;
            self.next_round_at = None;
            self.last_round_size = 0;
            return 0;
        }
        if self.next_round_at.is_some_and(|at| at <= now) {
            self.next_round_at = None;
            self.last_round_size = (self.last_round_size * 2).clamp(2 * INITIAL_OFFERS, MAX_OFFERS);
            self.due_offer_count = self.due_offer_count.max(self.last_round_size);
            self.offered.retain(|_, (since, _)| *since + OFFER_LIFETIME > now);
        }
        self.next_round_at.get_or_insert(now + ROUND_INTERVAL);
        core::mem::take(&mut self.due_offer_count)
    }

    pub(crate) fn round(&self) -> Option<Instant> {
        self.next_round_at
    }

    pub(crate) fn mark_offered(&mut self, worker: NodeId, now: Instant, priority: u8) {
        self.offered.insert(worker, (now, priority));
    }

    /// Returns the workers whose offer may have an outdated priority, with that priority.
    pub(crate) fn offers_to_review(&self) -> impl Iterator<Item = (NodeId, u8)> {
        let mut first_keys = self.waiting.values().flat_map(Subqueues::values).filter_map(|it| it.keys().next());
        let has_priorities = first_keys.any(|(Reverse(priority), ..)| *priority > 0);
        let offers = self.offered.iter().map(|(worker, (_, priority))| (*worker, *priority));
        offers.filter(move |(_, priority)| has_priorities || *priority > 0)
    }

    pub(crate) fn is_offered(&self, worker: NodeId) -> bool {
        self.offered.contains_key(&worker)
    }

    pub(crate) fn forget(&mut self, worker: NodeId) {
        self.offered.remove(&worker);
    }

    /// Removes and returns the workers that have an offer.
    pub(crate) fn take_offered(&mut self) -> BTreeMap<NodeId, (Instant, u8)> {
        core::mem::take(&mut self.offered)
    }
}
