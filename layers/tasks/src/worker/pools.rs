//! A *pool* is the set of workers in one process, which share a concurrency limit.
//!
//! Runs belong to their process rather than its connection. After the member restarts or the connection breaks, the
//! process opens a new pool and lists the runs still in progress, which the member then *adopts*. `owner/adoption.rs`
//! has the owner's side.

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::time::Duration;

use gossip_core::kv::KvError;
use gossip_core::{Instant, Node, Peer};

use super::registry::{LocalWorker, Pool, WorkerMode};
use super::ticket::Ticket;
use crate::cluster::Advert;
use crate::news::News;
use crate::task::Skill;
use crate::tasks::Tasks;
use crate::wire::ReportKind;

/// Time for a process to reconnect. It also delays the retry of a crashed process's tasks.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The whole state of a pool, for [`Tasks::update_pool`].
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PoolState {
    /// The workers, keyed by numbers that the process chooses. A worker that is no longer listed is removed.
    pub workers: BTreeMap<u32, PoolWorker>,
    /// The maximum number of tasks that they run concurrently in total, or `None` for no limit.
    pub slots: Option<u16>,
    /// Whether the process is shutting down gracefully, in which case the runs that it abandons do not count as
    /// attempts.
    pub is_stopping: bool,
}

/// One worker of a pool.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PoolWorker {
    /// Its skills. A later update does not change them.
    pub skills: Vec<Skill>,
    /// How many tasks it runs concurrently.
    pub slots: u16,
    /// The limit for [`Tasks::handle_pool_load`]. A later update does not change it.
    pub max_load: Option<u8>,
    /// Its runs from an earlier pool, which are adopted when the worker is added. [`News::Stop`] follows for each one
    /// whose result is no longer needed.
    pub runs: Vec<Ticket>,
}

/// The reason why [`Tasks::update_pool`] added no worker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PoolError {
    /// The pool is not open.
    Closed,
    /// The workers of the member would exceed [`Tasks::MAX_SKILLS`].
    TooManySkills,
    /// The advert cannot be written.
    Advert(KvError),
}

impl fmt::Display for PoolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Closed => f.write_str("the pool is not open"),
            Self::TooManySkills => {
                write!(f, "a member's workers can have at most {} skills in total", Tasks::MAX_SKILLS)
            }
            Self::Advert(error) => error.fmt(f),
        }
    }
}

impl core::error::Error for PoolError {}

impl Tasks {
    /// Opens a pool for the workers of one process, and returns its id. Returns `None` after [`Tasks::leave`].
    ///
    /// `outlives_member` means that the process keeps running when this member stops. Owners then wait 20 s for the
    /// member to return and adopt the runs before they restart the tasks.
    pub fn open_pool(&mut self, outlives_member: bool) -> Option<u64> {
        (!self.cluster.is_draining).then(|| self.worker.slots.workers.insert_pool(outlives_member))
    }

    /// Returns the id of each worker in a pool, by its number. `None` if the pool is not open.
    pub fn pool_seats(&self, pool: u64) -> Option<&BTreeMap<u32, u64>> {
        self.worker.slots.workers.pools.get(&pool).filter(|pool| pool.expires_at.is_none()).map(|pool| &pool.workers)
    }

    /// Adds, updates and removes a pool's workers. Their runs are adopted before they get new tasks. The call is
    /// idempotent.
    ///
    /// # Errors
    /// See [`PoolError`].
    pub fn update_pool<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        pool: u64,
        state: &PoolState,
    ) -> Result<(), PoolError> {
        let before = self.pool_seats(pool).ok_or(PoolError::Closed)?.clone();
        let new: Vec<_> = state.workers.iter().filter(|(number, _)| !before.contains_key(number)).collect();
        let present_skills = self.worker.slots.workers.values().map(|seat| &seat.skills[..]);
        if !Advert::holds(present_skills.chain(new.iter().map(|(_, worker)| &worker.skills[..]))) {
            return Err(PoolError::TooManySkills);
        }

        let mut seats = before.clone();
        for (number, worker) in &new {
            seats.insert(**number, self.add_to_pool(now, pool, **number, worker));
        }
        self.set_pool_slots(pool, state);

        // Owners can tolerate an outdated number of slots, but not missing skills.
        if let Some(error) = self.advertise(node, now).err().filter(|_| !new.is_empty()) {
            self.run_command(node, now, |tasks| tasks.retain_in_pool(pool, |number| before.contains_key(&number)));
            return Err(PoolError::Advert(error));
        }

        self.run_command(node, now, |tasks| {
            for (number, worker) in new {
                tasks.owner.plan_offers(&worker.skills);
                worker.runs.iter().for_each(|ticket| tasks.adopt(seats[number], ticket));
            }
            tasks.retain_in_pool(pool, |number| state.workers.contains_key(&number));
        });
        Ok(())
    }

    /// Registers a worker that has no slots yet, and returns its id.
    fn add_to_pool(&mut self, now: Instant, pool: u64, number: u32, worker: &PoolWorker) -> u64 {
        let slots = &mut self.worker.slots;
        let mut seat = LocalWorker::new(worker.skills.clone(), 0, WorkerMode::Continuous);
        seat.pool = Some(pool);
        seat.max_load = worker.max_load;
        if let Some((pool, limit)) = slots.workers.pools.get(&pool).zip(worker.max_load) {
            seat.handle_load(now, pool.load, limit);
        }

        let id = slots.register(seat);
        slots.workers.pools.entry(pool).and_modify(|pool| _ = pool.workers.insert(number, id));
        id
    }

    fn set_pool_slots(&mut self, pool: u64, state: &PoolState) {
        let registry = &mut self.worker.slots.workers;
        let Some(pool) = registry.pools.get_mut(&pool) else { return };
        let limit = if self.cluster.is_draining { 0 } else { state.slots.unwrap_or(u16::MAX) };
        pool.slots = limit;
        pool.is_stopping |= state.is_stopping;
        for (number, seat) in pool.workers.clone() {
            registry.set_slots(seat, state.workers.get(&number).map_or(0, |worker| worker.slots.min(limit)));
        }
    }

    fn retain_in_pool(&mut self, pool: u64, stays: impl Fn(u32) -> bool) {
        let Some(pool) = self.worker.slots.workers.pools.get_mut(&pool) else { return };
        let is_graceful = pool.is_stopping || self.cluster.is_draining;
        let removed: Vec<u64> = pool.workers.iter().filter(|(number, _)| !stays(**number)).map(|(_, id)| *id).collect();
        pool.workers.retain(|number, _| stays(*number));
        for seat in removed {
            self.unregister_worker(seat, is_graceful);
        }
    }

    /// Records a run that an earlier pool started, and reports it to its owner.
    fn adopt(&mut self, seat: u64, ticket: &Ticket) {
        let id = ticket.id;
        let known = self.worker.slots.running.get(&id);
        if known.is_some_and(|run| run.seat == seat) {
            return;
        }
        let has_started_again = known.is_some_and(|run| run.announced_start != ticket.start);
        if has_started_again || self.worker.slots.workers.busy_slots_of_pool(seat) == u16::MAX {
            return self.news.push_back(News::Stop { seat, id });
        }

        // The earlier pool still has the run if only the connection broke.
        let start = known.map_or(ticket.start, |run| run.start);
        self.stop_run(id);

        let owner = self.cluster.replica_set(id.origin.id).first().copied().unwrap_or(self.me);
        self.worker.slots.insert_run(seat, ticket.clone(), owner);
        self.worker.slots.running.entry(id).and_modify(|run| run.start = start);
        self.report_to_owner(id, start, ReportKind::Running(String::new()));
    }

    /// Closes the pool of a process whose connection has ended. Unless it stopped gracefully, a process that outlives
    /// the member has 2 s to move its runs to a new pool.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn close_pool<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, pool: u64) -> Result<(), KvError> {
        let registry = &self.worker.slots.workers;
        let Some(closing) = registry.pools.get(&pool) else { return Ok(()) };
        let has_runs = closing.workers.values().any(|seat| registry.busy_slots_of_pool(*seat) > 0);
        let may_return = has_runs && closing.outlives_member && !closing.is_stopping;
        let expires_at = if may_return { now + RECONNECT_TIMEOUT } else { now };

        self.run_command(node, now, |tasks| {
            tasks.set_pool_slots(pool, &PoolState { slots: Some(0), ..PoolState::default() });
            tasks.worker.slots.workers.pools.entry(pool).and_modify(|pool| pool.expires_at = Some(expires_at));
            tasks.expire_pools();
        });
        self.advertise(node, now)
    }

    pub(crate) fn expire_pools(&mut self) {
        let pools = self.worker.slots.workers.pools.iter();
        let expired = pools.filter(|(_, pool)| pool.expires_at.is_some_and(|at| at <= self.now));
        for pool in expired.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.retain_in_pool(pool, |_| false);
            self.worker.slots.workers.pools.remove(&pool);
        }
    }

    /// Removes all workers and pools at the end of a drain. The runs of processes that outlive this member are left for
    /// its next start to adopt. The others end as with [`Tasks::give_back`].
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn stop_all_work<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), KvError> {
        self.run_command(node, now, |tasks| {
            tasks.detach_runs();
            for seat in tasks.seats().collect::<Vec<_>>() {
                tasks.unregister_worker(seat, true);
            }
            tasks.worker.slots.workers.pools.clear();
        });
        self.advertise(node, now)
    }

    /// Forgets the runs that will continue without this member, without reporting them.
    fn detach_runs(&mut self) {
        let registry = &self.worker.slots.workers;
        let continues = |pool: &Pool| pool.outlives_member && pool.expires_at.is_none();
        let pool_of = |seat| registry.pool_of(registry.get(seat)?);
        let runs = self.worker.slots.running.iter().filter(|(_, run)| pool_of(run.seat).is_some_and(continues));
        for id in runs.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.worker.parts.take(id);
            self.worker.slots.end(id);
            self.worker.detached.insert(id);
        }
        self.record_graceful_stop(self.me.id);
    }

    /// Like [`Tasks::handle_load`], for each worker of a pool that has a limit.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`]. The workers still pause.
    pub fn handle_pool_load<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        pool: u64,
        load: u8,
    ) -> Result<(), KvError> {
        let registry = &mut self.worker.slots.workers;
        let Some(pool) = registry.pools.get_mut(&pool) else { return Ok(()) };
        pool.load = load;

        let mut has_changed = false;
        for id in pool.workers.clone().into_values() {
            let Some(seat) = registry.get_mut(id) else { continue };
            has_changed |= seat.max_load.is_some_and(|limit| seat.handle_load(now, load, limit));
        }
        if !has_changed {
            return Ok(());
        }
        self.run_command(node, now, |_| ());
        self.advertise(node, now)
    }
}
