//! The task and lock clients of the autoscaler simulation, and the checks of their results.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_committee::registry::{Held, Kind, Name};
use gossip_core::{Instant, NodeId};
use gossip_member::{Output, Phase};
use gossip_tasks::{Extras, News, Skill, Task, TaskId};

use super::LASTING;
use crate::world::{Application, World};

/// Time between two tasks, and between two checks.
const TICK: Duration = Duration::from_secs(5);
/// Maximum wait for a lock, and for a task whose holders all run.
const MAX_WAIT: Duration = Duration::from_secs(60);
const MAX_DELAY_SECONDS: usize = 20;
const RUN_TIME: Duration = Duration::from_secs(2);

/// The results of a run.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct Figures {
    /// Number of members that were killed.
    pub killed: usize,
    /// Number of locks that were given out.
    pub locks: usize,
    /// The longest time without one.
    pub longest_lock_wait: Duration,
    /// Number of tasks that have ended.
    pub ended: usize,
    /// Number of tasks whose copies were all killed.
    pub vanished: usize,
    /// Number of tasks that have waited more than a minute for a killed holder.
    pub held: usize,
    /// The longest such wait.
    pub longest_hold: Duration,
    /// Number of tasks still waiting for a killed holder at the end of the run.
    pub still_held: usize,
}

struct OpenTask {
    due_at: Instant,
    /// The members that were seen with a copy, or were chosen to keep one.
    holders: BTreeSet<NodeId>,
    is_late: bool,
}

pub(super) struct Users {
    pub(super) world: World<TaskId>,
    open: BTreeMap<TaskId, OpenTask>,
    /// The number of starts of each task without retries.
    starts: BTreeMap<TaskId, u32>,
    killed: BTreeSet<NodeId>,
    /// The member that waits for a lock, and the number of its claim.
    claim: Option<(usize, u64)>,
    locked_at: Instant,
    figures: Figures,
}

fn skill() -> Skill {
    "any".parse().expect("the skill is valid")
}

impl Users {
    pub(super) fn new(world: World<TaskId>) -> Self {
        Self {
            locked_at: world.now(),
            world,
            open: BTreeMap::new(),
            starts: BTreeMap::new(),
            killed: BTreeSet::new(),
            claim: None,
            figures: Figures::default(),
        }
    }

    pub(super) fn add_worker(&mut self, member: usize) {
        let added =
            self.world.with_member(member, |services, node, now| services.tasks().work(node, now, &[skill()], 2));
        added.expect("the store has room");
    }

    pub(super) fn kill(&mut self, member: usize) {
        self.killed.insert(self.world.id(member));
        self.world.replace_disk(member, None);
    }

    /// Shuts a member down gracefully, right after it has accepted a task.
    pub(super) fn stop(&mut self, member: usize) -> Result<(), String> {
        self.submit(member);
        self.claim.take_if(|(claimant, _)| *claimant == member);
        self.world.stop(member);
        let stopped = self.try_wait(MAX_WAIT, |users| !users.world.is_running(member));
        stopped.map(drop).ok_or_else(|| format!("n{member} did not stop"))
    }

    pub(super) fn work_for(&mut self, time: Duration) -> Result<(), String> {
        let end = self.world.now() + time;
        while self.world.now() < end {
            let running = self.world.running();
            let submitter = running[self.world.below(running.len())];
            self.submit(submitter);
            self.check_tasks()?;
            self.run(TICK);
            self.take_lock()?;
        }
        Ok(())
    }

    pub(super) fn finish(mut self, time: Duration) -> Result<Figures, String> {
        self.run(time);
        self.check_tasks()?;
        if let Some((id, _)) = self.starts.iter().find(|(_, starts)| **starts > 1) {
            return Err(format!("{id} started twice although it has no retries"));
        }
        Ok(Figures { killed: self.killed.len(), still_held: self.open.len(), ..self.figures })
    }

    /// Submits a task with retries, without them, or with a permit.
    fn submit(&mut self, member: usize) {
        let (retries, needs_permit) = [(2, false), (0, false), (0, true)][self.world.below(3)];
        let task = Task { retries, needs_permit, ..Task::new(skill(), b"") };
        let mut extras = Extras::default();
        extras.set_delay(Duration::from_secs(self.world.below(MAX_DELAY_SECONDS) as u64));
        let due_at = self.world.now() + extras.delay();

        let submitted = self.world.with_member(member, |services, node, now| {
            let is_ready = services.phase() == Phase::Ready && node.members().len() > 1;
            is_ready.then(|| services.tasks().submit_with(node, now, task, extras).expect("there is room"))
        });
        let Some(id) = submitted else { return };
        self.open.insert(id, OpenTask { due_at, holders: BTreeSet::new(), is_late: false });
        self.starts.extend((retries == 0).then_some((id, 0)));
    }

    fn check_tasks(&mut self) -> Result<(), String> {
        let mut known = BTreeSet::new();
        let mut held = BTreeSet::new();
        for member in self.world.running() {
            self.world.with_member(member, |services, node, _| {
                let tasks = services.tasks();
                self.open.retain(|id, open| {
                    let Some(has_ended) = tasks.get(*id).map(gossip_tasks::Record::has_ended) else { return true };
                    known.insert(*id);
                    held.extend(tasks.is_held(*id).then_some(*id));
                    open.holders.insert(node.identity().id);
                    open.holders.extend(tasks.keepers(id.origin.id).iter().map(|keeper| keeper.id));
                    self.figures.ended += usize::from(has_ended);
                    !has_ended
                });
            });
        }

        let before = self.open.len();
        self.open.retain(|id, open| known.contains(id) || open.holders.intersection(&self.killed).count() < LASTING);
        self.figures.vanished += before - self.open.len();
        for (id, open) in &mut self.open {
            let waited = self.world.now().since(open.due_at);
            if waited > MAX_WAIT && open.holders.is_disjoint(&self.killed) {
                return Err(format!(
                    "{id} has waited {waited:?}, and no holder was killed; held: {}",
                    held.contains(id)
                ));
            }
            if waited > MAX_WAIT {
                self.figures.held += usize::from(!std::mem::replace(&mut open.is_late, true));
                self.figures.longest_hold = self.figures.longest_hold.max(waited);
            }
        }
        Ok(())
    }

    /// Releases the lock if it was granted, and claims it again at a lasting member.
    fn take_lock(&mut self) -> Result<(), String> {
        let now = self.world.now();
        let waited = now.since(self.locked_at);
        self.figures.longest_lock_wait = self.figures.longest_lock_wait.max(waited);
        if waited > MAX_WAIT {
            return Err(format!("no lock has been granted since {:?}", self.locked_at));
        }
        if let Some((member, number)) = self.claim {
            match self.world.with_member(member, |services, _, _| services.committee().held(number, now)) {
                Held::Waiting => return Ok(()),
                Held::Ended => {}
                Held::Granted(_) => {
                    self.locked_at = now;
                    self.figures.locks += 1;
                }
            }
            self.world.with_member(member, |services, node, now| services.committee().release(node, now, number));
        }

        let member = self.world.running()[0];
        let name = Name { kind: Kind::Lock, text: "lock".into() };
        let claimed = self
            .world
            .with_member(member, |services, node, now| services.committee().claim(node, now, name, String::new()));
        self.claim = claimed.ok().map(|(number, _)| (member, number));
        Ok(())
    }
}

impl Application<TaskId> for Users {
    fn world(&mut self) -> &mut World<TaskId> {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            if let Output::Task(News::Run { id, .. }) = output {
                self.starts.entry(id).and_modify(|starts| *starts += 1);
                self.world.set_alarm(member, RUN_TIME, id);
            }
        }
    }

    fn handle_alarm(&mut self, member: usize, id: TaskId) {
        self.world.with_member(member, |services, node, now| services.tasks().end(node, now, id, Ok(b"")));
    }
}
