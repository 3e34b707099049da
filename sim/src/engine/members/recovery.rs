//! Periodically checks that health reports are accurate, and that the cluster recovers after the last event.
//!
//! First, all work in progress must complete without new traffic, which could hide a stall. Then each member makes one
//! final call for each workload. The run ends when these calls complete.
//!
//! With permanent faults, only the healthy members have to recover, and only their membership and tasks are checked.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Status};
use gossip_member::{Kind as Problem, Services};

use super::routes::is_true_warning;
use super::{Phase, Reached};
use crate::engine::World;
use crate::engine::stage::Step;
use crate::engine::workloads::{Check, Cx};
use crate::report::Value;
use crate::scenario::spec::{Kind, Work};

/// Interval of the checks.
const EVERY: Duration = Duration::from_millis(500);
/// Their interval in a run of more than a day.
const SELDOM: Duration = Duration::from_secs(10);
pub(super) const DAY: Duration = Duration::from_secs(24 * 3600);
/// How long a member may report no problem while a call is pending, its disk hangs or another member is unreachable.
const SILENCE: Duration = Duration::from_secs(25);
/// Time in which the members notice the last fault. The last calls come no earlier.
const NOTICE: Duration = Duration::from_secs(8);
/// Recovery timeout: every subsystem must work again within this time after the last event.
pub(crate) const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);

/// The metrics of the parts: the cluster, the workloads in the order of their kinds, health, and readiness.
pub(crate) const PARTS: [&str; 10] = [
    "member.cluster_s",
    "member.committee_s",
    "member.locks_s",
    "member.agreed_s",
    "member.proposals_s",
    "member.tasks_s",
    "member.keys_s",
    "member.messages_s",
    "member.health_s",
    "member.ready_s",
];
/// The metric of the last calls.
pub(crate) const PROBE: &str = "member.probe_s";
/// The metric of the longest wait for a decision during a rollout.
pub(crate) const PAUSE: &str = "member.rollout_pause_s";

#[derive(Debug)]
pub(in crate::engine) struct Recovery {
    /// By member: the last time at which it reported a problem or had a reason not to, and at which it reached all others.
    warned: Vec<Instant>,
    reached: Vec<Instant>,
    /// By part: the time since which it works, or the reason why it does not.
    parts: BTreeMap<&'static str, Result<Instant, String>>,
    /// By part: the last reason why it did not work.
    pub(in crate::engine) waits: BTreeMap<&'static str, String>,
    /// When the final calls began, and those that have not been accepted yet.
    probe: Option<(Instant, Vec<(usize, Work)>)>,
    pub(in crate::engine) is_over: bool,
}

impl Recovery {
    pub(super) fn new(nodes: usize) -> Self {
        let times = vec![Instant::ZERO; nodes];
        Self {
            warned: times.clone(),
            reached: times,
            parts: BTreeMap::new(),
            waits: BTreeMap::new(),
            probe: None,
            is_over: false,
        }
    }

    /// Notes that a member has just begun to run, and cannot know of problems yet.
    pub(super) fn excuse(&mut self, node: usize, now: Instant) {
        self.warned[node] = now;
    }
}

impl World<'_> {
    pub(in crate::engine) fn watch(&mut self) -> Check {
        let is_long = self.spec.duration > DAY;
        self.stage.schedule(if is_long { SELDOM } else { EVERY }, Step::Watch);
        for node in 0..self.hosts.len() {
            if !self.hosts[node].is_live() || self.members.facts.presence[node].phase != Phase::Ready {
                self.members.facts.away.insert(node, self.stage.now);
            }
        }
        self.cx().watch_loss();
        self.each(|_, workload, cx| workload.watch(cx))?;
        for node in std::mem::take(&mut self.members.facts.called) {
            self.serve(node)?;
        }
        for node in self.judged() {
            self.check_warning(node)?;
        }
        self.cx().watch_majority();
        let is_operating = self.watch_operations()?;
        let now = self.stage.now;
        let calm = self.calm();
        if is_operating || now < calm {
            return Ok(());
        }
        let (mut waiting, mut parts) = (self.probe()?, self.examine_parts()?);
        let recovery = &mut self.members.recovery;
        if recovery.probe.is_some() {
            waiting = waiting.or_else(|| parts.into_iter().find_map(|(_, pending)| pending));
            parts = vec![(PROBE, waiting)];
        }
        for (part, pending) in parts {
            let since = recovery.parts.get(part).and_then(|state| state.as_ref().ok().copied());
            recovery.waits.extend(pending.iter().filter_map(|why| Some((part, why.lines().next()?.to_owned()))));
            recovery.parts.insert(part, pending.map_or(Ok(since.unwrap_or(now)), Err));
        }
        let begin = recovery.probe.as_ref().map_or(calm, |(since, _)| *since);
        let mut names = PARTS.into_iter().chain([PROBE]);
        if let Some((part, why)) = names.find_map(|part| Some((part, recovery.parts.get(part)?.as_ref().err()?))) {
            if now >= begin + RECOVERY_TIMEOUT {
                let (why, history) = why.split_at(why.find('\n').unwrap_or(why.len()));
                return Err(format!("{part}: {why}, after {RECOVERY_TIMEOUT:?} without a fault{history}"));
            }
        } else if now >= calm + NOTICE {
            recovery.is_over = recovery.probe.is_some();
            let works = self.spec.works().filter(|work| work.kind != Kind::Restore);
            let works = works
                .map(|work| (work.kind, Work { delay: Duration::ZERO, ..work.clone() }))
                .collect::<BTreeMap<_, _>>();
            let calls = self.judged().into_iter().flat_map(|node| works.values().map(move |work| (node, work.clone())));
            self.members.recovery.probe.get_or_insert((now, calls.collect()));
        }
        Ok(())
    }

    /// The live members of the healthy part, without scripts.
    fn judged(&self) -> Vec<usize> {
        self.live().into_iter().filter(|node| self.members.facts.is_healthy(*node)).collect()
    }

    /// The end of the last event so far.
    fn calm(&self) -> Instant {
        (Instant::ZERO + self.spec.calm()).max(self.members.facts.operated.unwrap_or(Instant::ZERO))
    }

    /// Describes a member that is not ready, although it can be.
    pub(super) fn unready(&mut self, node: usize) -> Option<String> {
        let mut cx = self.cx();
        if cx.facts.presence[node].phase != Phase::Joining || !cx.has_live_contact(node) {
            return None;
        }
        let awaited = cx.with(node, |services, core, _| services.awaited(core))?;
        Some(format!("n{node} is not ready and is waiting for {awaited:?}{}", cx.views()))
    }

    /// Makes the last calls. Returns a description of one that its member has refused.
    fn probe(&mut self) -> Result<Option<String>, String> {
        let Some((since, calls)) = self.members.recovery.probe.take() else { return Ok(None) };
        let mut refused = Vec::new();
        for (node, work) in calls {
            let is_possible = !work.needs_committee() || self.cx().must_answer(node);
            if is_possible && !self.work(node, &work)? {
                refused.push((node, work));
            }
        }
        let first = refused.first().map(|(node, work)| format!("n{node} rejects a call of kind {:?}", work.kind));
        self.members.recovery.probe = Some((since, refused));
        Ok(first)
    }

    /// Returns each part with the reason why it does not work, if there is one.
    fn examine_parts(&mut self) -> Result<Vec<(&'static str, Option<String>)>, String> {
        let mut parts = vec![(PARTS[0], split(&mut self.cx()))];
        if !self.spec.is_lasting {
            parts.push((PARTS[8], wrong_health(&mut self.cx())));
            parts.push((PARTS[9], self.live().into_iter().find_map(|node| self.unready(node))));
        }
        self.each(|kind, workload, cx| {
            if cx.spec.is_lasting && kind != Kind::Task {
                return Ok(());
            }
            let part = match kind {
                Kind::Expiring => Kind::Write,
                Kind::Restore => Kind::Committee,
                Kind::Send => Kind::Message,
                Kind::Delete => Kind::Agreed,
                kind => kind,
            };
            let name = PARTS[1 + part as usize];
            let pending = workload.pending(cx);
            match parts.iter_mut().find(|(other, _)| *other == name) {
                Some((_, known)) => *known = known.take().or(pending),
                None => parts.push((name, pending)),
            }
            Ok(())
        })?;
        Ok(parts)
    }

    /// Fails if a member has reported no problem for too long while it had one.
    fn check_warning(&mut self, node: usize) -> Check {
        let (now, is_halted) = (self.stage.now, self.hosts[node].is_halted());
        let mut cx = self.cx();
        let is_away = |other: &usize| !cx.hosts[*other].is_live() || !cx.stage.network.connects(node, *other);
        let is_expected = |other: &usize| matches!(cx.facts.presence[*other].phase, Phase::Joining | Phase::Ready);
        let away = (0..cx.hosts.len()).filter(is_expected).filter(is_away).collect::<Vec<_>>();
        let away = away.into_iter().find(|other| cx.status(node, *other).is_some_and(|it| it != Status::Left));
        let is_silent = cx.with(node, |services, core, now| services.problems(core, now).is_empty());
        let waits =
            self.members.workloads.values().filter_map(|it| it.waits_since(node, self.hosts[node].starts)).min();
        let writes = self.members.machines[node].disk.appends_since();
        let Recovery { warned, reached, .. } = &mut self.members.recovery;
        if is_halted || is_silent == Some(false) {
            warned[node] = now;
        }
        let is_late = |since: Instant| now.since(since.max(warned[node])) > SILENCE;
        match away {
            Some(other) if is_late(reached[node]) => {
                return Err(format!(
                    "health: n{node} reports no problem, but has not reached n{other} for {SILENCE:?}"
                ));
            }
            Some(_) => {}
            None => reached[node] = now,
        }
        if writes.is_some_and(is_late) {
            return Err(format!("health: n{node} reports no problem, but its disk has hung for {SILENCE:?}"));
        }
        if waits.is_some_and(is_late) {
            return Err(format!("health: n{node} reports no problem, but has seen no decision for {SILENCE:?}"));
        }
        Ok(())
    }

    pub(in crate::engine) fn member_metrics(&mut self) -> BTreeMap<&'static str, Option<Value>> {
        let mut metrics = self.recovery_times();
        let is_lost = self.cx().is_committee_lost();
        let facts = &mut self.members.facts;
        facts.count_if(is_lost, Reached::CommitteeLost);
        metrics.extend(facts.rollout_pause.map(|pause| (PAUSE, Some(Value::Real(pause.as_secs_f64())))));
        self.members.recovery.waits.insert(PAUSE, std::mem::take(&mut facts.longest_call));
        let is_rare = facts.reached.keys().any(|situation| *situation >= Reached::Sleep);
        if facts.operated.is_some() || is_rare || self.spec.is_lasting {
            for (situation, metric) in Reached::ALL {
                metrics.insert(metric, Some(Value::Integer(facts.reached.get(situation).copied().unwrap_or(0))));
            }
        }
        metrics
    }

    /// Returns the times that the parts needed. A part that does not work at the end of the scenario has none.
    fn recovery_times(&self) -> BTreeMap<&'static str, Option<Value>> {
        let Recovery { parts, probe, .. } = &self.members.recovery;
        let calm = self.calm();
        let begin = |part: &str| probe.as_ref().filter(|_| part == PROBE).map_or(calm, |(since, _)| *since);
        let time = |part: &str| {
            let since = parts.get(part)?.as_ref().ok()?;
            Some(Value::Real(since.since(begin(part)).as_secs_f64()))
        };
        parts.keys().copied().chain([PROBE]).map(|part| (part, time(part))).collect()
    }
}

/// Finds a running member that does not hold another one alive.
fn split(cx: &mut Cx<'_>) -> Option<String> {
    let live = cx.healthy();
    let mut pairs = live.iter().flat_map(|a| live.iter().map(move |b| (*a, *b)));
    pairs.find_map(|(a, b)| {
        let status = cx.status(a, b);
        (status != Some(Status::Alive)).then(|| format!("n{a} holds n{b} for {status:?}"))
    })
}

/// Whether all members that this one considers down have actually left, and no process that saw them leave is still
/// running. Members that have left are not persisted.
fn has_missed_goodbyes(cx: &mut Cx<'_>, node: usize) -> bool {
    let is_remembered = |hearers: &[(usize, usize)]| hearers.iter().any(|(other, life)| cx.runs(*other, *life));
    let forgotten = cx.facts.goodbyes.iter().filter(|(_, hearers)| !is_remembered(hearers));
    let left = forgotten.map(|(id, _)| *id).collect::<Vec<_>>();
    let holds =
        cx.with(node, |_, core, _| core.members().iter().all(|it| it.status != Status::Down || left.contains(&it.id)));
    !left.is_empty() && holds == Some(true)
}

/// Finds a member that reports a problem although everything works, or reports none despite a permanent failure.
pub(super) fn wrong_health(cx: &mut Cx<'_>) -> Option<String> {
    let live = cx.live();
    if live.iter().any(|node| cx.reports_history(*node)) && cx.may_report_history() {
        return None;
    }
    let has_crashed = cx.crashed() > 0;
    let is_lost = cx.is_committee_lost();
    let mut warned = false;
    for node in live {
        // These are about the last minutes, not about the present.
        let is_quiet = cx.is_steady(Instant::ZERO);
        let lacks_contact = !cx.has_service() && cx.spec.join.via.iter().any(|via| cx.facts.presence[*via].is_gone);
        let lacks_seats = cx.lacks_members_for_seats();
        let has_missed_goodbyes = has_missed_goodbyes(cx, node);
        let all = cx.hosts[node].with(cx.stage, |above, core, now| {
            above.services.as_deref().map(|services: &Services<u64>| services.all_problems(core, now))
        });
        let key_lines = cx.with(node, |_, core, _| core.keyring().map(|keyring| keyring.ids().count())).flatten();
        let is_current = |problem: &gossip_member::Problem| match problem.kind {
            Problem::UdpBlocked | Problem::SingleRelay | Problem::NoRelay => !is_true_warning(cx, node, problem.kind),
            _ if problem.is_implied => false,
            Problem::SlowPaths | Problem::Limit => false,
            Problem::MembersDown | Problem::Partition | Problem::Isolated => !has_missed_goodbyes,
            Problem::Coverage => is_quiet,
            // The last few tasks of a worker may be those that the workload makes fail.
            Problem::WorkerFailing => false,
            // A damaged consent stays on the disk until there is a committee.
            Problem::CommitteeLog => cx.facts.committee.is_some() || !cx.facts.damaged[node],
            Problem::MessagesLost => !cx.facts.has_gaps,
            // A dropped result does not come back, so the warning stays for an hour.
            Problem::ResultsDropped => cx.spec.member.as_ref().is_none_or(|member| member.task_memory.is_none()),
            // Only the operator can finish a rotation, and the scenario may end before that.
            Problem::KeyRotation => key_lines <= Some(1),
            // The operator has removed members that the configuration still asks for.
            Problem::Contact => !lacks_contact || has_crashed,
            Problem::CommitteeSeats => !lacks_seats || is_lost,
            _ => true,
        };
        let problem = all.flatten().into_iter().flatten().find(is_current);
        warned |= problem.is_some();
        if let Some(problem) = problem.filter(|_| !has_crashed && !is_lost) {
            return Some(format!("n{node} reports \"{}\"", problem.message));
        }
    }
    (is_lost && !warned)
        .then(|| format!("the committee has lost its majority, but no member reports a problem{}", cx.views()))
}
