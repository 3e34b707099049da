//! Worker load statistics: slot utilisation, and which workers are paused by high CPU load (*hot*).

use gossip_core::{Instant, NodeId};

use crate::task::Skill;
use crate::tasks::Tasks;

/// Slot utilisation, from [`Tasks::load`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Load {
    /// Number of slots at this member.
    pub slots: u32,
    /// Number of live workers.
    pub workers: usize,
    /// Number of live workers that are paused by CPU load.
    pub hot: usize,
    /// Number of live workers that this member avoids for their low trust score.
    pub avoided: usize,
    /// The difference between the busiest and the idlest worker in the fraction of slots that run this member's tasks.
    pub spread: f64,
}

impl Tasks {
    /// Returns whether CPU load has paused a worker for any of its skills.
    pub fn is_hot(&self, worker: NodeId) -> bool {
        self.cluster.advert(worker).is_some_and(|it| it.skills.iter().any(|skill| self.cluster.is_hot(worker, skill)))
    }

    /// Returns the number of tasks owned by this member that are running on `worker`.
    pub fn running_at(&self, worker: NodeId) -> usize {
        self.store.running_at(worker).filter(|id| self.store.owns(id.origin)).count()
    }

    /// Returns the slot utilisation. This iterates over all workers.
    pub fn load(&mut self, now: Instant) -> Load {
        self.trust.refresh(now);
        let mut load = Load { slots: self.cluster.advert(self.me.id).map_or(0, |it| it.slots), ..Load::default() };
        let (mut least, mut most) = (1.0_f64, 0.0_f64);
        for (worker, advert) in self.cluster.workers() {
            let used = (self.running_at(worker) as f64 / f64::from(advert.slots)).min(1.0);
            (least, most) = (least.min(used), most.max(used));
            load.workers += 1;
            load.hot += usize::from(self.is_hot(worker));
            load.avoided += usize::from(self.trust.cached_score(now, worker).is_avoided);
        }
        Load { spread: (most - least).max(0.0), ..load }
    }

    /// Returns whether CPU load has paused a worker for this skill.
    pub fn is_hot_for(&self, worker: NodeId, skill: &Skill) -> bool {
        self.cluster.is_hot(worker, skill)
    }
}
