//! Simulated applications for full members. Each submodule has one workload and checks the guarantees that it relies
//! on.

mod agreed;
mod committee;
mod deletes;
mod direct;
mod expiring;
mod keys;
mod locks;
mod messages;
mod proposals;
mod restores;
mod tasks;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_committee::Ticket;
use gossip_committee::registry::Command;
use gossip_core::{Instant, Node, NodeId, Status};
use gossip_member::{Output, Services};

use super::host::Host;
use super::ledger::Ledger;
use super::members::{AFTERMATH, Alarm, Harm, Phase, Presence, Reached, Troubles};
use super::stage::{Stage, Step};
use crate::random::Random;
use crate::scenario::Spec;
use crate::scenario::lifecycle::Contacts;
use crate::scenario::spec::{Action, Kind, Work};

/// Share of lost packets from which on the network counts as faulty.
const LOSSY: f64 = 0.1;

/// The error describes a violated guarantee, prefixed with the subsystem's name and a colon.
pub(super) type Check = Result<(), String>;

/// An application on every member. It may call only the member that it is given, and may look at all.
pub(super) trait Workload {
    /// Makes one call. Returns false if the member refused it.
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool;

    /// Handles an output of a member.
    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check;

    /// Describes an operation that is guaranteed to complete but has not yet done so.
    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String>;

    /// Checks what no output shows. It is called twice a second.
    fn watch(&mut self, _: &mut Cx<'_>) -> Check {
        Ok(())
    }

    /// Checks a member whose state may have changed, before its outputs are taken.
    fn inspect(&mut self, _: &mut Cx<'_>, _node: usize) -> Check {
        Ok(())
    }

    /// Handles the kill of a member.
    fn killed(&mut self, _: &mut Cx<'_>, _node: usize) {}

    /// Handles the start of a member.
    fn opened(&mut self, _: &mut Cx<'_>, _node: usize) -> Check {
        Ok(())
    }

    /// Handles the moment at which a member becomes ready.
    fn ready(&mut self, _: &mut Cx<'_>, _node: usize) -> Check {
        Ok(())
    }

    /// Handles the beginning of an orderly stop.
    fn stopping(&mut self, _: &mut Cx<'_>, _node: usize) {}

    /// Handles the end of an orderly stop. The member can still be read.
    fn stopped(&mut self, _: &mut Cx<'_>, _node: usize) {}

    /// Handles an [`Alarm::Workload`].
    fn alarm(&mut self, _: &mut Cx<'_>, _node: usize, _number: u64) {}

    /// The time of the oldest call of this life of a member that waits for a decision.
    fn waits_since(&self, _node: usize, _life: usize) -> Option<Instant> {
        None
    }
}

pub(super) fn new(kind: Kind) -> Box<dyn Workload> {
    match kind {
        Kind::Committee => Box::<committee::Seats>::default(),
        Kind::Lock => Box::<locks::Locks>::default(),
        Kind::Agreed => Box::<agreed::AgreedKeys>::default(),
        Kind::Proposal => Box::<proposals::Proposals>::default(),
        Kind::Task => Box::<tasks::Jobs>::default(),
        Kind::Write => Box::<keys::Keys>::default(),
        Kind::Message => Box::<messages::Messages>::default(),
        Kind::Expiring => Box::<expiring::ExpiringKeys>::default(),
        Kind::Restore => Box::<restores::Restores>::default(),
        Kind::Send => Box::<direct::DirectMessages>::default(),
        Kind::Delete => Box::<deletes::Deletes>::default(),
    }
}

/// Knowledge that the driver and the workloads share.
#[allow(clippy::struct_excessive_bools, reason = "the facts are independent")]
pub(super) struct Facts {
    pub(super) ids: Vec<NodeId>,
    pub(super) random: Random,
    /// By number: the member, its life, and the alarm.
    pub(super) alarms: BTreeMap<u64, (usize, usize, Alarm)>,
    /// By member: the number of disks that it has lost, and whether its log was ever lost or damaged.
    pub(super) wiped: Vec<usize>,
    pub(super) damaged: Vec<bool>,
    /// By member: the last time at which it was not ready.
    pub(super) away: BTreeMap<usize, Instant>,
    /// The members whose date has jumped.
    pub(super) wrong_dates: BTreeSet<usize>,
    /// Whether a seat has started from an old copy of its log. The committee may then decide a height twice.
    pub(super) has_old_log: bool,
    /// The members that a [`Workload::watch`] has given a command.
    pub(super) called: Vec<usize>,
    /// The id of the committee, once it has decided something.
    pub(super) committee: Option<u64>,
    /// The committees that restores have replaced.
    pub(super) replaced: Vec<u64>,
    /// Whether a member was told of a gap in the messages.
    pub(super) has_gaps: bool,
    pub(super) presence: Vec<Presence>,
    /// The last time at which an operation was in flight.
    pub(super) operated: Option<Instant>,
    pub(super) is_rolling: bool,
    /// Whether members were stopped outside of a rollout, with no regard for the committee.
    pub(super) has_plain_stops: bool,
    /// Whether a log was lost in a fault, or a seat was lost with its member in a way that the documentation allows.
    pub(super) may_lose_committee: bool,
    /// The members that have left permanently, each with the processes (member and start count) that must have seen it
    /// leave. No process is required to during a network fault.
    pub(super) goodbyes: BTreeMap<NodeId, Vec<(usize, usize)>>,
    /// The last time at which the committee lacked its majority for a reason that the manual names.
    without_majority: Option<Instant>,
    /// The longest wait for a decision during a rollout.
    pub(super) rollout_pause: Option<Duration>,
    /// The call that had that wait.
    pub(super) longest_call: String,
    pub(super) reached: BTreeMap<Reached, u64>,
    pub(super) troubles: Troubles,
    /// The members with a permanent fault.
    outside: Vec<usize>,
    /// New lines for the trace of the run.
    pub(super) trace: Vec<String>,
    serial: u64,
}

impl Facts {
    pub(super) fn new(spec: &Spec, ids: Vec<NodeId>, random: Random) -> Self {
        let has_disk = |node| spec.member.as_ref().is_some_and(|member| !member.setup.diskless.contains(&node));
        let healthy = spec.is_lasting.then(|| spec.healthy());
        let is_outside = |node: &usize| healthy.as_ref().is_some_and(|healthy| !healthy.contains(node));
        Self {
            random,
            alarms: BTreeMap::new(),
            wiped: vec![0; ids.len()],
            damaged: vec![false; ids.len()],
            away: BTreeMap::new(),
            wrong_dates: BTreeSet::new(),
            has_old_log: false,
            called: Vec::new(),
            committee: None,
            replaced: Vec::new(),
            has_gaps: false,
            presence: (0..ids.len()).map(|node| Presence { has_disk: has_disk(node), ..Presence::default() }).collect(),
            operated: None,
            is_rolling: false,
            has_plain_stops: false,
            may_lose_committee: false,
            goodbyes: BTreeMap::new(),
            without_majority: None,
            rollout_pause: None,
            longest_call: String::new(),
            reached: BTreeMap::new(),
            troubles: Troubles::default(),
            outside: (0..spec.nodes).filter(is_outside).collect(),
            trace: Vec::new(),
            serial: 0,
            ids,
        }
    }

    pub(super) fn is_healthy(&self, node: usize) -> bool {
        !self.outside.contains(&node)
    }

    pub(super) fn number(&self, id: NodeId) -> Option<usize> {
        self.ids.iter().position(|other| *other == id)
    }

    pub(super) fn count(&mut self, situation: Reached) {
        *self.reached.entry(situation).or_default() += 1;
    }

    pub(super) fn count_if(&mut self, is_reached: bool, situation: Reached) {
        if is_reached {
            self.count(situation);
        }
    }
}

/// The cluster, as a workload sees it.
pub(super) struct Cx<'a> {
    pub(super) spec: &'a Spec,
    pub(super) stage: &'a mut Stage,
    pub(super) hosts: &'a mut [Host],
    pub(super) facts: &'a mut Facts,
}

impl Cx<'_> {
    /// Calls a running member, with the time on its own clock.
    pub(super) fn with<T>(
        &mut self,
        node: usize,
        call: impl FnOnce(&mut Services<u64>, &mut Node<u64>, Instant) -> T,
    ) -> Option<T> {
        self.hosts[node].with(self.stage, |above, core, now| Some(call(above.services.as_mut()?, core, now)))?
    }

    /// Sets an alarm for the present life of a member.
    pub(super) fn after(&mut self, delay: Duration, node: usize, alarm: Alarm) {
        let number = self.serial();
        self.facts.alarms.insert(number, (node, self.life(node), alarm));
        self.stage.schedule(delay, Step::Alarm(number));
    }

    /// The number of times that a member has started, which identifies its current or last process (its *life*).
    pub(super) fn life(&self, node: usize) -> usize {
        self.hosts[node].starts
    }

    pub(super) fn runs(&self, node: usize, life: usize) -> bool {
        self.hosts[node].identity().is_some() && self.life(node) == life
    }

    pub(super) fn live(&self) -> Vec<usize> {
        (0..self.hosts.len()).filter(|node| self.hosts[*node].is_live()).collect()
    }

    /// The live members without a fault that stays.
    pub(super) fn healthy(&self) -> Vec<usize> {
        self.live().into_iter().filter(|node| self.facts.is_healthy(*node)).collect()
    }

    /// Notes a fault of all members, if the whole network loses many packets.
    pub(super) fn watch_loss(&mut self) {
        let now = self.stage.now;
        for node in (0..self.hosts.len()).filter(|_| self.stage.network.spec.loss >= LOSSY) {
            if self.facts.troubles.is_well(node, now + AFTERMATH, now + AFTERMATH) {
                self.facts.troubles.add(node, Harm::BadLink, now, AFTERMATH);
            }
        }
    }

    /// The members that are ready, and have not begun to stop.
    fn ready(&self) -> Vec<usize> {
        self.live().into_iter().filter(|node| self.facts.presence[*node].phase == Phase::Ready).collect()
    }

    /// The number of members that have crashed permanently.
    pub(super) fn crashed(&self) -> usize {
        self.facts.presence.iter().filter(|it| it.is_gone && matches!(it.phase, Phase::Joining | Phase::Ready)).count()
    }

    /// The number of times that a fault has taken all state of a member.
    fn lost_disks(&self) -> usize {
        self.facts.wiped.iter().sum::<usize>() + self.crashed()
    }

    pub(super) fn has_service(&self) -> bool {
        self.spec.member.as_ref().is_some_and(|member| member.setup.contacts == Contacts::Service)
    }

    /// Whether a member has no contact but itself.
    pub(super) fn is_own_contact(&self, node: usize) -> bool {
        !self.has_service() && self.spec.join.via == [node]
    }

    pub(super) fn has_live_contact(&self, node: usize) -> bool {
        self.has_service()
            || self.is_own_contact(node)
            || self.spec.join.via.iter().any(|via| *via != node && self.hosts[*via].is_live())
    }

    /// The status of one member in the table of another. `None` if it is missing, or of an earlier life than the running one.
    pub(super) fn status(&mut self, at: usize, of: usize) -> Option<Status> {
        let (id, generation) = (self.facts.ids[of], self.hosts[of].identity().map_or(0, |it| it.generation));
        self.with(at, |_, core, _| core.members().get(id).filter(|it| it.generation >= generation).map(|it| it.status))?
    }

    /// A number that no other call returns.
    fn serial(&mut self) -> u64 {
        self.facts.serial += 1;
        self.facts.serial
    }

    /// A unique value: its number, and more bytes up to a random length.
    fn value(&mut self, longest: usize) -> (u64, Vec<u8>) {
        let serial = self.serial();
        let rest = longest.saturating_sub(8);
        let filler = Ledger::content(rest - self.facts.random.below(rest / 2 + 1), serial);
        (serial, [&serial.to_be_bytes()[..], &filler].concat())
    }

    /// Asks the committee for a decision.
    fn ask(&mut self, node: usize, command: &Command) -> Option<Ticket> {
        self.with(node, |services, core, now| services.committee().ask(core, now, command))?.ok()
    }

    /// A random time of work, up to `longest`. It is short after the last event, so that queues drain.
    fn work_time(&mut self, longest: Duration) -> Duration {
        let is_calm = self.stage.now >= Instant::ZERO + self.spec.calm();
        self.facts
            .random
            .between(Duration::ZERO, if is_calm { longest.min(Duration::from_millis(50)) } else { longest })
    }

    /// Whether neither a fault nor an operation has had an effect since this time.
    pub(super) fn is_steady(&self, since: Instant) -> bool {
        self.is_quiet(since, true) && self.facts.operated.is_none_or(|at| at + AFTERMATH < since)
    }

    /// Whether the disk of a member may have refused or delayed a write so far.
    fn has_disk_faults(&self) -> bool {
        let mut begun = self.spec.events.iter().filter(|event| Instant::ZERO + event.at <= self.stage.now);
        begun.any(|event| matches!(event.action, Action::Full { .. } | Action::SlowDisk { .. }))
    }

    /// Whether no fault of the network has had an effect since this time. Kills count only if `with_kills` is set.
    pub(super) fn is_quiet(&self, since: Instant, with_kills: bool) -> bool {
        let disturbs = |action: &Action| match action {
            Action::Restart(_) | Action::Crash(_) => with_kills,
            Action::Partition(_) | Action::Pause(_) | Action::Lag(_) | Action::Link(_) | Action::Loss(_) => true,
            Action::Obstacle(_) => true,
            _ => false,
        };
        let begun = self.spec.events.iter().filter(|event| Instant::ZERO + event.at <= self.stage.now);
        let mut faults = begun.filter(|event| disturbs(&event.action));
        self.stage.network.spec.loss < LOSSY
            && faults.all(|event| !self.spec.stays(event) && Instant::ZERO + event.end() + AFTERMATH < since)
    }
}

/// The number of a value from [`Cx::value`]. `None` if the value is not whole.
fn serial_of(value: &[u8]) -> Option<u64> {
    let (serial, filler) = value.split_first_chunk()?;
    Some(u64::from_be_bytes(*serial)).filter(|serial| filler == Ledger::content(filler.len(), *serial))
}
