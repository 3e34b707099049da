//! Assigns each task that started twice, or never, to a limit that the manual documents.
//!
//! The predicates use the [`Truth`] of the history. A member's own count of its cluster only ever narrows them.

use std::time::Duration;

use gossip_core::Instant;
use gossip_tasks::{Record, TaskId};

use super::cluster::Cluster;
use super::truth::{Departure, Job, Machine, Memory, Side, Truth};

/// An upper bound of the time that members take to declare another one down.
const DETECTION_TIME: Duration = Duration::from_secs(10);
/// An upper bound of the time that a new process takes to meet its peers.
const JOIN_TIME: Duration = Duration::from_secs(5);

/// An exception in `docs/guarantees.md`, under "Tasks".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Limit {
    /// Twice: an operator removed the other side.
    ForceLeave,
    /// Twice: members that joined or changed sides enlarged the smaller side to half of the cluster.
    Enlarged,
    /// Twice: so did members that had been written off.
    WrittenOff,
    /// Twice: no running holder knew the cluster's size.
    UnknownSize,
    /// Twice: a holder had the task on the larger side, and failed or left on the smaller one.
    HolderChangedSides,
    /// Twice: no running member remembered the first start.
    StartForgotten,
    /// Waits: a holder is missing, and the owner has no majority.
    OwnerInMinority,
    /// Waits: the owner did not see a holder fail, and another holder is in a minority.
    UnwitnessedFailure,
    /// Waits: the same, but the missing holder runs again without its data.
    UnwitnessedRestart,
    /// Waits: the copies come from disks, and a member that may know better is down.
    Restored,
    /// Lost without a start: the owner or the worker failed after the start had been recorded.
    InterruptedStart,
}

/// Returns the limit that allows a task to start on `side`, even if it also starts elsewhere. `copies` lists the
/// running members on that side that have the task.
pub(super) fn excuse_start(truth: &Truth, job: &Job, now: Instant, side: Side, copies: &[usize]) -> Option<Limit> {
    let has_witness = job.witnesses.iter().any(|witness| truth.is_available(*witness));
    let forgotten = (!job.starts.is_empty() && !has_witness).then_some(Limit::StartForgotten);
    if truth.split_at.is_none() || side == winning_side(truth, job) {
        return forgotten;
    }

    let knows_size = |member: &usize| truth.machines[*member].known_sides.contains(&side.other());
    let has_crossed = |(member, copy_side): &(usize, Side)| {
        let departure = truth.machines[*member].departures.get(&side).filter(|_| *copy_side != side);
        // A failure counts only for an owner that does not know the cluster's size.
        departure.is_some_and(|it| *it == Departure::Left || !copies.iter().all(knows_size))
    };
    if truth.forced_sides.contains(&side) {
        Some(Limit::ForceLeave)
    } else if let Some(limit) = enlargement(truth, job, now, side) {
        Some(limit)
    } else if !copies.iter().any(knows_size) {
        Some(Limit::UnknownSize)
    } else if job.copies_on.iter().any(has_crossed) {
        Some(Limit::HolderChangedSides)
    } else {
        // The owner keeps the approvals that it has collected.
        job.enlarged.get(&side).copied()
    }
}

/// Returns the side that had the right to start a task when the partition began.
fn winning_side(truth: &Truth, job: &Job) -> Side {
    let size = |side| truth.machines.iter().filter(|machine| machine.first_side == Some(side)).count();
    if size(Side::Small) == size(Side::Large) { job.origin_side } else { Side::Large }
}

/// Returns the kind of members that have given a side a majority, or half of the cluster if it has the task's origin.
pub(super) fn enlargement(truth: &Truth, job: &Job, now: Instant, side: Side) -> Option<Limit> {
    let has_left = |machine: &Machine| !machine.is_running && machine.departures.get(&side) == Some(&Departure::Left);
    let is_present = |machine: &Machine| {
        !has_left(machine) && machine.seen_on.get(&side).is_some_and(|at| now <= *at + DETECTION_TIME)
    };
    let is_counted = |machine: &&Machine| is_present(machine) || machine.first_side.is_some() && !has_left(machine);
    let size = truth.machines.iter().filter(is_counted).count();
    let present: Vec<usize> = (0..truth.machines.len()).filter(|it| is_present(&truth.machines[*it])).collect();
    if 2 * present.len() + usize::from(present.contains(&job.origin)) <= size {
        return None;
    }

    let mut arrivals = present.into_iter().filter(|member| truth.machines[*member].first_side != Some(side)).peekable();
    arrivals.peek()?;
    let was_written_off = |member: usize| member < truth.founders && truth.machines[member].first_side.is_none();
    Some(if arrivals.any(was_written_off) { Limit::WrittenOff } else { Limit::Enlarged })
}

/// Returns the limit that explains why a task started more than once. All starts but one need an excuse.
pub(super) fn explain_repeat(job: &Job) -> Option<Limit> {
    let excuses: Vec<Limit> = job.starts.iter().flatten().copied().collect();
    excuses.first().copied().filter(|_| excuses.len() + 1 >= job.starts.len())
}

/// Returns the limit that explains why a task ended without a start. Where there are workers, each owner has one too.
pub(super) fn explain_loss(truth: &Truth, job: &Job) -> Option<Limit> {
    let was_interrupted = truth.worker_failed_at.is_some_and(|at| job.submitted_at <= at + DETECTION_TIME);
    was_interrupted.then_some(Limit::InterruptedStart)
}

impl Cluster {
    /// Returns the running members that have a task, and whether it has ended on each.
    pub(super) fn copies(&mut self, id: TaskId) -> Vec<(usize, bool)> {
        let running = self.world.running();
        let copy = |member| Some((member, self.with(member, |tasks, _, _| tasks.get(id).map(Record::has_ended))?));
        running.into_iter().filter_map(copy).collect()
    }

    /// Returns the tasks that are stored, but have neither started nor ended.
    pub(super) fn waiting_tasks(&mut self) -> Vec<TaskId> {
        let mut ids: Vec<TaskId> = self.jobs.keys().copied().filter(|id| self.jobs[id].starts.is_empty()).collect();
        ids.retain(|id| {
            let copies = self.copies(*id);
            !copies.is_empty() && copies.iter().all(|(_, has_ended)| !has_ended)
        });
        ids
    }

    /// Returns the limit that explains why a task waits although the faults have ended.
    pub(super) fn explain_wait(&mut self, id: TaskId) -> Option<Limit> {
        let running = self.world.running();
        let owner = self.keepers(running[0], id)[0];
        let is_origin = owner == self.jobs[&id].origin;
        if !self.with(owner, |tasks, _, _| tasks.is_held(id)) {
            return None;
        }
        let lacks_quorum = |member: &usize| {
            self.with(*member, |_, node, _| if is_origin { node.is_in_minority() } else { !node.has_majority() })
        };
        let mut outvoted: Vec<usize> = running.iter().copied().filter(lacks_quorum).collect();

        let (truth, job) = (&self.truth, &self.jobs[&id]);
        let is_counted = |member: &usize| !has_left_visibly(truth, *member);
        let size = (0..truth.machines.len()).filter(is_counted).count();
        outvoted.retain(|member| 2 * running.len() <= size && job.holders.contains(&truth.memory(*member)));
        let holders = job.holders.iter().copied().filter(|holder| is_counted(&holder.member));
        let missing: Vec<Memory> = holders.filter(|holder| !truth.is_available(*holder)).collect();
        if missing.is_empty() {
            return None;
        }
        if outvoted.contains(&owner) {
            return Some(Limit::OwnerInMinority);
        }

        let unwitnessed: Vec<&Memory> = missing.iter().filter(|it| !has_witnessed(truth, job, owner, **it)).collect();
        let is_withheld = outvoted.iter().any(|holder| !is_origin || !self.knows_tasks_are_new(*holder, owner));
        if is_withheld && unwitnessed.iter().any(|holder| !running.contains(&holder.member)) {
            return Some(Limit::UnwitnessedFailure);
        }
        if is_withheld && !unwitnessed.is_empty() {
            return Some(Limit::UnwitnessedRestart);
        }
        (running.len() < size && is_restored(truth, job)).then_some(Limit::Restored)
    }

    /// Whether `holder` has seen every failure, and all waiting tasks of `origin` were submitted after the last one.
    fn knows_tasks_are_new(&self, holder: usize, origin: usize) -> bool {
        let machines = &self.truth.machines;
        let failed = machines.iter().filter(|it| !it.is_running).filter_map(|machine| machine.exits.last());
        let detected_at = failed.map(|exit| exit.at + DETECTION_TIME);
        let known_since = detected_at.fold(machines[holder].started_at + JOIN_TIME, Instant::max);
        let mut waiting = self.jobs.values().filter(|job| job.origin == origin && job.starts.is_empty());
        waiting.all(|job| {
            let has_live_holders = job.holders.iter().all(|it| machines[it.member].is_running);
            job.submitted_at > known_since && has_live_holders
        })
    }
}

/// Whether a member has left gracefully, and all others know that.
fn has_left_visibly(truth: &Truth, member: usize) -> bool {
    let machine = &truth.machines[member];
    let has_left = machine.exits.last().is_some_and(|exit| exit.departure == Some(Departure::Left));
    has_left && !machine.is_running && !truth.was_split
}

/// Whether the owner saw a holder lose its copy, and has not been in a minority since.
fn has_witnessed(truth: &Truth, job: &Job, owner: usize, holder: Memory) -> bool {
    let machine = &truth.machines[holder.member];
    let exit = if machine.has_disk { machine.exits.last() } else { machine.exits.get(holder.epoch) };
    let exit = exit.expect("a missing holder has exited");
    let witness = &truth.machines[owner];
    let was_present = witness.started_at + JOIN_TIME <= exit.at && !truth.was_split;
    // A quick restart counts only for the member that owns the task at the time.
    let was_owner = owner == job.origin && witness.started_at <= job.submitted_at;
    was_present && witness.in_minority_at.is_none_or(|at| at < exit.at) && (exit.departure.is_some() || was_owner)
}

/// Whether a task has been read from a disk, and no running holder has had it since before that.
fn is_restored(truth: &Truth, job: &Job) -> bool {
    let machine = |holder: &Memory| &truth.machines[holder.member];
    let has_restarted = |holder: &&Memory| {
        machine(holder).has_disk && !machine(holder).exits.is_empty() && machine(holder).started_at > job.submitted_at
    };
    let restored_at = job.holders.iter().filter(has_restarted).map(|holder| machine(holder).started_at).max();
    let Some(restored_at) = restored_at else { return false };

    // A member that got its copy from the restored one cannot confirm it.
    let can_confirm = |(holder, since): (&Memory, &Instant)| {
        let has_stayed_up = truth.is_available(*holder) && machine(holder).started_at <= *since;
        has_stayed_up && *since <= restored_at
    };
    !job.first_copy_at.iter().any(can_confirm)
}
