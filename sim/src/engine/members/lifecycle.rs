//! Takes a member from joining through readiness to graceful shutdown, in the same order as the real driver.

use std::time::Duration;

use gossip_member::{Services, UnfinishedWork};

use super::{Alarm, Harm, Reached, next_output};
use crate::engine::World;
use crate::engine::stage::Step;
use crate::engine::workloads::Check;
use crate::scenario::spec::{Kind, State};
use crate::trace::Cause;

/// Maximum number of writes after the node has left.
const MAX_LAST_WRITES: usize = 100;

/// The phase of a member, as its driver sees it. A kill does not change it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::engine) enum Phase {
    #[default]
    Unused,
    Joining,
    Ready,
    Stopping,
    Stopped,
}

/// A member's kind and lifecycle state.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(in crate::engine) struct Presence {
    pub(in crate::engine) phase: Phase,
    pub(in crate::engine) has_disk: bool,
    pub(in crate::engine) is_script: bool,
    /// Whether it will never start again.
    pub(in crate::engine) is_gone: bool,
    /// Whether its last orderly stop must hand off all writes and messages, whatever it reports.
    pub(in crate::engine) must_hand_off: bool,
    /// The report of its last orderly stop.
    pub(in crate::engine) reported: Reported,
}

impl Presence {
    /// Whether its state ends with its process.
    pub(in crate::engine) fn forgets(self) -> bool {
        self.is_gone || !self.has_disk
    }
}

/// The kinds of state that a stopping member reported as not handed over.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_excessive_bools, reason = "the parts are independent")]
pub(in crate::engine) struct Reported {
    pub(in crate::engine) keys: bool,
    pub(in crate::engine) messages: bool,
    pub(in crate::engine) tasks: bool,
    pub(in crate::engine) seat: bool,
    /// Whether its disk has refused one of the last writes.
    pub(in crate::engine) disk: bool,
}

/// An orderly stop.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::engine) struct StopPlan {
    pub(super) event: usize,
    /// Number of calls of each workload right before it.
    pub(super) calls: usize,
    /// Time until the next start, if there is one.
    pub(super) down: Option<Duration>,
    /// The interval at which a client writes and publishes during the stop.
    pub(super) client: Option<Duration>,
    pub(super) renews_address: bool,
}

impl World<'_> {
    pub(super) fn handle_ready(&mut self, node: usize) -> Check {
        let phase = &mut self.members.facts.presence[node].phase;
        match *phase {
            Phase::Joining => *phase = Phase::Ready,
            Phase::Ready => return Err(format!("ready: n{node} becomes ready twice")),
            _ => return Ok(()),
        }
        if let Some(alarm) = self.members.machines[node].when_ready.take() {
            self.cx().after(Duration::ZERO, node, alarm);
        }
        self.stage.schedule(Duration::ZERO, Step::Roll);
        self.each(|_, workload, cx| workload.ready(cx, node))
    }

    /// Makes calls at a member, like those of the scenario's first `task`, `write` and `message`.
    pub(super) fn make_calls(&mut self, node: usize, calls: usize) -> Check {
        for kind in [Kind::Task, Kind::Write, Kind::Message] {
            let Some(work) = self.spec.works().find(|work| work.kind == kind) else { continue };
            for _ in 0..calls {
                self.work(node, work)?;
            }
        }
        Ok(())
    }

    /// Writes and publishes at a stopping member. The client goes on after a refusal, until the process ends.
    pub(super) fn run_client(&mut self, node: usize, interval: Duration) -> Check {
        self.cx().after(interval, node, Alarm::Client(interval));
        for kind in [Kind::Write, Kind::Message] {
            let Some(work) = self.spec.works().find(|work| work.kind == kind) else { continue };
            let is_accepted = self.work(node, work)?;
            self.members.facts.count(if is_accepted { Reached::AcceptedInStop } else { Reached::RefusedInStop });
        }
        Ok(())
    }

    pub(super) fn begin_stop(&mut self, node: usize, plan: StopPlan) -> Check {
        if !self.hosts[node].is_live() {
            return Ok(());
        }
        self.make_calls(node, plan.calls)?;
        self.hosts[node].set_leaving();
        self.members.machines[node].doom = None;
        self.members.machines[node].stop = plan;
        if let Some(interval) = plan.client {
            self.cx().after(Duration::ZERO, node, Alarm::Client(interval));
        }

        let is_last = self.cx().live().is_empty();
        let facts = &mut self.members.facts;
        facts.count(Reached::Stop);
        facts.count_if(is_last, Reached::StopOfAll);
        facts.count_if(facts.presence.iter().any(|it| it.phase == Phase::Stopping), Reached::StopOfSeveral);
        facts.count_if(facts.presence[node].phase == Phase::Joining, Reached::StopWhileJoining);
        facts.presence[node].phase = Phase::Stopping;
        facts.presence[node].is_gone = plan.down.is_none();
        facts.presence[node].must_hand_off = plan.client.is_some();
        facts.operated = Some(self.stage.now);

        self.each(|_, workload, cx| {
            workload.stopping(cx, node);
            Ok(())
        })?;
        self.cx().with(node, Services::leave);
        self.serve(node)
    }

    pub(super) fn handle_handed_over(&mut self, node: usize) {
        let reported = self.read_report(node);
        let facts = &mut self.members.facts;
        facts.presence[node].reported = reported;
        if reported.tasks {
            let harm = if facts.presence[node].forgets() { Harm::LostWrites } else { Harm::OwedTasks };
            facts.troubles.add(node, harm, self.stage.now, Duration::ZERO);
        }
        facts.count_if(reported.keys, Reached::OwedKeys);
        facts.count_if(reported.messages, Reached::OwedMessages);
        facts.count_if(reported.tasks, Reached::OwedTasks);
        facts.count_if(reported.seat, Reached::OwedSeat);
        self.cx().with(node, |_, core, now| core.leave(now));
    }

    fn read_report(&mut self, node: usize) -> Reported {
        let mut reported = Reported::default();
        for owed in self.cx().with(node, |services, core, _| services.owed(core)).unwrap_or_default() {
            match owed {
                UnfinishedWork::Writes(_) => reported.keys = true,
                UnfinishedWork::Messages(_) => reported.messages = true,
                UnfinishedWork::Tasks(_) => reported.tasks = true,
                UnfinishedWork::Seat => reported.seat = true,
                _ => {}
            }
        }
        reported
    }

    /// Ends the process of a member whose node has left.
    pub(super) fn end_stop(&mut self, node: usize) -> Check {
        self.members.facts.presence[node].phase = Phase::Stopped;
        self.make_last_writes(node)?;
        self.each(|_, workload, cx| {
            workload.stopped(cx, node);
            Ok(())
        })?;

        if self.members.facts.presence[node].is_gone {
            let mut cx = self.cx();
            let mut hearers = if cx.is_quiet(cx.stage.now, false) { cx.live() } else { Vec::new() };
            // A member that started during the shutdown missed the leave announcement, and may not know this member at
            // all.
            hearers.retain(|other| cx.status(*other, node).is_some());
            let lives = hearers.into_iter().map(|other| (other, cx.life(other))).collect();
            cx.facts.goodbyes.insert(cx.facts.ids[node], lives);
        }

        let machine = &mut self.members.machines[node];
        machine.generation = machine.generation.max(self.hosts[node].identity().map_or(0, |me| me.generation));
        self.hosts[node].stop(&mut self.stage, Cause::Left);
        if machine.stop.renews_address {
            machine.address = self.stage.network.obstacles.renumber(node);
            self.members.facts.count(Reached::NewAddress);
        }
        if let Some(down) = machine.stop.down {
            self.stage.schedule(down, Step::Start { event: machine.stop.event, node, state: State::Kept });
        }
        self.stage.schedule(Duration::ZERO, Step::Roll);
        Ok(())
    }

    /// These writes take no time, because no other member can notice them.
    fn make_last_writes(&mut self, node: usize) -> Check {
        self.cx().with(node, |services, _, _| services.close());
        for _ in 0..MAX_LAST_WRITES {
            while let Some(output) = self.hosts[node].with(&self.stage, next_output).flatten() {
                self.take_output(node, output)?;
            }
            let disk = &mut self.members.machines[node].disk;
            let Some(file) = disk.next_in_flight() else { return Ok(()) };
            let result = disk.finish(self.stage.now, file, &mut self.members.facts.random);
            self.members.facts.presence[node].reported.disk |= result.is_err();
            self.cx().with(node, |services, core, now| services.handle_written(core, now, file, result));
        }
        Err(format!("disk: the last writes of n{node} never complete"))
    }
}
