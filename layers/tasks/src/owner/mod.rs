//! The owner role: it queues tasks, assigns them to workers, and decides their outcome.
//!
//! See [`crate::task`] for origins, owners, keepers and runs, and [`crate::worker`] for offers.
//!
//! A task that was restored from disk is *deferred* until the replicas have sent their records of it.

mod adoption;
mod approvals;
mod auction;
mod checks;
mod claiming;
pub(crate) mod evidence;
mod holding;
mod losses;
mod pending;
mod permits;
mod previews;
mod probes;
mod queue;
pub(crate) mod recovery;
mod reports;
mod resubmitting;
mod retries;
pub(crate) mod routing;
pub(crate) mod starts;
pub(crate) mod streaks;
mod submitting;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use self::auction::Auction;
use self::checks::Checks;
use self::evidence::Evidence;
use self::pending::PendingStarts;
use self::previews::Preview;
use self::queue::Queue;
use self::recovery::Recovery;
use self::retries::Retries;
use self::routing::Routing;
use self::streaks::Streaks;
use crate::links::outbox::Sent;
use crate::news::News;
use crate::rules::authority::Authority;
use crate::rules::holders::Holders;
use crate::size::accounted_bytes;
use crate::task::{Moment, Outcome, Record, Skill, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// How the previous owner of a task has stopped owning it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Handover {
    /// It left gracefully and replicated every start, so a task that is recorded as waiting is not running.
    Graceful,
    /// It failed, or nothing is known about it. It may have started a task that is recorded as waiting.
    Abrupt,
    /// Its copy has only just arrived. It may still start the task, withdraw its claim, or know of a worker that this
    /// member has not seen yet.
    Late,
}

/// The action that an owner has postponed for a held task.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hold {
    Start,
    PresumeOutcome { not_before: Instant },
}

/// Time for another owner to withdraw its claim, or for its worker to report the run.
const REPORT_GRACE_PERIOD: Duration = Duration::from_secs(10);

/// The state of this member in its role as the owner of tasks.
#[derive(Debug, Default)]
pub(crate) struct Owner {
    /// The sequence number of the last task that was submitted here.
    last_task_number: u64,
    /// The highest sequence number that a peer's tombstone has declared ended before this member had assigned it.
    highest_false_tombstone: u64,
    /// The submissions that still wait for replicas, each with the replicas that have responded so far.
    pending_submits: BTreeMap<TaskId, BTreeSet<NodeId>>,
    /// The waiting tasks, in one queue for each skill.
    queues: BTreeMap<Skill, Queue>,
    /// The skills for which the next flush has to send or withdraw offers.
    skills_needing_offers: BTreeSet<Skill>,
    /// Which workers meet the requirements of the waiting tasks.
    routing: Routing,
    /// For each skill, the requests from workers that are being collected in order to pick the best worker.
    auctions: BTreeMap<Skill, Auction>,
    /// The timers of tasks that wait for their start delay or their retry backoff.
    retries: Retries,
    /// The timers for asking workers whether they still run their tasks.
    checks: Checks,
    /// The runs that wait for their adoption, each with its deadline and its worker. The earliest comes first.
    orphans: VecDeque<(Instant, TaskId, Identity)>,
    /// Tasks with an adoptable run that the replicas do not know of, and when they are told.
    unreplicated_starts: Option<(Instant, Vec<TaskId>)>,
    /// The tasks that were restored from disk, and the queries to their replicas.
    recovery: Recovery,
    /// The tasks that this member holds while it may be partitioned.
    held: BTreeMap<TaskId, Hold>,
    /// When the held tasks are checked again.
    review_at: Option<Instant>,
    /// Since when some task has been held.
    held_since: Instant,
    /// For each task, the number of failed runs that only count on this member.
    failures_in_doubt: BTreeMap<TaskId, u32>,
    pub(crate) authority: Authority,
    approvals: approvals::Approvals,
    /// When each member that this one has seen alive was last declared down.
    failed_at: BTreeMap<NodeId, Instant>,
    pub(crate) starts: PendingStarts,
    /// The limit of [`Tasks::set_max_delayed`], if it was called.
    max_delayed: Option<usize>,
    pub(crate) streaks: Streaks,
    /// The workers whose last request excluded tasks that have crashed.
    refusing_crashed: BTreeSet<NodeId>,
    /// The statistics of each worker's runs.
    evidence: BTreeMap<NodeId, Evidence>,
    /// The live workers that do not acknowledge messages, and since when.
    unreachable: BTreeMap<NodeId, Instant>,
    /// When the unreachable workers are probed next.
    next_probe_at: Option<Instant>,
    /// The output so far of each running task that streams it.
    previews: BTreeMap<TaskId, Preview>,
}

impl Owner {
    /// Whether to believe a tombstone that declares tasks from this member ended, up to the sequence number `number`.
    ///
    /// Only a faulty peer covers a number that is not assigned yet. Honest replicas then repeat its tombstone, even
    /// after the task exists, so all numbers up to the highest false one are distrusted from then on.
    pub(crate) fn may_have_ended(&mut self, number: u64) -> bool {
        if number > self.last_task_number {
            self.highest_false_tombstone = self.highest_false_tombstone.max(number);
        }
        number > self.highest_false_tombstone
    }

    /// Whether the submission of a task still waits for responses from its replicas.
    pub(crate) fn is_pending(&self, id: TaskId) -> bool {
        self.pending_submits.contains_key(&id)
    }

    /// Makes a pending submission wait for a new response from `keeper`.
    pub(crate) fn forget_copy_response(&mut self, id: TaskId, keeper: NodeId) {
        if let Some(answered) = self.pending_submits.get_mut(&id) {
            answered.remove(&keeper);
        }
    }

    /// Makes the next flush update the offers for these skills.
    pub(crate) fn plan_offers(&mut self, skills: &[Skill]) {
        self.skills_needing_offers.extend(skills.iter().cloned());
    }

    /// Makes the next flush send further offers for each queue whose offer timer has expired.
    pub(crate) fn plan_due_offer_rounds(&mut self, now: Instant) {
        let due = self.queues.iter().filter(|(_, queue)| queue.round().is_some_and(|at| at <= now));
        self.skills_needing_offers.extend(due.map(|(skill, _)| skill.clone()));
    }

    pub(crate) fn has_planned_offers(&self) -> bool {
        !self.skills_needing_offers.is_empty()
    }

    /// Forgets that `worker` has an offer for `skill`, so that it can get a new one.
    pub(crate) fn forget_offer(&mut self, worker: NodeId, skill: &Skill) {
        if let Some(queue) = self.queues.get_mut(skill) {
            queue.forget(worker);
        }
    }

    /// Forgets all offers to `worker`, so that it can get new ones.
    pub(crate) fn forget_offers(&mut self, worker: NodeId) {
        self.queues.values_mut().for_each(|queue| queue.forget(worker));
    }

    /// Drops the queries and offers to a peer that has failed or restarted.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.recovery.forget(member);
        self.starts.forget(member);
        self.streaks.reset(member);
        self.unreachable.remove(&member);
        self.forget_offers(member);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.approvals.retain_members(&is_known);
        self.failed_at.retain(|id, _| is_known(id));
        self.starts.silent.retain(&is_known);
        self.refusing_crashed.retain(&is_known);
        self.evidence.retain(|id, _| is_known(id));
        self.streaks.retain_members(is_known);
    }

    pub(crate) fn record_request(&mut self, worker: NodeId, refuses_crashed: bool) {
        _ = if refuses_crashed { self.refusing_crashed.insert(worker) } else { self.refusing_crashed.remove(&worker) };
    }

    pub(crate) fn mark_reachable(&mut self, worker: NodeId) {
        self.unreachable.remove(&worker);
    }

    pub(crate) fn recovery(&mut self) -> &mut Recovery {
        &mut self.recovery
    }

    /// Returns the memory of the output that running tasks have streamed to this member.
    pub(crate) fn bytes(&self) -> usize {
        self.previews.values().map(|preview| accounted_bytes(preview.bytes.len())).sum()
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let offer_rounds = self.queues.values().filter_map(Queue::round);
        let auction_ends = self.auctions.values().map(|auction| auction.ends);
        let others = [
            self.checks.poll_timeout(),
            self.retries.poll_timeout(),
            self.orphans.front().map(|(at, ..)| *at),
            self.unreplicated_starts.as_ref().map(|(at, _)| *at),
            self.recovery.deadline,
            self.review_at,
            self.starts.review_at,
            self.next_probe_at,
        ];
        offer_rounds.chain(auction_ends).chain(others.into_iter().flatten()).min()
    }
}

impl Tasks {
    /// Sets a task to waiting, and queues it for a worker as soon as its start delay has passed.
    pub(crate) fn wait_for_worker(&mut self, id: TaskId) {
        if self.begin_waiting(id) {
            self.enqueue_after(id, Duration::ZERO);
        }
    }

    /// Sets a task's state to waiting. Returns false if it must not be queued, because it is deferred or has expired.
    pub(crate) fn begin_waiting(&mut self, id: TaskId) -> bool {
        let now = self.now;
        self.owner.held.remove(&id);
        let has_expired = self.store.change(id, |record| {
            record.state = State::Waiting;
            record.since = now;
            record.progress = None;
            if record.records_its_start() {
                record.claims.get_or_insert_default();
            }
            record.expiry.is_some_and(|expiry| expiry <= now)
        });
        self.replicate_if_draining(id);

        if self.defer_if_restored(id) {
            return false;
        }
        if has_expired == Some(true) {
            self.end_with_presumed_outcome(id, Outcome::Expired, self.me.id, b"");
            return false;
        }

        if self.store.get(id).is_some_and(|record| record.starts > 0) {
            self.notify_changed(id);
        }
        true
    }

    /// Tells the application that a task has started or waits again, if the task was submitted here.
    fn notify_changed(&mut self, id: TaskId) {
        if id.origin.id == self.me.id {
            self.news.push_back(News::Changed(id));
        }
    }

    /// Ends a task now, with an outcome that this member has decided. `by` is the last worker, or the member that
    /// caused the end.
    pub(crate) fn end_task(&mut self, id: TaskId, outcome: Outcome, by: NodeId, result: Arc<[u8]>) {
        let is_decided_by_origin = id.origin.id == self.me.id;
        self.set_ended(id, State::Ended { outcome, by, result }, is_decided_by_origin, Moment::new(self.now));
    }

    /// Stores the outcome of a task, stops its run, and informs the replicas and the application.
    ///
    /// `is_decided_by_origin` says that the task's origin has decided this outcome.
    pub(crate) fn set_ended(&mut self, id: TaskId, end: State, is_decided_by_origin: bool, ended_at: Moment) {
        let Some(record) = self.store.get(id) else { return };
        let worker = record.worker();
        let had_ended = record.has_ended();
        let ended_by = if let State::Ended { by, .. } = end { Some(by) } else { None };
        let is_cancelled = matches!(end, State::Ended { outcome: Outcome::Cancelled, .. });

        self.dequeue(id);
        self.owner.recovery.end(id);
        self.owner.held.remove(&id);
        self.owner.failures_in_doubt.remove(&id);
        self.store.change(id, |record| {
            record.state = end;
            record.is_decided_by_origin = is_decided_by_origin;
            record.set_state_changed_at(ended_at);
            record.holders = Holders::default();
            record.progress = None;
            if record.outcome() == Some(Outcome::Done) {
                record.task.payload = [][..].into();
            }
        });

        // Stop the run, unless its own worker has ended the task. A cancellation stops it in any case, because the
        // member that cancels may also be the worker.
        match worker.filter(|worker| Some(worker.id) != ended_by || is_cancelled) {
            Some(worker) if worker == self.me => self.stop_run(id),
            Some(worker) if self.is_owner(id) => self.queue_message(worker.id, &Message::Stop(id), Sent::FireAndForget),
            _ => (),
        }

        self.replicate(id);
        if had_ended {
            self.send_corrected_outcome(id);
        } else {
            self.send_first_outcome(id);
            self.notify_ended(id);
        }
    }

    /// Counts a task's outcome and tells the application about it, if the task was submitted here.
    pub(crate) fn notify_ended(&mut self, id: TaskId) {
        if id.origin.id == self.me.id {
            let counters = &mut self.counters;
            let record = self.store.get(id);
            let latency = record.map(|record| record.age(self.now).saturating_sub(record.extras.delay()));
            match record.and_then(Record::outcome) {
                Some(Outcome::Done) => counters.count_done(latency.unwrap_or_default()),
                Some(Outcome::Failed) => counters.failed += 1,
                Some(Outcome::Lost) => counters.lost += 1,
                Some(Outcome::Cancelled) => counters.cancelled += 1,
                Some(Outcome::Expired) => counters.expired += 1,
                None => (),
            }
            self.news.push_back(News::Ended(id));
        }
    }

    /// Begins to act as the owner of a task that came from a previous owner or from disk.
    pub(crate) fn take_over(&mut self, id: TaskId, handover: Handover) {
        self.owner.held.remove(&id);
        self.abandon_start(id);
        if self.defer_if_restored(id) {
            return;
        }
        let Some(record) = self.store.get(id) else { return };
        let may_have_started = match record.claims {
            _ if !record.records_its_start() => false,
            Some(_) => !record.is_unstarted(),
            None => handover != Handover::Graceful && record.delay_left(self.now).is_zero(),
        };
        let seems_lost = match record.state {
            State::Waiting => may_have_started,
            State::Running(worker) => !record.survives_lost_machine() && !self.cluster.is_live_generation(worker),
            State::Ended { .. } => false,
        };
        match record.state {
            _ if seems_lost && handover == Handover::Late => {
                self.hold(id, Hold::PresumeOutcome { not_before: self.now + REPORT_GRACE_PERIOD });
            }
            State::Waiting if may_have_started => {
                self.end_with_presumed_outcome(
                    id,
                    Outcome::Lost,
                    self.me.id,
                    b"its owner disappeared, and it may have started",
                );
            }
            State::Waiting => self.wait_for_worker(id),
            State::Running(worker) if !self.cluster.is_live_generation(worker) => self.handle_orphaned_run(id, worker),
            State::Running(_) => self.owner.checks.schedule_inherited(self.now, id),
            State::Ended { .. } => (),
        }
    }

    /// Handles the runs at `worker`, if the generation of it that was running them has failed or left.
    pub(crate) fn handle_lost_worker(&mut self, worker: NodeId) {
        let runs: Vec<TaskId> = self.store.running_at(worker).collect();
        for id in runs {
            let Some(assigned) = self.store.get(id).and_then(Record::worker) else { continue };
            if self.store.owns(id.origin) && !self.is_deferred(id) && !self.cluster.is_live_generation(assigned) {
                self.handle_orphaned_run(id, assigned);
            }
        }
    }

    /// Handles the timers for retries, for picking the best worker, for checking runs and for probing workers.
    pub(crate) fn handle_owner_timeouts(&mut self) {
        self.review_held_tasks();
        self.expire_orphans();
        self.replicate_due_starts();
        self.handle_retries();
        self.close_due_auctions();
        self.check_runs();
        self.probe_workers();
    }

    /// Ends the waiting tasks whose expiry time has passed.
    pub(crate) fn expire_tasks(&mut self) {
        while let Some(id) = self.store.take_expired(self.now) {
            // Only the owner knows whether the task has started. A later owner checks the expiry when it takes over.
            if self.store.owns(id.origin) && !self.is_deferred(id) {
                self.end_with_presumed_outcome(id, Outcome::Expired, self.me.id, b"");
            }
        }
    }
}
