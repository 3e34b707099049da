//! Reports of workers, on their way to the owner and there.

use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::news::News;
use crate::owner::evidence::Lesson;
use crate::retry::{self, Retry};
use crate::task::{Outcome, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Message, Report, What};

use super::starts::NotGiven;

/// A report that has passed this many members without finding its owner is dropped.
const MAX_HOPS: u8 = 20;
/// From this number of members on, a report waits before it goes on, because they disagree about its owner.
const PATIENT_HOPS: u8 = 3;

impl Tasks {
    /// Cancels a task, wherever it is. Nothing happens if it has ended.
    pub fn cancel<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) {
        let report = Report { id, start: 0, worker: self.me, hops: 0, what: What::Cancel };
        self.act(node, now, |tasks| tasks.deliver(report));
    }

    /// Handles a report of a task, or passes it on to the task's owner.
    pub(crate) fn deliver(&mut self, mut report: Report) {
        let is_owner = self.is_owner(report.id);
        // A restored task may have a result elsewhere, which its cancellation would replace.
        let is_early = report.what == What::Cancel && !self.unanswered(report.id).is_empty();
        if is_owner && !is_early && self.store.get(report.id).is_some() {
            return self.handle_report(report);
        }
        // An owner that does not know the task yet soon gets it from its keepers.
        if is_owner {
            report.hops = report.hops.max(PATIENT_HOPS);
        }
        let pause = Duration::from_secs(u64::from(report.hops >= PATIENT_HOPS));
        let is_lost = report.hops >= MAX_HOPS || !self.outbox.report(self.now + pause, report);
        self.counters.dropped += u64::from(is_lost);
    }

    fn handle_report(&mut self, report: Report) {
        let Report { id, start, worker, what, .. } = report;
        let Some(record) = self.store.get(id) else { return };
        let (is_current, starts) = (record.worker() == Some(worker) && record.starts == start, record.starts);
        let (outcome, skill, took) = (record.outcome(), record.task.skill.clone(), self.now.since(record.since));
        match what {
            What::Running(text) => match record.state {
                State::Waiting if self.cluster.lives(worker) => {
                    self.unline(id);
                    let now = self.now;
                    self.store.change(id, |record| {
                        (record.state, record.since) = (State::Running(worker), now);
                        record.starts = starts.max(start);
                    });
                    self.owner.checks.watch(now);
                    self.share_if_draining(id);
                }
                State::Running(running) if running == worker => {
                    if let Some(record) = self.store.local_mut(id) {
                        record.progress = Some(text).filter(|text| !text.is_empty());
                    }
                    if id.origin.id == self.me.id {
                        self.news.push_back(News::Progress(id));
                    }
                }
                // The result of a task that seems to be lost is welcome.
                State::Ended { outcome: Outcome::Lost, .. } => (),
                State::Ended { .. } => self.say(worker.id, &Message::Stop(id), Sent::Note),
                _ => (),
            },
            What::Done(result) => {
                if is_current {
                    self.learn(worker.id, Lesson::Done(took));
                }
                // A late result is as good as any, unless the task has another end.
                if outcome.is_none_or(|outcome| outcome == Outcome::Lost) {
                    self.finish(id, Outcome::Done, worker.id, result);
                } else {
                    self.counters.second_results += u64::from(outcome == Some(Outcome::Done));
                }
            }
            What::Failed(_) if !is_current => (),
            What::Failed(reason) => self.handle_failure(id, worker.id, &reason),
            What::Gone if is_current => self.lose(id, worker.id),
            What::Declined => {
                self.not_given(worker.id, id, start, NotGiven::Unseen);
                self.owner.queues.entry(skill).and_modify(|queue| queue.forget(worker.id));
            }
            What::Cancel if outcome.is_none() => self.finish(id, Outcome::Cancelled, worker.id, [][..].into()),
            What::Gone | What::Cancel => (),
        }
    }

    /// Handles a run that has failed. A worker that says what should follow is not to blame for it.
    fn handle_failure(&mut self, id: TaskId, worker: NodeId, report: &[u8]) {
        let (reason, wish) = retry::split(report).map_or((report, None), |(reason, wish)| (reason, Some(wish)));
        if wish.is_none() {
            self.learn(worker, Lesson::Failed);
            self.store.change(id, |record| record.avoid = Some(worker));
        }
        if wish == Some(Retry::Never) || !self.store.get(id).is_some_and(|record| record.has_tries()) {
            return self.finish(id, Outcome::Failed, worker, reason.into());
        }
        self.counters.again += 1;
        match wish {
            Some(Retry::After(pause)) => self.retry_after(id, pause),
            _ => self.retry(id),
        }
    }
}
