//! A test cluster of full members that submit, run and rate tasks.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Event, Instant, Node};
use gossip_member::{Output, Stored};
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{Extras, Needs, News, Score, Skill, State, Task, TaskId, Tasks, Verdict};

pub(super) const MS: Duration = Duration::from_millis(1);
pub(super) const S: Duration = Duration::from_secs(1);

/// A start of a task.
pub(super) struct Run {
    pub(super) id: TaskId,
    pub(super) worker: usize,
    pub(super) seat: u64,
    pub(super) skill: String,
}

pub(super) struct Cluster {
    /// Its alarms end the run of a task. Its members record the changes of keys that their application sees.
    pub(super) world: World<TaskId>,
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

impl Cluster {
    /// A cluster in which the members from `first_worker` on have one slot for the skill `a`.
    pub(super) fn new(seed: u64, members: usize, first_worker: usize) -> Self {
        let mut cluster = Self {
            world: World::new(seed),
            wrong: BTreeSet::new(),
            failing: BTreeSet::new(),
            raters: BTreeSet::new(),
            runs: Vec::new(),
            open: BTreeSet::new(),
            starts: seed << 20,
        };
        cluster.world.record_events(|event| matches!(event, Event::Kv(_)));
        (0..members).for_each(|member| cluster.start(member, None));
        (first_worker..members).for_each(|member| _ = cluster.work(member, "a"));
        cluster.run(10 * S);
        cluster
    }

    /// Starts a member, with the snapshot of its node if it has one. It joins through the first other member.
    pub(super) fn start(&mut self, member: usize, snapshot: Option<Vec<u8>>) {
        self.starts += 1;
        let mut settings = self.world.settings(member);
        settings.generation = self.starts;
        settings.profile.tags = only(member).tags;
        self.world.replace_disk(member, snapshot.map(|snapshot| Stored { node: Some(snapshot), ..Stored::default() }));
        self.world.start(member, settings, self.world.first_other(member));
        self.run(10 * MS);
    }

    pub(super) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.tasks(), node, now))
    }

    pub(super) fn work(&mut self, member: usize, can: &str) -> u64 {
        self.with(member, |tasks, node, now| tasks.work(node, now, &skills(can), 1).unwrap())
    }

    /// Submits a task that needs the skill `a`, and more.
    pub(super) fn submit(&mut self, member: usize, needs: &Needs) -> TaskId {
        self.submit_task(member, Task { retries: 2, ..Task::new(skills("a").remove(0), b"input") }, needs)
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
        self.wait(280 * S, |cluster| cluster.open.is_empty());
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
        let id = self.world.id(of);
        self.with(at, |tasks, _, now| tasks.trust_mut().score(now, id))
    }

    /// The last run of a task.
    pub(super) fn run_of(&self, id: TaskId) -> Option<&Run> {
        self.runs.iter().rfind(|run| run.id == id)
    }
}

impl Application<TaskId> for Cluster {
    const WAIT_STEP: Duration = Duration::from_millis(100);

    fn world(&mut self) -> &mut World<TaskId> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            match output {
                Output::Task(News::Run { id, seat, task, .. }) => {
                    let takes = if self.wrong.contains(&member) { 10 * MS } else { 100 * MS };
                    self.world.set_alarm(member, takes, id);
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

    fn handle_alarm(&mut self, worker: usize, id: TaskId) {
        let output: &[u8] = if self.wrong.contains(&worker) { b"wrong" } else { b"right" };
        let result = if self.failing.contains(&worker) { Err(output) } else { Ok(output) };
        self.with(worker, |tasks, node, now| tasks.end(node, now, id, result));
    }

    fn describe(&mut self) -> String {
        format!("{} tasks have not ended", self.open.len())
    }
}
