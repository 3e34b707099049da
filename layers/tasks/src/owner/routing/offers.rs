//! Decides which workers are told about waiting tasks, and which task each worker may take.
//!
//! Workers pull their tasks. The owner has a queue for each skill, and sends an offer to a few workers with that skill.
//! A worker with a free slot then requests tasks. See [`crate::task`] for owners and skills, and [`crate::worker`] for
//! offers and hot workers.
//!
//! - A task may require more than one skill, or tags, or a minimum trust score. Its *audience* is the set of workers
//!   that meet those requirements. A task that requires only one skill has no audience: any worker with it will do.
//! - A worker's *trust score* (0 to 1) comes from this member's experience with it and from other members' ratings.
//! - A worker is *avoided* if this member or others have judged too many of its results to be wrong. It gets a task
//!   only if no other worker could run it.
//! - A *trial* is an exception for a worker that is avoided only because of other members' ratings. It gets a task now
//!   and then, so false ratings cannot take all its work away.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::NodeId;

use super::Audience;
use super::failing::{Merit, PreferredWorkers};
use crate::links::outbox::Sent;
use crate::task::{Record, Skill, TaskId};
use crate::tasks::Tasks;
use crate::trust::Score;
use crate::wire::{Message, Offer};

/// How long a retry waits for another worker before it may go to one on which a task has just failed.
const RETRY_HEAD_START: Duration = Duration::from_secs(5);
/// How many workers are sampled for each offer that is to be sent.
const CANDIDATES_PER_OFFER: usize = 3;
/// A trial is due once this many tasks have started since an avoided worker last got one.
const STARTS_PER_TRIAL: u32 = 100;
/// A trial is also due once a task has waited this long, and this owner has started no task in that time.
const TRIAL_STALL_TIMEOUT: Duration = Duration::from_secs(300);
/// Offers go to the workers that draw the highest random numbers. This is the highest number that a worker with a trust
/// score of 1 can draw. A lower score lowers that limit in proportion.
const MAX_DRAW_AT_FULL_TRUST: f64 = 1e6;

impl Tasks {
    /// Returns the first task in the queue for `skill` that passes `filter` and that `worker` may take.
    pub(crate) fn next_eligible_task(
        &self,
        worker: NodeId,
        skill: &Skill,
        filter: impl Fn(&Record) -> bool,
    ) -> Option<TaskId> {
        let queue = self.owner.queues.get(skill)?;
        let score = self.trust.cached_score(self.now, worker);
        let preferred = PreferredWorkers::default();
        queue.next_for(worker, |id, audience| {
            let Some(record) = self.store.get(id) else { return false };
            filter(record) && self.may_take(worker, &score, skill, record, audience, &preferred)
        })
    }

    /// Whether `worker`, whose trust score is `score`, may take a waiting task now.
    fn may_take(
        &self,
        worker: NodeId,
        score: &Score,
        skill: &Skill,
        record: &Record,
        audience: Option<&Audience>,
        preferred: &PreferredWorkers,
    ) -> bool {
        // A task may accept workers that have only some of its skills. Their audience has a delay, so that workers with
        // more of the skills can ask first.
        if audience.is_some_and(|audience| record.since + audience.delay > self.now) {
            return false;
        }

        let capable_workers =
            audience.map_or_else(|| self.cluster.workers_with(skill), |audience| &audience.capable_workers);
        let has_alternative = || capable_workers.iter().any(|other| *other != worker && self.is_usable(*other));

        // An avoided worker gets the task only as a trial, or if no other worker could run it.
        let is_stalled = self.owner.routing.last_start_at.max(record.since) + TRIAL_STALL_TIMEOUT <= self.now;
        let is_trial_due = score.is_avoided_only_by_peer_ratings
            && (self.owner.routing.starts_since_trial >= STARTS_PER_TRIAL || is_stalled);
        if score.is_avoided && !is_trial_due && has_alternative() {
            return false;
        }

        !self.prefers_other_worker(worker, skill, record, capable_workers, preferred)
    }

    /// Whether a retry waits for another of the `capable_workers`, which are sorted, instead of running on `worker`.
    pub(super) fn prefers_other_worker(
        &self,
        worker: NodeId,
        skill: &Skill,
        record: &Record,
        capable_workers: &[NodeId],
        preferred: &PreferredWorkers,
    ) -> bool {
        let is_alternative = |other| other != worker && !self.cluster.is_hot(other, skill) && self.is_usable(other);

        // A failing worker leaves the task to a working one.
        let is_capable_alternative = |other| capable_workers.binary_search(&other).is_ok() && is_alternative(other);
        let exists = |merit, filter: &dyn Fn(NodeId) -> bool| preferred.any(self, &record.task.skill, merit, filter);
        if self.is_risky_for(worker, record) && exists(Merit::Working, &is_capable_alternative) {
            return true;
        }

        // Idle workers race for a task, so one whose last run has failed gives the promising ones a head start.
        let Some(last_failed_worker) = record.last_failed_worker else { return false };
        let has_waited = record.since + RETRY_HEAD_START <= self.now;
        let is_untried_alternative = |other| other != last_failed_worker && is_capable_alternative(other);
        let must_yield = !has_waited && self.has_just_failed(worker, &record.task.skill);
        if must_yield && exists(Merit::Promising, &is_untried_alternative) {
            return true;
        }

        // The worker at which the task last failed leaves it to any other, except to those that leave it to this one.
        // Only the last attempt waits indefinitely.
        if worker != last_failed_worker || has_waited && !record.awaits_last_attempt() {
            return false;
        }
        let is_working = || exists(Merit::Working, &|it| it == worker);
        capable_workers
            .iter()
            .any(|&other| is_alternative(other) && !(self.is_risky_for(other, record) && is_working()))
    }

    /// Whether `worker` is reachable, and is not avoided.
    fn is_usable(&self, worker: NodeId) -> bool {
        !self.is_unreachable(worker) && !self.trust.cached_score(self.now, worker).is_avoided
    }

    /// Records that a task starts at `worker`: updates the count and the time that decide when the next trial is due.
    pub(crate) fn record_task_start(&mut self, id: TaskId, worker: NodeId, skill: &Skill) {
        let is_worker_avoided = self.trust.cached_score(self.now, worker).is_avoided;
        self.owner.routing.starts_since_trial =
            if is_worker_avoided { 0 } else { self.owner.routing.starts_since_trial.saturating_add(1) };
        self.owner.routing.last_start_at = self.now;

        // The statistic `moved` counts the tasks that start while another worker that could have run them is hot.
        let is_other_hot_worker = |other: &NodeId| *other != worker && self.cluster.is_hot(*other, skill);
        if self.cluster.has_hot_workers() && self.candidates(id).iter().any(is_other_hot_worker) {
            self.counters.moved += 1;
        }
    }

    /// Sends the offers that are due for `skill`. If its queue is empty, removes the queue and withdraws its offers.
    fn update_offers(&mut self, skill: &Skill) {
        let Some(queue) = self.owner.queues.get_mut(skill) else { return };
        let offer_count = queue.take_due_offer_count(self.now);

        if queue.is_empty() {
            let offered_workers = queue.take_offered();
            self.owner.queues.remove(skill);
            self.worker.handle_offer(self.me.id, skill, Offer::Withdrawn);
            for worker in offered_workers.into_keys() {
                self.queue_message(
                    worker,
                    &Message::Offer { skill: skill.clone(), offer: Offer::Withdrawn },
                    Sent::FireAndForget,
                );
            }
            return;
        }
        for (worker, priority) in queue.offers_to_review().collect::<Vec<_>>() {
            if self.offered_priority(worker, skill) != priority {
                self.send_offer(worker, skill);
            }
        }
        if offer_count == 0 {
            return;
        }

        // This member's own worker gets the offer by a direct call. That offer does not count towards `offer_count`.
        self.send_offer(self.me.id, skill);
        for worker in self.choose_workers(skill, offer_count) {
            self.send_offer(worker, skill);
        }
    }

    /// Returns the priority of the next task for a worker.
    pub(crate) fn offered_priority(&mut self, worker: NodeId, skill: &Skill) -> u8 {
        let next = self.next_eligible_task(worker, skill, |_| true).and_then(|id| self.store.get(id));
        next.map_or(0, |record| record.task.priority)
    }

    /// Tells a worker that tasks for `skill` are waiting. A remote worker is remembered as told.
    pub(super) fn send_offer(&mut self, worker: NodeId, skill: &Skill) {
        let priority = self.offered_priority(worker, skill);
        let offer = Offer::Available(priority);
        if worker == self.me.id {
            return self.worker.handle_offer(worker, skill, offer);
        }
        if let Some(queue) = self.owner.queues.get_mut(skill) {
            queue.mark_offered(worker, self.now, priority);
        }
        self.queue_message(worker, &Message::Offer { skill: skill.clone(), offer }, Sent::Offer(skill.clone()));
    }

    /// Chooses at random up to `offer_count` remote workers that have no offer for `skill` yet. A higher trust score
    /// gives a better chance.
    fn choose_workers(&mut self, skill: &Skill, offer_count: usize) -> Vec<NodeId> {
        let Some(queue) = self.owner.queues.get(skill) else { return Vec::new() };

        // The candidates are all workers in the audiences of the waiting tasks. If some tasks have no audience, a
        // random sample of the workers with the skill is added.
        let mut candidates: BTreeSet<NodeId> =
            queue.audiences().flat_map(|audience| audience.workers.iter().copied()).collect();
        let worker_count = if queue.count_without_audience() > 0 { self.cluster.workers_with(skill).len() } else { 0 };
        let sample_size = offer_count * CANDIDATES_PER_OFFER;
        for step in 0..worker_count.min(sample_size) {
            let index = if sample_size >= worker_count { step } else { self.random_below(worker_count) };
            candidates.insert(self.cluster.workers_with(skill)[index]);
        }
        candidates.retain(|worker| self.needs_offer(*worker, skill));

        // Each candidate draws a random number up to its scaled trust score, and the highest numbers win.
        let mut chosen: Vec<NodeId> = candidates.into_iter().collect();
        chosen.sort_by_cached_key(|worker| {
            let score = self.trust.cached_score(self.now, *worker);
            // When a trial is due, each avoided worker comes first: with its low score it would lose nearly every draw.
            // `may_take` decides whether it gets a task.
            let has_priority = score.is_avoided && self.owner.routing.starts_since_trial >= STARTS_PER_TRIAL;
            let max_draw = score.value * MAX_DRAW_AT_FULL_TRUST;
            Reverse((has_priority, self.random_below(1 + max_draw as usize)))
        });
        chosen.truncate(offer_count);
        chosen
    }

    /// Whether `worker` is remote, has no offer for `skill` yet, and could take one of the waiting tasks now.
    fn needs_offer(&self, worker: NodeId, skill: &Skill) -> bool {
        let has_offer = self.owner.queues.get(skill).is_some_and(|queue| queue.is_offered(worker));
        let may_get_offer = worker != self.me.id && !has_offer && !self.cluster.is_hot(worker, skill);
        may_get_offer && self.next_eligible_task(worker, skill, |_| true).is_some()
    }

    /// Sends or withdraws offers for each queue that has changed or is due for another round of offers.
    pub(crate) fn make_offers(&mut self) {
        while let Some(skill) = self.owner.skills_needing_offers.pop_first() {
            self.update_offers(&skill);
        }
    }

    /// Sends `worker` an offer for each queue that has a task for it. Called once the worker's protocol version is
    /// known, because the version decides whether it can receive payloads in fragments.
    pub(crate) fn send_offers_to(&mut self, worker: NodeId) {
        let has_eligible_task = |skill: &&Skill| self.next_eligible_task(worker, skill, |_| true).is_some();
        let skills: Vec<Skill> = self.owner.queues.keys().filter(has_eligible_task).cloned().collect();
        for skill in skills {
            self.send_offer(worker, &skill);
        }
    }
}
