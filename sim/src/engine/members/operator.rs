//! Simulates a cluster operator: late starts, graceful shutdowns, short-lived members (scripts) and rollouts.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::Instant;

use super::{Alarm, Phase, RECOVERY_TIMEOUT, Reached, StopPlan};
use crate::engine::World;
use crate::engine::workloads::Check;
use crate::scenario::Spec;
use crate::scenario::lifecycle::{Operation, Renewal};
use crate::scenario::spec::State;

pub(super) struct Operator {
    /// The number of the next new member.
    next_node: usize,
    /// The remaining steps of all rollouts.
    steps: VecDeque<RolloutStep>,
    /// The time since which the first step is due.
    since: Instant,
}

#[derive(Clone, Copy, Debug)]
enum RolloutStep {
    Plan {
        event: usize,
        renews: Renewal,
        down: Duration,
    },
    /// Starts a successor under a new name.
    Replace(usize),
    Stop(usize, StopPlan),
    /// Waits until a member is ready, or has ended for good.
    Await(usize),
}

impl Operator {
    pub(super) fn new(spec: &Spec) -> Self {
        Self { next_node: spec.nodes, steps: VecDeque::new(), since: Instant::ZERO }
    }

    fn do_next(&mut self, steps: &[RolloutStep]) {
        steps.iter().rev().for_each(|step| self.steps.push_front(*step));
    }
}

impl World<'_> {
    pub(in crate::engine) fn operate(&mut self, event: usize, operation: &Operation) -> Check {
        self.members.facts.operated = Some(self.stage.now);
        match *operation {
            Operation::Start { count, has_disk } => {
                for _ in 0..count {
                    let node = self.add_member(has_disk, Reached::LateJoin);
                    self.open(node, State::Kept)?;
                }
            }
            Operation::Stop { ref who, spread, calls, down, client } => {
                self.members.facts.has_plain_stops = true;
                for node in self.draw(event, who) {
                    let delay = self.randoms[event].between(Duration::ZERO, spread);
                    let plan = StopPlan { event, calls, down, client, renews_address: false };
                    self.cx().after(delay, node, Alarm::Stop(plan));
                }
            }
            Operation::Script { count, calls, lasts } => {
                let place = self.members.operator.next_node;
                for _ in 0..count {
                    let node = self.add_member(false, Reached::Script);
                    self.members.facts.presence[node].is_script = true;
                    self.members.machines[node].place = place;
                    self.members.machines[node].when_ready = Some(Alarm::Script { calls, lasts });
                    self.open(node, State::Kept)?;
                }
            }
            Operation::Rollout { renews, down } => {
                self.members.operator.steps.push_back(RolloutStep::Plan { event, renews, down });
                self.roll()?;
            }
        }
        Ok(())
    }

    fn add_member(&mut self, has_disk: bool, reason: Reached) -> usize {
        let node = self.members.operator.next_node;
        self.members.operator.next_node += 1;
        self.members.facts.presence[node].has_disk = has_disk;
        self.members.facts.count(reason);
        node
    }

    /// Takes all steps of rollouts that need not wait.
    pub(in crate::engine) fn roll(&mut self) -> Check {
        while let Some(step) = self.members.operator.steps.front().copied().filter(|step| self.is_due(*step)) {
            self.members.operator.steps.pop_front();
            self.members.operator.since = self.stage.now;
            match step {
                RolloutStep::Plan { event, renews, down } => self.plan_rollout(event, renews, down),
                RolloutStep::Replace(old) => {
                    let new = self.add_member(self.members.facts.presence[old].has_disk, Reached::NewName);
                    let stop = RolloutStep::Stop(old, StopPlan::default());
                    self.members.operator.do_next(&[RolloutStep::Await(new), stop, RolloutStep::Await(old)]);
                    self.open(new, State::Kept)?;
                }
                RolloutStep::Stop(node, plan) => self.begin_stop(node, plan)?,
                RolloutStep::Await(_) => {}
            }
        }
        self.members.facts.is_rolling = !self.members.operator.steps.is_empty();
        Ok(())
    }

    fn is_due(&self, step: RolloutStep) -> bool {
        let (RolloutStep::Stop(node, _) | RolloutStep::Await(node)) = step else { return true };
        let presence = self.members.facts.presence[node];
        let host = &self.hosts[node];
        if presence.is_gone {
            return host.identity().is_none();
        }
        let must_wait = matches!(step, RolloutStep::Stop(..)) && self.must_stay(node);
        presence.phase == Phase::Ready && host.is_live() && !host.is_halted() && !must_wait
    }

    /// Whether a member's shutdown must be postponed. An overlapping rollout and shutdown must not stop all ready
    /// members together, because a committee without disks would be lost.
    pub(super) fn must_stay(&self, node: usize) -> bool {
        let facts = &self.members.facts;
        let overlaps = facts.is_rolling && facts.has_plain_stops;
        let lasting = facts.presence.iter().enumerate().filter(|(_, it)| !it.is_script && !it.is_gone);
        let others: Vec<_> = lasting.filter(|(other, it)| *other != node && it.phase != Phase::Unused).collect();
        let is_last_ready = !others.is_empty() && others.iter().all(|(_, it)| it.phase != Phase::Ready);
        overlaps
            && is_last_ready
            && facts.committee.is_some()
            && facts.presence[node].phase == Phase::Ready
            && !facts.presence[node].has_disk
    }

    fn plan_rollout(&mut self, event: usize, renews: Renewal, down: Duration) {
        self.members.facts.count(Reached::Rollout);
        let presence = &self.members.facts.presence;
        let lasting =
            (0..self.members.operator.next_node).filter(|node| !presence[*node].is_script && !presence[*node].is_gone);
        let healthy = lasting.filter(|node| self.members.facts.is_healthy(*node));
        let order = self.randoms[event].choose(healthy.collect(), usize::MAX);
        let renews_address = renews == Renewal::Address;
        let plan = StopPlan { event, down: Some(down), renews_address, ..StopPlan::default() };

        let mut steps = order.iter().copied().map(RolloutStep::Await).collect::<Vec<_>>();
        for node in order {
            match renews {
                Renewal::Name => steps.push(RolloutStep::Replace(node)),
                _ => steps.extend([RolloutStep::Stop(node, plan), RolloutStep::Await(node)]),
            }
        }
        self.members.operator.do_next(&steps);
    }

    /// Returns whether an operation is still in flight. Fails if it waits for too long.
    pub(super) fn watch_operations(&mut self) -> Result<bool, String> {
        self.roll()?;
        let Some(node) = self.awaited_member() else { return Ok(false) };
        let now = self.stage.now;
        self.members.facts.operated = Some(now);
        let presence = self.members.facts.presence[node];
        let is_planned_pause = presence.phase == Phase::Stopped;
        if is_planned_pause {
            self.members.operator.since = now;
        }
        if now < self.members.operator.since.max(Instant::ZERO + self.spec.calm()) + RECOVERY_TIMEOUT {
            return Ok(true);
        }
        if presence.phase == Phase::Stopping {
            return Err(format!("stop: n{node} has not stopped, after {RECOVERY_TIMEOUT:?} without a fault"));
        }
        if let Some(why) = self.unready(node) {
            return Err(format!("ready: {why}, after {RECOVERY_TIMEOUT:?} without a fault"));
        }

        // The member cannot become ready, so the operator gives up.
        self.members.operator.steps.clear();
        self.members.operator.since = now;
        for script in 0..self.hosts.len() {
            if self.members.is_script(script) {
                self.begin_stop(script, StopPlan::default())?;
            }
        }
        Ok(true)
    }

    /// A member that keeps an operation from ending.
    fn awaited_member(&self) -> Option<usize> {
        let busy = self.members.facts.presence.iter().position(|it| match it.phase {
            Phase::Stopping => true,
            Phase::Stopped => !it.is_gone,
            _ => it.is_script,
        });
        busy.or(match self.members.operator.steps.front() {
            Some(RolloutStep::Stop(node, _) | RolloutStep::Await(node)) => Some(*node),
            _ => None,
        })
    }
}
