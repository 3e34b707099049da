//! A test cluster of full members that submit and run tasks. It records the history of each task.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of it")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Event, Instant, Node};
use gossip_member::{Output, Settings, Stored};
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{Extras, News, Outcome, Skill, State, Task, TaskId, Tasks};

pub const MS: Duration = Duration::from_millis(1);
pub const S: Duration = Duration::from_secs(1);
/// First byte of a message with copies.
const COPIES: u8 = 3;

/// A task, and everything that happened to it.
#[derive(Clone, Debug)]
pub struct Job {
    pub at: Instant,
    pub takes: Duration,
    /// The worker fails shortly after the start.
    pub is_poison: bool,
    /// Each run fails, at any worker.
    pub always_fails: bool,
    pub kept: Option<Instant>,
    /// Each start: the member, and the time.
    pub starts: Vec<(usize, Instant)>,
    pub results: usize,
    /// The end that its submitter was told first.
    pub ended: Option<(Instant, Outcome)>,
}

#[derive(Clone, Copy, Debug)]
pub enum Alarm {
    End(TaskId),
    /// The member asks the mock committee for the permission to start a task.
    Ask {
        id: TaskId,
        start: u32,
        is_again: bool,
    },
    Crash,
}

pub struct Cluster {
    pub world: World<Alarm>,
    pub jobs: Vec<Job>,
    pub ids: BTreeMap<TaskId, usize>,
    /// How many times slower a member is than the others.
    pub slow: BTreeMap<usize, u32>,
    /// Whether tasks go to the best worker.
    pub choose_best: bool,
    /// Members that fail each task.
    pub broken: BTreeSet<usize>,
    /// Whether the test grants permits, as a committee of all members would. It then knows the holder of each.
    pub mocks_committee: bool,
    /// The member and the generation that the mock committee has allowed each start of a task.
    pub permits: BTreeMap<(TaskId, u32), (usize, u64)>,
    /// Tasks that run at each member.
    runs: BTreeMap<usize, BTreeSet<TaskId>>,
    pub most_at_once: BTreeMap<usize, usize>,
}

pub fn skill() -> Skill {
    "any".parse().expect("a valid skill")
}

impl Cluster {
    /// Members that run so many tasks at a time, after some time to find each other.
    pub fn new(seed: u64, members: usize, slots: u16) -> Self {
        let mut cluster = Self::empty(seed);
        for member in 0..members {
            cluster.start(member, slots);
            cluster.run(10 * MS);
        }
        cluster.run(20 * S);
        cluster
    }

    /// Members with disks and without workers.
    pub fn with_disks(seed: u64, members: usize) -> Self {
        let mut cluster = Self::empty(seed);
        for member in 0..members {
            cluster.world.replace_disk(member, Some(Stored::default()));
            cluster.start(member, 0);
        }
        cluster.run(10 * S);
        cluster
    }

    /// Stops members in good order, all at once.
    pub fn stop(&mut self, members: &[usize]) {
        members.iter().for_each(|member| self.world.stop(*member));
        while members.iter().any(|member| self.world.is_running(*member)) {
            self.run(100 * MS);
        }
        self.runs.retain(|member, _| !members.contains(member));
    }

    pub fn empty(seed: u64) -> Self {
        Self {
            world: World::new(seed),
            jobs: Vec::new(),
            ids: BTreeMap::new(),
            slow: BTreeMap::new(),
            choose_best: false,
            broken: BTreeSet::new(),
            mocks_committee: false,
            permits: BTreeMap::new(),
            runs: BTreeMap::new(),
            most_at_once: BTreeMap::new(),
        }
    }

    /// Starts a member, or starts it again with an empty memory.
    pub fn start(&mut self, member: usize, slots: u16) {
        self.start_with(member, slots, self.world.settings(member));
    }

    pub fn start_with(&mut self, member: usize, slots: u16, settings: Settings<u64>) {
        self.world.start(member, settings, self.world.first_other(member));
        // A relay would bypass the links that the tests cut.
        self.with(member, |_, node, _| node.set_relay_limit(0));
        if slots > 0 {
            self.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], slots)).expect("the map has room");
        }
    }

    /// Starts a member again, with the tasks that were on its disk when it failed.
    pub fn restart_with_disk(&mut self, member: usize, disk: &[u8], age: Duration) {
        self.start(member, 0);
        self.with(member, |tasks, node, now| {
            tasks.restore(node, now, age, disk).expect("the disk is well");
            tasks.work(node, now, &[skill()], 1).expect("the map has room");
        });
    }

    /// Restarts a member from a disk that has only the snapshot of its node.
    pub fn restart_with_store(&mut self, member: usize) {
        let snapshot = self.with(member, |_, node, _| node.snapshot().to_vec());
        self.crash(member);
        self.world.replace_disk(member, Some(Stored { node: Some(snapshot), ..Stored::default() }));
        self.start(member, 0);
    }

    /// Makes a member drop all copies of tasks that are sent to it.
    pub fn drop_copies(&mut self, member: usize) {
        self.world.drop_events(member, |event| matches!(event, Event::Direct(it) if it.data.first() == Some(&COPIES)));
    }

    pub fn accept_copies(&mut self, member: usize) {
        self.world.drop_events(member, |_| false);
    }

    pub fn crash(&mut self, member: usize) {
        self.world.crash(member);
        self.runs.remove(&member);
    }

    pub fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.tasks(), node, now))
    }

    /// The tasks that run at a member.
    pub fn running_at(&self, member: usize) -> Vec<usize> {
        self.runs.get(&member).into_iter().flatten().map(|id| self.ids[id]).collect()
    }

    /// Submits a task with two retries, so that failures end it within seconds.
    pub fn submit(&mut self, member: usize, takes: Duration) -> usize {
        let choose_best = self.choose_best;
        self.submit_task(member, takes, Task { choose_best, retries: 2, ..Task::new(skill(), &[7; 200]) })
    }

    pub fn submit_task(&mut self, member: usize, takes: Duration, task: Task) -> usize {
        self.submit_with(member, takes, task, Extras::default())
    }

    pub fn submit_with(&mut self, member: usize, takes: Duration, task: Task, extras: Extras) -> usize {
        let at = self.world.now();
        let job = Job {
            at,
            takes,
            is_poison: false,
            always_fails: false,
            kept: None,
            starts: vec![],
            results: 0,
            ended: None,
        };
        self.jobs.push(job);
        let id =
            self.with(member, |tasks, node, now| tasks.submit_with(node, now, task, extras)).expect("there is room");
        self.ids.insert(id, self.jobs.len() - 1);
        self.jobs.len() - 1
    }

    pub fn id(&self, job: usize) -> TaskId {
        *self.ids.iter().find(|(_, other)| **other == job).expect("it was submitted").0
    }

    fn next_news(&mut self, member: usize) -> Option<News> {
        // The member would pass a request for a permit to its real committee, so the mock has to take the news first.
        let taken = if self.mocks_committee { self.with(member, |tasks, _, _| tasks.poll_news()) } else { None };
        if taken.is_some() {
            return taken;
        }
        loop {
            if let Output::Task(news) = self.world.poll(member)? {
                return Some(news);
            }
        }
    }

    fn begin_run(&mut self, member: usize, id: TaskId) {
        let job = &mut self.jobs[self.ids[&id]];
        job.starts.push((member, self.world.now()));
        let factor = self.slow.get(&member).copied().unwrap_or(1);
        let takes = if self.broken.contains(&member) { MS } else { job.takes * factor };
        if job.is_poison {
            self.world.set_alarm(member, 100 * MS, Alarm::Crash);
        }
        self.world.set_alarm(member, takes, Alarm::End(id));

        let runs = self.runs.entry(member).or_default();
        runs.insert(id);
        let most = self.most_at_once.entry(member).or_default();
        *most = runs.len().max(*most);
    }

    fn end_run(&mut self, member: usize, id: TaskId) {
        if !self.runs.get_mut(&member).is_some_and(|runs| runs.remove(&id)) {
            return;
        }
        let is_broken = self.broken.contains(&member) || self.jobs[self.ids[&id]].always_fails;
        self.jobs[self.ids[&id]].results += usize::from(!is_broken);
        let result: Result<&[u8], &[u8]> = if is_broken { Err(b"broken") } else { Ok(&[7; 50]) };
        self.with(member, |tasks, node, now| tasks.end(node, now, id, result));
    }

    /// The mock committee answers a member that reaches a majority, and gives each start to the first one that asks.
    fn ask_for_permit(&mut self, member: usize, id: TaskId, start: u32, is_again: bool) {
        let reached = self.world.running().into_iter().filter(|other| (self.world.network.reaches)(member, *other));
        if reached.count() * 2 <= self.world.size() {
            return self.world.set_alarm(member, S, Alarm::Ask { id, start, is_again });
        }
        let asker = (member, self.world.generation(member));
        let is_granted = *self.permits.entry((id, start)).or_insert(asker) == asker;
        if !is_granted && !is_again {
            // The holder may give the permission back.
            return self.world.set_alarm(member, 5 * S, Alarm::Ask { id, start, is_again: true });
        }
        let is_taken = self.with(member, |tasks, node, now| tasks.permit(node, now, id, start, is_granted));
        if is_granted && !is_taken {
            self.permits.remove(&(id, start));
        }
    }

    /// Runs until all tasks of running submitters have ended, at most for this time. Returns whether they have.
    pub fn finish(&mut self, time: Duration) -> bool {
        let end = self.world.now() + time;
        while self.world.now() < end {
            self.run(S / 10);
            if self.jobs.iter().all(|job| job.ended.is_some()) {
                return true;
            }
        }
        false
    }

    /// Tasks that were kept, and whose end no running member knows.
    pub fn lost(&mut self) -> Vec<usize> {
        let mut lost = Vec::new();
        for (id, job) in self.ids.clone() {
            if self.jobs[job].kept.is_none() || self.jobs[job].ended.is_some() {
                continue;
            }
            let is_known = self.world.running().into_iter().any(|member| {
                self.with(member, |tasks, _, _| {
                    tasks.get(id).is_some_and(|record| matches!(record.state, State::Ended { .. }))
                })
            });
            if !is_known {
                lost.push(job);
            }
        }
        lost
    }

    /// Everything that running members know about a task.
    pub fn explain(&mut self, job: usize) -> String {
        let id = self.id(job);
        let mut text = format!("{:?}", self.jobs[job]);
        for member in self.world.running() {
            let keepers = self.with(member, |tasks, _, _| tasks.keepers(id.origin.id));
            let keepers = (0..100).filter(|other| keepers.iter().any(|keeper| keeper.id == self.world.id(*other)));
            let keepers: Vec<usize> = keepers.collect();
            let record = self.with(member, |tasks, _, _| tasks.get(id).cloned());
            if let Some(record) = record {
                let (state, starts) = (record.outcome().map_or("open", |_| "ended"), record.starts);
                text += &format!(
                    "\n  {member}: {state} after {starts} starts, since {:?}, kept by {keepers:?}",
                    record.since
                );
            }
        }
        text
    }

    /// An exponentially distributed time.
    pub fn random(&mut self, mean: Duration) -> Duration {
        let unit = (self.world.below(1 << 30) as f64 + 0.5) / f64::from(1 << 30);
        mean.mul_f64(-unit.ln())
    }
}

impl Application<Alarm> for Cluster {
    fn world(&mut self) -> &mut World<Alarm> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        let now = self.world.now();
        while let Some(news) = self.next_news(member) {
            match news {
                News::Run { id, .. } => self.begin_run(member, id),
                News::Stop { id, .. } => _ = self.runs.entry(member).or_default().remove(&id),
                News::Kept(id) => _ = self.jobs[self.ids[&id]].kept.get_or_insert(now),
                News::Ended(id) => {
                    let ended = self.with(member, |tasks, _, _| tasks.get(id).and_then(|record| record.outcome()));
                    let ended = ended.map(|outcome| (now, outcome));
                    let job = &mut self.jobs[self.ids[&id]];
                    job.ended = job.ended.filter(|(_, outcome)| *outcome != Outcome::Lost).or(ended);
                }
                News::MayStart { id, start } => {
                    self.world.set_alarm(member, 100 * MS, Alarm::Ask { id, start, is_again: false });
                }
                News::Changed(_) | News::Progress(_) | News::Fetched(_) => (),
            }
        }
    }

    fn handle_alarm(&mut self, member: usize, alarm: Alarm) {
        match alarm {
            Alarm::End(id) => self.end_run(member, id),
            Alarm::Ask { id, start, is_again } => self.ask_for_permit(member, id, start, is_again),
            Alarm::Crash => self.crash(member),
        }
    }
}
