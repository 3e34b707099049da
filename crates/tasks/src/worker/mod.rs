//! The worker's side: it asks owners for tasks, runs them, and reports to their owners.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use gossip_core::Identity;

use crate::memory::LARGE;
use crate::news::News;
use crate::outbox::Sent;
use crate::task::{Skill, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Given, Message, Report, What};

impl Tasks {
    /// Fills free slots: from the queues of this member at once, and from other owners by a request.
    pub(crate) fn ask(&mut self) {
        self.rematch();
        while let Some((owner, skill, slots)) = self.local_workers.next_request(self.me.id, self.now) {
            if owner != self.me.id {
                let slots = u8::try_from(slots).unwrap_or(u8::MAX);
                self.say(owner, &Message::Take { skill, slots }, Sent::Take);
            } else if self.wants_best(owner, &skill) {
                self.local_workers.offered(owner, &skill, false);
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
            self.local_workers.offered(self.me.id, skill, false);
        }
    }

    /// Handles the answer to a request.
    pub(crate) fn handle_tasks(&mut self, from: Identity, skill: &Skill, more: bool, tasks: Vec<Given>) {
        let is_overtaken = self.local_workers.answered(from.id);
        self.local_workers.offered(from.id, skill, more || is_overtaken);
        tasks.into_iter().for_each(|given| self.start(given, from));
    }

    fn start(&mut self, given: Given, owner: Identity) {
        let Given { id, start, task } = given;
        if let Some(run) = self.local_workers.running.get_mut(&id) {
            // Another owner does not know yet that it runs here.
            (run.start, run.owner) = (start, owner);
            return;
        }
        if let Some(seat) = self.local_workers.start(id, start, &task.skill, owner) {
            self.counters.started += 1;
            self.local_workers.running.entry(id).and_modify(|run| run.is_last_try = start > task.retries.into());
            self.inputs.extend((task.payload.len() > LARGE).then(|| (id, Arc::clone(&task.payload))));
            self.news.push_back(News::Run { seat, id, start, task });
        } else {
            self.deliver(Report { id, start, worker: self.me, hops: 0, what: What::Declined });
        }
    }

    pub(crate) fn end_run(&mut self, id: TaskId, what: What) {
        self.parts.take(id);
        if let Some(run) = self.local_workers.end(id) {
            if self.cluster.leaves && run.is_last_try && what == What::Gone {
                self.drain.broken_off.insert(id);
            }
            if !matches!(what, What::Declined) {
                self.local_workers.learn(self.now, id.origin.id, matches!(what, What::Done(_)));
            }
            self.deliver(Report { id, start: run.start, worker: self.me, hops: 0, what });
        }
    }

    /// Ends a run whose result nobody needs.
    pub(crate) fn stop_run(&mut self, id: TaskId) {
        self.parts.take(id);
        if let Some(run) = self.local_workers.end(id) {
            self.news.push_back(News::Stop { seat: run.seat, id });
        }
    }

    pub(crate) fn report_progress(&mut self, id: TaskId, text: &str) {
        let Some(run) = self.local_workers.running.get_mut(&id) else { return };
        run.progress = text.into();
        let what = What::Running(run.progress.clone());
        let report = Report { id, start: run.start, worker: self.me, hops: 0, what };
        self.deliver(report);
    }

    pub(crate) fn remove_seat(&mut self, seat: u64) {
        let runs = self.local_workers.running.iter().filter(|(_, run)| run.seat == seat);
        let runs: Vec<TaskId> = runs.map(|(id, _)| *id).collect();
        let gives_back = self.local_workers.only_reserves(seat);
        self.local_workers.seats.remove(&seat);
        runs.into_iter().for_each(|id| self.end_run(id, if gives_back { What::Declined } else { What::Gone }));
    }

    /// An owner asks for tasks that it believes to run here.
    pub(crate) fn handle_check(&mut self, ids: Vec<(TaskId, u32)>) {
        for (id, start) in ids {
            if !self.local_workers.running.contains_key(&id) && !self.outbox.reports((id, self.me.id)) {
                self.deliver(Report { id, start, worker: self.me, hops: 0, what: What::Gone });
            }
        }
    }

    /// Tells new owners about the tasks that run here.
    pub(crate) fn claim_runs(&mut self) {
        let mut claims: Vec<(TaskId, Identity, u32, String)> = Vec::new();
        for (id, run) in &mut self.local_workers.running {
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
}
