//! Offers: the workers that hear of waiting tasks, and the task that each of them may take.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::NodeId;

use super::Audience;
use crate::links::outbox::Sent;
use crate::task::{Record, Skill, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// Number of workers that compete for each offer.
const DRAWS_PER_OFFER: usize = 3;
/// One start in this many may go to a worker that only opinions speak against. So slander cannot take all its work.
const STARTS_PER_TRIAL: u32 = 100;
/// Such a worker also gets a task that has waited this long, if no other one has started meanwhile.
const STALL: Duration = Duration::from_secs(300);

impl Tasks {
    /// The next task of a queue that a worker may take, among those that `fits` accepts.
    pub(crate) fn next_task(&self, worker: NodeId, skill: &Skill, fits: impl Fn(&Record) -> bool) -> Option<TaskId> {
        let score = self.trust.peek(self.now, worker);
        self.owner.queues.get(skill)?.next_for(worker, |id, audience: Option<&Audience>| {
            let Some(record) = self.store.get(id).filter(|record| fits(record)) else { return false };
            let is_too_old = |it: NodeId| !self.fits(it, record) && self.greetings.is_old(it);
            let pool = audience.map_or_else(|| self.cluster.able(skill), |audience| &audience.pool);
            let mut others = pool.iter().filter(|other| {
                let is_usable = !self.is_unreachable(**other) && !is_too_old(**other);
                **other != worker && is_usable && !self.trust.peek(self.now, **other).is_avoided
            });
            let is_stalled = self.owner.routing.last_start.max(record.since) + STALL <= self.now;
            let is_trial = score.is_hearsay && (self.owner.routing.since_trial >= STARTS_PER_TRIAL || is_stalled);
            let is_early = audience.is_some_and(|audience| record.since + audience.delay > self.now);
            let is_shunned = score.is_avoided && !is_trial && others.clone().next().is_some();
            let has_failed = record.avoid == Some(worker) && others.any(|other| !self.cluster.is_hot(*other, skill));
            !(is_early || is_shunned || has_failed || is_too_old(worker))
        })
    }

    /// Notes that a task from a queue starts at a worker.
    pub(crate) fn note_start(&mut self, id: TaskId, worker: NodeId, skill: &Skill) {
        let is_trial = self.trust.peek(self.now, worker).is_avoided;
        self.owner.routing.since_trial = if is_trial { 0 } else { self.owner.routing.since_trial.saturating_add(1) };
        self.owner.routing.last_start = self.now;
        let is_hot = |other: &NodeId| *other != worker && self.cluster.is_hot(*other, skill);
        self.counters.moved += u64::from(self.cluster.has_hot() && self.candidates(id).iter().any(is_hot));
    }

    /// Tells workers about waiting tasks, or that there are none any more.
    fn offer(&mut self, skill: &Skill) {
        let Some(queue) = self.owner.queues.get_mut(skill) else { return };
        let count = queue.take_due(self.now);
        if queue.is_empty() {
            let offered = queue.take_offered();
            self.owner.queues.remove(skill);
            self.worker.offered(self.me.id, skill, false);
            for worker in offered.into_keys() {
                self.say(worker, &Message::Offer { skill: skill.clone(), waits: false }, Sent::Note);
            }
            return;
        }
        if count == 0 {
            return;
        }
        if !self.rests(self.me.id) {
            self.worker.offered(self.me.id, skill, true);
        }
        for worker in self.choose(skill, count) {
            self.owner.queues.get_mut(skill).map(|queue| queue.offer(worker, self.now));
            self.say(worker, &Message::Offer { skill: skill.clone(), waits: true }, Sent::Offer(skill.clone()));
        }
    }

    /// Draws workers that do not know yet that tasks wait for them. A higher score gives a better chance.
    fn choose(&mut self, skill: &Skill, count: usize) -> Vec<NodeId> {
        let Some(queue) = self.owner.queues.get(skill) else { return Vec::new() };
        let mut drawn: BTreeSet<NodeId> = queue.audiences().flat_map(|it| it.workers.iter().copied()).collect();
        let len = if queue.plain_len() > 0 { self.cluster.able(skill).len() } else { 0 };
        for step in 0..len.min(count * DRAWS_PER_OFFER) {
            let at = if count * DRAWS_PER_OFFER >= len { step } else { self.draw(len) };
            drawn.insert(self.cluster.able(skill)[at]);
        }
        drawn.retain(|worker| {
            let is_offered = self.owner.queues.get(skill).is_some_and(|queue| queue.is_offered(*worker));
            let is_ready = !self.rests(*worker) && !self.cluster.is_hot(*worker, skill);
            *worker != self.me.id && !is_offered && is_ready && self.next_task(*worker, skill, |_| true).is_some()
        });
        let mut chosen: Vec<NodeId> = drawn.into_iter().collect();
        chosen.sort_by_cached_key(|worker| {
            let score = self.trust.peek(self.now, *worker);
            // By its low score, a worker on trial would lose nearly every draw.
            let is_trial = score.is_avoided && self.owner.routing.since_trial >= STARTS_PER_TRIAL;
            let tickets = score.value * 1e6;
            Reverse((is_trial, self.draw(1 + tickets as usize)))
        });
        chosen.truncate(count);
        chosen
    }

    /// Makes the offers of the queues that have changed.
    pub(crate) fn make_offers(&mut self) {
        while let Some(skill) = self.owner.dirty_queues.pop_first() {
            self.offer(&skill);
        }
    }

    /// Tells a worker of the waiting tasks again, since it may take more of them than before.
    pub(crate) fn offer_again(&mut self, worker: NodeId) {
        let is_able = |skill: &&Skill| self.next_task(worker, skill, |_| true).is_some();
        for skill in self.owner.queues.keys().filter(is_able).cloned().collect::<Vec<_>>() {
            self.owner.queues.get_mut(&skill).map(|queue| queue.offer(worker, self.now));
            self.say(worker, &Message::Offer { skill: skill.clone(), waits: true }, Sent::Offer(skill));
        }
    }
}
