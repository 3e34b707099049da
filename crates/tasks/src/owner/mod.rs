//! The owner's side: it decides who runs the tasks, and how they end.

mod auction;
mod checks;
pub(crate) mod evidence;
mod previews;
mod probes;
mod queue;
pub(crate) mod recovery;
mod reports;
mod retries;
pub(crate) mod routing;
pub(crate) mod starts;
mod submitting;

use self::auction::Auction;
use self::checks::Checks;
use self::evidence::Evidence;
use self::queue::Queue;
use self::recovery::Recovery;
use self::retries::Retries;
use self::routing::Routing;
use crate::store::memory::charge;
use alloc::collections::{BTreeMap, BTreeSet};

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::links::outbox::Sent;
use crate::news::News;
use crate::owner::evidence::Lesson;
use crate::task::{Moment, Outcome, Permit, Record, Skill, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

#[derive(Debug, Default)]
pub(crate) struct Owner {
    /// The number of the last task that was submitted here.
    last: u64,
    /// The highest number that a mark has named before a task had it.
    falsely_marked: u64,
    /// Submissions that not all keepers have answered yet, and the members that have.
    pending_submits: BTreeMap<TaskId, BTreeSet<NodeId>>,
    /// The waiting tasks.
    queues: BTreeMap<Skill, Queue>,
    /// Skills whose queue has changed.
    dirty_queues: BTreeSet<Skill>,
    routing: Routing,
    auctions: BTreeMap<Skill, Auction>,
    retries: Retries,
    checks: Checks,
    recovery: Recovery,
    evidence: BTreeMap<NodeId, Evidence>,
    /// Workers that take no messages, and since when.
    unreachable: BTreeMap<NodeId, Instant>,
    /// When they are probed next.
    probe: Option<Instant>,
    /// By running task: the number of the start, and its result so far.
    previews: BTreeMap<TaskId, (u32, Vec<u8>)>,
}

impl Owner {
    /// Whether to believe a mark for tasks from this generation up to this number. Only a faulty member marks a number
    /// that no task has yet. Honest keepers then repeat that mark, also once the task exists.
    pub(crate) fn may_have_ended(&mut self, number: u64) -> bool {
        if number > self.last {
            self.falsely_marked = self.falsely_marked.max(number);
        }
        number > self.falsely_marked
    }

    /// Whether the submitter of a task still waits for its copies.
    pub(crate) fn is_pending(&self, id: TaskId) -> bool {
        self.pending_submits.contains_key(&id)
    }

    /// Forgets that a keeper has answered for a submission.
    pub(crate) fn forget_answer(&mut self, id: TaskId, keeper: NodeId) {
        if let Some(answered) = self.pending_submits.get_mut(&id) {
            answered.remove(&keeper);
        }
    }

    /// Plans offers for these skills.
    pub(crate) fn plan_offers(&mut self, skills: &[Skill]) {
        self.dirty_queues.extend(skills.iter().cloned());
    }

    /// Plans the rounds of offers that are due.
    pub(crate) fn plan_rounds(&mut self, now: Instant) {
        let due = self.queues.iter().filter(|(_, queue)| queue.round().is_some_and(|at| at <= now));
        self.dirty_queues.extend(due.map(|(skill, _)| skill.clone()));
    }

    pub(crate) fn has_offers(&self) -> bool {
        !self.dirty_queues.is_empty()
    }

    /// Notes that a worker may not know of the tasks that wait for a skill.
    pub(crate) fn forget_offer(&mut self, worker: NodeId, skill: &Skill) {
        if let Some(queue) = self.queues.get_mut(skill) {
            queue.forget(worker);
        }
    }

    /// The same for all skills.
    pub(crate) fn forget_offers(&mut self, worker: NodeId) {
        self.queues.values_mut().for_each(|queue| queue.forget(worker));
    }

    /// Forgets a member that failed or restarted.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.recovery.forget(member);
        self.unreachable.remove(&member);
        self.forget_offers(member);
    }

    pub(crate) fn note_reachable(&mut self, worker: NodeId) {
        self.unreachable.remove(&worker);
    }

    /// Notes that only a copy says that a task runs. Its worker is asked soon.
    pub(crate) fn doubt_run(&mut self, now: Instant, id: TaskId) {
        self.checks.doubt(now, id);
    }

    pub(crate) fn recovery(&mut self) -> &mut Recovery {
        &mut self.recovery
    }

    /// Memory of the previews.
    pub(crate) fn bytes(&self) -> usize {
        self.previews.values().map(|(_, bytes)| charge(bytes.len())).sum()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let rounds = self.queues.values().filter_map(Queue::round);
        let auctions = self.auctions.values().map(|auction| auction.ends);
        let others = [self.checks.poll_timeout(), self.retries.poll_timeout(), self.recovery.deadline, self.probe];
        rounds.chain(auctions).chain(others.into_iter().flatten()).min()
    }
}

impl Tasks {
    /// Puts a task into its queue, once its delay is over.
    pub(crate) fn wait(&mut self, id: TaskId) {
        if self.begin_waiting(id) {
            self.enqueue_after(id, Duration::ZERO);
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
        self.close(id, State::Ended { outcome, by, result }, is_final, Moment::new(self.now));
    }

    /// Notes the end of a task, and tells everybody who should know.
    pub(crate) fn close(&mut self, id: TaskId, end: State, is_final: bool, since: Moment) {
        let Some(record) = self.store.get(id) else { return };
        let (worker, had_ended) = (record.worker(), record.has_ended());
        self.unline(id);
        self.owner.recovery.end(id);
        self.store.change(id, |record| {
            record.state = end;
            record.is_final = is_final;
            record.set_changed(since);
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
        if had_ended {
            self.correct_end(id);
        } else {
            self.announce(id);
        }
    }

    /// Tells the application that a task from here has ended.
    pub(crate) fn announce(&mut self, id: TaskId) {
        if id.origin.id == self.me.id {
            let counters = &mut self.counters;
            let record = self.store.get(id);
            let time = record.map(|record| record.age(self.now).saturating_sub(record.extras.delay()));
            match record.and_then(Record::outcome) {
                Some(Outcome::Done) => counters.count_done(time.unwrap_or_default()),
                Some(Outcome::Failed) => counters.failed += 1,
                Some(Outcome::Lost) => counters.lost += 1,
                Some(Outcome::Cancelled) => counters.cancelled += 1,
                Some(Outcome::Expired) => counters.expired += 1,
                None => (),
            }
            self.news.push_back(News::Ended(id));
        }
    }

    /// Begins to act as the owner of a task that another member owned.
    pub(crate) fn adopt(&mut self, id: TaskId, is_orderly: bool) {
        if self.hold(id) {
            return;
        }
        let Some(record) = self.store.get(id) else { return };
        let may_have_started = !is_orderly && !record.is_unstarted && record.delay_left(self.now).is_zero();
        match record.state {
            State::Waiting if record.is_lost_in_doubt() && may_have_started => {
                let reason = b"its owner disappeared, and it may have started"[..].into();
                self.finish(id, Outcome::Lost, self.me.id, reason);
            }
            State::Waiting => self.wait(id),
            State::Running(worker) if !self.cluster.lives(worker) => self.lose(id, worker.id),
            State::Running(_) => self.owner.checks.doubt(self.now, id),
            State::Ended { .. } => (),
        }
    }

    /// Tasks that a member ran are lost if that generation of it is over.
    pub(crate) fn lose_runs(&mut self, worker: NodeId) {
        let runs: Vec<TaskId> = self.store.running_at(worker).collect();
        for id in runs {
            let running = self.store.get(id).and_then(Record::worker);
            if self.store.owns(id.origin)
                && !self.is_held(id)
                && running.is_some_and(|worker| !self.cluster.lives(worker))
            {
                self.lose(id, worker);
            }
        }
    }

    /// Acts on the owner's deadlines that concern single tasks and workers.
    pub(crate) fn handle_owner_timeouts(&mut self) {
        self.handle_retries();
        self.award();
        self.check_runs();
        self.probe_workers();
    }

    /// Ends the waiting tasks whose time is over.
    pub(crate) fn expire_tasks(&mut self) {
        while let Some(id) = self.store.take_expired(self.now) {
            // Only the owner knows whether the task has started. A later owner checks the expiry when it adopts the task.
            if self.store.owns(id.origin) && !self.is_held(id) {
                self.finish(id, Outcome::Expired, self.me.id, [][..].into());
            }
        }
    }
}
