//! Random histories in which attempts fail, because workers are broken, a service is down, or tasks are invalid.
//!
//! An owner cannot tell these causes apart. The opposite faults are valid tasks that fail on broken workers, and
//! tasks that wait because healthy workers are avoided.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use gossip_core::{Instant, Node};
use gossip_member::Output;
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Outcome, Record, Task, TaskId, Tasks};

use super::{SECOND, skill};

const WORKERS: Range<usize> = 1..5;
const TIME_TO_FAIL: Duration = Duration::from_millis(20);
/// The run time of the tasks that keep one worker busy.
const LONG_RUN: Duration = Duration::from_secs(300);
const MAX_DURATION: Duration = Duration::from_secs(4 * 3600);

/// Returns how many tasks fail in a valid batch, if one to three of the four workers are broken.
/// With `are_flaky`, each task also fails its first attempt on a healthy worker.
pub(super) fn broken_workers(seed: u64, retries: u8, are_flaky: bool) -> u64 {
    let mut cluster = Cluster::with_workers(seed);
    cluster.broken = WORKERS.take(1 + seed as usize % 3).collect();
    let run_time = SECOND * [1, 5, 20][seed as usize / 3 % 3];
    let batch = cluster.submit(30, Some(run_time), retries);
    cluster.flaky.extend(batch.iter().filter(|_| are_flaky));
    cluster.count_failed(&batch)
}

/// Returns how many tasks fail in a valid batch, if a service that all workers need is down for 3, 10 or 60 s.
pub(super) fn outage(seed: u64, retries: u8) -> u64 {
    let mut cluster = Cluster::with_workers(seed);
    cluster.broken = WORKERS.collect();
    let batch = cluster.submit(30, Some(SECOND), retries);
    cluster.run(SECOND * [3, 10, 60][seed as usize % 3]);
    cluster.broken.clear();
    cluster.count_failed(&batch)
}

/// The times from the submission of tasks until they have ended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delays {
    pub(super) invalid_batch: Duration,
    /// For a valid task that is submitted ten seconds after the batch.
    pub(super) valid_task: Duration,
}

/// Submits an invalid batch to healthy workers. In two thirds of the histories, one of them is busy with long tasks.
pub(super) fn invalid_tasks(seed: u64, retries: u8) -> Delays {
    let mut cluster = Cluster::new(seed);
    cluster.work(WORKERS.start);
    if cluster.has_history {
        let earlier = cluster.submit(4, Some(SECOND), 2);
        cluster.finish(&earlier);
    }
    if !seed.is_multiple_of(3) {
        cluster.submit(usize::from(cluster.slots), Some(LONG_RUN), 2);
        cluster.run(SECOND);
    }
    WORKERS.skip(1).for_each(|member| cluster.work(member));

    let batch = cluster.submit([5, 30, 100][seed as usize / 3 % 3], None, retries);
    cluster.run(10 * SECOND);
    let valid = cluster.submit(1, Some(SECOND), retries);
    Delays { invalid_batch: cluster.finish(&batch), valid_task: cluster.finish(&valid) }
}

struct Job {
    origin: usize,
    submitted: Instant,
    /// `None` if the task is invalid, so that it fails on every worker.
    run_time: Option<Duration>,
}

struct RunEnd {
    id: TaskId,
    is_success: bool,
}

/// The seed enumerates the scenarios, so that a change to the protocols varies only the timing within each one.
struct Cluster {
    world: World<RunEnd>,
    slots: u16,
    /// Whether tasks have succeeded before the failures begin.
    has_history: bool,
    /// The members below this number submit the tasks in turn.
    submitters: usize,
    broken: BTreeSet<usize>,
    /// The tasks whose next attempt on a healthy worker fails.
    flaky: BTreeSet<TaskId>,
    jobs: BTreeMap<TaskId, Job>,
    ends: BTreeMap<TaskId, (Instant, Outcome)>,
}

impl Cluster {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        for member in 0..WORKERS.end {
            world.start(member, world.settings(member), world.first_other(member));
        }
        let mut cluster = Self {
            world,
            slots: [1, 2, 2, 4, 8][seed as usize % 5],
            has_history: seed % 2 == 1,
            submitters: if seed % 7 == 6 { 3 } else { 1 },
            broken: BTreeSet::new(),
            flaky: BTreeSet::new(),
            jobs: BTreeMap::new(),
            ends: BTreeMap::new(),
        };
        cluster.run(10 * SECOND);
        cluster
    }

    fn with_workers(seed: u64) -> Self {
        let mut cluster = Self::new(seed);
        WORKERS.for_each(|member| cluster.work(member));
        if cluster.has_history {
            let earlier = cluster.submit(16, Some(SECOND), 2);
            cluster.finish(&earlier);
        }
        cluster
    }

    fn count_failed(&mut self, ids: &[TaskId]) -> u64 {
        self.finish(ids);
        ids.iter().filter(|id| self.ends[id].1 != Outcome::Done).count() as u64
    }

    fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.tasks(), node, now))
    }

    fn work(&mut self, member: usize) {
        let slots = self.slots;
        self.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], slots)).expect("there is capacity");
        self.run(SECOND);
    }

    fn submit(&mut self, count: usize, run_time: Option<Duration>, retries: u8) -> Vec<TaskId> {
        let mut ids = Vec::new();
        for number in 0..count {
            let origin = number % self.submitters;
            let task = Task { retries, ..Task::new(skill(), b"") };
            let id = self.with(origin, |tasks, node, now| tasks.submit(node, now, task)).expect("there is capacity");
            self.jobs.insert(id, Job { origin, submitted: self.world.now(), run_time });
            ids.push(id);
        }
        ids
    }

    /// Waits until the tasks have ended, and returns the longest time that one has taken.
    fn finish(&mut self, ids: &[TaskId]) -> Duration {
        self.wait(MAX_DURATION, |cluster| ids.iter().all(|id| cluster.ends.contains_key(id)));
        ids.iter().map(|id| self.ends[id].0.since(self.jobs[id].submitted)).max().unwrap_or_default()
    }
}

impl Application<RunEnd> for Cluster {
    const WAIT_STEP: Duration = SECOND;

    fn world(&mut self) -> &mut World<RunEnd> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            match output {
                Output::Task(News::Run { id, .. }) => {
                    let run_time = self.jobs[&id].run_time.filter(|_| !self.broken.contains(&member));
                    let end = RunEnd { id, is_success: run_time.is_some() && !self.flaky.remove(&id) };
                    self.world.set_alarm(member, run_time.unwrap_or(TIME_TO_FAIL), end);
                }
                Output::Task(News::Ended(id)) if self.jobs[&id].origin == member => {
                    let outcome = self.with(member, |tasks, _, _| tasks.get(id).and_then(Record::outcome));
                    self.ends.insert(id, (self.world.now(), outcome.expect("the task has ended")));
                }
                _ => {}
            }
        }
    }

    fn handle_alarm(&mut self, member: usize, RunEnd { id, is_success }: RunEnd) {
        self.with(member, |tasks, node, now| tasks.end(node, now, id, if is_success { Ok(b"") } else { Err(b"") }));
    }
}
