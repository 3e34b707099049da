//! Load: a seat that pauses on a hot machine, and the use of slots.

use gossip_core::{Instant, NodeId};

use crate::task::Skill;
use crate::tasks::Tasks;

/// The use of slots, from [`Tasks::load`].
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct Load {
    /// Number of slots at this member.
    pub slots: u32,
    /// Number of live workers.
    pub workers: usize,
    /// Number of those that take no tasks because of their processor load.
    pub hot: usize,
    /// Number of those that this member avoids.
    pub avoided: usize,
    /// The share of slots with tasks of this member at the busiest worker, minus that at the idlest one.
    pub spread: f64,
}

impl Tasks {
    /// Whether a worker takes no tasks of one of its skills, because of its processor load.
    pub fn is_hot(&self, worker: NodeId) -> bool {
        self.cluster.advert(worker).is_some_and(|it| it.skills.iter().any(|skill| self.cluster.is_hot(worker, skill)))
    }

    /// Number of tasks that this member owns and that run at a worker.
    pub fn running_at(&self, worker: NodeId) -> usize {
        self.store.running_at(worker).filter(|id| self.store.owns(id.origin)).count()
    }

    /// The use of slots. Looks at each worker.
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

    /// Whether a worker takes no tasks of this skill, because of its processor load.
    pub fn is_hot_for(&self, worker: NodeId, skill: &Skill) -> bool {
        self.cluster.is_hot(worker, skill)
    }
}
