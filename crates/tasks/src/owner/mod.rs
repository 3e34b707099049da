//! The owner's side: it decides who runs the tasks, and how they end.

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::evidence::Lesson;
use crate::memory::LARGE;
use crate::news::News;
use crate::outbox::Sent;
use crate::task::{Outcome, Permit, Record, Skill, State, Task, TaskId};
use crate::tasks::Tasks;
use crate::wire::{GIVE_HEADER, Given, Message, Report, What, given_len};

/// A report that has passed this many members without finding its owner is dropped.
const MAX_HOPS: u8 = 20;
/// From this number of members on, a report waits before it goes on, because they disagree about its owner.
const PATIENT_HOPS: u8 = 3;

/// Why a task did not arrive at a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotGiven {
    /// The worker has not seen it.
    Unseen,
    /// The worker may have started it.
    Unknown,
}

impl Tasks {
    /// Puts a task into its queue.
    pub(crate) fn wait(&mut self, id: TaskId) {
        if self.begin_waiting(id) {
            self.enqueue(id);
        }
    }

    /// Notes that a task waits. Returns false if it may not be queued, because it is held or has expired.
    pub(crate) fn begin_waiting(&mut self, id: TaskId) -> bool {
        let now = self.now;
        let changed = self.store.change(id, |record| {
            record.state = State::Waiting;
            record.since = now;
            record.permit = if record.permit == Permit::Asked { Permit::Missing } else { record.permit };
            record.progress = None;
            record.is_unstarted = record.is_lost_in_doubt();
            record.expiry.is_none_or(|at| at > now)
        });
        self.share_if_draining(id);
        if self.hold(id) {
            return false;
        }
        if changed == Some(false) {
            self.finish(id, Outcome::Expired, self.me.id, [][..].into());
            return false;
        }
        if self.store.get(id).is_some_and(|record| record.starts > 0) {
            self.note_change(id);
        }
        true
    }

    fn note_change(&mut self, id: TaskId) {
        if id.origin.id == self.me.id {
            self.news.push_back(News::Changed(id));
        }
    }

    /// Chooses the next task for a worker, and notes that it runs there.
    pub(crate) fn next_for(&mut self, worker: Identity, skill: &Skill) -> Option<Given> {
        if self.rests(worker.id) {
            return None;
        }
        self.rematch();
        let mut has_asked = false;
        let id = loop {
            let may = |record: &Record| self.fits(worker.id, record) && !(has_asked && record.lacks_permit());
            let id = self.next_task(worker.id, skill, may)?;
            self.unline(id);
            if !self.ask_for_permit(id) {
                break id;
            }
            // One permission for each free slot, because a task is lost if its owner fails before it uses it.
            has_asked = true;
        };
        self.note_start(id, worker.id, skill);
        self.checks.watch(self.now);
        self.recovery.end(id);
        self.note_change(id);
        self.share_if_draining(id);
        let now = self.now;
        self.store.change(id, |record| {
            record.starts = record.starts.saturating_add(1);
            record.state = State::Running(worker);
            record.since = now;
            Given { id, start: record.starts, task: Task { skill: skill.clone(), ..record.task.clone() } }
        })
    }

    /// Asks whether a task may start, if somebody has to permit that. Returns whether it has to wait for the answer.
    fn ask_for_permit(&mut self, id: TaskId) -> bool {
        let Some(record) = self.store.get(id).filter(|record| record.lacks_permit()) else { return false };
        self.news.push_back(News::MayStart { id, start: record.starts.saturating_add(1) });
        self.store.change(id, |record| record.permit = Permit::Asked);
        true
    }

    /// Handles the answer. Returns false if the permission is not used here, neither before nor now.
    pub(crate) fn handle_permit(&mut self, id: TaskId, start: u32, is_granted: bool) -> bool {
        let Some(record) = self.store.get(id) else { return true };
        if !self.store.owns(id.origin) || record.state != State::Waiting || record.permit != Permit::Asked {
            return record.starts >= start || record.permit == Permit::Granted(start);
        }
        if is_granted {
            self.store.change(id, |record| record.permit = Permit::Granted(start));
            self.enqueue(id);
        } else {
            let reason = b"another member may have started it"[..].into();
            self.finish(id, Outcome::Lost, self.me.id, reason);
        }
        true
    }

    /// Answers a worker that has free slots.
    pub(crate) fn give(&mut self, worker: Identity, skill: Skill, slots: u8) {
        if self.next_task(worker.id, &skill, |record| !self.fits(worker.id, record)).is_some() {
            self.version(worker.id);
        }
        let (mut tasks, mut room) = (Vec::new(), self.lanes.room(worker.id).saturating_sub(GIVE_HEADER));
        while tasks.len() < usize::from(slots) {
            // Several tasks go together if they fit, whichever of them is next.
            let is_too_long = |record: &Record| given_len(&record.task) + skill.len() > room;
            if !tasks.is_empty() && self.next_task(worker.id, &skill, is_too_long).is_some() {
                self.want_frames(worker.id);
                break;
            }
            let Some(given) = self.next_for(worker, &skill) else { break };
            room = room.saturating_sub(given_len(&given.task));
            tasks.push(given);
        }
        let waits = self.next_task(worker.id, &skill, |_| true).is_some();
        if let Some(queue) = self.queues.get_mut(&skill) {
            // A worker that rests, or waits for a permission, is not asked again soon.
            if waits { _ = queue.offer(worker.id, self.now) } else { queue.forget(worker.id) }
        }
        let more = waits && !tasks.is_empty();
        let sent = Sent::Give(skill.clone(), tasks.iter().map(|given| (given.id, given.start)).collect());
        match &tasks[..] {
            [given] if given.task.payload.len() > LARGE => {
                self.transfers.send(worker.id, Message::Give { skill, more, tasks }, sent);
            }
            _ => self.say(worker.id, &Message::Give { skill, more, tasks }, sent),
        }
    }

    /// A task did not arrive at its worker.
    pub(crate) fn not_given(&mut self, worker: NodeId, id: TaskId, start: u32, why: NotGiven) {
        let is_current = |record: &Record| record.starts == start && record.worker().is_some_and(|it| it.id == worker);
        if !self.is_owner(id) || !self.store.get(id).is_some_and(is_current) {
            return;
        }
        self.store.change(id, |record| record.avoid = Some(worker));
        match why {
            NotGiven::Unseen => {
                self.store.change(id, |record| record.starts = record.starts.saturating_sub(1));
                self.wait(id);
            }
            NotGiven::Unknown => self.lose(id, worker),
        }
    }

    /// A task disappeared with its worker. It starts again, if it may.
    pub(crate) fn lose(&mut self, id: TaskId, worker: NodeId) {
        self.learn(worker, Lesson::Lost);
        if self.store.get(id).is_some_and(|record| record.has_tries()) {
            self.counters.again += 1;
            self.wait(id);
            // The keepers count the starts too, so that a task that kills its workers ends when its owner is one of them.
            self.share(id);
        } else {
            self.finish(id, Outcome::Lost, worker, b"the worker disappeared"[..].into());
        }
    }

    /// Ends a task.
    pub(crate) fn finish(&mut self, id: TaskId, outcome: Outcome, by: NodeId, result: Arc<[u8]>) {
        let is_final = id.origin.id == self.me.id;
        self.close(id, State::Ended { outcome, by, result }, is_final, self.now);
    }

    /// Notes the end of a task, and tells everybody who should know.
    pub(crate) fn close(&mut self, id: TaskId, end: State, is_final: bool, since: Instant) {
        let Some(record) = self.store.get(id) else { return };
        let (worker, had_ended) = (record.worker(), record.has_ended());
        self.unline(id);
        self.recovery.end(id);
        self.store.change(id, |record| {
            (record.state, record.is_final, record.since) = (end, is_final, since);
            record.progress = None;
            if record.outcome() == Some(Outcome::Done) {
                record.task.payload = [][..].into();
            }
        });
        let by = self.store.get(id).and_then(Record::ended_by);
        // The last worker of a cancelled task may be the member that cancelled it.
        let is_cancelled = self.store.get(id).is_some_and(|record| record.outcome() == Some(Outcome::Cancelled));
        match worker.filter(|worker| Some(worker.id) != by || is_cancelled) {
            Some(worker) if worker == self.me => self.stop_run(id),
            Some(worker) if self.is_owner(id) => self.say(worker.id, &Message::Stop(id), Sent::Note),
            _ => (),
        }
        self.share(id);
        if !had_ended {
            self.announce(id);
        }
    }

    /// Tells the application that a task from here has ended.
    pub(crate) fn announce(&mut self, id: TaskId) {
        if id.origin.id == self.me.id {
            let counters = &mut self.counters;
            match self.store.get(id).and_then(Record::outcome) {
                Some(Outcome::Done) => counters.done += 1,
                Some(Outcome::Failed) => counters.failed += 1,
                Some(Outcome::Lost) => counters.lost += 1,
                Some(Outcome::Cancelled) => counters.cancelled += 1,
                Some(Outcome::Expired) => counters.expired += 1,
                None => (),
            }
            self.news.push_back(News::Ended(id));
        }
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
                    self.checks.watch(now);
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
            What::Failed(reason) => {
                self.learn(worker.id, Lesson::Failed);
                self.store.change(id, |record| record.avoid = Some(worker.id));
                if self.store.get(id).is_some_and(|record| record.has_tries()) {
                    self.counters.again += 1;
                    self.retry(id);
                } else {
                    self.finish(id, Outcome::Failed, worker.id, reason);
                }
            }
            What::Gone if is_current => self.lose(id, worker.id),
            What::Declined => {
                self.not_given(worker.id, id, start, NotGiven::Unseen);
                self.queues.entry(skill).and_modify(|queue| queue.forget(worker.id));
            }
            What::Cancel if outcome.is_none() => self.finish(id, Outcome::Cancelled, worker.id, [][..].into()),
            What::Gone | What::Cancel => (),
        }
    }
}
