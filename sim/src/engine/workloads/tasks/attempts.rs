//! Tracks the attempts to run a task, and checks that each retry that it used up has a legitimate cause.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Identity, Instant};
use gossip_tasks::{Outcome, State};

use crate::engine::members::{Harm, Trouble, Troubles};

/// Time in which a change of a task reaches the other members that have it.
pub(super) const SPREAD: Duration = Duration::from_secs(3);
/// A task is lost after this many interrupted attempts, even if it has retries left.
const MAX_LOST_MACHINES: usize = 3;

/// A start of a task at one life of a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) node: usize,
    pub(super) worker: Identity,
    pub(super) start: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RunEnd {
    Done,
    Failed,
    /// The owner no longer needs the result.
    Stopped,
    /// The run has outlasted the drain of its member.
    Drained,
    Killed,
}

#[derive(Debug)]
struct Run {
    number: u64,
    /// Whether a partitioned stand-in owner started it while the submitting member was healthy.
    is_stray: bool,
    end: Option<RunEnd>,
}

/// A start, from the first step of its owner until its end is known. It need not get as far as a run.
#[derive(Debug)]
struct Attempt {
    /// `None` for the claim that comes before a start without retries.
    assignment: Option<Assignment>,
    from: Instant,
    until: Instant,
    /// By member: the first and the last time at which it was the owner of this attempt.
    owners: BTreeMap<usize, (Instant, Instant)>,
    run: Option<Run>,
}

impl Attempt {
    fn end(&self) -> Option<RunEnd> {
        self.run.as_ref()?.end
    }

    /// Describes the fault or the drain that has interrupted it.
    fn interruption(&self, troubles: &Troubles, retries: u8, now: Instant) -> Option<String> {
        // A graceful shutdown can lose a result only if the worker had no owner to report it to.
        let is_fault = |trouble: &&Trouble| trouble.harm != Harm::OwedTasks;
        let has_result = matches!(self.end(), Some(RunEnd::Done | RunEnd::Failed));
        if let Some(Assignment { node, start, .. }) = self.assignment {
            if self.end() == Some(RunEnd::Drained) && retries == 0 {
                return Some(format!("start {start} outlasts the drain of n{node}"));
            }
            // A worker may fail after it has asked for work, and before it gets any.
            let from = Instant::ZERO + self.from.since(Instant::ZERO).saturating_sub(SPREAD);
            let until = if self.run.is_some() && self.end().is_none() { now } else { self.until + SPREAD };
            if let Some(trouble) = troubles.of(node, from, until).find(|it| has_result || is_fault(it)) {
                return Some(format!("during start {start}, its worker {trouble}"));
            }
        }
        let mut owners = self.owners.iter();
        let trouble =
            owners.find_map(|(node, (from, until))| troubles.of(*node, *from, *until + SPREAD).find(is_fault))?;
        let step = self.assignment.map_or("the claim of its start".to_owned(), |it| format!("start {}", it.start));
        Some(format!("during {step}, its owner {trouble}"))
    }
}

#[derive(Debug, Default)]
pub(super) struct Attempts(Vec<Attempt>);

impl Attempts {
    fn begin(&mut self, now: Instant, assignment: Option<Assignment>) -> usize {
        self.0.push(Attempt { assignment, from: now, until: now, owners: BTreeMap::new(), run: None });
        self.0.len() - 1
    }

    fn latest(&self, assignment: Option<Assignment>) -> Option<usize> {
        self.0.iter().rposition(|attempt| attempt.assignment == assignment)
    }

    /// Whether a record shows a start that is known already.
    pub(super) fn has_start(&self, state: &State, start: u32) -> bool {
        let mut assignments = self.0.iter().filter_map(|attempt| attempt.assignment);
        assignments.any(|it| *state == State::Running(it.worker) && it.start == start)
    }

    /// Records that an owner has assigned a queued task. The number of an earlier start may be reused.
    pub(super) fn note_assignment(&mut self, now: Instant, owner: usize, assignment: Assignment) {
        let is_earlier = |it: &Attempt| it.end().is_some() || (it.run.is_none() && !it.owners.contains_key(&owner));
        if self.latest(Some(assignment)).is_some_and(|index| is_earlier(&self.0[index])) {
            self.begin(now, Some(assignment));
        }
    }

    /// Notes that an owner has a start under way. A member that takes one over because it is cut off is a bystander.
    pub(super) fn note_owner(&mut self, now: Instant, owner: usize, assignment: Option<Assignment>, is_cut_off: bool) {
        let index = self.latest(assignment).unwrap_or_else(|| self.begin(now, assignment));
        let attempt = &mut self.0[index];
        let is_inherited = assignment.is_some() && !attempt.owners.is_empty() && !attempt.owners.contains_key(&owner);
        if !(is_inherited && is_cut_off) {
            attempt.owners.entry(owner).or_insert((now, now)).1 = now;
            attempt.until = now;
        }
    }

    pub(super) fn note_run(&mut self, now: Instant, assignment: Assignment, number: u64, is_stray: bool) {
        let announced = self.latest(Some(assignment)).filter(|index| self.0[*index].run.is_none());
        let index = announced.unwrap_or_else(|| self.begin(now, Some(assignment)));
        self.0[index].run = Some(Run { number, is_stray, end: None });
    }

    pub(super) fn note_end(&mut self, now: Instant, number: u64, end: RunEnd) {
        for attempt in &mut self.0 {
            if let Some(run) = attempt.run.as_mut().filter(|run| run.number == number) {
                run.end = Some(end);
                attempt.until = now;
            }
        }
    }

    /// The member that was last seen as the owner of this start, unless its run has begun.
    pub(super) fn owner_of(&self, assignment: Assignment) -> Option<usize> {
        let index = self.latest(Some(assignment)).filter(|index| self.0[*index].run.is_none())?;
        let owners = &self.0[index].owners;
        owners.iter().max_by_key(|(_, (_, until))| *until).map(|(node, _)| *node)
    }

    /// Finds a cause for each attempt of a failed or lost task. The error describes the missing cause.
    pub(super) fn explain(
        &self,
        outcome: Outcome,
        retries: u8,
        troubles: &Troubles,
        now: Instant,
    ) -> Result<String, String> {
        let mut causes = Vec::new();
        let mut fitting_causes = 0;
        for attempt in self.0.iter().filter(|attempt| !attempt.run.as_ref().is_some_and(|run| run.is_stray)) {
            let failed = attempt.assignment.filter(|_| attempt.end() == Some(RunEnd::Failed));
            let failure = failed.map(|it| format!("start {} fails at n{}", it.start, it.node));
            let interruption = attempt.interruption(troubles, retries, now);
            let (fitting, other) =
                if outcome == Outcome::Failed { (failure, interruption) } else { (interruption, failure) };
            fitting_causes += usize::from(fitting.is_some());
            causes.extend(fitting.or(other));
        }

        let tries = usize::from(retries) + 1;
        let has_lost_too_many = outcome == Outcome::Lost && fitting_causes >= MAX_LOST_MACHINES;
        if has_lost_too_many || fitting_causes > 0 && causes.len() >= tries {
            Ok(causes.join("; "))
        } else if self.0.iter().all(|attempt| attempt.run.is_none()) && causes.is_empty() {
            Err("without a run, and no fault has touched a start".to_owned())
        } else if self.0.iter().any(|attempt| attempt.run.as_ref().is_some_and(|run| run.is_stray)) {
            Err("by the runs of a stand-in that was cut off".to_owned())
        } else if self.0.iter().any(|attempt| attempt.end() == Some(RunEnd::Drained)) {
            Err(format!("because drains have used up tries; other causes: {causes:?}"))
        } else {
            Err(format!("without a cause for each of its {tries} tries: {causes:?}"))
        }
    }
}

#[cfg(test)]
mod tests {
    use gossip_core::NodeId;

    use super::*;

    const OWNER: usize = 0;
    const WORKER: usize = 1;
    const BYSTANDER: usize = 2;

    fn at(second: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(second)
    }

    /// Runs that last from second 30 to 35. A bystander that is cut off takes itself for their owner.
    fn runs(ends: &[RunEnd], is_stray: bool) -> Attempts {
        let mut attempts = Attempts::default();
        for (start, end) in (1..).zip(ends) {
            let assignment = Assignment { node: WORKER, worker: Identity::new(NodeId::from_name("w"), 1), start };
            attempts.note_owner(at(30), OWNER, Some(assignment), false);
            attempts.note_run(at(30), assignment, start.into(), is_stray);
            attempts.note_owner(at(33), BYSTANDER, Some(assignment), true);
            attempts.note_end(at(35), start.into(), *end);
        }
        attempts
    }

    #[test]
    fn only_a_fault_of_the_owner_or_the_worker_during_a_start_explains_a_loss() {
        for (node, second, explains) in
            [(OWNER, 32, true), (WORKER, 32, true), (BYSTANDER, 32, false), (WORKER, 5, false), (OWNER, 50, false)]
        {
            let mut troubles = Troubles::default();
            troubles.add(node, Harm::CutOff, at(second), Duration::from_secs(5));
            let cause = runs(&[RunEnd::Done], false).explain(Outcome::Lost, 0, &troubles, at(60));
            assert_eq!(cause.is_ok(), explains, "n{node} at {second}: {cause:?}");
            assert!(runs(&[], false).explain(Outcome::Lost, 0, &troubles, at(60)).is_err());
        }
    }

    #[test]
    fn each_try_needs_a_cause_and_drains_and_stray_runs_are_none() {
        use RunEnd::{Drained, Failed};
        for (ends, is_stray, outcome, retries, explains) in [
            (&[Failed, Failed][..], false, Outcome::Failed, 1, true),
            (&[Failed, Failed], true, Outcome::Failed, 1, false),
            (&[Failed, Failed], false, Outcome::Lost, 1, false),
            (&[Drained, Failed], false, Outcome::Failed, 1, false),
            (&[Drained, Drained], false, Outcome::Lost, 1, false),
            (&[Drained], false, Outcome::Lost, 0, true),
        ] {
            let cause = runs(ends, is_stray).explain(outcome, retries, &Troubles::default(), at(60));
            assert_eq!(cause.is_ok(), explains, "{ends:?} as {outcome:?}: {cause:?}");
        }
    }
}
