//! Routes workers' reports of progress and results to the task's owner, and handles them there.
//!
//! See [`crate::task`] for owners, keepers, runs, reports and outcomes.
//!
//! A cancellation is also sent as a report. Members can briefly disagree about who the owner is, so a member forwards
//! any report about a task that it does not own. Each forwarding is one *hop*.
//!
//! A run is *current* if the owner's record of the task has the run's worker and start number. Any other run is
//! *outdated*.

use alloc::string::String;
use alloc::sync::Arc;
use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::news::News;
use crate::owner::evidence::RunOutcome;
use crate::retry::{self, Retry};
use crate::task::{Adoption, Outcome, Record, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Message, Report, ReportKind};

use super::starts::AssignFailure;

/// A report that has been forwarded this many times without reaching its owner is dropped.
const MAX_REPORT_HOPS: u8 = 20;
/// After this many hops, each further hop is delayed, so that the members have time to agree on the owner.
const HOPS_BEFORE_DELAY: u8 = 3;
/// How long a report waits before each hop, once it has made [`HOPS_BEFORE_DELAY`] hops.
const FORWARD_DELAY: Duration = Duration::from_secs(1);

impl Tasks {
    /// Cancels a task, whichever member owns or runs it. Nothing happens if it has ended.
    pub fn cancel<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) {
        let report = Report { id, start: 0, worker: self.me, hops: 0, kind: ReportKind::Cancel };
        self.run_command(node, now, |tasks| tasks.route_report(report));
    }

    /// Handles a report if this member owns its task. Otherwise queues the report for the owner. The report is dropped
    /// if it has made [`MAX_REPORT_HOPS`] hops, or if the queue refuses it.
    pub(crate) fn route_report(&mut self, mut report: Report) {
        let is_owner = self.is_owner(report.id);

        // A task that was restored from disk may have finished at another member meanwhile. A cancellation could
        // replace that result, so it waits until the replicas have said what they know of the task.
        let awaits_replicas = report.kind == ReportKind::Cancel && !self.keepers_yet_to_respond(report.id).is_empty();
        if is_owner && !awaits_replicas && self.store.get(report.id).is_some() {
            self.handle_report(report);
            return;
        }

        // This member is the owner, but lacks the task's record or still waits for the replicas. Raising the hop count
        // makes the report wait for `FORWARD_DELAY` before it is routed again.
        if is_owner {
            report.hops = report.hops.max(HOPS_BEFORE_DELAY);
        }

        let delay = if report.hops >= HOPS_BEFORE_DELAY { FORWARD_DELAY } else { Duration::ZERO };
        let is_queued = report.hops < MAX_REPORT_HOPS && self.outbox.queue_report(self.now + delay, report);
        if !is_queued {
            self.counters.dropped += 1;
        }
    }

    /// Applies a report to a task that this member owns.
    fn handle_report(&mut self, report: Report) {
        let Report { id, start, worker, kind, .. } = report;
        let Some(record) = self.store.get(id) else { return };
        let is_current_run = (record.worker() == Some(worker) || may_adopt(record, worker)) && record.starts == start;

        match kind {
            ReportKind::Running(progress) => self.handle_running_report(id, start, worker, progress),
            ReportKind::Done(result) => {
                if is_current_run {
                    let run_time = self.now.since(record.since);
                    self.record_run_outcome(id, worker.id, RunOutcome::Done(run_time));
                }
                self.handle_result(id, worker.id, result);
            }
            ReportKind::Failed(reason) if is_current_run => self.handle_failure(id, worker.id, &reason),
            // A restarted member does not know the runs whose processes have yet to reconnect.
            ReportKind::Gone if is_current_run && !may_adopt(record, worker) => self.handle_crash(id, worker.id),
            ReportKind::Declined => {
                let skill = record.task.skill.clone();
                self.on_give_failed(worker.id, id, start, AssignFailure::NotStarted);
                self.owner.forget_offer(worker.id, &skill);
            }
            ReportKind::Cancel if !record.has_ended() => {
                self.end_task(id, Outcome::Cancelled, worker.id, [][..].into());
            }
            // The report is about an outdated run, or cancels a task that has already ended.
            ReportKind::Failed(_) | ReportKind::Gone | ReportKind::Cancel => {}
        }
    }

    /// Handles a worker's report that it is running a task.
    fn handle_running_report(&mut self, id: TaskId, start: u32, worker: Identity, progress: String) {
        let Some(record) = self.store.get(id) else { return };
        let lacks_live_worker = record.worker().is_none_or(|assigned| !self.cluster.is_live_generation(assigned));
        let is_live = self.cluster.is_live_generation(worker);
        let is_adoptable = record.adoption != Adoption::Impossible || self.cluster.adopts(worker.id);
        match record.state {
            // This member did not know of the run, for example because it has just become the owner. Record the run, so
            // that the task does not start a second time.
            State::Waiting | State::Running(_) if lacks_live_worker && is_live || may_adopt(record, worker) => {
                self.owner.held.remove(&id);
                self.dequeue(id);
                let now = self.now;
                self.store.change(id, |record| {
                    record.state = State::Running(worker);
                    record.since = now;
                    record.starts = record.starts.max(start);
                    record.adoption = if is_adoptable { Adoption::Possible } else { Adoption::Impossible };
                });
                if is_adoptable {
                    self.replicate_start_later(id);
                }
                // The report may have overtaken the membership update about the worker's restart.
                if !is_live {
                    self.handle_orphaned_run(id, worker);
                }
                self.owner.checks.schedule_regular(now);
                self.replicate_if_draining(id);
            }
            State::Running(assigned_worker) if assigned_worker == worker => {
                if let Some(record) = self.store.get_mut_unindexed(id) {
                    record.progress = Some(progress).filter(|text| !text.is_empty());
                }
                if id.origin.id == self.me.id {
                    self.news.push_back(News::Progress(id));
                }
            }
            // The task was declared lost, but it still runs. Let it finish: its result will replace that outcome.
            State::Ended { outcome: Outcome::Lost, .. } => {}
            State::Ended { .. } if worker == self.me => self.stop_run(id),
            State::Ended { .. } => self.queue_message(worker.id, &Message::Stop(id), Sent::FireAndForget),
            State::Waiting | State::Running(_) => {}
        }
    }

    /// Ends a task with the result of a run, even an outdated run. The result is dropped if the task is done or
    /// cancelled.
    fn handle_result(&mut self, id: TaskId, worker: NodeId, result: Arc<[u8]>) {
        let Some(record) = self.store.get(id) else { return };
        match record.outcome() {
            None | Some(Outcome::Lost | Outcome::Failed | Outcome::Expired) => {
                self.end_task(id, Outcome::Done, worker, result);
            }
            Some(Outcome::Done) => self.counters.second_results += 1,
            Some(Outcome::Cancelled) => {}
        }
    }

    /// Retries a task whose current run has failed, or ends it as failed.
    ///
    /// `text` is the reason for the failure. Its last line may be a retry instruction, by which the worker says whether
    /// and when the task should run again.
    fn handle_failure(&mut self, id: TaskId, worker: NodeId, text: &[u8]) {
        let (reason, instruction) = match retry::split(text) {
            Some((reason, instruction)) => (reason, Some(instruction)),
            None => (text, None),
        };

        if self.store.get(id).is_some_and(|record| !self.owner.authority.counts_failure(self.ownership(id), record)) {
            self.store.change(id, |record| record.last_failed_worker = Some(worker));
            return self.handle_failure_in_doubt(id, instruction);
        }

        // A failure with a retry instruction is deliberate, so it does not lower the owner's trust in the worker.
        if instruction.is_none() {
            self.record_run_outcome(id, worker, RunOutcome::Failed);
            self.store.change(id, |record| record.last_failed_worker = Some(worker));
        }

        let has_attempts_left = self.store.get(id).is_some_and(|record| record.has_attempts_left());
        if instruction == Some(Retry::Never) || !has_attempts_left {
            self.end_task(id, Outcome::Failed, worker, reason.into());
            return;
        }

        self.counters.again += 1;
        match instruction {
            Some(Retry::After(delay)) => self.retry_after(id, delay),
            _ => self.retry(id),
        }
    }
}

/// Whether `worker` is a later generation of the task's worker, and the run may have outlived the restart.
fn may_adopt(record: &Record, worker: Identity) -> bool {
    let is_earlier = |assigned: Identity| assigned.id == worker.id && assigned.generation < worker.generation;
    record.adoption != Adoption::Impossible && record.worker().is_some_and(is_earlier)
}
