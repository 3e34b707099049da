//! Workload that bootstraps and reconfigures the committee.
//!
//! Checks that there is only one committee, that it makes one decision per height (log position), and that no honest
//! seat is accused of being Byzantine. The committee must survive graceful shutdowns, unless a member reports that it
//! could not hand over its seat.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_committee::registry::{Change, ClientNews, Registry};
use gossip_committee::{Committee, Faults, Moment, Ticket};
use gossip_core::kv::Scope;
use gossip_core::reserved::key::COMMITTEE;
use gossip_core::{Instant, NodeId};
use gossip_member::{Output, Problem};

use super::{AFTERMATH, Check, Cx, Reached, Workload};
use crate::scenario::lifecycle;
use crate::scenario::spec::{Action, Clock, Jump, Kind, Work};

/// The highest disk sync latency at which holders must still keep their locks.
const BEARABLE_SYNC: Duration = Duration::from_millis(500);
/// Until this time, a list of seats bootstraps the committee. Later lists reconfigure it.
const FOUNDED: Duration = Duration::from_secs(3);
/// Number of heights whose decisions are remembered.
const REMEMBERED: usize = 256;
/// Number of parts of a state that are more than one window.
const LONG_TRANSFER: u64 = 16;

#[derive(Default)]
pub(super) struct Seats {
    /// By height: the first member that reported it, its time and changes, and the state after it.
    decided: BTreeMap<u64, (usize, Moment, Vec<Change>, Option<Registry>)>,
    /// The calls without an answer: member, life and ticket.
    calls: BTreeSet<(usize, usize, Ticket)>,
    /// The time of the founding.
    began: Option<Instant>,
}

impl Workload for Seats {
    fn act(&mut self, cx: &mut Cx<'_>, node: usize, work: &Work) -> bool {
        let seats = work.seats.iter().map(|seat| cx.facts.ids[*seat]).collect::<Vec<_>>();
        let faults = if work.byzantine { Faults::Lies } else { Faults::Crashes };
        // A later call is meant as a reconfiguration. On a member that knows no committee, it would bootstrap a second
        // one.
        if *self.began.get_or_insert(cx.stage.now) < cx.stage.now
            && cx.committee(node, Committee::id).flatten().is_none()
        {
            return false;
        }
        let asked = cx.with(node, |services, core, now| services.committee().set_members(core, now, &seats, faults));
        let Some(Ok(ticket)) = asked else { return false };
        self.calls.insert((node, cx.life(node), ticket))
    }

    fn hear(&mut self, cx: &mut Cx<'_>, node: usize, output: &Output<u64>) -> Check {
        let Output::Committee(news) = output else { return Ok(()) };
        if let ClientNews::Answer { ticket, .. } | ClientNews::Refused { ticket, .. } = news {
            self.calls.remove(&(node, cx.life(node), *ticket));
        }
        let facts = cx.committee(node, |it| (it.id(), it.moment(), it.proofs().len()));
        let Some((Some(id), reached, proofs)) = facts else { return Ok(()) };
        if proofs > 0 {
            return Err(format!("committee: n{node} reports an honest seat as Byzantine"));
        }
        // A founder decides before its log is on disk. The notice and all other news wait for that.
        let has_notice = cx.with(node, |_, core, _| core.kv().get(Scope::Shared, COMMITTEE).is_some()) == Some(true);
        let is_stored = has_notice || !matches!(news, ClientNews::Changed);
        let is_replaced = cx.facts.replaced.contains(&id);
        if reached.height > 0 && is_stored && !is_replaced && *cx.facts.committee.get_or_insert(id) != id {
            return Err(format!("committee: n{node} has decisions from a second committee"));
        }
        let ClientNews::Decided(moment, changes) = news else { return Ok(()) };
        if cx.facts.has_old_log {
            return Ok(());
        }
        // The state machine may be ahead of both the reported events and the log.
        let state = cx.committee(node, |it| it.machine().filter(|_| reached == *moment).cloned()).flatten();
        let (first, then, made, after) =
            self.decided.entry(moment.height).or_insert_with(|| (node, *moment, changes.clone(), None));
        if then != moment || made != changes || state.is_some_and(|state| *after.get_or_insert(state.clone()) != state)
        {
            let height = moment.height;
            return Err(format!("committee: height {height} is {made:?} at n{first}, but {changes:?} at n{node}"));
        }
        if self.decided.len() > REMEMBERED {
            self.decided.pop_first();
        }
        Ok(())
    }

    fn watch(&mut self, cx: &mut Cx<'_>) -> Check {
        for node in cx.live() {
            let parts = cx.committee(node, Committee::parts_received);
            cx.facts.count_if(parts > Some(LONG_TRANSFER), Reached::LongTransfer);
            if cx.reports_history(node) {
                cx.facts.count(Reached::HistoryDiffers);
                if !cx.may_report_history() {
                    return Err(format!("committee: n{node} distrusts the history for no reason{}", cx.views()));
                }
            }
        }
        Ok(())
    }

    fn stopping(&mut self, cx: &mut Cx<'_>, node: usize) {
        let has_vote = cx.committee(node, Committee::has_vote) == Some(true);
        cx.facts.count_if(has_vote, Reached::StopOfSeat);
    }

    fn stopped(&mut self, cx: &mut Cx<'_>, node: usize) {
        let presence = cx.facts.presence[node];
        // An undisturbed rollout has to keep the committee, whatever its members report.
        let is_disturbed = cx.facts.has_plain_stops || !cx.is_faultless(Instant::ZERO);
        // A named seat with a disk does not move, and the last member has nobody to take its seat.
        let cannot_move = (presence.has_disk && cx.is_named(node)) || cx.live().is_empty();
        let keeps_seat =
            presence.reported.seat || (cannot_move && cx.committee(node, Committee::has_vote) == Some(true));
        cx.facts.may_lose_committee |= keeps_seat && presence.forgets() && is_disturbed;
    }

    fn pending(&mut self, cx: &mut Cx<'_>) -> Option<String> {
        if let Some(why) = cx.find_silent_fork() {
            return Some(why);
        }
        let is_wanted = cx.wanted_seats().is_some();
        let is_promised = is_wanted || (cx.facts.committee.is_some() && cx.facts.operated.is_some());
        if is_promised && !cx.may_lose_committee() && !cx.can_decide() {
            return Some(format!("no committee can decide{}", cx.views()));
        }
        let can_found = cx.facts.committee.is_none()
            && (0..cx.spec.nodes).all(|node| cx.hosts[node].is_live())
            && !cx.facts.damaged.contains(&true);
        if let Some((node, ..)) = self.calls.iter().find(|(node, life, _)| cx.runs(*node, *life))
            && (can_found || cx.can_decide())
        {
            return Some(format!("n{node} has received no response to its list of seats"));
        }
        let (newest, seats, wanted) = cx.roster().filter(|_| cx.can_decide())?;
        let height = cx.committee(newest, |it| it.moment().height);
        for seat in seats.iter().copied() {
            let is_behind = cx.committee(seat, |it| it.moment().height).is_some_and(|own| Some(own) < height);
            if is_behind && !cx.reports_history(seat) {
                return Some(format!("the seat n{seat} is lagging behind{}", cx.views()));
            }
        }
        if wanted.iter().any(|node| !cx.hosts[*node].is_live()) {
            return None;
        }
        if seats != wanted {
            return Some(format!(
                "n{newest} has the seats {seats:?}, but the requested seats are {wanted:?}{}",
                cx.views()
            ));
        }
        let voteless = seats.into_iter().find(|seat| cx.committee(*seat, Committee::has_vote) == Some(false));
        voteless.map(|seat| format!("n{seat} has a seat but cannot vote"))
    }
}

impl Cx<'_> {
    pub(super) fn committee<T>(&mut self, node: usize, read: impl FnOnce(&Committee<Registry>) -> T) -> Option<T> {
        self.with(node, |services, _, _| read(services.committee().committee()))
    }

    /// The member with the newest decision, and the seats and the wanted members that it knows, ascending.
    fn roster(&mut self) -> Option<(usize, Vec<usize>, Vec<usize>)> {
        let live = self.live();
        let newest = |it: &Committee<Registry>| (it.id().is_some(), it.moment().height);
        let may_differ = self.may_report_history();
        let rank = |node: &usize| (!(may_differ && self.is_left_out(*node)), self.committee(*node, newest));
        let node = live.into_iter().max_by_key(rank)?;
        let (seats, wanted) = self.committee(node, |it| (it.seats(), it.wanted().to_vec()))?;
        let numbers =
            |ids: &[NodeId]| (0..self.hosts.len()).filter(|node| ids.contains(&self.facts.ids[*node])).collect();
        Some((node, numbers(&seats), numbers(&wanted)))
    }

    /// Describes what each member knows of the committee.
    pub(in crate::engine) fn views(&mut self) -> String {
        let view = |it: &Committee<Registry>| {
            let (height, seats) = (it.machine().map(|_| it.moment().height), it.seats().len());
            format!("height {height:?}, {seats} of {} seats, vote {}", it.wanted().len(), it.has_vote())
        };
        let live = self.live().into_iter();
        live.filter_map(|node| Some(format!("; n{node}: {}", self.committee(node, view)?))).collect()
    }

    /// Whether a member reports that its own or another member's committee history is inconsistent.
    pub(in crate::engine) fn reports_history(&mut self, node: usize) -> bool {
        self.history_problem(node).is_some()
    }

    /// Whether a member reports that its own committee history prevents it from participating.
    pub(in crate::engine) fn is_left_out(&mut self, node: usize) -> bool {
        self.history_problem(node).is_some_and(|problem| problem.is_failure)
    }

    fn history_problem(&mut self, node: usize) -> Option<Problem> {
        let problems = self.with(node, |services, core, now| services.problems(core, now))?;
        problems.into_iter().find(|problem| problem.kind == gossip_member::Kind::CommitteeHistory)
    }

    /// Whether such a report has a documented cause: a stale log, or the reconfiguration of a Byzantine committee.
    pub(in crate::engine) fn may_report_history(&self) -> bool {
        self.facts.has_old_log || self.spec.works().filter(|work| work.byzantine).count() > 1
    }

    /// Describes two seats that have different states at one height, and do not both say so.
    fn find_silent_fork(&mut self) -> Option<String> {
        let mut states: Vec<(usize, u64, Registry)> = Vec::new();
        for node in self.live().into_iter().filter(|_| self.facts.has_old_log).collect::<Vec<_>>() {
            let state = self.committee(node, |it| it.has_vote().then(|| (it.moment().height, it.machine().cloned())));
            let Some((height, Some(machine))) = state.flatten() else { continue };
            if let Some((other, ..)) = states.iter().find(|(_, at, theirs)| *at == height && *theirs != machine)
                && !(self.reports_history(node) && self.reports_history(*other))
            {
                return Some(format!("n{other} and n{node} differ at height {height}, but do not report it"));
            }
            states.push((node, height, machine));
        }
        None
    }

    /// Whether a member has to get answers from the committee.
    pub(in crate::engine) fn must_answer(&mut self, node: usize) -> bool {
        self.can_decide() && !self.is_left_out(node)
    }

    /// The highest disk sync latency. `None` if there are disruptions other than moderately slow disks, low-bandwidth
    /// links and wall-clock jumps.
    pub(super) fn pace(&self) -> Option<Duration> {
        let mut slowest = self.spec.member.as_ref()?.disk;
        for event in &self.spec.events {
            match &event.action {
                Action::SlowDisk { takes, .. } if *takes <= BEARABLE_SYNC => slowest = slowest.max(*takes),
                Action::Work(work) if !matches!(work.kind, Kind::Committee | Kind::Restore) => {}
                Action::Work(work) if work.kind == Kind::Committee && event.at <= FOUNDED => {}
                Action::Clock(Clock { jump: Jump::Wall(_), .. }) => {}
                _ => return None,
            }
        }
        self.is_quiet(Instant::ZERO, true).then_some(slowest)
    }

    pub(in crate::engine) fn is_committee_lost(&mut self) -> bool {
        self.facts.committee.is_some() && !self.can_decide()
    }

    pub(in crate::engine) fn may_lose_committee(&self) -> bool {
        self.facts.may_lose_committee || self.crashed() > 0
    }

    /// Whether the scenario asks for seats that the remaining members cannot take.
    pub(in crate::engine) fn lacks_members_for_seats(&mut self) -> bool {
        let Some(lifecycle::Seats::Size(size)) = self.wanted_seats() else {
            return (0..self.hosts.len()).any(|node| self.facts.presence[node].is_gone && self.is_named(node));
        };
        let live = self.live();
        if live.len() < *size {
            return true;
        }

        // The successor of a seat with a disk needs a disk too.
        let Some((_, seats, _)) = self.roster() else { return false };
        let presence = &self.facts.presence;
        seats.iter().any(|seat| presence[*seat].is_gone && presence[*seat].has_disk)
            && live.iter().all(|node| seats.contains(node) || !presence[*node].has_disk)
    }

    fn wanted_seats(&self) -> Option<&lifecycle::Seats> {
        self.spec.member.as_ref()?.setup.committee.as_ref()
    }

    /// Whether the scenario names this member for a seat.
    fn is_named(&self, node: usize) -> bool {
        matches!(self.wanted_seats(), Some(lifecycle::Seats::Nodes(nodes)) if nodes.contains(&node))
            || self.spec.works().any(|work| work.seats.contains(&node))
    }

    /// Notes when the operator has stopped more seats than the committee can spare.
    pub(in crate::engine) fn watch_majority(&mut self) {
        if self.facts.operated.is_none() {
            return;
        }
        let Some((newest, seats, _)) = self.roster() else {
            self.facts.without_majority = Some(self.stage.now);
            return;
        };
        let smallest_with_spare = if self.committee(newest, Committee::faults) == Some(Faults::Lies) { 4 } else { 3 };
        let has_reason = self.facts.has_plain_stops || self.may_lose_committee() || seats.len() < smallest_with_spare;
        if has_reason && !self.can_decide() {
            self.facts.without_majority = Some(self.stage.now);
        }
    }

    /// Whether the committee was required to stay available since this time, while members joined and left.
    pub(super) fn must_decide(&self, since: Instant) -> bool {
        self.facts.operated.is_some()
            && self.is_faultless(since)
            && self.facts.without_majority.is_none_or(|at| at + AFTERMATH < since)
    }

    /// As [`Self::is_quiet`], and no disk was full and no clock has jumped.
    fn is_faultless(&self, since: Instant) -> bool {
        let mut faults = self
            .spec
            .events
            .iter()
            .filter(|it| matches!(it.action, Action::Full { .. } | Action::SlowDisk { .. } | Action::Clock(_)));
        self.is_quiet(since, true)
            && faults.all(|it| Instant::ZERO + it.at > self.stage.now || Instant::ZERO + it.end() + AFTERMATH < since)
    }

    /// Whether decisions are promised: there is a committee, and a quorum of it has neither crashed nor lost its log.
    pub(in crate::engine) fn can_decide(&mut self) -> bool {
        let Some((newest, seats, _)) = self.roster().filter(|_| self.facts.committee.is_some()) else { return false };
        let lies = self.committee(newest, Committee::faults) == Some(Faults::Lies);
        let is_sound = |seat: &&usize| {
            self.committee(**seat, Committee::has_vote).is_some_and(|has_vote| has_vote || !self.facts.damaged[**seat])
                && self.facts.is_healthy(**seat)
                && !(self.may_report_history() && self.is_left_out(**seat))
        };
        let sound = seats.iter().filter(is_sound).count();
        if lies { sound * 3 > seats.len() * 2 } else { sound * 2 > seats.len() }
    }
}
