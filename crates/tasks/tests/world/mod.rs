//! A simulated cluster whose members submit tasks and run them.

#![allow(dead_code, unreachable_pub, reason = "each test file uses a part of it")]

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use gossip_core::{Config, Event, Instant, Layer, Node};
use gossip_sim::lab::{Lab, Step};
use gossip_tasks::{Extras, News, Outcome, Skill, State, Task, TaskId, Tasks, TasksConfig};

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
    pub kept: Option<Instant>,
    /// Each start: the member, and the time.
    pub starts: Vec<(usize, Instant)>,
    pub results: usize,
    /// The end that its submitter was told first.
    pub ended: Option<(Instant, Outcome)>,
}

#[derive(Clone, Copy, Debug)]
enum Alarm {
    End {
        member: usize,
        life: u64,
        id: TaskId,
    },
    /// A member asks a committee of all members for the permission to start a task.
    Ask {
        member: usize,
        life: u64,
        id: TaskId,
        start: u32,
        is_again: bool,
    },
    Crash {
        member: usize,
        life: u64,
    },
}

/// The tasks of a member. It may be one that does not know their protocol.
pub struct Party {
    tasks: Tasks,
    takes_part: bool,
    member: usize,
    deaf: Rc<Cell<Option<usize>>>,
}

impl Layer<u64> for Party {
    fn port(&self) -> u8 {
        Layer::<u64>::port(&self.tasks)
    }

    fn handle_event(&mut self, node: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        let is_copies = matches!(event, Event::Direct(direct) if direct.data.first() == Some(&COPIES));
        if is_copies && self.deaf.get() == Some(self.member) {
            return true;
        }
        self.takes_part && self.tasks.handle_event(node, now, event)
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.tasks.handle_timeout(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        Layer::<u64>::poll_timeout(&self.tasks)
    }

    fn has_news(&self) -> bool {
        Layer::<u64>::has_news(&self.tasks)
    }
}

pub struct World {
    pub lab: Lab<Party>,
    /// Members that do not know the protocol.
    pub strangers: BTreeSet<usize>,
    /// A member that drops all copies that are sent to it.
    pub deaf: Rc<Cell<Option<usize>>>,
    pub jobs: Vec<Job>,
    pub ids: BTreeMap<TaskId, usize>,
    pub lives: BTreeMap<usize, u64>,
    /// How many times slower a member is than the others.
    pub slow: BTreeMap<usize, u32>,
    /// Whether tasks go to the best worker.
    pub choose_best: bool,
    /// Members that fail each task.
    pub broken: BTreeSet<usize>,
    /// Members that may begin a start of a task.
    pub permits: BTreeMap<(TaskId, u32), (usize, u64)>,
    alarms: Vec<Alarm>,
    /// Tasks that run at each member.
    runs: BTreeMap<usize, BTreeSet<TaskId>>,
    pub most_at_once: BTreeMap<usize, usize>,
}

pub fn skill() -> Skill {
    "any".parse().expect("a valid skill")
}

impl World {
    /// Members that run so many tasks at a time, after some time to find each other.
    pub fn new(seed: u64, members: usize, slots: u16) -> Self {
        let mut world = Self::empty(seed);
        for member in 0..members {
            world.start(member, slots);
            world.run(10 * MS);
        }
        world.run(20 * S);
        world
    }

    pub fn empty(seed: u64) -> Self {
        Self {
            lab: Lab::new(seed),
            strangers: BTreeSet::new(),
            deaf: Rc::default(),
            jobs: Vec::new(),
            ids: BTreeMap::new(),
            lives: BTreeMap::new(),
            slow: BTreeMap::new(),
            choose_best: false,
            broken: BTreeSet::new(),
            permits: BTreeMap::new(),
            alarms: Vec::new(),
            runs: BTreeMap::new(),
            most_at_once: BTreeMap::new(),
        }
    }

    /// Starts a member, or starts it again with an empty memory.
    pub fn start(&mut self, member: usize, slots: u16) {
        let life = self.lives.entry(member).or_default();
        *life += 1;
        let contact = self.lab.running().into_iter().find(|other| *other != member);
        let takes_part = !self.strangers.contains(&member);
        let deaf = Rc::clone(&self.deaf);
        let party =
            |node: &Node<u64>| Party { tasks: Tasks::new(node, TasksConfig::default()), takes_part, member, deaf };
        self.lab.start(member, *life, Config::lan(), contact, party);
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

    /// Restarts a member with the snapshot of its node. The tasks are created after the events of the restore are gone.
    pub fn restart_with_store(&mut self, member: usize) {
        let snapshot = self.with(member, |_, node, _| node.snapshot().to_vec());
        self.crash(member);
        self.start(member, 0);
        self.with(member, |tasks, node, now| {
            node.restore(now, &snapshot).expect("the snapshot is whole");
            while node.poll_event().is_some() {}
            *tasks = Tasks::new(node, TasksConfig::default());
        });
    }

    pub fn crash(&mut self, member: usize) {
        self.lab.crash(member);
        self.runs.remove(&member);
    }

    pub fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.lab.with(member, |party, node, now| f(&mut party.tasks, node, now)).expect("the member runs")
    }

    /// The tasks that run at a member.
    pub fn running_at(&self, member: usize) -> Vec<usize> {
        self.runs.get(&member).into_iter().flatten().map(|id| self.ids[id]).collect()
    }

    pub fn submit(&mut self, member: usize, takes: Duration) -> usize {
        let choose_best = self.choose_best;
        self.submit_task(member, takes, Task { choose_best, ..Task::new(skill(), &[7; 200]) })
    }

    pub fn submit_task(&mut self, member: usize, takes: Duration, task: Task) -> usize {
        self.submit_with(member, takes, task, Extras::default())
    }

    pub fn submit_with(&mut self, member: usize, takes: Duration, task: Task, extras: Extras) -> usize {
        let at = self.lab.now();
        let job = Job { at, takes, is_poison: false, kept: None, starts: vec![], results: 0, ended: None };
        self.jobs.push(job);
        let id =
            self.with(member, |tasks, node, now| tasks.submit_with(node, now, task, extras)).expect("there is room");
        self.ids.insert(id, self.jobs.len() - 1);
        self.jobs.len() - 1
    }

    pub fn id(&self, job: usize) -> TaskId {
        *self.ids.iter().find(|(_, other)| **other == job).expect("it was submitted").0
    }

    pub fn run(&mut self, time: Duration) {
        self.run_until(self.lab.now() + time);
    }

    pub fn run_until(&mut self, end: Instant) {
        while let Some(step) = self.lab.run_until(end) {
            match step {
                Step::News(member) => self.handle_news(member),
                Step::Alarm(alarm) => self.handle_alarm(self.alarms[alarm as usize]),
            }
        }
    }

    fn after(&mut self, delay: Duration, alarm: Alarm) {
        self.alarms.push(alarm);
        self.lab.after(delay, self.alarms.len() as u64 - 1);
    }

    fn handle_news(&mut self, member: usize) {
        let now = self.lab.now();
        let life = self.lives[&member];
        while let Some(news) = self.with(member, |tasks, _, _| tasks.poll_news()) {
            match news {
                News::Run { id, .. } => {
                    let job = &mut self.jobs[self.ids[&id]];
                    job.starts.push((member, now));
                    let factor = self.slow.get(&member).copied().unwrap_or(1);
                    let takes = if self.broken.contains(&member) { MS } else { job.takes * factor };
                    if job.is_poison {
                        self.after(100 * MS, Alarm::Crash { member, life });
                    }
                    self.after(takes, Alarm::End { member, life, id });
                    let runs = self.runs.entry(member).or_default();
                    runs.insert(id);
                    let most = self.most_at_once.entry(member).or_default();
                    *most = runs.len().max(*most);
                }
                News::Stop { id, .. } => _ = self.runs.entry(member).or_default().remove(&id),
                News::Kept(id) => _ = self.jobs[self.ids[&id]].kept.get_or_insert(now),
                News::Ended(id) => {
                    let ended = self.with(member, |tasks, _, _| tasks.get(id).and_then(|record| record.outcome()));
                    let ended = ended.map(|outcome| (now, outcome));
                    let job = &mut self.jobs[self.ids[&id]];
                    job.ended = job.ended.filter(|(_, outcome)| *outcome != Outcome::Lost).or(ended);
                }
                News::MayStart { id, start } => {
                    self.after(100 * MS, Alarm::Ask { member, life, id, start, is_again: false });
                }
                News::Changed(_) | News::Progress(_) | News::Fetched(_) => (),
            }
        }
    }

    fn handle_alarm(&mut self, alarm: Alarm) {
        match alarm {
            Alarm::End { member, life, id } if self.lives[&member] == life => {
                if !self.runs.get_mut(&member).is_some_and(|runs| runs.remove(&id)) {
                    return;
                }
                let is_broken = self.broken.contains(&member);
                self.jobs[self.ids[&id]].results += usize::from(!is_broken);
                let result: Result<&[u8], &[u8]> = if is_broken { Err(b"broken") } else { Ok(&[7; 50]) };
                self.with(member, |tasks, node, now| tasks.end(node, now, id, result));
            }
            Alarm::Ask { member, life, id, start, is_again }
                if self.lives[&member] == life && self.lab.running().contains(&member) =>
            {
                let reached = self.lab.running().into_iter().filter(|other| (self.lab.network.reaches)(member, *other));
                if reached.count() * 2 <= self.lives.len() {
                    return self.after(S, alarm);
                }
                let holder = *self.permits.entry((id, start)).or_insert((member, life));
                let is_granted = holder == (member, life);
                if !is_granted && !is_again {
                    // The holder may give the permission back.
                    return self.after(5 * S, Alarm::Ask { member, life, id, start, is_again: true });
                }
                let is_taken = self.with(member, |tasks, node, now| tasks.permit(node, now, id, start, is_granted));
                if is_granted && !is_taken {
                    self.permits.remove(&(id, start));
                }
            }
            Alarm::Crash { member, life } if self.lives[&member] == life => self.crash(member),
            Alarm::End { .. } | Alarm::Ask { .. } | Alarm::Crash { .. } => (),
        }
    }

    /// Runs until all tasks of running submitters have ended, at most for this time. Returns whether they have.
    pub fn finish(&mut self, time: Duration) -> bool {
        let end = self.lab.now() + time;
        while self.lab.now() < end {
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
            let is_known = self.lab.running().into_iter().any(|member| {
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
        for member in self.lab.running() {
            let keepers = self.with(member, |tasks, _, _| tasks.keepers(id.origin.id));
            let keepers = (0..100).filter(|other| keepers.iter().any(|keeper| keeper.id == self.lab.id(*other)));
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
        let unit = (self.lab.below(1 << 30) as f64 + 0.5) / f64::from(1 << 30);
        mean.mul_f64(-unit.ln())
    }
}
