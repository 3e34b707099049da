//! Simulates task execution. Checks that no task starts before its delay has elapsed, or after an outcome that its
//! owner could have known about.

use std::time::Duration;

use gossip_core::{Instant, Status};
use gossip_tasks::{Outcome, TaskId};

use super::attempts::{Assignment, RunEnd, SPREAD};
use super::job::{Job, outcome_of};
use super::records::owner_at;
use super::{Alarm, Check, Cx, Jobs, Reached, state};
use crate::engine::members::{Phase, Trouble};
use crate::scenario::spec::Kind;

/// Time for which a member that has met no other one distrusts its disk, before `horizons` divides it.
const DISTRUST: Duration = Duration::from_secs(600);
/// The ratio of real time to the time measured by the fastest clock.
const FAST_CLOCK: f64 = 0.99;
/// The error of an age that has been rounded for packets and disks.
const ROUNDING: Duration = Duration::from_millis(100);

impl Jobs {
    pub(super) fn begin_run(&mut self, cx: &mut Cx<'_>, node: usize, id: TaskId, start: u32) -> Check {
        let Some((job, worker)) = self.jobs.get_mut(&id).zip(cx.hosts[node].identity()) else { return Ok(()) };
        let now = cx.stage.now;
        let run = cx.serial();
        let time = cx.work_time(job.settings.lasts);
        job.runs.push(run);
        self.runs.insert(run, (node, id));
        cx.after(time, node, Alarm::Workload(Kind::Task, run));

        let assignment = Assignment { node, worker, start };
        let owner = job.attempts.owner_of(assignment).or_else(|| owner_at(cx, node, id)).unwrap_or(node);
        // A handoff target that has not seen the origin since it left cannot know that it is back.
        let origin = cx.facts.ids[job.origin];
        let origin_status = cx.with(owner, |_, core, _| core.members().get(origin).map(|it| it.status)).flatten();
        let is_heir = origin_status == Some(Status::Left);
        let is_stray = !is_heir && cx.facts.troubles.is_cut_off(owner, now) && is_available(cx, job.origin);
        job.attempts.note_run(now, assignment, run, is_stray);
        job.attempts.note_owner(now, owner, Some(assignment), false);
        job.history.note(now, node, &format!("RUNS start {start} for n{owner}"));
        cx.facts.count_if(is_stray, Reached::StrayRun);
        cx.facts.count_if(!job.settings.delay.is_zero(), Reached::DelayedStart);

        if job.is_early(cx, job.settings.delay) {
            return Err("starts before its delay is over".to_owned());
        }
        let distrust = DISTRUST / cx.spec.member.as_ref().map_or(1, |member| member.horizons.get());
        let is_alone = self.alone_since.get(&owner).is_some_and(|since| now < *since + distrust.mul_f64(FAST_CLOCK));
        job.check_known_ends(cx, id, [owner, node], is_alone && owner != job.origin)?;
        job.check_start(cx, id)
    }

    /// Reports the result of a run to its member.
    pub(super) fn finish_run(&mut self, cx: &mut Cx<'_>, run: u64) {
        let Some((node, id)) = self.runs.remove(&run) else { return };
        let Some(job) = self.jobs.get_mut(&id) else { return };
        job.is_over = true;
        let output = job.result_of(run);
        let lacks_network = job.settings.needs_network && !has_network(cx, node);
        let has_failed = cx.facts.random.chance(job.settings.fails) || lacks_network;
        job.note_run_end(cx.stage.now, node, run, if has_failed { RunEnd::Failed } else { RunEnd::Done });
        cx.facts.count_if(lacks_network, Reached::RunWithoutNetwork);
        let result = if has_failed { Err(&b"failed"[..]) } else { Ok(&output[..]) };
        cx.with(node, |services, core, now| services.tasks().end(core, now, id, result));
    }

    /// Finds the runs that drains have aborted. Their records may show that before the member's output does.
    pub(super) fn find_drained_runs(&mut self, cx: &mut Cx<'_>) {
        for node in 0..cx.hosts.len() {
            let is_stopping = cx.facts.presence[node].phase == Phase::Stopping;
            if is_stopping && cx.with(node, |services, _, _| services.tasks().seats().count()) == Some(0) {
                self.abort_runs(cx, node, None, RunEnd::Drained);
            }
        }
    }

    /// Ends the runs of one task at a member, or of all tasks.
    pub(super) fn abort_runs(&mut self, cx: &mut Cx<'_>, node: usize, only: Option<TaskId>, end: RunEnd) {
        self.runs.retain(|run, (worker, id)| {
            let is_aborted = *worker == node && only.is_none_or(|only| only == *id);
            if let Some(job) = self.jobs.get_mut(id).filter(|_| is_aborted) {
                job.note_run_end(cx.stage.now, node, *run, end);
                cx.facts.count_if(end == RunEnd::Drained, Reached::DrainedRun);
            }
            !is_aborted
        });
    }
}

/// Whether the jobs of a member reach their services. Those stay with the healthy part, even if it is a minority.
fn has_network(cx: &Cx<'_>, node: usize) -> bool {
    let is_cut_off_at = |time| cx.facts.troubles.is_cut_off(node, time);
    !is_cut_off_at(cx.stage.now) || (cx.facts.is_healthy(node) && is_cut_off_at(Instant::ZERO + cx.spec.duration))
}

/// Whether a member has been ready and without a fault for a while.
fn is_available(cx: &Cx<'_>, node: usize) -> bool {
    let now = cx.stage.now;
    let was_here = cx.facts.away.get(&node).is_none_or(|at| *at + SPREAD < now);
    was_here && cx.hosts[node].is_live() && cx.facts.troubles.is_well(node, now, now)
}

impl Job {
    fn note_run_end(&mut self, now: Instant, node: usize, run: u64, end: RunEnd) {
        self.attempts.note_end(now, run, end);
        self.history.note(now, node, &format!("ENDS its run: {end:?}"));
    }

    /// Fails if a task starts although its owner and worker could have learned that it was cancelled. A stand-in owner
    /// with only a copy from disk must not start a cancelled or completed task, because it could have waited for a
    /// member that knows.
    fn check_known_ends(&self, cx: &mut Cx<'_>, id: TaskId, starters: [usize; 2], has_only_disk: bool) -> Check {
        let now = cx.stage.now;
        let lately = Instant::ZERO + now.since(Instant::ZERO).saturating_sub(SPREAD);
        let can_ask = starters.iter().all(|node| cx.facts.troubles.is_well(*node, lately, now));
        for (witness, view) in self.views.iter().filter(|(_, view)| view.since < lately) {
            // An owner cannot call back a task that is on its way to a lagging worker.
            let [owner, worker] = starters;
            let is_in_reach = *witness == worker || can_ask && (*witness == owner || is_available(cx, *witness));
            let record = state(cx, *witness, id);
            match outcome_of(&view.state) {
                Some(outcome @ (Outcome::Cancelled | Outcome::Done)) if has_only_disk => {
                    return Err(format!("starts from a stale copy on disk, although it was {outcome:?} at n{witness}"));
                }
                Some(Outcome::Cancelled) if is_in_reach && record.is_some_and(|(state, _)| state == view.state) => {
                    return Err(format!("starts, although it is cancelled at n{witness}"));
                }
                _ => {}
            }
        }
        Ok(())
    }

    pub(super) fn check_expiry(&self, cx: &Cx<'_>) -> Check {
        let is_early = self.settings.expires.is_some_and(|time| self.is_early(cx, self.settings.delay + time));
        if is_early { Err("expires too early".to_owned()) } else { Ok(()) }
    }

    /// Whether the task is younger than `age`, and its keepers can know that.
    fn is_early(&self, cx: &Cx<'_>, age: Duration) -> bool {
        let now = cx.stage.now;
        let had_outage = |node: usize| cx.facts.troubles.of(node, self.at, now).any(Trouble::is_outage);
        let has_stayed_up = |node: usize| self.lives[node].is_some_and(|life| cx.runs(node, life)) && !had_outage(node);
        let has_witness = self.first_keepers.iter().any(|node| has_stayed_up(*node));
        let mut misled = self.views.keys().filter(|node| cx.facts.wrong_dates.contains(node));
        now + ROUNDING < self.at + age.mul_f64(FAST_CLOCK) && misled.all(|node| has_witness && !had_outage(*node))
    }
}
