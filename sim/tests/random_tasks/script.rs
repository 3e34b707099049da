//! Generates a history: one large fault, a random series of small ones, and then a quiet period.

use gossip_tasks::TaskId;

use super::cluster::Cluster;
use super::truth::Side;

/// Seconds for which a member stays away in an outage. The others declare it down.
const OUTAGE: u32 = 10;
/// Seconds after which a majority has written off its dead members.
const WRITE_OFF_TIME: u32 = 135;

#[derive(Clone, Copy, Debug)]
enum Step {
    Join(Side),
    Submit(Target),
    /// A crash, and a start before anybody notices.
    Restart(Target),
    Outage(Target),
    Kill(Target),
    Stop(Target),
    /// A member changes sides while it runs.
    Move(Target),
    /// A member crashes, and starts on the other side.
    Reschedule(Target),
    /// A member that is down starts on the small side.
    Revive,
    Work(Side),
    ForceLeave,
}

/// The running members among which a step chooses.
#[derive(Clone, Copy, Debug)]
enum Target {
    On(Side),
    /// The member that accepted the latest task.
    Origin,
    /// The holders of the latest task, on a side.
    Holder(Side),
    /// The member that last joined, restarted or changed sides.
    Latest,
}

use Side::{Large, Small};
use Step::{ForceLeave, Join, Kill, Move, Outage, Reschedule, Restart, Revive, Stop, Submit, Work};
use Target::{Holder, Latest, On, Origin};

const AFTER_SCALE_DOWN: &[Step] = &[
    Join(Large),
    Submit(On(Large)),
    Submit(Latest),
    Restart(Holder(Large)),
    Restart(Holder(Large)),
    Restart(Origin),
    Restart(Latest),
    Restart(On(Large)),
    Outage(Holder(Large)),
    Kill(On(Large)),
    Stop(On(Large)),
    Work(Large),
];

const DURING_PARTITION: &[Step] = &[
    Join(Small),
    Join(Small),
    Join(Large),
    Submit(On(Small)),
    Submit(On(Small)),
    Submit(On(Large)),
    Restart(Origin),
    Restart(Holder(Small)),
    Restart(On(Small)),
    Restart(Holder(Large)),
    Restart(Latest),
    Outage(On(Small)),
    Kill(Holder(Small)),
    Kill(Holder(Large)),
    Stop(On(Small)),
    Move(On(Large)),
    Move(Holder(Small)),
    Reschedule(Holder(Large)),
    Reschedule(Holder(Small)),
    Revive,
    Work(Small),
];

const TURNOVER: &[Step] = &[
    Join(Small),
    Submit(On(Small)),
    Submit(On(Small)),
    Restart(On(Small)),
    Restart(On(Small)),
    Restart(Holder(Small)),
    Outage(On(Small)),
    Stop(On(Small)),
    Kill(On(Small)),
];

pub(super) struct Script<'a> {
    cluster: &'a mut Cluster,
    latest_task: Option<TaskId>,
    latest_member: usize,
}

impl<'a> Script<'a> {
    pub(super) fn play(cluster: &'a mut Cluster, seed: u64) {
        let mut script = Self { cluster, latest_task: None, latest_member: 0 };
        script.cluster.world.network.loss = script.one_of(&[0.0, 0.0, 0.0, 0.02]);
        match seed % 20 {
            0..7 => script.scale_down(),
            7..12 => script.partition(false),
            12 => script.partition(true),
            13..16 => script.turnover(),
            _ => script.migration(),
        }
    }

    /// Most members are killed at once, and new ones join the survivors.
    fn scale_down(&mut self) {
        let size = self.one_of(&[4, 5, 5, 6]);
        let tasks = self.one_of(&[0, 0, 1]);
        self.found(size, tasks);
        for member in self.one_of(&[1, 1, 2])..size {
            self.cluster.kill(member);
        }
        self.pause(&[3, 20, 20, 20]);

        for _ in 0..self.one_of(&[1, 2, 2, 2]) {
            self.apply(Join(Large));
        }
        self.pause(&[1, 6, 6]);
        self.apply(Submit(Latest));
        let count = self.one_of(&[1, 2, 3, 5]);
        self.shuffle(AFTER_SCALE_DOWN, count);
    }

    /// The cluster splits, and members come, go and change sides.
    fn partition(&mut self, has_written_off_members: bool) {
        let mut size = self.one_of(&[4, 5, 5, 6, 7]);
        if has_written_off_members {
            size = 3;
            self.found(size + 2, 0);
            (size..size + 2).for_each(|member| self.cluster.kill(member));
            self.cluster.pass(WRITE_OFF_TIME);
            self.apply(Submit(On(Large)));
            self.cluster.pass(1);
        } else {
            self.found(size, 3);
        }

        let first = self.cluster.world.below(size);
        let count = 1 + self.cluster.world.below(size / 2);
        self.cluster.split(&(first..first + count).map(|member| member % size).collect::<Vec<_>>());
        self.pause(&[0, 0, 10]);
        self.apply(Work(Large));
        self.pause(&[0, 3, 8, 15]);
        if has_written_off_members {
            self.shuffle(&[Revive, Revive], 2);
        }
        let count = self.one_of(&[2, 4, 6]);
        self.shuffle(DURING_PARTITION, count);
        if self.cluster.world.below(10) == 0 {
            self.apply(ForceLeave);
        }
        self.apply(Work(Small));
        self.cluster.pass(15);
    }

    /// The oldest members are split off, with tasks from the time when the cluster was small. New members replace them.
    fn turnover(&mut self) {
        self.found(3, 3);
        self.found(5, 0);
        let count = self.one_of(&[1, 2]);
        self.cluster.split(&[0, 1][..count]);
        self.apply(Work(Large));
        self.pause(&[3, 8, 20]);

        self.shuffle(&[Join(Small), Join(Small)], 2);
        let count = self.one_of(&[2, 4, 6]);
        self.shuffle(TURNOVER, count);
        self.apply(Work(Small));
        self.cluster.pass(15);
    }

    /// A partition leaves one holder of a task on the large side. That holder is then rescheduled on the small side.
    fn migration(&mut self) {
        self.found(9, 0);
        self.apply(Submit(On(Large)));
        self.cluster.pass(1);
        let keepers = self.cluster.keepers(0, self.latest_task.expect("a task was submitted"));
        let replica = self.one_of(&keepers[1..]);
        self.cluster.split(&[keepers[0], replica]);
        self.apply(Work(Large));
        self.cluster.pass(15);

        self.shuffle(&[Join(Small), Join(Small)], 2);
        let remaining = keepers[1..].iter().copied().find(|keeper| *keeper != replica);
        self.latest_member = remaining.expect("a task has two replicas");
        self.apply(Reschedule(Latest));
        let origin_fault = self.one_of(&[Stop(Origin), Stop(Origin), Kill(Origin), Restart(Origin)]);
        let holder_fault = self.one_of(&[Restart(Latest), Restart(Latest), Outage(Latest), Kill(Latest)]);
        self.shuffle(&[origin_fault, holder_fault], 2);
        self.apply(Work(Small));
        self.cluster.pass(15);
    }

    /// Starts `size` members. Some tasks are submitted while the cluster grows, so that their copies move.
    fn found(&mut self, size: usize, tasks: usize) {
        for member in 0..size {
            self.apply(Join(Large));
            if member + tasks >= size {
                self.cluster.pass(1);
                self.apply(Submit(On(Large)));
            }
        }
        self.cluster.pass(6);
    }

    /// Applies `count` of the steps in random order.
    fn shuffle(&mut self, steps: &[Step], count: usize) {
        let mut steps = steps.to_vec();
        for _ in 0..count {
            self.pause(&[1, 1, 3, 8]);
            let step = steps.swap_remove(self.cluster.world.below(steps.len()));
            self.apply(step);
        }
        self.pause(&[1, 3]);
    }

    /// Applies a step, unless it has no target.
    fn apply(&mut self, step: Step) -> Option<()> {
        match step {
            Join(side) => {
                let has_disk = self.one_of(&[true, false, false]);
                self.latest_member = self.cluster.add(side, has_disk);
            }
            Submit(target) => {
                let member = self.choose(target)?;
                self.latest_task = Some(self.cluster.submit(member));
            }
            Restart(target) => {
                self.latest_member = self.choose_victim(target)?;
                self.cluster.start(self.latest_member);
            }
            Outage(target) => {
                self.latest_member = self.choose_victim(target)?;
                self.cluster.kill(self.latest_member);
                self.cluster.pass(OUTAGE);
                self.cluster.start(self.latest_member);
            }
            Kill(target) => self.choose_victim(target).map(|member| self.cluster.kill(member))?,
            Stop(target) => self.choose_victim(target).map(|member| self.cluster.stop(member))?,
            Move(target) => {
                self.latest_member = self.choose_victim(target)?;
                self.cluster.change_sides(self.latest_member);
            }
            Reschedule(target) => {
                self.latest_member = self.choose_victim(target)?;
                self.cluster.kill(self.latest_member);
                self.cluster.change_sides(self.latest_member);
                self.cluster.start(self.latest_member);
            }
            Revive => {
                self.latest_member = self.cluster.truth.machines.iter().position(|machine| !machine.is_running)?;
                if self.cluster.truth.machines[self.latest_member].side == Large {
                    self.cluster.change_sides(self.latest_member);
                }
                self.cluster.start(self.latest_member);
            }
            Work(side) => self.cluster.work(side),
            ForceLeave => self.choose(On(Small)).map(|member| self.cluster.remove_down_members(member))?,
        }
        Some(())
    }

    fn choose(&mut self, target: Target) -> Option<usize> {
        let Cluster { truth, jobs, .. } = &*self.cluster;
        let job = self.latest_task.map(|id| &jobs[&id]);
        let mut members = match target {
            On(side) | Holder(side) => truth.running_on(side),
            Origin => vec![job?.origin],
            Latest => vec![self.latest_member],
        };
        members.retain(|member| truth.machines[*member].is_running);
        if let Holder(_) = target {
            let holders = &job?.holders;
            members.retain(|member| holders.iter().any(|holder| holder.member == *member));
        }
        (!members.is_empty()).then(|| self.one_of(&members))
    }

    /// Chooses a member that is not the last one on its side.
    fn choose_victim(&mut self, target: Target) -> Option<usize> {
        let member = self.choose(target)?;
        let truth = &self.cluster.truth;
        (truth.running_on(truth.machines[member].side).len() > 1).then_some(member)
    }

    fn pause(&mut self, seconds: &[u32]) {
        let seconds = self.one_of(seconds);
        self.cluster.pass(seconds);
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.cluster.world.below(choices.len())]
    }
}
