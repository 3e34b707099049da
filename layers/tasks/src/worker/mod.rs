//! The worker role: it requests tasks, hands them to the application, and reports the results.
//!
//! See [`crate::task`] for owners, replicas, skills, inputs and runs. Owner and worker exchange these messages:
//!
//! 1. `Offer`: the owner announces that tasks for a skill are waiting.
//! 2. `Take`: the worker requests tasks for its free slots.
//! 3. `Give`: the owner assigns tasks. Each one begins a run.
//! 4. `Reports`: the worker sends the progress or the result of a run.
//!
//! - A *registered worker* is one that the application has added on this member, such as a process. It has a list of
//!   skills and a number of slots. The public API calls its id `seat`, which is unrelated to the committee's seats.
//! - A *slot* of a registered worker runs one task at a time.
//! - A member's *advert* is its entry in the key-value store, with the skills and slots of all its workers.
//! - A worker is *hot* while it takes no tasks because its CPU load is too high.
//! - A *part* is a piece of output that a run streams to the owner before it ends.
//! - A *retry instruction* is the application's choice of whether and when a failed task runs again.

mod failures;
pub(crate) mod isolation;
mod parts;
pub(crate) mod pools;
mod registration;
pub(crate) mod registry;
pub(crate) mod slots;
pub(crate) mod ticket;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use self::parts::Parts;
use self::slots::{NextRequest, Slots};
use crate::links::outbox::Sent;
use crate::news::News;
use crate::retry::{self, Retry};
use crate::size::{LARGE, accounted_bytes};
use crate::task::{MAX_PROGRESS_LEN, Outcome, Record, Skill, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Assignment, Message, Offer, Report, ReportKind};

/// The state of this member in its role as a worker.
#[derive(Debug, Default)]
pub(crate) struct Worker {
    /// The registered workers, the received offers and the running tasks.
    slots: Slots,
    /// The large inputs of the running tasks. They count towards the memory limit. If an owner assigns such a task
    /// again, its input need not be transferred again.
    inputs: BTreeMap<TaskId, Arc<[u8]>>,
    /// The output that each running task has streamed so far.
    parts: Parts,
    /// The runs that continue in their processes while this member stops.
    detached: BTreeSet<TaskId>,
}

impl Worker {
    /// Returns the ids of the tasks that run at this member.
    pub(crate) fn running_task_ids(&self) -> impl Iterator<Item = TaskId> + '_ {
        self.slots.running.keys().copied()
    }

    /// Returns the input of a running task, if that input is large.
    pub(crate) fn large_input(&self, id: TaskId) -> Option<&Arc<[u8]>> {
        self.inputs.get(&id)
    }

    /// Drops the inputs of the tasks that no longer run.
    pub(crate) fn drop_unused_inputs(&mut self) {
        self.inputs.retain(|id, _| self.slots.running.contains_key(id));
    }

    /// Sets the slots of all registered workers to zero, so that they take no further task.
    pub(crate) fn close_slots(&mut self) {
        for seat in self.slots.workers.ids().collect::<Vec<_>>() {
            self.slots.workers.set_slots(seat, 0);
        }
    }

    /// Encodes the skills and slots that this member advertises to the others.
    pub(crate) fn advert(&self) -> Option<String> {
        self.slots.advert()
    }

    /// Records that `owner` has waiting tasks for `skill`, or that it has none any more.
    pub(crate) fn handle_offer(&mut self, owner: NodeId, skill: &Skill, offer: Offer) {
        self.slots.handle_offer(owner, skill, offer);
    }

    /// Whether any request for tasks still awaits its response.
    pub(crate) fn has_pending_requests(&self) -> bool {
        self.slots.has_pending_requests()
    }

    /// Restarts the timeout of the request to `owner`, because a long response may be arriving in fragments.
    pub(crate) fn extend_request_timeout(&mut self, owner: NodeId, now: Instant) {
        self.slots.extend_request_timeout(owner, now);
    }

    /// Handles the ack or the loss of a message that carries streamed output of a running task.
    pub(crate) fn on_part_send_result(&mut self, id: TaskId, to: NodeId, has_arrived: bool) {
        self.parts.on_send_result(id, to, has_arrived);
    }

    /// Drops the offers of an owner that is gone or unreachable, and the request to it.
    pub(crate) fn forget_owner(&mut self, owner: NodeId) {
        self.slots.forget_owner(owner);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.slots.expire_requests(now);
        self.slots.failures.handle_timeout(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let expiries = self.slots.workers.pools.values().filter_map(|pool| pool.expires_at);
        expiries.chain(self.slots.poll_timeout()).min()
    }
}

impl Tasks {
    /// Fills the free slots. Tasks that this member owns start directly, and remote owners get a `Take` message.
    pub(crate) fn request_tasks(&mut self) {
        self.update_eligible_workers();
        while let Some(NextRequest { owner, skill, slots }) = self.worker.slots.next_request(self.me.id, self.now) {
            let slots = u8::try_from(slots).unwrap_or(u8::MAX);
            if owner != self.me.id {
                let refuses_crashed = self.worker.slots.refuses_crashed(owner, &skill);
                self.queue_message(owner, &Message::Take { skill, slots, refuses_crashed }, Sent::Take);
            } else if self.next_task_needs_best_worker(owner, &skill) {
                // The next task should go to the best worker that asks for it, so the local worker does not take the
                // task directly: it places a bid, which is compared with the requests of remote workers.
                self.worker.slots.handle_offer(owner, &skill, Offer::Withdrawn);
                self.add_bid(self.me, &skill, slots);
            } else {
                self.request_local_tasks(&skill, slots);
            }
        }
    }

    /// Requests tasks for `skill` that this member owns for its own workers.
    pub(crate) fn request_local_tasks(&mut self, skill: &Skill, slots: u8) {
        // Request several tasks only if they need permits, which take time. Others are taken one at a time, because the
        // next may need best-worker selection.
        let awaits_permits = self
            .next_eligible_task(self.me.id, skill, |_| true)
            .and_then(|id| self.store.get(id))
            .is_some_and(Record::lacks_permit);
        let slots = if awaits_permits { slots } else { 1 };
        if self.worker.slots.reserve(self.me.id, skill, slots.into(), self.now) {
            self.owner.record_request(self.me.id, self.worker.slots.refuses_crashed(self.me.id, skill));
            self.assign_tasks(self.me, skill.clone(), slots);
        }
    }

    /// Handles an owner's `Give`, and starts the tasks in it. `offer` says whether the owner has more waiting tasks.
    pub(crate) fn handle_give(&mut self, owner: Identity, skill: &Skill, offer: Offer, tasks: Vec<Assignment>) {
        // If an offer arrived during the request, it may be newer than this response. The offer then stays valid.
        let has_newer_offer = self.worker.slots.finish_request(owner.id);
        if !has_newer_offer {
            self.worker.slots.handle_offer(owner.id, skill, offer);
        }

        for given in tasks {
            self.start_run(given, owner);
        }
    }

    /// Hands an assigned task to the application, or declines it if it has ended or no slot is free.
    fn start_run(&mut self, given: Assignment, owner: Identity) {
        let Assignment { id, start, .. } = given;
        if let Some(run) = self.worker.slots.running.get_mut(&id) {
            // A new owner has assigned a task that already runs here. The run takes that owner's start number.
            run.start = start;
            run.owner = owner;
            return;
        }

        if matches!(self.store.get(id).and_then(Record::outcome), Some(Outcome::Done | Outcome::Cancelled)) {
            // The owner was on the other side of a partition when the task ended.
            self.queue_correction(id, owner.id);
            self.report_to_owner(id, start, ReportKind::Declined);
            return;
        }

        let Some(seat) = self.worker.slots.start(&given, owner) else {
            self.report_to_owner(id, start, ReportKind::Declined);
            return;
        };

        let task = given.task;
        self.counters.started += 1;
        self.outbox.drop_declined((id, self.me.id));
        if task.payload.len() > LARGE {
            self.worker.inputs.insert(id, Arc::clone(&task.payload));
        }
        self.news.push_back(News::Run { seat, id, start, task });
    }

    /// Sends a report to a task's owner. `start` is the number of the run that the report is about.
    fn report_to_owner(&mut self, id: TaskId, start: u32, kind: ReportKind) {
        self.route_report(Report { id, start, worker: self.me, hops: 0, kind });
    }

    /// Frees the slot of a local run, and reports to the owner how the run has ended.
    pub(crate) fn end_run(&mut self, id: TaskId, kind: ReportKind) {
        self.worker.parts.take(id);
        let Some(run) = self.worker.slots.end(id) else { return };

        if self.cluster.is_draining && run.is_last_attempt && kind == ReportKind::Gone {
            self.replica.record_aborted_last_attempt(id);
        }

        match kind {
            ReportKind::Done(_) => self.worker.slots.failures.on_success(&run.skill, run.seat),
            // Neither a declined task nor a failure with a retry instruction points to a fault of this worker.
            ReportKind::Declined => {}
            ReportKind::Failed(_) if run.retry.is_some() => {}
            _ => self.worker.slots.failures.on_failure(self.now, id, run.skill, run.seat),
        }

        self.report_to_owner(id, run.start, kind);
    }

    /// Tells the application to abort a run whose result is no longer needed, and frees its slot.
    pub(crate) fn stop_run(&mut self, id: TaskId) {
        self.worker.parts.take(id);
        if let Some(run) = self.worker.slots.end(id) {
            self.news.push_back(News::Stop { seat: run.seat, id });
        }
    }

    /// Stores the progress text of a local run, and sends it to the owner.
    pub(crate) fn report_progress(&mut self, id: TaskId, text: &str) {
        let Some(run) = self.worker.slots.running.get_mut(&id) else { return };
        run.progress = text.into();
        let start = run.start;
        self.report_to_owner(id, start, ReportKind::Running(text.into()));
    }

    /// Removes a registered worker, and reports to the owners that its runs will not finish.
    ///
    /// A run does not count as an attempt if the worker has not accepted it, or if the stop is graceful and the task
    /// may be repeated.
    pub(crate) fn unregister_worker(&mut self, seat: u64, is_graceful: bool) {
        let has_not_begun = self.worker.slots.has_yet_to_accept_task(seat);
        let runs = self.worker.slots.running.iter().filter(|(_, run)| run.seat == seat);
        let ends: Vec<_> = runs.map(|(id, run)| (*id, has_not_begun || is_graceful && run.is_repeatable)).collect();

        self.worker.slots.workers.remove(seat);
        for (id, is_returned) in ends {
            self.end_run(id, if is_returned { ReportKind::Declined } else { ReportKind::Gone });
        }
        self.worker.slots.failures.forget_worker(seat);
    }

    /// Handles an owner's query whether these runs still exist. Each run is given as its task and start number. A task
    /// that does not run here is reported as gone, unless a report about it is still queued or in flight.
    pub(crate) fn handle_run_check(&mut self, runs: Vec<(TaskId, u32)>) {
        for (id, start) in runs {
            let continues = self.is_running(id) || self.worker.detached.contains(&id);
            if !continues && !self.outbox.has_report((id, self.me.id)) {
                self.report_to_owner(id, start, ReportKind::Gone);
            }
        }
    }

    /// Reports each local run whose task has a new owner, so that this owner does not start the task again.
    pub(crate) fn report_runs_to_new_owners(&mut self) {
        let mut reports = Vec::new();
        for (id, run) in &mut self.worker.slots.running {
            let current_owner = self.cluster.replica_set(id.origin.id).first().copied();
            if let Some(new_owner) = current_owner.filter(|owner| *owner != run.owner) {
                run.owner = new_owner;
                let kind = ReportKind::Running(run.progress.clone());
                reports.push(Report { id: *id, start: run.start, worker: self.me, hops: 0, kind });
            }
        }

        for report in reports {
            self.route_report(report);
        }
    }

    /// Ends the local run of a task with its output, or with the reason why it failed. The result is any output that
    /// the run has streamed, followed by this output. A result longer than [`Tasks::max_payload`] fails the run. A
    /// reason is truncated to at most 60 000 bytes.
    pub fn end<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, result: Result<&[u8], &[u8]>) {
        let max_len = self.max_payload();
        let streamed = self.worker.parts.take(id);
        let kind = match result {
            Ok(output) if streamed.is_empty() && output.len() <= max_len => ReportKind::Done(output.into()),
            Ok(output) if streamed.len() + output.len() <= max_len => {
                ReportKind::Done(streamed.iter().chain(output).copied().collect())
            }
            Ok(_) => {
                let reason = alloc::format!("the result is longer than {max_len} bytes");
                ReportKind::Failed(reason.into_bytes().into())
            }
            Err(reason) => ReportKind::Failed(self.encode_failure(id, reason)),
        };
        self.run_command(node, now, |tasks| tasks.end_run(id, kind));
    }

    /// Truncates the reason for a failure. If the run has a retry instruction, appends it as the last line.
    fn encode_failure(&self, id: TaskId, reason: &[u8]) -> Arc<[u8]> {
        let instruction = self.worker.slots.running.get(&id).and_then(|run| run.retry);
        let max_len = self.max_payload().min(LARGE);
        let mut reason = &reason[..reason.len().min(max_len)];

        // Reserve space for the instruction. Without one, the reason's own last line may look like an instruction, in
        // which case `retry::join` escapes it with a newline, which also needs space.
        if instruction.is_some() || retry::split(reason).is_some() {
            reason = &reason[..reason.len().min(max_len.saturating_sub(retry::MAX_LINE))];
        }
        retry::join(reason, instruction)
    }

    /// Sets whether and when the task is retried if its local run [ends](Self::end) with a failure.
    pub fn set_retry(&mut self, id: TaskId, retry: Retry) {
        if let Some(run) = self.worker.slots.running.get_mut(&id) {
            run.retry = Some(retry);
        }
    }

    /// Sends a text about the progress of a run to the task's owner. The text is truncated to 200 bytes.
    pub fn progress<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, text: &str) {
        let mut len = text.len().min(MAX_PROGRESS_LEN);
        while !text.is_char_boundary(len) {
            len -= 1;
        }
        self.run_command(node, now, |tasks| tasks.report_progress(id, &text[..len]));
    }

    /// Whether a task runs at this member.
    pub fn is_running(&self, id: TaskId) -> bool {
        self.worker.slots.running.contains_key(&id)
    }

    /// Returns the attempt number of the task's local run: 1 for the task's first run, 2 for its second, and so on. It
    /// is the `start` that [`News::Run`] gave for this run. `None` if the task does not run at this member.
    pub fn attempt(&self, id: TaskId) -> Option<u32> {
        self.worker.slots.running.get(&id).map(|run| run.announced_start)
    }

    /// Number of tasks that run here.
    pub fn running(&self) -> usize {
        self.worker.slots.running.len()
    }

    /// Returns the bytes of memory that the local runs use for their streamed output and their large inputs. An input
    /// that shares its buffer with a stored task record is left out, because the store counts it.
    pub(crate) fn running_tasks_bytes(&self) -> usize {
        let is_in_store = |id, input| self.store.get(id).is_some_and(|record| Arc::ptr_eq(&record.task.payload, input));
        let unshared_inputs = self.worker.inputs.iter().filter(|(id, input)| !is_in_store(**id, input));
        let input_bytes: usize = unshared_inputs.map(|(_, input)| accounted_bytes(input.len())).sum();
        input_bytes + self.worker.parts.bytes()
    }
}
