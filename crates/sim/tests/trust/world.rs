//! Whole members that submit, run and rate tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::reserved::port;
use gossip_core::{Config, Event, Instant, Layer, Node};
use gossip_member::{Member, Output, Profile, Services, Settings, Stored};
use gossip_sim::lab::{Lab, Step};
use gossip_tasks::{Extras, Needs, News, Score, Skill, State, Task, TaskId, Tasks, Verdict};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const S: Duration = Duration::from_secs(1);

/// The services of a member, and the number of changes of keys that its application saw.
#[derive(Default)]
pub(super) struct Above(Option<Services<u64>>, pub(super) usize);

impl Layer<u64> for Above {
    fn port(&self) -> u8 {
        port::TASKS
    }

    fn handle_event(&mut self, node: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        let is_taken = self.0.as_mut().is_some_and(|services| services.handle_event(node, now, event));
        self.1 += usize::from(!is_taken && matches!(event, Event::Kv(_)));
        is_taken
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.0.iter_mut().for_each(|services| services.handle_timeout(node, now));
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.0.as_ref()?.poll_timeout()
    }

    fn has_news(&self) -> bool {
        self.0.as_ref().is_some_and(Layer::has_news)
    }
}

/// A start of a task.
pub(super) struct Run {
    pub(super) id: TaskId,
    pub(super) worker: usize,
    pub(super) seat: u64,
    pub(super) skill: String,
}

pub(super) struct World {
    pub(super) lab: Lab<Above>,
    /// Workers whose results are wrong. They are ten times as fast as the others.
    pub(super) wrong: BTreeSet<usize>,
    /// Workers whose runs fail.
    pub(super) failing: BTreeSet<usize>,
    /// Members that rate each result truthfully.
    pub(super) raters: BTreeSet<usize>,
    pub(super) runs: Vec<Run>,
    pub(super) open: BTreeSet<TaskId>,
    starts: u64,
}

pub(super) fn skills(text: &str) -> Vec<Skill> {
    text.split(',').map(|skill| skill.parse().unwrap()).collect()
}

pub(super) fn needs(change: impl FnOnce(&mut Needs)) -> Needs {
    let mut needs = Needs::default();
    change(&mut needs);
    needs
}

/// Needs that only one member meets.
pub(super) fn only(member: usize) -> Needs {
    needs(|needs| _ = needs.tags.insert("number".into(), member.to_string()))
}

impl World {
    /// A cluster in which the members from `first_worker` on have one slot for the skill `a`.
    pub(super) fn new(seed: u64, members: usize, first_worker: usize) -> Self {
        let (wrong, failing, raters, runs, open) = Default::default();
        let mut world = Self { lab: Lab::new(seed), wrong, failing, raters, runs, open, starts: seed << 20 };
        (0..members).for_each(|member| world.start(member, None));
        (first_worker..members).for_each(|member| _ = world.work(member, "a"));
        world.run(10 * S);
        world
    }

    /// Starts a member, with the snapshot of its node if it has one. It joins through the first other member.
    pub(super) fn start(&mut self, member: usize, snapshot: Option<Vec<u8>>) {
        self.starts += 1;
        let (generation, contact) = (self.starts, self.lab.running().into_iter().find(|other| *other != member));
        let seed = std::array::from_fn(|_| self.lab.below(256) as u8);
        self.lab.start(member, generation, Config::lan(), None, |_| Above::default());
        self.lab.with(member, |above, node, now| {
            let profile = Profile::new(&format!("n{member}"), only(member).tags).unwrap();
            let settings = Settings::new(profile, generation, member as u64, Config::lan(), node.wall_clock(now));
            let stored = snapshot.map(|snapshot| Stored { node: Some(snapshot), ..Stored::default() });
            let opened = Member::open(settings, stored, seed, now).unwrap();
            (*node, above.0) = (opened.node, Some(opened.services));
            node.set_inbox_room(port::TASKS, usize::MAX);
            contact.into_iter().for_each(|contact| node.join(now, contact as u64).unwrap());
        });
        self.run(10 * MS);
    }

    pub(super) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.lab.with(member, |above, node, now| f(above.0.as_mut().unwrap().tasks(), node, now)).unwrap()
    }

    pub(super) fn work(&mut self, member: usize, can: &str) -> u64 {
        self.with(member, |tasks, node, now| tasks.work(node, now, &skills(can), 1).unwrap())
    }

    /// Submits a task that needs the skill `a`, and more.
    pub(super) fn submit(&mut self, member: usize, needs: &Needs) -> TaskId {
        self.submit_task(member, Task::new(skills("a").remove(0), b"input"), needs)
    }

    pub(super) fn submit_task(&mut self, member: usize, task: Task, needs: &Needs) -> TaskId {
        let mut extras = Extras::default();
        extras.set_needs(needs).unwrap();
        let id = self.with(member, |tasks, node, now| tasks.submit_with(node, now, task, extras).unwrap());
        self.open.insert(id);
        id
    }

    /// Submits tasks from these members in turn, with a pause after each, and waits for their ends. Returns the number of
    /// starts at each worker.
    pub(super) fn batch(
        &mut self,
        from: &[usize],
        count: usize,
        pause: Duration,
        needs: &Needs,
    ) -> BTreeMap<usize, usize> {
        let first = self.runs.len();
        for member in from.iter().cycle().take(count) {
            self.submit(*member, needs);
            self.run(pause);
        }
        self.finish();
        let mut starts = BTreeMap::new();
        self.runs[first..].iter().for_each(|run| *starts.entry(run.worker).or_default() += 1);
        starts
    }

    pub(super) fn finish(&mut self) {
        let end = self.lab.now() + 280 * S;
        while !self.open.is_empty() {
            assert!(self.lab.now() < end, "{} tasks have not ended", self.open.len());
            self.run(100 * MS);
        }
    }

    /// Has a member judge some results of a worker, whatever they are.
    pub(super) fn judge(&mut self, judges: &[usize], worker: usize, verdict: Verdict, count: usize) {
        let from = judges.iter().flat_map(|judge| vec![*judge; count]);
        let ids: Vec<_> = from.map(|judge| (judge, self.submit(judge, &only(worker)))).collect();
        self.finish();
        for (judge, id) in ids {
            self.with(judge, |tasks, node, now| tasks.rate(node, now, id, verdict).unwrap());
        }
    }

    pub(super) fn score(&mut self, at: usize, of: usize) -> Score {
        let id = self.lab.id(of);
        self.with(at, |tasks, _, now| tasks.trust_mut().score(now, id))
    }

    /// The last run of a task.
    pub(super) fn run_of(&self, id: TaskId) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.id == id)
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.lab.now() + time;
        while let Some(step) = self.lab.run_until(end) {
            match step {
                Step::News(member) => self.serve(member),
                Step::Alarm(run) => {
                    let Run { id, worker, .. } = self.runs[run as usize];
                    let output: &[u8] = if self.wrong.contains(&worker) { b"wrong" } else { b"right" };
                    let result = if self.failing.contains(&worker) { Err(output) } else { Ok(output) };
                    self.lab
                        .with(worker, |above, node, now| above.0.as_mut().unwrap().tasks().end(node, now, id, result));
                }
            }
        }
    }

    fn serve(&mut self, member: usize) {
        while let Some(output) = self.lab.with(member, |above, node, now| above.0.as_mut()?.poll(node, now)).flatten() {
            match output {
                Output::Task(News::Run { id, seat, task, .. }) => {
                    self.lab
                        .after(if self.wrong.contains(&member) { 10 * MS } else { 100 * MS }, self.runs.len() as u64);
                    self.runs.push(Run { id, worker: member, seat, skill: task.skill.to_string() });
                }
                Output::Task(News::Ended(id)) if self.open.remove(&id) && self.raters.contains(&member) => {
                    self.with(member, |tasks, node, now| {
                        let is_right = matches!(&tasks.get(id).unwrap().state, State::Ended { result, .. } if **result == *b"right");
                        tasks.rate(node, now, id, if is_right { Verdict::Good } else { Verdict::Bad }).unwrap();
                    });
                }
                _ => {}
            }
        }
    }
}
