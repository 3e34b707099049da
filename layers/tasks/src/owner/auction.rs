//! Best-worker selection: for a task that asks for it, the owner briefly collects requests (*bids*) from workers with a
//! free slot, and then picks the one with the highest score.

use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::task::Skill;
use crate::tasks::Tasks;
use crate::trust::Score;

/// How long bids are collected after the first one. It is longer than most round trips.
const BIDDING_PERIOD: Duration = Duration::from_millis(150);
/// Performance score of a worker without history, which ranks it above workers that perform badly.
const DEFAULT_PERFORMANCE_SCORE: u64 = 700;

/// The workers that have requested a task, with their free slots.
#[derive(Debug)]
pub(crate) struct Auction {
    pub(crate) ends: Instant,
    bids: Vec<(Identity, u8)>,
}

impl Tasks {
    /// Returns whether the next task for this worker's request should go to the best worker.
    pub(crate) fn next_task_needs_best_worker(&self, worker: NodeId, skill: &Skill) -> bool {
        let next = self.owner.queues.get(skill).and_then(|queue| queue.next_for(worker, |_, _| true));
        next.and_then(|id| self.store.get(id)).is_some_and(|record| record.task.choose_best)
    }

    pub(crate) fn add_bid(&mut self, worker: Identity, skill: &Skill, slots: u8) {
        let ends = self.now + BIDDING_PERIOD;
        let auction = self.owner.auctions.entry(skill.clone()).or_insert_with(|| Auction { ends, bids: Vec::new() });
        auction.bids.retain(|(other, _)| other.id != worker.id);
        auction.bids.push((worker, slots));
    }

    /// Assigns tasks to the best bidders, and tells the others that there are none for them.
    pub(crate) fn close_due_auctions(&mut self) {
        let due = self.owner.auctions.iter().filter(|(_, auction)| auction.ends <= self.now);
        let due: Vec<Skill> = due.map(|(skill, _)| skill.clone()).collect();
        for skill in due {
            let mut bids = self.owner.auctions.remove(&skill).map(|auction| auction.bids).unwrap_or_default();
            bids.sort_by_cached_key(|(worker, slots)| Reverse(self.score(*worker, *slots)));
            bids.retain(|(worker, _)| self.cluster.is_live_generation(*worker));
            for (worker, slots) in bids {
                if worker == self.me {
                    self.request_local_tasks(&skill, 1);
                } else {
                    self.assign_tasks(worker, skill.clone(), slots);
                }
            }
        }
    }

    /// Scores a bid: the weighted sum of four scores from 0 to 1000, multiplied by the worker's trust from rated
    /// results.
    fn score(&self, worker: Identity, free: u8) -> u64 {
        let Some(advert) = self.cluster.advert(worker.id) else { return 0 };
        let evidence = self.owner.evidence.get(&worker.id).copied().unwrap_or_default();
        let (done, not_done) = (u64::from(evidence.done()), u64::from(evidence.failed()) + u64::from(evidence.lost()));
        let known = self.owner.evidence.values().map(|other| other.took().as_micros() as u64).filter(|took| *took > 0);
        let (count, sum) = known.fold((0, 0_u64), |(count, sum), took| (count + 1, sum.saturating_add(took)));
        let (typical, took) = (sum / u64::max(count, 1), evidence.took().as_micros() as u64);
        let speed = typical.saturating_mul(1000).checked_div(took).map_or(1000, |speed| speed.min(1000));
        let trust = self.trust.cached_score(self.now, worker.id);
        let unknown = (DEFAULT_PERFORMANCE_SCORE as f64 * trust.value / Score::NEUTRAL) as u64;
        let performance = (speed * done).checked_div(done + not_done).unwrap_or(unknown.min(1000));
        let scores = [
            1000 / advert.skills.len().max(1) as u64,
            u64::from(free) * 1000 / u64::from(advert.slots.max(1)),
            performance,
            u64::from(advert.slots.min(64)) * 1000 / 64,
        ];
        let sum: u64 = scores.iter().zip(self.config.weights).map(|(score, weight)| score * u64::from(weight)).sum();
        (sum + 1) * (trust.by_verdicts * 1000.0) as u64
    }
}
