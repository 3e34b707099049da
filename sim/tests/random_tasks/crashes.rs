//! Random histories of a worker process that crashes, because of a job or because it is killed.
//!
//! The two opposite faults are healthy jobs that fail, and retries that take long.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Node};
use gossip_member::Output;
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Outcome, PoolState, PoolWorker, Record, Task, TaskId, Tasks};

use super::{SECOND, skill};

const RESTART_TIME: Duration = Duration::from_millis(300);
/// The crashes of a job that do not count as attempts.
pub(super) const FREE_CRASHES: usize = 2;
const MAX_DURATION: Duration = Duration::from_secs(3600);

/// Why a healthy job failed, according to "Worker process crashes" in `docs/tasks.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// The process was killed during the last attempt.
    Killed,
    /// A job that was not a suspect yet crashed the process during the last attempt.
    NewCulprit,
    /// The job failed by itself, after those two causes had used up its other attempts.
    OwnFailure,
}

#[derive(Debug, Default)]
pub(super) struct Figures {
    /// The healthy jobs that failed. `None` is a failure without a documented cause.
    pub(super) failed: Vec<Option<Cause>>,
    /// How many of those never fail by themselves.
    pub(super) reliable_failed: u64,
    pub(super) healthy_jobs: usize,
    /// The time until all jobs had ended.
    pub(super) duration: Duration,
    pub(super) most_starts: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Reliable,
    /// It is healthy, but the first attempt that it completes fails.
    Flaky,
    /// It crashes the process in each attempt.
    Culprit,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AttemptEnd {
    Done,
    Failed,
    Killed,
    /// `is_suspect` says whether the culprit had been in two crashes before.
    Crashed {
        is_suspect: bool,
    },
}

struct Job {
    kind: Kind,
    run_time: Duration,
    starts: usize,
    ends: Vec<AttemptEnd>,
}

enum Alarm {
    /// The end of a run in the pool with this number.
    End(u64, TaskId),
    Kill,
    Restart,
}

struct Process {
    world: World<Alarm>,
    state: PoolState,
    pool: Option<u64>,
    jobs: BTreeMap<TaskId, Job>,
    running: Vec<TaskId>,
}

/// Plays the history of a seed. The jobs and the kills do not depend on `retries`.
pub(super) fn run(seed: u64, retries: u8, extra_culprits: usize) -> Figures {
    let mut process = Process::new(seed);
    let (culprits, kills) = [(0, 1), (0, 2), (1, 0), (1, 0), (1, 1), (2, 0)][process.world.below(6)];
    let count = 8 + process.world.below(25);
    let mut kinds: Vec<Kind> = (0..count).map(|it| if it % 4 == 0 { Kind::Flaky } else { Kind::Reliable }).collect();
    for _ in 0..culprits + extra_culprits {
        kinds.insert(process.world.below(count), Kind::Culprit);
    }
    for kind in kinds {
        let run_time = Duration::from_millis(300 + process.world.below(4000) as u64);
        let id = process.with(|tasks, node, now| tasks.submit(node, now, Task { retries, ..Task::new(skill(), b"") }));
        process.jobs.insert(id.expect("there is capacity"), Job { kind, run_time, starts: 0, ends: Vec::new() });
    }
    let mut kill_at = Duration::ZERO;
    for _ in 0..kills {
        kill_at += SECOND + Duration::from_millis(process.world.below(5000) as u64);
        process.world.set_alarm(0, kill_at, Alarm::Kill);
    }

    process.open_pool();
    let duration = process.wait(MAX_DURATION, |it| it.with(|tasks, _, _| tasks.iter().all(|(_, it)| it.has_ended())));
    let mut figures = Figures { duration, ..Figures::default() };
    for (id, job) in std::mem::take(&mut process.jobs) {
        figures.most_starts = figures.most_starts.max(job.starts);
        if job.kind != Kind::Culprit {
            figures.healthy_jobs += 1;
            if process.with(|tasks, _, _| tasks.get(id).and_then(Record::outcome)) != Some(Outcome::Done) {
                figures.failed.push(explain(&job.ends, retries));
                figures.reliable_failed += u64::from(job.kind == Kind::Reliable);
            }
        }
    }
    figures
}

/// Explains the failure of a healthy job from the ends of its attempts.
fn explain(ends: &[AttemptEnd], retries: u8) -> Option<Cause> {
    match ends {
        _ if ends.len() <= usize::from(retries) + FREE_CRASHES || ends.contains(&AttemptEnd::Done) => None,
        [.., AttemptEnd::Killed] => Some(Cause::Killed),
        [.., AttemptEnd::Crashed { is_suspect: false }] => Some(Cause::NewCulprit),
        [.., AttemptEnd::Failed] => Some(Cause::OwnFailure),
        _ => None,
    }
}

impl Process {
    fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.start(0, world.settings(0), None);
        let mut worker = PoolWorker::default();
        worker.skills = vec![skill()];
        worker.slots = [4, 8, 32][world.below(3)];
        let mut state = PoolState::default();
        state.workers.insert(0, worker);
        Self { world, state, pool: None, jobs: BTreeMap::new(), running: Vec::new() }
    }

    fn with<R>(&mut self, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(0, |services, node, now| f(services.tasks(), node, now))
    }

    fn open_pool(&mut self) {
        let pool = self.with(|tasks, _, _| tasks.open_pool(true)).expect("the member is not draining");
        let state = self.state.clone();
        self.with(|tasks, node, now| tasks.update_pool(node, now, pool, &state)).expect("the pool is open");
        self.pool = Some(pool);
    }

    fn crash(&mut self, end: AttemptEnd) {
        let Some(pool) = self.pool.take() else { return };
        for id in std::mem::take(&mut self.running) {
            self.jobs.entry(id).and_modify(|job| job.ends.push(end));
        }
        self.with(|tasks, node, now| tasks.close_pool(node, now, pool)).expect("there is capacity");
        self.world.set_alarm(0, RESTART_TIME, Alarm::Restart);
    }

    fn end_run(&mut self, id: TaskId) {
        let job = self.jobs.get_mut(&id).expect("the job was submitted");
        if job.kind == Kind::Culprit {
            let is_suspect = job.ends.len() >= FREE_CRASHES;
            return self.crash(AttemptEnd::Crashed { is_suspect });
        }
        let fails = job.kind == Kind::Flaky && !job.ends.contains(&AttemptEnd::Failed);
        job.ends.push(if fails { AttemptEnd::Failed } else { AttemptEnd::Done });
        self.running.retain(|other| *other != id);
        self.with(|tasks, node, now| tasks.end(node, now, id, if fails { Err(b"") } else { Ok(b"") }));
    }
}

impl Application<Alarm> for Process {
    const WAIT_STEP: Duration = Duration::from_millis(500);

    fn world(&mut self) -> &mut World<Alarm> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let (Output::Task(News::Run { id, .. }), Some(pool)) = (output, self.pool) {
                let job = self.jobs.get_mut(&id).expect("the job was submitted");
                job.starts += 1;
                self.running.push(id);
                self.world.set_alarm(member, job.run_time, Alarm::End(pool, id));
            }
        }
    }

    fn handle_alarm(&mut self, _: usize, alarm: Alarm) {
        match alarm {
            Alarm::End(pool, id) if self.pool == Some(pool) => self.end_run(id),
            Alarm::End(..) => {}
            Alarm::Kill => self.crash(AttemptEnd::Killed),
            Alarm::Restart => self.open_pool(),
        }
    }
}
