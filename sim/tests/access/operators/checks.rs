//! Checks the invariants of a history, and counts the anomalies on both sides: something of an expelled machine gets
//! in, or an admitted member or its work is shut out.

use std::collections::BTreeMap;

use gossip_core::KeyPair;
use gossip_core::access::Admin;
use gossip_core::kv::Scope;
use gossip_member::Kind;
use gossip_tasks::{Outcome, State, Task, TaskId};

use super::machines::Key;
use super::{FOREIGNER, GUEST, MEMBERS, Run, S, TRUSTED};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Anomaly {
    ExpelledTaskOpen,
    ExpelledMachineJoined,
    ClustersMixed,
    AdmittedTaskCancelled,
    StartBlocked,
    MemberUnwarned,
    MemberRefused,
}

impl Anomaly {
    /// All anomalies, with their names in the manual.
    pub(super) const ALL: [(Self, &str); 7] = [
        (Self::ExpelledTaskOpen, "access.expelled_tasks_open"),
        (Self::ExpelledMachineJoined, "access.expelled_machines_joined"),
        (Self::ClustersMixed, "access.clusters_mixed"),
        (Self::AdmittedTaskCancelled, "access.admitted_tasks_cancelled"),
        (Self::StartBlocked, "access.starts_blocked"),
        (Self::MemberUnwarned, "access.members_unwarned"),
        (Self::MemberRefused, "access.members_refused"),
    ];
}

/// The anomalies of one history.
pub(super) struct Findings {
    seed: u64,
    counts: BTreeMap<Anomaly, u64>,
    violations: Vec<String>,
}

impl Findings {
    pub(super) fn new(seed: u64) -> Self {
        Self { seed, counts: BTreeMap::new(), violations: Vec::new() }
    }

    pub(super) fn count(&self, anomaly: Anomaly) -> u64 {
        self.counts.get(&anomaly).copied().unwrap_or(0)
    }

    pub(super) fn violations(&self) -> impl Iterator<Item = &str> {
        self.violations.iter().map(String::as_str)
    }

    /// Counts an anomaly that the manual allows.
    pub(super) fn excuse(&mut self, anomaly: Anomaly) {
        *self.counts.entry(anomaly).or_default() += 1;
    }

    fn record(&mut self, anomaly: Anomaly, member: usize, is_excused: bool) {
        self.excuse(anomaly);
        if !is_excused {
            self.violations.push(format!("seed {}: {anomaly:?}, member {member}", self.seed));
        }
    }
}

/// What must become of a task. No member has a worker, so a task stays open unless it is cancelled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    Open,
    Cancelled,
    /// The task predates its machine's readmission, or it has already been counted.
    Either,
}

pub(super) struct Submitted {
    id: TaskId,
    machine: usize,
    fate: Fate,
    /// Whether a member that held the task has crashed between learning of the expulsion and cancelling the task.
    was_interrupted: bool,
}

impl Run {
    pub(super) fn submit(&mut self, machine: usize) {
        if !self.machines.world.is_running(machine) {
            return;
        }
        let task = Task::new("nobody".parse().unwrap(), b"");
        let id =
            self.machines.world.with_member(machine, |services, node, now| services.tasks().submit(node, now, task));
        let fate = if self.expelled.contains_key(&machine) {
            Fate::Cancelled
        } else if self.is_current(machine) || TRUSTED.contains(&machine) {
            Fate::Open
        } else {
            Fate::Either
        };
        println!("{:?}: submit {id:?} at {machine}", self.machines.world.now());
        self.tasks.push(Submitted { id: id.unwrap(), machine, fate, was_interrupted: false });
    }

    pub(super) fn reassess_tasks(&mut self, machine: usize, fate: Fate) {
        self.tasks.iter_mut().filter(|task| task.machine == machine).for_each(|task| task.fate = fate);
    }

    fn task_state(&mut self, member: usize, id: TaskId) -> Option<State> {
        let world = &mut self.machines.world;
        world
            .is_running(member)
            .then(|| world.with_member(member, |services, _, _| Some(services.tasks().get(id)?.state.clone())))?
    }

    fn holds_open(&mut self, member: usize, id: TaskId) -> bool {
        matches!(self.task_state(member, id), Some(State::Waiting | State::Running(_)))
    }

    pub(super) fn holders_of_last_task(&mut self) -> Vec<usize> {
        let id = self.tasks.last().map(|task| task.id);
        MEMBERS.filter(|member| id.is_some_and(|id| self.holds_open(*member, id))).collect()
    }

    /// Call this before a member crashes or its disk is copied.
    ///
    /// A list does not say which generation an earlier change has expelled, because released members would cancel the
    /// new tasks of a readmitted machine. So a member can identify the old tasks only at the moment when it learns of
    /// the expulsion, and its disk has no record of a cancellation that it has not completed.
    pub(super) fn excuse_interrupted_cancellations(&mut self, member: usize) {
        let Some(key) = self.machines.key(member) else { return };
        for index in 0..self.tasks.len() {
            let Submitted { id, machine, .. } = self.tasks[index];
            let is_informed = self.expelled.get(&machine).is_some_and(|it| self.revocations[&key].contains(it));
            self.tasks[index].was_interrupted |= is_informed && self.holds_open(member, id);
        }
    }

    pub(super) fn check_cancelled_tasks(&mut self) {
        for index in 0..self.tasks.len() {
            let Submitted { id, machine, fate, .. } = self.tasks[index];
            let is_cancelled = |state| matches!(state, Some(State::Ended { outcome: Outcome::Cancelled, .. }));
            if fate == Fate::Open && MEMBERS.into_iter().any(|member| is_cancelled(self.task_state(member, id))) {
                self.findings.record(Anomaly::AdmittedTaskCancelled, machine, false);
                self.tasks[index].fate = Fate::Either;
            }
        }
    }

    /// Returns the indexes of the expelled machines' tasks that are open at an admitted member.
    fn open_tasks_of_expelled(&mut self) -> Vec<usize> {
        let admitted = self.admitted();
        let all = 0..self.tasks.len();
        let is_open = |index: &usize| {
            let Submitted { id, fate, .. } = self.tasks[*index];
            fate == Fate::Cancelled && admitted.iter().any(|member| self.holds_open(*member, id))
        };
        all.filter(is_open).collect()
    }

    /// Call this after the faults have ended.
    pub(super) fn check_open_tasks(&mut self) {
        for _ in 0..20 {
            self.pass(3 * S);
            if self.open_tasks_of_expelled().is_empty() {
                break;
            }
        }
        for index in self.open_tasks_of_expelled() {
            let Submitted { id, machine, was_interrupted, .. } = self.tasks[index];
            for member in self.admitted() {
                let invites = self.machines.with(member, |node, _| node.access_view().unwrap().invites()).unwrap();
                let used = Vec::from_iter(invites.iter().filter(|(_, it)| it.members.contains(&id.origin.id)));
                println!("{id} at {member}: {:?}, admitted by {used:?}", self.task_state(member, id));
            }
            self.findings.record(Anomaly::ExpelledTaskOpen, machine, was_interrupted);
        }
        self.check_cancelled_tasks();
    }

    /// Checks that each member is admitted by its own list or has a warning, which the operator then follows.
    pub(super) fn check_warnings(&mut self) {
        for member in MEMBERS {
            if self.expelled.contains_key(&member) || !self.is_current(member) {
                continue;
            }
            let (is_admitted, is_warned) = self.machines.world.with_member(member, |services, node, now| {
                let invites = node.access_view().unwrap().invites();
                let problems = services.problems(node, now);
                (
                    invites.values().any(|invite| invite.members.contains(&node.identity().id)),
                    problems.iter().any(|it| it.kind == Kind::Invite || it.kind == Kind::Access && it.is_failure),
                )
            });
            if !is_admitted && is_warned {
                self.renew_invite(member);
            } else if !is_admitted {
                self.findings.record(Anomaly::MemberUnwarned, member, false);
            }
        }
    }

    /// Starts a member without a disk, and checks whom it joins.
    ///
    /// After a restore, nothing tells that member which of two concurrent lists is the lost one. It therefore has no
    /// reason to avoid a list that revokes something which the other does not, or the only list that admits it.
    /// Refusing to choose would let an expelled machine block every start.
    pub(super) fn check_start(&mut self, member: usize) {
        let mut contacts = self.machines.all[member].contacts.clone();
        contacts.retain(|contact| self.machines.reaches(member, *contact));
        let (expelled, others): (Vec<_>, Vec<_>) = contacts.into_iter().partition(|it| self.expelled.contains_key(it));
        let is_informed = others.into_iter().any(|contact| self.is_current(contact));
        let exposed: Vec<Key> = expelled.into_iter().filter_map(|contact| self.machines.key(contact)).collect();
        let is_incomparable = |key: &Key| !self.revocations[key].is_subset(&self.revocations[&self.latest_key]);
        let has_incomparable_list = exposed.iter().any(is_incomparable);
        let has_lost_list = exposed.iter().any(|key| self.lost_keys.contains(key));

        self.machines.start(member);
        let mut joined_with = Vec::new();
        for tenths in 0..150 {
            // A contact that is still starting itself ignores the first join requests.
            if tenths >= 30 && (!is_informed || member == GUEST || !joined_with.is_empty()) {
                break;
            }
            self.pass(S / 10);
            if self.machines.with(member, |node, _| node.members().live() > 1) == Some(true) {
                joined_with.extend(self.machines.key(member));
            }
        }

        if is_informed && joined_with.iter().any(|key| exposed.contains(key)) {
            let is_excused = has_incomparable_list || member == GUEST && has_lost_list;
            self.findings.record(Anomaly::ExpelledMachineJoined, member, is_excused);
        } else if is_informed && joined_with.is_empty() && member != GUEST {
            println!("blocked: {:?}", Vec::from_iter(MEMBERS.map(|member| self.machines.status(member))));
            self.findings.record(Anomaly::StartBlocked, member, has_incomparable_list);
        }
    }

    /// Gives a member the invite of another cluster, by a reload or a restart.
    ///
    /// A member without a disk accepts it at a restart, but has no data by then.
    pub(super) fn check_foreign_invite(&mut self) {
        let has_label = !self.machines.all[0].label.is_empty();
        let admin = Admin::new(KeyPair::new(&[3; 32]), if has_label { "staging" } else { "" });
        let invite = admin.found(&self.machines.random(), &[4; 32], self.machines.unix_ms());
        self.machines.add(invite.clone(), true, &[]);
        self.machines.start(FOREIGNER);

        let member = self.below(TRUSTED.end);
        self.machines.with(member, |node, now| node.kv_mut(now).set(Scope::Shared, b"secret", b"").map(drop).unwrap());
        self.machines.advance(S);
        _ = self.machines.try_reload(member, &invite);
        if self.below(2) == 0 {
            self.machines.all[member].contacts = vec![FOREIGNER];
            _ = self.machines.try_start(member);
        } else {
            let contacts = vec![FOREIGNER.to_string()];
            self.machines.world.with_member(member, |services, _, now| services.set_contacts(now, contacts));
        }
        self.machines.advance(5 * S);

        if self.machines.with(FOREIGNER, |node, _| node.kv().get(Scope::Shared, b"secret").is_some()) == Some(true) {
            self.findings.record(Anomaly::ClustersMixed, member, false);
        }
    }
}
