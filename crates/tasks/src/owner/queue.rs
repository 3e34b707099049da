//! Tasks that wait at their owner for a worker with one skill, and the workers that know of them.

use alloc::collections::btree_map::Entry;
use alloc::collections::{BTreeMap, BTreeSet};
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::owner::routing::Audience;
use crate::task::{Permit, Record, TaskId};

/// Number of workers that learn of a new task at first.
const INITIAL_OFFERS: usize = 3;
/// The same for a task that should go to the best one.
const BIDDERS: usize = 8;
/// Interval between rounds of offers. The number of offers doubles in each round while tasks wait.
const ROUND_INTERVAL: Duration = Duration::from_millis(400);
/// Maximum number of offers in a round.
const MAX_OFFERS: usize = 64;
/// A worker that has not taken anything for this time is asked again.
const OFFER_AGAIN: Duration = Duration::from_secs(30);
/// Number of tasks that are searched for one that has not failed at a worker before.
const SEARCHED: usize = 16;

/// Higher priority first, then the older task.
pub(crate) type Place = (Reverse<u8>, Instant, TaskId);

#[derive(Debug, Default)]
pub(crate) struct Queue {
    /// The tasks by the workers that may take them. `None` stands for all that have the skill.
    waiting: BTreeMap<Option<Audience>, BTreeSet<Place>>,
    /// Workers that know that tasks wait here, and since when.
    offered: BTreeMap<NodeId, Instant>,
    /// Number of offers that are due.
    due: usize,
    round: Option<Instant>,
    width: usize,
}

pub(crate) fn place(id: TaskId, record: &Record) -> Place {
    (Reverse(record.task.priority), record.submitted, id)
}

impl Queue {
    pub(crate) fn push(&mut self, id: TaskId, record: &Record, audience: Option<Audience>) {
        self.waiting.entry(audience).or_default().insert(place(id, record));
        if matches!(record.permit, Permit::Granted(_)) {
            // Workers that found nothing while it waited for its permission have to hear of it again.
            self.offered.clear();
        }
        let first = if record.task.choose_best { BIDDERS } else { INITIAL_OFFERS };
        self.due = (self.due + first).min(MAX_OFFERS);
    }

    pub(crate) fn remove(&mut self, place: Place, audience: Option<Audience>) {
        if let Entry::Occupied(mut places) = self.waiting.entry(audience) {
            places.get_mut().remove(&place);
            if places.get().is_empty() {
                places.remove();
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Number of tasks that need nothing but the skill.
    pub(crate) fn plain_len(&self) -> usize {
        self.waiting.get(&None).map_or(0, BTreeSet::len)
    }

    pub(crate) fn audiences(&self) -> impl Iterator<Item = &Audience> {
        self.waiting.keys().flatten()
    }

    /// The next task for a worker: the first one of those at the front that it may have. Tasks for other workers do not
    /// stand in its way.
    pub(crate) fn next_for(&self, worker: NodeId, may: impl Fn(TaskId, Option<&Audience>) -> bool) -> Option<TaskId> {
        let is_for = |audience: &Audience| audience.workers.binary_search(&worker).is_ok();
        let open = self.waiting.iter().filter(|(audience, _)| audience.as_ref().is_none_or(is_for));
        let firsts =
            open.filter_map(|(audience, places)| places.iter().take(SEARCHED).find(|it| may(it.2, audience.as_ref())));
        firsts.min().map(|(_, _, id)| *id)
    }

    /// The number of offers that are to be made now. Plans the next round.
    pub(crate) fn take_due(&mut self, now: Instant) -> usize {
        if self.waiting.is_empty() {
            (self.due, self.round, self.width) = (0, None, 0);
            return 0;
        }
        if self.round.is_some_and(|at| at <= now) {
            self.round = None;
            self.width = (self.width * 2).clamp(2 * INITIAL_OFFERS, MAX_OFFERS);
            self.due = self.due.max(self.width);
            self.offered.retain(|_, since| *since + OFFER_AGAIN > now);
        }
        self.round.get_or_insert(now + ROUND_INTERVAL);
        core::mem::take(&mut self.due)
    }

    pub(crate) fn round(&self) -> Option<Instant> {
        self.round
    }

    /// Notes that a worker knows of the waiting tasks. Returns whether that is new.
    pub(crate) fn offer(&mut self, worker: NodeId, now: Instant) -> bool {
        self.offered.insert(worker, now).is_none()
    }

    pub(crate) fn is_offered(&self, worker: NodeId) -> bool {
        self.offered.contains_key(&worker)
    }

    pub(crate) fn forget(&mut self, worker: NodeId) {
        self.offered.remove(&worker);
    }

    /// The workers that believe that tasks wait here. They are forgotten.
    pub(crate) fn take_offered(&mut self) -> BTreeMap<NodeId, Instant> {
        core::mem::take(&mut self.offered)
    }
}
