//! A cluster of full members with tasks without retries. It applies faults, and records what really happened.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Status};
use gossip_member::{Output, Stored};
use gossip_sim::internal::world::{Application, World};
use gossip_tasks::{News, Record, Task, TaskId, Tasks};

use super::truth::{Departure, Job, Side, Truth};
use super::{SECOND, skill};

const RUN_TIME: Duration = Duration::from_millis(500);

pub(super) struct Cluster {
    pub(super) world: World<TaskId>,
    pub(super) truth: Truth,
    pub(super) jobs: BTreeMap<TaskId, Job>,
    /// The sides on which every member has a worker.
    working_sides: BTreeSet<Side>,
    workers: BTreeSet<usize>,
    /// The steps and starts so far, one per line.
    pub(super) log: String,
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            world: World::new(seed),
            truth: Truth::default(),
            jobs: BTreeMap::new(),
            working_sides: BTreeSet::new(),
            workers: BTreeSet::new(),
            log: String::new(),
        }
    }

    fn note(&mut self, line: &str) {
        _ = writeln!(self.log, "{:6.1} {line}", self.world.now().since(Instant::ZERO).as_secs_f64());
    }

    pub(super) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Tasks, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.tasks(), node, now))
    }

    fn member_of(&self, id: NodeId) -> usize {
        (0..self.world.size()).find(|member| self.world.id(*member) == id).expect("only members keep tasks")
    }

    /// Returns the members to which `member` would send a task, starting with its owner.
    pub(super) fn keepers(&mut self, member: usize, id: TaskId) -> Vec<usize> {
        let keepers = self.with(member, |tasks, _, _| tasks.keepers(id.origin.id));
        keepers.iter().map(|keeper| self.member_of(keeper.id)).collect()
    }

    /// Runs the cluster, and looks for new copies every second.
    pub(super) fn pass(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.run(SECOND);
            self.observe();
        }
    }

    fn observe(&mut self) {
        let now = self.world.now();
        let ids: Vec<TaskId> = self.jobs.keys().copied().collect();
        for member in self.world.running() {
            let (is_in_minority, copies) = self.with(member, |tasks, node, _| {
                let copies = ids.iter().filter_map(|id| Some((*id, tasks.get(*id).map(Record::has_ended)?)));
                (node.is_in_minority(), copies.collect::<Vec<_>>())
            });
            self.truth.observe(now, member, is_in_minority);
            for (id, has_ended) in copies {
                let keepers = if has_ended { Vec::new() } else { self.keepers(member, id) };
                let job = self.jobs.get_mut(&id).expect("the task was submitted");
                job.observe_copy(&self.truth, now, member, has_ended, &keepers);
            }
        }
        for job in self.jobs.values_mut().filter(|_| self.truth.split_at.is_some()) {
            for side in [Side::Large, Side::Small] {
                let limit = super::checker::enlargement(&self.truth, job, now, side);
                job.enlarged.extend(limit.map(|limit| (side, limit)));
            }
        }
    }

    /// Starts a new member.
    pub(super) fn add(&mut self, side: Side, has_disk: bool) -> usize {
        let member = self.truth.add(side, has_disk);
        self.world.replace_disk(member, has_disk.then(Stored::default));
        self.apply_sides();
        self.start(member);
        member
    }

    /// Starts a member, through contacts on its side if there are any. If it is running, this is a quick restart.
    pub(super) fn start(&mut self, member: usize) {
        let machine = &self.truth.machines[member];
        let side = machine.side;
        let line = format!("n{member} starts: {side:?}, disk: {}", machine.has_disk);
        self.note(&line);
        let mut contacts = self.world.running();
        contacts.retain(|other| *other != member);
        contacts.sort_by_key(|other| self.truth.machines[*other].side != side);

        self.truth.start(self.world.now(), member);
        self.world.start(member, self.world.settings(member), contacts.into_iter().take(1));
        self.fail_worker(member);
        self.add_workers();
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.note(&format!("n{member} is killed"));
        self.world.crash(member);
        self.fail_worker(member);
        self.truth.depart(self.world.now(), member, Departure::Failed);
    }

    fn fail_worker(&mut self, member: usize) {
        if self.workers.remove(&member) {
            self.truth.worker_failed_at = Some(self.world.now());
        }
    }

    pub(super) fn stop(&mut self, member: usize) {
        self.note(&format!("n{member} stops"));
        self.world.stop(member);
        while self.world.is_running(member) {
            self.pass(1);
        }
        self.workers.remove(&member);
        self.truth.depart(self.world.now(), member, Departure::Left);
    }

    pub(super) fn split(&mut self, small_side: &[usize]) {
        self.note(&format!("{small_side:?} are split off"));
        self.truth.split(self.world.now(), small_side);
        for job in self.jobs.values_mut() {
            job.origin_side = self.truth.machines[job.origin].side;
        }
        self.apply_sides();
    }

    /// Moves a member to the other side of the partition. It keeps running if it is.
    pub(super) fn change_sides(&mut self, member: usize) {
        self.note(&format!("n{member} changes sides"));
        if self.workers.contains(&member) {
            self.truth.worker_failed_at = Some(self.world.now());
        }
        self.truth.change_sides(self.world.now(), member);
        self.apply_sides();
        self.add_workers();
    }

    pub(super) fn heal(&mut self) {
        self.note("the faults end");
        self.truth.heal();
        self.apply_sides();
    }

    fn apply_sides(&mut self) {
        self.world.heal();
        let machines = self.truth.machines.iter().enumerate();
        self.world.split_off(machines.filter(|(_, it)| it.side == Side::Small).map(|(member, _)| member));
    }

    /// Makes a member that does not see all running ones join them, because the sides may have forgotten each other.
    pub(super) fn reconnect(&mut self) {
        let running = self.world.running();
        for member in &running[1..] {
            self.with(*member, |_, node, now| {
                if node.members().live() < running.len() {
                    node.join(now, running[0] as u64).expect("the member is not leaving");
                }
            });
        }
    }

    /// Acts as `gossip force-leave --all-down`.
    pub(super) fn remove_down_members(&mut self, member: usize) {
        let removed = self.with(member, |_, node, now| {
            let members = node.members();
            let down: Vec<NodeId> = members.iter().filter(|it| it.status == Status::Down).map(|it| it.id).collect();
            down.into_iter().filter(|id| node.force_leave(now, *id).is_ok()).count()
        });
        if removed > 0 {
            self.note(&format!("n{member} removes {removed} members"));
            self.truth.forced_sides.insert(self.truth.machines[member].side);
        }
    }

    pub(super) fn submit(&mut self, member: usize) -> TaskId {
        let task = Task { retries: 0, ..Task::new(skill(), b"") };
        let id = self.with(member, |tasks, node, now| tasks.submit(node, now, task)).expect("there is capacity");
        let keepers = self.keepers(member, id);
        let mut job = Job::new(self.jobs.len(), self.world.now(), member, self.truth.machines[member].side);
        job.observe_copy(&self.truth, self.world.now(), member, false, &keepers);
        self.note(&format!("n{member} accepts task {}, for {keepers:?}", job.number));
        self.jobs.insert(id, job);
        id
    }

    /// Gives each member on a side a worker, from now on.
    pub(super) fn work(&mut self, side: Side) {
        if self.working_sides.insert(side) {
            self.note(&format!("workers start: {side:?}"));
        }
        self.add_workers();
    }

    fn add_workers(&mut self) {
        for member in self.world.running() {
            if self.working_sides.contains(&self.truth.machines[member].side) && self.workers.insert(member) {
                self.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 4)).expect("there is capacity");
            }
        }
    }

    /// Whether `member` brought a finished task from the other side, and has not met `worker` yet. It is not a holder,
    /// so nobody on this side knows that it could be asked.
    fn is_stranger(&mut self, worker: usize, member: usize, id: TaskId) -> bool {
        let job = &self.jobs[&id];
        let has_crossed = job.copies_on.contains(&(member, self.truth.machines[member].side.other()));
        let is_holder = job.holders.contains(&self.truth.memory(member));
        let member_id = self.world.id(member);
        has_crossed && !is_holder && self.with(worker, |_, node, _| node.members().get(member_id).is_none())
    }

    fn record_start(&mut self, worker: usize, id: TaskId) {
        let side = self.truth.machines[worker].side;
        let mut copies = self.truth.running_on(side);
        copies.retain(|it| self.world.is_running(*it) && self.with(*it, |tasks, _, _| tasks.get(id).is_some()));
        copies.retain(|member| !self.is_stranger(worker, *member, id));
        let keepers = self.keepers(worker, id);

        let job = self.jobs.get_mut(&id).expect("the task was submitted");
        let excuse = super::checker::excuse_start(&self.truth, job, self.world.now(), side, &copies);
        job.starts.push(excuse);
        for keeper in keepers.iter().filter(|keeper| copies.contains(keeper)) {
            job.witnesses.insert(self.truth.memory(*keeper));
        }
        let line = format!("n{worker} RUNS task {}: {side:?}, {keepers:?} of {copies:?}, {excuse:?}", job.number);
        self.note(&line);
    }
}

impl Application<TaskId> for Cluster {
    fn world(&mut self) -> &mut World<TaskId> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let Output::Task(News::Run { id, .. }) = output {
                self.record_start(member, id);
                self.world.set_alarm(member, RUN_TIME, id);
            }
        }
    }

    fn handle_alarm(&mut self, member: usize, id: TaskId) {
        self.with(member, |tasks, node, now| tasks.end(node, now, id, Ok(b"")));
    }
}
