//! The worker's side: it asks owners for tasks, runs them, and reports to their owners.

mod parts;
mod seats;
pub(crate) mod slots;

use self::parts::Parts;
use self::slots::Slots;
use crate::store::memory::charge;
use crate::task::MAX_PROGRESS;
use alloc::collections::BTreeMap;
use gossip_core::{Instant, Node, NodeId, Peer};

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::Identity;

use crate::links::outbox::Sent;
use crate::news::News;
use crate::retry::{self, Retry};
use crate::store::memory::LARGE;
use crate::task::{Skill, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Given, Message, Report, What};

#[derive(Debug, Default)]
pub(crate) struct Worker {
    slots: Slots,
    /// The large inputs of the runs here.
    inputs: BTreeMap<TaskId, Arc<[u8]>>,
    parts: Parts,
}

impl Worker {
    /// The tasks that run here.
    pub(crate) fn runs(&self) -> impl Iterator<Item = TaskId> + '_ {
        self.slots.running.keys().copied()
    }

    pub(crate) fn input(&self, id: TaskId) -> Option<&Arc<[u8]>> {
        self.inputs.get(&id)
    }

    /// Drops the inputs of the runs that are over.
    pub(crate) fn drop_inputs(&mut self) {
        self.inputs.retain(|id, _| self.slots.running.contains_key(id));
    }

    /// Takes no further task.
    pub(crate) fn close_slots(&mut self) {
        self.slots.seats.values_mut().for_each(|seat| seat.slots = 0);
    }

    pub(crate) fn advert(&self) -> Option<String> {
        self.slots.advert()
    }

    /// Notes that tasks wait at an owner, or that none do any more.
    pub(crate) fn offered(&mut self, owner: NodeId, skill: &Skill, waits: bool) {
        self.slots.offered(owner, skill, waits);
    }

    /// Whether an owner has not answered a request for tasks yet.
    pub(crate) fn awaits_tasks(&self) -> bool {
        self.slots.awaits_tasks()
    }

    /// Notes that the answer of an owner may be on its way, in pieces.
    pub(crate) fn extend_patience(&mut self, owner: NodeId, now: Instant) {
        self.slots.extend_patience(owner, now);
    }

    pub(crate) fn part_settled(&mut self, id: TaskId, to: NodeId, has_arrived: bool) {
        self.parts.settled(id, to, has_arrived);
    }

    /// Forgets an owner that is gone, and its offers.
    pub(crate) fn forget(&mut self, owner: NodeId) {
        self.slots.forget(owner);
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.slots.forget_silent(now);
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        self.slots.poll_timeout(now)
    }
}

impl Tasks {
    /// Fills free slots: from the queues of this member at once, and from other owners by a request.
    pub(crate) fn ask(&mut self) {
        self.rematch();
        while let Some((owner, skill, slots)) = self.worker.slots.next_request(self.me.id, self.now) {
            if owner != self.me.id {
                let slots = u8::try_from(slots).unwrap_or(u8::MAX);
                self.say(owner, &Message::Take { skill, slots }, Sent::Take);
            } else if self.wants_best(owner, &skill) {
                self.worker.slots.offered(owner, &skill, false);
                self.bid(self.me, &skill, u8::try_from(slots).unwrap_or(u8::MAX));
            } else {
                self.start_own(&skill);
            }
        }
    }

    /// Starts a task of this member here.
    pub(crate) fn start_own(&mut self, skill: &Skill) {
        if let Some(given) = self.next_for(self.me, skill) {
            let id = given.id;
            self.start(given, self.me);
            // If this member fails, the next owner knows that the task may be the reason.
            self.share(id);
        } else {
            self.worker.slots.offered(self.me.id, skill, false);
        }
    }

    /// Handles the answer to a request.
    pub(crate) fn handle_tasks(&mut self, from: Identity, skill: &Skill, more: bool, tasks: Vec<Given>) {
        let is_overtaken = self.worker.slots.answered(from.id);
        self.worker.slots.offered(from.id, skill, more || is_overtaken);
        tasks.into_iter().for_each(|given| self.start(given, from));
    }

    fn start(&mut self, given: Given, owner: Identity) {
        let Given { id, start, task } = given;
        if let Some(run) = self.worker.slots.running.get_mut(&id) {
            // Another owner does not know yet that it runs here.
            (run.start, run.owner) = (start, owner);
            return;
        }
        if let Some(seat) = self.worker.slots.start(id, start, &task.skill, owner) {
            self.counters.started += 1;
            self.worker.slots.running.entry(id).and_modify(|run| run.is_last_try = start > task.retries.into());
            self.worker.inputs.extend((task.payload.len() > LARGE).then(|| (id, Arc::clone(&task.payload))));
            self.news.push_back(News::Run { seat, id, start, task });
        } else {
            self.deliver(Report { id, start, worker: self.me, hops: 0, what: What::Declined });
        }
    }

    pub(crate) fn end_run(&mut self, id: TaskId, what: What) {
        self.worker.parts.take(id);
        if let Some(run) = self.worker.slots.end(id) {
            if self.cluster.leaves && run.is_last_try && what == What::Gone {
                self.replica.note_broken_off(id);
            }
            let is_wished = run.retry.is_some() && matches!(what, What::Failed(_));
            if what != What::Declined && !is_wished {
                self.worker.slots.learn(self.now, id.origin.id, matches!(what, What::Done(_)));
            }
            self.deliver(Report { id, start: run.start, worker: self.me, hops: 0, what });
        }
    }

    /// Ends a run whose result nobody needs.
    pub(crate) fn stop_run(&mut self, id: TaskId) {
        self.worker.parts.take(id);
        if let Some(run) = self.worker.slots.end(id) {
            self.news.push_back(News::Stop { seat: run.seat, id });
        }
    }

    pub(crate) fn report_progress(&mut self, id: TaskId, text: &str) {
        let Some(run) = self.worker.slots.running.get_mut(&id) else { return };
        run.progress = text.into();
        let what = What::Running(run.progress.clone());
        let report = Report { id, start: run.start, worker: self.me, hops: 0, what };
        self.deliver(report);
    }

    pub(crate) fn remove_seat(&mut self, seat: u64) {
        let runs = self.worker.slots.running.iter().filter(|(_, run)| run.seat == seat);
        let runs: Vec<TaskId> = runs.map(|(id, _)| *id).collect();
        let gives_back = self.worker.slots.only_reserves(seat);
        self.worker.slots.seats.remove(&seat);
        runs.into_iter().for_each(|id| self.end_run(id, if gives_back { What::Declined } else { What::Gone }));
    }

    /// An owner asks for tasks that it believes to run here.
    pub(crate) fn handle_check(&mut self, ids: Vec<(TaskId, u32)>) {
        for (id, start) in ids {
            if !self.worker.slots.running.contains_key(&id) && !self.outbox.reports((id, self.me.id)) {
                self.deliver(Report { id, start, worker: self.me, hops: 0, what: What::Gone });
            }
        }
    }

    /// Tells new owners about the tasks that run here.
    pub(crate) fn claim_runs(&mut self) {
        let mut claims: Vec<(TaskId, Identity, u32, String)> = Vec::new();
        for (id, run) in &mut self.worker.slots.running {
            let owner = self.cluster.replica_set(id.origin.id).first().copied();
            if let Some(owner) = owner.filter(|owner| *owner != run.owner) {
                run.owner = owner;
                claims.push((*id, owner, run.start, run.progress.clone()));
            }
        }
        for (id, _, start, progress) in claims {
            self.deliver(Report { id, start, worker: self.me, hops: 0, what: What::Running(progress) });
        }
    }

    /// Ends a run with its output, or with the reason why it failed. An output that is too long is a failure. A reason is
    /// cut to 60 000 bytes.
    pub fn end<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, result: Result<&[u8], &[u8]>) {
        let (max, parts) = (self.max_payload(), self.worker.parts.take(id));
        let what = match result {
            Ok(output) if parts.is_empty() && output.len() <= max => What::Done(output.into()),
            Ok(output) if parts.len() + output.len() <= max => {
                What::Done(parts.iter().chain(output).copied().collect())
            }
            Ok(_) => What::Failed(alloc::format!("the result is longer than {max} bytes").into_bytes().into()),
            Err(reason) => {
                let wish = self.worker.slots.running.get(&id).and_then(|run| run.retry);
                let cut = &reason[..reason.len().min(max).min(LARGE)];
                let has_line = wish.is_some() || retry::split(cut).is_some();
                let room = if has_line { max.min(LARGE).saturating_sub(retry::MAX_LINE) } else { cut.len() };
                What::Failed(retry::join(&cut[..cut.len().min(room)], wish))
            }
        };
        self.act(node, now, |tasks| tasks.end_run(id, what));
    }

    /// Says what follows if this run [ends](Self::end) as failed.
    pub fn set_retry(&mut self, id: TaskId, retry: Retry) {
        if let Some(run) = self.worker.slots.running.get_mut(&id) {
            run.retry = Some(retry);
        }
    }

    /// Tells the owner something about the progress of a run: up to 200 bytes.
    pub fn progress<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, text: &str) {
        let mut end = text.len().min(MAX_PROGRESS);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        self.act(node, now, |tasks| tasks.report_progress(id, &text[..end]));
    }

    /// Whether a task runs at this member.
    pub fn is_running(&self, id: TaskId) -> bool {
        self.worker.slots.running.contains_key(&id)
    }

    /// The number that [`News::Run`] gave to a run here.
    pub fn attempt(&self, id: TaskId) -> Option<u32> {
        self.worker.slots.running.get(&id).map(|run| run.attempt)
    }

    /// Number of tasks that run here.
    pub fn running(&self) -> usize {
        self.worker.slots.running.len()
    }

    /// Memory of the large inputs of runs that no record shares, and of their results so far.
    pub(crate) fn bytes_of_runs(&self) -> usize {
        let is_kept = |id, input| self.store.get(id).is_some_and(|record| Arc::ptr_eq(&record.task.payload, input));
        let inputs = self.worker.inputs.iter().filter(|(id, input)| !is_kept(**id, input));
        inputs.map(|(_, input)| charge(input.len())).sum::<usize>() + self.worker.parts.bytes()
    }
}
