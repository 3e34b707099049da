//! Simulates full (*whole*) members: drives [`gossip_member::Services`] with simulated disks, clocks and workloads.

mod above;
mod disk;
mod disk_faults;
mod lifecycle;
#[cfg(test)]
mod month;
mod operator;
mod outages;
mod reached;
mod recovery;
mod routes;
mod setup;
#[cfg(test)]
mod tests;
mod troubles;

use std::collections::BTreeMap;
use std::time::Duration;

pub(crate) use above::Above;
pub(crate) use disk::Disk;
use gossip_core::internal::wire::direct::PORTS;
use gossip_core::{Event, Instant, KeyPair, Layer, Node, NodeId};
use gossip_member::{File, Member, Output};
use lifecycle::StopPlan;
pub(super) use lifecycle::{Phase, Presence};
use operator::Operator;
pub(crate) use reached::REACHED;
pub(super) use reached::Reached;
use recovery::Recovery;
pub(crate) use recovery::{PARTS, PAUSE, PROBE, RECOVERY_TIMEOUT};
pub(super) use troubles::{AFTERMATH, Harm, Trouble, Troubles};

use super::World;
use super::workloads::{self, Check, Cx, Facts, Workload};
use crate::random::{Random, Stream};
use crate::scenario::Spec;
use crate::scenario::spec::{Kind, State, Work};

/// Time after which a suspended process is asked again to handle an alarm.
const POSTPONED: Duration = Duration::from_millis(50);

/// A scheduled notification for a member. It is dropped if the member is killed first.
#[derive(Debug)]
pub(super) enum Alarm {
    Written(File),
    Resolved(String),
    Workload(Kind, u64),
    /// Runs the command that bootstraps a committee of this size.
    Found(usize),
    /// A script makes its calls.
    Script {
        calls: usize,
        lasts: Duration,
    },
    Stop(StopPlan),
    /// The client of a stopping member writes and publishes, and repeats that after this interval.
    Client(Duration),
}

/// The state of a run with whole members.
pub(super) struct Members {
    facts: Facts,
    machines: Vec<Machine>,
    /// The workloads that the scenario uses.
    workloads: BTreeMap<Kind, Box<dyn Workload>>,
    operator: Operator,
    pub(super) recovery: Recovery,
}

/// The state of a member that survives restarts.
#[derive(Default)]
struct Machine {
    key: Option<KeyPair>,
    disk: Disk,
    /// Old copies of the disk, by the restart event that puts them back.
    backups: BTreeMap<usize, Disk>,
    generation: u64,
    address: u64,
    /// The index that determines its host and zone.
    place: usize,
    /// The alarm that follows when the member is ready.
    when_ready: Option<Alarm>,
    /// The plan of its last orderly stop.
    stop: StopPlan,
    /// The restart event that is about to kill the process, and whether it may do so early, at a write.
    doom: Option<(usize, bool)>,
}

impl Members {
    pub(super) fn new(spec: &Spec, seed: u64) -> Self {
        let mut random = Random::new(seed, Stream::Members);
        let nodes = spec.member.as_ref().map_or(0, |_| spec.slots());
        let signs = spec.member.as_ref().is_some_and(|member| member.key_pairs);
        let machine = |node| Machine {
            address: node as u64,
            place: node,
            key: signs.then(|| KeyPair::new(&random.seed())),
            ..Machine::default()
        };
        let machines = (0..nodes).map(machine).collect::<Vec<_>>();
        let id = |(node, machine): (usize, &Machine)| {
            machine.key.as_ref().map_or_else(|| NodeId::from_name(&name(node, seed)), KeyPair::id)
        };
        let facts = Facts::new(spec, machines.iter().enumerate().map(id).collect(), random);
        let founding = spec.member.as_ref().and_then(|member| member.setup.committee.as_ref()).map(|_| Kind::Committee);
        let kinds = spec.works().map(|work| work.kind).chain(founding);
        let workloads = kinds.map(|kind| (kind, workloads::new(kind))).collect();
        Self { facts, machines, workloads, operator: Operator::new(spec), recovery: Recovery::new(nodes) }
    }

    pub(super) fn is_script(&self, node: usize) -> bool {
        self.facts.presence.get(node).is_some_and(|it| it.is_script)
    }

    /// Records that a member's wall clock has jumped by this many microseconds.
    pub(super) fn note_date(&mut self, node: usize, micros: i64) {
        self.facts.wrong_dates.insert(node);
        self.facts.count_if(u128::from(micros.unsigned_abs()) >= recovery::DAY.as_micros(), Reached::WrongDate);
    }

    /// Schedules the next kill of a crash loop. It never happens early at a disk write.
    pub(super) fn doom_on_time(&mut self, event: usize, node: usize) {
        if let Some(machine) = self.machines.get_mut(node) {
            machine.doom = Some((event, false));
        }
    }

    pub(super) fn note_crash(&mut self, node: usize) {
        if let Some(presence) = self.facts.presence.get_mut(node) {
            presence.is_gone = true;
        }
    }
}

/// The name of a member. It differs by seed, because many decisions follow from the id.
fn name(node: usize, seed: u64) -> String {
    format!("n{node}.{seed}")
}

impl World<'_> {
    /// Calls each workload.
    fn each(&mut self, mut call: impl FnMut(Kind, &mut dyn Workload, &mut Cx<'_>) -> Check) -> Check {
        let Members { facts, workloads, .. } = &mut self.members;
        let cx = &mut Cx { spec: self.spec, stage: &mut self.stage, hosts: &mut self.hosts, facts };
        workloads.iter_mut().try_for_each(|(kind, workload)| call(*kind, workload.as_mut(), cx))
    }

    fn cx(&mut self) -> Cx<'_> {
        Cx { spec: self.spec, stage: &mut self.stage, hosts: &mut self.hosts, facts: &mut self.members.facts }
    }

    /// Starts a member from its disk, with a new clock.
    pub(super) fn open(&mut self, node: usize, state: State) -> Check {
        let Some(spec) = &self.spec.member else { return Ok(()) };
        let (host, machine, facts) = (&mut self.hosts[node], &mut self.members.machines[node], &mut self.members.facts);
        match state {
            State::Lost => machine.disk = Disk::default(),
            State::Damaged => machine.disk.flip(&mut facts.random),
            State::Kept | State::Old(_) => {}
        }
        let Presence { has_disk, phase, .. } = facts.presence[node];
        let has_forgotten = !has_disk && phase != Phase::Unused;
        let has_lost_writes = matches!(state, State::Lost | State::Old(_));
        facts.wiped[node] += usize::from(has_lost_writes || (has_forgotten && phase != Phase::Stopped));
        if has_lost_writes {
            let so_far = self.stage.now.since(Instant::ZERO);
            facts.troubles.add(node, Harm::LostWrites, Instant::ZERO, so_far);
        }
        facts.damaged[node] |= state != State::Kept || has_forgotten;
        facts.may_lose_committee |= state != State::Kept || facts.wiped[node] > 0;
        facts.presence[node].phase = Phase::Joining;
        facts.away.insert(node, self.stage.now);
        host.clock.renew(self.stage.now, spec.drift, &mut facts.random);
        let (now, unix_ms) = (host.clock.now(self.stage.now), host.clock.wall(self.stage.wall_clock()));
        machine.generation = unix_ms.max(machine.generation + 1);
        machine.disk.first_generation.get_or_insert(machine.generation);
        let stored = has_disk.then(|| machine.disk.stored.clone());
        let seed = facts.random.seed();

        let opened = Member::open(self.settings(node, &spec.setup, unix_ms)?, stored, seed, now);
        let Member { node: mut core, services } =
            opened.map_err(|error| format!("disk: n{node} cannot start: {error}"))?;
        (0..PORTS).filter(|port| services.uses_port(*port)).for_each(|port| core.set_inbox_room(port, usize::MAX));
        self.hosts[node].run(
            &mut self.stage,
            core,
            Above { services: Some(Box::new(services)), ..Above::default() },
        )?;
        self.members.recovery.excuse(node, self.stage.now);
        self.each(|_, workload, cx| workload.opened(cx, node))?;
        self.handle_start(node, &spec.setup);
        self.serve(node)
    }

    /// Marks a member to be killed by a restart event. With a 50 % chance, the kill may happen early at a disk write,
    /// where most can go wrong.
    pub(super) fn doom(&mut self, event: usize, node: usize) {
        if let Some(machine) = self.members.machines.get_mut(node) {
            machine.doom = Some((event, self.members.facts.random.chance(0.5)));
        }
    }

    /// Prepares the kill of a member. Returns false if this event has killed it already.
    pub(super) fn cut_power(&mut self, event: usize, node: usize) -> bool {
        let Some(machine) = self.members.machines.get_mut(node) else { return true };
        if machine.doom.take_if(|(by, _)| *by == event).is_none() {
            return false;
        }
        machine.disk.lose_power(self.stage.now, &mut self.members.facts.random);
        machine.generation = machine.generation.max(self.hosts[node].identity().map_or(0, |me| me.generation));
        true
    }

    /// Suspends a process. With a 50 % chance, a full member's monotonic clock also stops, as on a sleeping machine.
    pub(super) fn suspend(&mut self, node: usize) {
        self.hosts[node].halt(&mut self.stage);
        if self.spec.member.is_some() && self.members.facts.random.chance(0.5) {
            self.hosts[node].clock.stop(self.stage.now);
        }
    }

    /// Resumes a suspended process.
    pub(super) fn wake_up(&mut self, node: usize) -> Check {
        if let Some(slept) = self.hosts[node].clock.go_on(self.stage.now) {
            let unix_ms = self.hosts[node].clock.wall(self.stage.wall_clock());
            self.cx().with(node, |services, core, now| {
                services.committee().suspended(now, slept);
                core.handle_sleep(now, slept);
                core.handle_wall_clock(now, unix_ms);
            });
            self.members.facts.count(Reached::Sleep);
        }
        self.hosts[node].resume(&mut self.stage).map_err(|what| format!("n{node} {what}"))?;
        self.take_news(node)
    }

    /// Makes one call of a workload at a member. Returns whether the member took it.
    pub(super) fn work(&mut self, node: usize, work: &Work) -> Result<bool, String> {
        let mut is_taken = false;
        self.each(|kind, workload, cx| {
            is_taken |= kind == work.kind && workload.act(cx, node, work);
            Ok(())
        })?;
        self.serve(node).map(|()| is_taken)
    }

    pub(super) fn ring(&mut self, number: u64) -> Check {
        let Some((node, life, alarm)) = self.members.facts.alarms.remove(&number) else { return Ok(()) };
        if !self.cx().runs(node, life) {
            return Ok(());
        }
        match alarm {
            alarm if self.hosts[node].is_halted() => self.cx().after(POSTPONED, node, alarm),
            Alarm::Written(file) => return self.finish_write(node, file),
            Alarm::Resolved(name) => {
                let found = self.resolve(&name);
                self.cx().with(node, |services, core, now| services.handle_resolved(core, now, &name, found));
            }
            Alarm::Found(size) => self.found(node, size)?,
            Alarm::Script { calls, lasts } => {
                self.make_calls(node, calls)?;
                self.cx().after(lasts, node, Alarm::Stop(StopPlan::default()));
            }
            Alarm::Stop(_) if self.must_stay(node) => self.cx().after(POSTPONED, node, alarm),
            Alarm::Stop(plan) => self.begin_stop(node, plan)?,
            Alarm::Client(interval) => self.run_client(node, interval)?,
            Alarm::Workload(of, number) => self.each(|kind, workload, cx| {
                if kind == of {
                    workload.alarm(cx, node, number);
                }
                Ok(())
            })?,
        }
        self.serve(node)
    }

    /// Reports the outcome of a write to a member. If it is marked for a kill, that may happen just before or after.
    fn finish_write(&mut self, node: usize, file: File) -> Check {
        let (machine, random) = (&mut self.members.machines[node], &mut self.members.facts.random);
        let kill = machine.doom.filter(|(_, at_write)| *at_write && random.chance(0.3));
        if kill.is_none() || random.chance(0.5) {
            let result = machine.disk.finish(self.stage.now, file, random);
            let is_silent = self.cx().with(node, |services, core, now| {
                let is_refused = result.is_err();
                services.handle_written(core, now, file, result);
                is_refused && services.problems(core, now).is_empty()
            });
            if is_silent == Some(true) {
                return Err(format!("health: n{node} reports no problem after its disk refused a write of {file:?}"));
            }
            self.serve(node)?;
        }
        kill.into_iter().for_each(|(event, _)| self.stop(event, node));
        Ok(())
    }

    /// Takes all outputs of a member: jobs for the disk and the resolver, and news for the workloads.
    pub(super) fn serve(&mut self, node: usize) -> Check {
        while !self.hosts[node].is_halted() {
            self.each(|_, workload, cx| workload.inspect(cx, node))?;
            while let Some(output) = self.hosts[node].with(&self.stage, next_output).flatten() {
                self.take_output(node, output)?;
            }
            self.hosts[node].drain(&mut self.stage).map_err(|what| format!("n{node} {what}"))?;
            if !self.hosts[node].has_news() {
                break;
            }
        }
        let lines = std::mem::take(&mut self.members.facts.trace);
        if let Some(log) = &mut self.log {
            log.extend(lines);
        }
        Ok(())
    }

    fn take_output(&mut self, node: usize, output: Output<u64>) -> Check {
        match output {
            Output::Write(write) => {
                let (file, slowest) = (write.file(), self.spec.member.as_ref().map_or(Duration::ZERO, |it| it.disk));
                let snapshot = (file == File::Node).then(|| self.hosts[node].snapshot()).flatten();
                self.members.machines[node].disk.begin(self.stage.now, write, snapshot.map(|(_, bytes)| bytes))?;
                let usual = self.members.facts.random.between(slowest / 10, slowest);
                let takes = self.time_of_write(node, usual);
                self.cx().after(takes, node, Alarm::Written(file));
            }
            Output::Lookup(name) => self.look_up(node, name),
            Output::Ready => self.handle_ready(node)?,
            Output::HandedOver => self.handle_handed_over(node),
            Output::Event(Event::Left) if self.members.facts.presence[node].phase == Phase::Stopping => {
                self.end_stop(node)?;
            }
            // The layers also send broadcasts, so a gap can occur without any workload messages.
            Output::Event(Event::Gap { origin, .. }) if self.cx().is_steady(Instant::ZERO) => {
                return Err(format!("messages: n{node} has a gap in the messages from {} without a fault", origin.id));
            }
            output => {
                if let Output::Event(event) = &output {
                    self.trace_event(node, event);
                }
                self.members.facts.has_gaps |= matches!(output, Output::Event(Event::Gap { .. }));
                self.each(|_, workload, cx| workload.hear(cx, node, &output))?;
            }
        }
        Ok(())
    }
}

fn next_output(above: &mut Above, node: &mut Node<u64>, now: Instant) -> Option<Output<u64>> {
    above.events.pop_front().map(Output::Event).or_else(|| above.services.as_mut()?.poll(node, now))
}
