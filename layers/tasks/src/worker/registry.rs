//! The registry of this member's workers and their [pools](super::pools) (processes), with the number of busy slots of
//! each.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::Instant;

use crate::task::Skill;

/// A hot worker resumes below this CPU load, or below three quarters of its limit if that is less.
const RESUME_LOAD_PERCENT: u8 = 30;
/// A hot worker also resumes once the load has been within its limit for this long. Otherwise a steady load just below
/// the limit would pause it forever.
const RESUME_TIMEOUT: Duration = Duration::from_secs(30);

/// A worker that the application has registered at this member, such as a process.
#[derive(Debug)]
pub(crate) struct LocalWorker {
    pub(crate) skills: Vec<Skill>,
    /// How many tasks it runs at a time.
    pub(crate) slots: u16,
    /// The number of slots that run a task, or are reserved for a request in flight.
    busy_slots: u16,
    /// Whether it takes tasks continuously, once, or not at all.
    pub(crate) mode: WorkerMode,
    /// The pool whose limit it shares.
    pub(crate) pool: Option<u64>,
    /// The CPU load above which a worker of a pool takes no tasks, in percent.
    pub(crate) max_load: Option<u8>,
    /// Whether it has stopped taking tasks because the CPU load is too high.
    pub(crate) is_hot: bool,
    /// When the CPU load was last above the limit at which this worker stops taking tasks.
    overloaded_at: Instant,
}

impl LocalWorker {
    pub(crate) fn new(skills: Vec<Skill>, slots: u16, mode: WorkerMode) -> Self {
        Self {
            skills,
            slots,
            busy_slots: 0,
            mode,
            pool: None,
            max_load: None,
            is_hot: false,
            overloaded_at: Instant::ZERO,
        }
    }

    /// Compares the CPU load with a limit, both in percent. Returns whether the worker has become hot, or has resumed.
    pub(crate) fn handle_load(&mut self, now: Instant, load: u8, limit: u8) -> bool {
        if load > limit {
            self.overloaded_at = now;
        }
        let is_cool = load < RESUME_LOAD_PERCENT.min(limit - limit / 4) || now >= self.overloaded_at + RESUME_TIMEOUT;
        let is_hot = load > limit || self.is_hot && !is_cool;
        core::mem::replace(&mut self.is_hot, is_hot) != is_hot
    }

    /// Whether this worker has `skill`. For a comma-separated list of skills, it must have all of them.
    pub(crate) fn has_skill(&self, skill: &Skill) -> bool {
        skill.parts().all(|required| self.skills.iter().any(|offered| **offered == *required))
    }

    pub(crate) fn is_standby(&self) -> bool {
        self.mode == WorkerMode::Standby
    }
}

/// How many tasks a registered worker takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkerMode {
    /// It takes a new task whenever a slot is free.
    Continuous,
    /// It takes a single task. The task goes back to its owner unless the application accepts it.
    SingleTask,
    /// It has accepted its single task, and takes no other.
    SingleTaskAccepted,
    /// It takes no task, and only advertises its skills.
    Standby,
}

/// The workers of one process.
#[derive(Debug, Default)]
pub(crate) struct Pool {
    /// How many tasks its workers run at a time, together.
    pub(crate) slots: u16,
    busy_slots: u16,
    /// The id of each worker, by the number that the process has given it.
    pub(crate) workers: BTreeMap<u32, u64>,
    /// Whether the process keeps running when this member stops.
    pub(crate) outlives_member: bool,
    /// Whether the process is shutting down gracefully.
    pub(crate) is_stopping: bool,
    /// The latest CPU load, in percent.
    pub(crate) load: u8,
    /// If the process has lost its connection: when its runs count as gone.
    pub(crate) expires_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Registry {
    workers: BTreeMap<u64, LocalWorker>,
    pub(crate) pools: BTreeMap<u64, Pool>,
    /// The workers with each skill. Pools may have thousands in total, so scanning them for each task would be too
    /// slow.
    by_skill: BTreeMap<Skill, BTreeSet<u64>>,
    without_pool: BTreeSet<u64>,
    /// The id of the worker or pool that was registered last.
    last_id: u64,
}

impl Registry {
    /// Adds a pool without workers, and returns its id.
    pub(crate) fn insert_pool(&mut self, outlives_member: bool) -> u64 {
        self.last_id += 1;
        self.pools.insert(self.last_id, Pool { outlives_member, ..Pool::default() });
        self.last_id
    }

    /// Adds a worker, and returns its id.
    pub(crate) fn insert(&mut self, seat: LocalWorker) -> u64 {
        self.last_id += 1;
        for skill in &seat.skills {
            self.by_skill.entry(skill.clone()).or_default().insert(self.last_id);
        }
        if seat.pool.is_none() {
            self.without_pool.insert(self.last_id);
        }
        self.workers.insert(self.last_id, seat);
        self.last_id
    }

    pub(crate) fn remove(&mut self, id: u64) {
        self.release(id, u16::MAX);
        self.without_pool.remove(&id);
        for skill in self.workers.remove(&id).into_iter().flat_map(|seat| seat.skills) {
            if self.by_skill.get_mut(&skill).is_some_and(|ids| ids.remove(&id) && ids.is_empty()) {
                self.by_skill.remove(&skill);
            }
        }
    }

    pub(crate) fn get(&self, id: u64) -> Option<&LocalWorker> {
        self.workers.get(&id)
    }

    /// The caller must change neither the skills nor the pool.
    pub(crate) fn get_mut(&mut self, id: u64) -> Option<&mut LocalWorker> {
        self.workers.get_mut(&id)
    }

    pub(crate) fn ids(&self) -> impl Iterator<Item = u64> {
        self.workers.keys().copied()
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &LocalWorker> + Clone {
        self.workers.values()
    }

    pub(crate) fn set_slots(&mut self, id: u64, slots: u16) {
        self.workers.entry(id).and_modify(|seat| seat.slots = slots);
    }

    /// Returns the workers that [have](LocalWorker::has_skill) a skill, with their ids.
    pub(crate) fn with_skill(&self, skill: &Skill) -> impl Iterator<Item = (u64, &LocalWorker)> + Clone {
        let ids = skill.parts().next().and_then(|first| self.by_skill.get(first));
        let seats = ids.into_iter().flatten().filter_map(|id| Some((*id, self.workers.get(id)?)));
        seats.filter(move |(_, seat)| seat.has_skill(skill))
    }

    pub(crate) fn pool_of(&self, seat: &LocalWorker) -> Option<&Pool> {
        self.pools.get(&seat.pool?)
    }

    /// Returns how many more tasks a worker and its pool can take.
    pub(crate) fn free_slots(&self, seat: &LocalWorker) -> u16 {
        let of_pool = self.pool_of(seat).map_or(u16::MAX, |pool| pool.slots.saturating_sub(pool.busy_slots));
        seat.slots.saturating_sub(seat.busy_slots).min(of_pool)
    }

    /// The number of busy slots in a worker's pool. It is zero without a pool.
    pub(crate) fn busy_slots_of_pool(&self, id: u64) -> u16 {
        self.get(id).and_then(|seat| self.pool_of(seat)).map_or(0, |pool| pool.busy_slots)
    }

    /// Whether all pools and all other workers are at their limits.
    pub(crate) fn is_full(&self) -> bool {
        self.pools.values().all(|pool| pool.busy_slots >= pool.slots)
            && self.without_pool.iter().filter_map(|id| self.get(*id)).all(|seat| seat.busy_slots >= seat.slots)
    }

    /// How many tasks all workers run at a time. Those on standby do not count.
    pub(crate) fn total_slots(&self) -> u32 {
        let slots = |id: &u64| self.get(*id).filter(|seat| !seat.is_standby()).map_or(0, |seat| u32::from(seat.slots));
        let of_pool = |pool: &Pool| pool.workers.values().map(slots).sum::<u32>().min(pool.slots.into());
        self.pools.values().map(of_pool).chain(self.without_pool.iter().map(slots)).fold(0, u32::saturating_add)
    }

    pub(crate) fn occupy(&mut self, id: u64, count: u16) {
        let Some(seat) = self.workers.get_mut(&id) else { return };
        seat.busy_slots = seat.busy_slots.saturating_add(count);
        if let Some(pool) = seat.pool.and_then(|pool| self.pools.get_mut(&pool)) {
            pool.busy_slots = pool.busy_slots.saturating_add(count);
        }
    }

    pub(crate) fn release(&mut self, id: u64, count: u16) {
        let Some(seat) = self.workers.get_mut(&id) else { return };
        let count = count.min(seat.busy_slots);
        seat.busy_slots -= count;
        if let Some(pool) = seat.pool.and_then(|pool| self.pools.get_mut(&pool)) {
            pool.busy_slots = pool.busy_slots.saturating_sub(count);
        }
    }
}
