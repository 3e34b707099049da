//! Checks both safety and liveness of [approvals](crate::owner) when holders restart.
//!
//! Two founders have lost most of their cluster, and up to two newcomers join them. None of them can tell whether the
//! other members are dead or partitioned. Unlike in the model of membership, each has its own list of holders.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

const MEMBERS: usize = 4;
/// Stands for the missing members in a list of holders.
const MISSING: usize = MEMBERS;
/// In place of a generation.
const NONE: u8 = u8::MAX;

#[derive(Clone, Copy, PartialEq)]
enum Restart {
    /// Only a verdict counts as a witnessed failure.
    Ignored,
    /// For a task's owner, a restart accounts for the generation that it ends.
    Witnessed,
    /// For any member, a restart accounts for all earlier generations.
    LikeVerdict,
    /// Every live holder is accounted for, whatever it has lost.
    Presumed,
}

#[derive(Clone, Copy)]
struct Rules {
    restart: Restart,
    /// A holder in a minority approves an origin whose tasks are younger than every failure.
    young_tasks: bool,
}

const STRICT: Rules = Rules { restart: Restart::Ignored, young_tasks: false };
/// The rules of the product.
const RULES: Rules = Rules { restart: Restart::Witnessed, young_tasks: true };

#[derive(Clone, Copy, PartialEq)]
enum Change {
    /// A member other than the origin and the founders restarts in any way.
    Replica,
    /// The origin restarts with its disk.
    Origin,
    WipedOrigin,
    Founder,
    /// A member that has no copy fails permanently.
    OtherFailure,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Member {
    is_running: bool,
    is_in_minority: bool,
    /// Whether it knows that the task is younger than every failure.
    knows_age: bool,
    generation: u8,
    first_on_disk: u8,
    /// The first generation of each holder. All are `NONE` without a copy.
    holders: [u8; MEMBERS + 1],
    /// One bit for each member whose failure it has witnessed.
    verdicts: u8,
    /// One bit for each member whose restart it has witnessed.
    restarted: u8,
    /// The first generation of each member whose restart it has witnessed as the owner.
    restarts: [u8; MEMBERS],
}

const NEW: Member = Member {
    is_running: false,
    is_in_minority: false,
    knows_age: false,
    generation: 0,
    first_on_disk: 0,
    holders: [NONE; MEMBERS + 1],
    verdicts: 0,
    restarted: 0,
    restarts: [NONE; MEMBERS],
};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct State {
    members: [Member; MEMBERS],
    origin: usize,
}

fn list(holders: &[usize]) -> [u8; MEMBERS + 1] {
    core::array::from_fn(|member| if holders.contains(&member) { 0 } else { NONE })
}

impl State {
    fn running(&self) -> impl Iterator<Item = usize> + use<> {
        let members = self.members;
        (0..MEMBERS).filter(move |member| members[*member].is_running)
    }

    fn is_live(&self, member: usize) -> bool {
        member != MISSING && self.members[member].is_running
    }

    fn has_copy(&self, member: usize) -> bool {
        self.members[member].holders[member] != NONE
    }

    fn may_own(&self, member: usize) -> bool {
        self.has_copy(member) && (member == self.origin || !self.is_live(self.origin))
    }

    fn holders(&self, member: usize) -> impl Iterator<Item = (usize, u8)> {
        self.members[member].holders.into_iter().enumerate().filter(|(_, generation)| *generation != NONE)
    }

    fn copy(&mut self, from: usize, to: usize) {
        let receiver = self.members[to].generation;
        let sent = &mut self.members[from].holders;
        sent[to] = sent[to].min(receiver);
        let sent = *sent;
        self.members[to].holders.iter_mut().zip(sent).for_each(|(known, sent)| *known = sent.min(*known));
    }

    fn crash(&mut self, member: usize) {
        self.members[member].is_running = false;
        self.running().for_each(|witness| self.members[witness].verdicts |= 1 << member);
    }

    fn start(&mut self, member: usize, has_disk: bool) {
        let old = self.members[member];
        for witness in self.running().filter(|_| old.is_running) {
            self.members[witness].restarted |= 1 << member;
            if self.may_own(witness) {
                let first = &mut self.members[witness].restarts[member];
                *first = old.generation.min(*first);
            }
        }
        let generation = old.generation + 1;
        let new = Member { is_running: true, generation, first_on_disk: generation, ..NEW };
        let Member { is_in_minority, first_on_disk, holders, .. } = if has_disk { old } else { new };
        self.members[member] = Member { is_in_minority, first_on_disk, holders, ..new };
    }

    /// Whether an owner that counts a majority may start the task. The parent model covers the other owners.
    fn may_start(&self, rules: Rules) -> bool {
        self.running().filter(|member| self.may_own(*member)).any(|owner| {
            let Member { is_in_minority, verdicts, restarted, restarts, .. } = self.members[owner];
            let is_accounted_for = |(holder, generation): (usize, u8)| {
                let is_excused = || match rules.restart {
                    Restart::Ignored => false,
                    Restart::Witnessed => restarts[holder] <= generation,
                    Restart::LikeVerdict => restarted & 1 << holder != 0,
                    Restart::Presumed => true,
                };
                verdicts & 1 << holder != 0
                    || self.is_live(holder) && (self.members[holder].first_on_disk <= generation || is_excused())
            };
            let approves = |holder: usize| {
                let is_young = self.members[holder].knows_age && self.holders(holder).all(|(it, _)| self.is_live(it));
                !self.members[holder].is_in_minority || rules.young_tasks && owner == self.origin && is_young
            };
            let mut asked = self.holders(owner).map(|(holder, _)| holder).filter(|holder| self.is_live(*holder));
            !is_in_minority && (self.holders(owner).all(is_accounted_for) || asked.all(approves))
        })
    }

    fn successors(&self, changes: &[Change]) -> Vec<Self> {
        let mut next = Vec::new();
        let mut step = |is_enabled: bool, change: &dyn Fn(&mut Self)| {
            let mut state = *self;
            change(&mut state);
            next.extend(is_enabled.then_some(state));
        };
        for member in 0..MEMBERS {
            let [with_disk, wiped] = match member {
                _ if member == self.origin => [Change::Origin, Change::WipedOrigin],
                0 | 1 => [Change::Founder; 2],
                _ => [Change::Replica; 2],
            }
            .map(|change| changes.contains(&change));
            step(with_disk, &|state| state.start(member, true));
            step(wiped, &|state| state.start(member, false));
            step((with_disk || wiped) && self.is_live(member), &|state| state.crash(member));
            for to in self.running().filter(|to| *to != member && self.is_live(member) && self.has_copy(member)) {
                step(true, &|state| state.copy(member, to));
            }
        }
        let forget_age = |state: &mut Self| state.members.iter_mut().for_each(|member| member.knows_age = false);
        step(changes.contains(&Change::OtherFailure), &forget_age);
        next
    }
}

/// Returns whether a few steps lead to a state that `is_bad`. A history ends at a state that `is_final`.
fn reaches(
    mut open: Vec<State>,
    changes: &[Change],
    is_final: impl Fn(&State) -> bool,
    is_bad: impl Fn(&State) -> bool,
) -> bool {
    let mut seen = BTreeSet::new();
    for _ in 0..crate::sized(4, 6) {
        open.retain(|state| !is_final(state));
        open = open.iter().flat_map(|state| state.successors(changes)).filter(|state| seen.insert(*state)).collect();
        if open.iter().any(|state| !is_final(state) && is_bad(state)) {
            return true;
        }
    }
    false
}

/// The states in which the missing members have a copy, and so start the task.
fn partitions() -> Vec<State> {
    let (full, outdated, moving) = (list(&[0, 1, MISSING]), list(&[0, 1]), list(&[0, 1, 2]));
    let founder = |holders| Member { is_running: true, is_in_minority: true, holders, ..NEW };
    // Member 2 may be a holder on the other side, which later starts on this side without its disk.
    let newcomer = Member { generation: 1, first_on_disk: 1, ..NEW };
    let lists = [(full, full), (full, outdated), (outdated, full), (moving, moving)];
    let states = lists.into_iter().flat_map(|(first, second)| {
        let origins = if first == moving { &[0, 2, MISSING][..] } else { &[0, MISSING] };
        origins.iter().map(move |it| State { members: [founder(first), founder(second), newcomer, NEW], origin: *it })
    });
    states.collect()
}

const ALL: [Change; 5] = [Change::Replica, Change::Origin, Change::WipedOrigin, Change::Founder, Change::OtherFailure];

/// Whether the rules start the task a second time in a history in which the strict ones do not.
///
/// A verdict accounts for all generations of a holder, so even the strict rules are unsafe once a holder has changed
/// sides and is then declared down. Such histories are excluded.
fn is_less_safe(rules: Rules) -> bool {
    let excuses_mover = |member: &Member| member.holders[2] == 0 && member.verdicts & 1 << 2 != 0;
    let is_final = |state: &State| state.may_start(STRICT) || state.members.iter().any(excuses_mover);
    reaches(partitions(), &ALL, is_final, |state| state.may_start(rules))
}

/// Whether a newcomer's task can be held although there is no partition, and all its holders are running.
fn is_stuck(rules: Rules, changes: &[Change]) -> bool {
    let newcomer = Member { is_running: true, holders: list(&[0, 2, 3]), ..NEW };
    let survivor = Member { is_in_minority: true, knows_age: true, ..newcomer };
    let is_quiet = |state: &State| state.holders(2).all(|(holder, _)| state.is_live(holder) && state.has_copy(holder));
    let is_bad = |state: &State| state.has_copy(2) && is_quiet(state) && !state.may_start(rules);
    reaches(vec![State { members: [survivor, NEW, newcomer, newcomer], origin: 2 }], changes, |_| false, is_bad)
}

#[test]
fn witnessed_restarts_and_young_tasks_cost_no_safety() {
    assert!(!is_less_safe(RULES));
}

#[test]
fn a_restart_is_weaker_evidence_than_a_verdict() {
    assert!(is_less_safe(Rules { restart: Restart::LikeVerdict, ..RULES }));
    assert!(is_less_safe(Rules { restart: Restart::Presumed, ..RULES }));
}

#[test]
fn a_task_starts_while_its_origin_keeps_running() {
    let changes = [Change::Replica, Change::Founder, Change::OtherFailure];
    assert!(!is_stuck(RULES, &changes));
    assert!(is_stuck(Rules { restart: Restart::Ignored, ..RULES }, &changes));
}

#[test]
fn a_task_starts_after_any_restarts_of_the_newcomers() {
    let changes = [Change::Replica, Change::Origin, Change::WipedOrigin];
    assert!(!is_stuck(RULES, &changes));
    assert!(is_stuck(Rules { young_tasks: false, ..RULES }, &changes[..2]));
    assert!(is_stuck(Rules { young_tasks: false, ..RULES }, &changes[2..]));
}

/// No running member can then distinguish this history from a partition.
#[test]
fn a_task_is_held_if_its_origin_restarts_and_nobody_knows_its_age() {
    assert!(is_stuck(RULES, &[Change::WipedOrigin, Change::Founder]));
    assert!(is_stuck(RULES, &[Change::WipedOrigin, Change::OtherFailure]));
}
