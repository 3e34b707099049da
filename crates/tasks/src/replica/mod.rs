//! Copies: a member joins them with its own records, and takes their tasks over when it becomes the owner.

pub(crate) mod copies;
pub(crate) mod drain;
mod forgotten;
pub(crate) mod holders;
pub(crate) mod placement;
mod rebalance;

use self::drain::Drain;
use gossip_core::Instant;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, NodeId};

use crate::links::outbox::Sent;
use crate::owner::recovery::JOIN_TIME;
use crate::replica::rebalance::RECENT;
use crate::store::{OriginLog, Role};
use crate::task::{Outcome, Record, State, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

/// Time for workers to report to a new owner before it starts tasks.
pub(crate) const GRACE: Duration = Duration::from_secs(2);
/// A keeper that others have replaced drops its copies after this time.
pub(crate) const DROP: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Replica {
    /// Number of keepers for each task.
    keepers: usize,
    resized_at: Option<Instant>,
    drain: Drain,
}

impl Replica {
    /// When the number of keepers changed last.
    pub(crate) fn resized_at(&self) -> Option<Instant> {
        self.resized_at
    }

    /// Notes that the last try of a task was broken off while this member drains.
    pub(crate) fn note_broken_off(&mut self, id: TaskId) {
        self.drain.broken_off.insert(id);
    }

    /// Forgets a member that failed or restarted.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.drain.forget(member);
    }
}

impl Tasks {
    /// Whether this member owns the task, or soon will.
    pub(crate) fn is_owner(&mut self, id: TaskId) -> bool {
        self.cluster.replica_set(id.origin.id).first().is_some_and(|owner| owner.id == self.me.id)
    }

    /// Sends a task's record to the members that keep copies, if this one owns it.
    pub(crate) fn share(&mut self, id: TaskId) {
        let replica_set = self.cluster.replica_set(id.origin.id);
        if let Some((_, others)) = replica_set.split_first().filter(|(owner, _)| owner.id == self.me.id) {
            others.iter().for_each(|keeper| self.outbox.copy(keeper.id, [id]));
        }
    }

    /// Sends a task's new end to the members that may show the one that it has replaced.
    pub(crate) fn correct_end(&mut self, id: TaskId) {
        let Some(log) = self.store.logs.get(&id.origin) else { return };
        let members = log.former.iter().copied().chain(log.told.iter().map(|keeper| keeper.id));
        members.filter(|member| self.cluster.is_live(*member)).for_each(|member| self.outbox.copy(member, [id]));
    }

    /// Handles the records that another member sent. Returns those that found no room.
    pub(crate) fn handle_copies(&mut self, from: NodeId, records: Vec<(TaskId, Record)>) -> Vec<TaskId> {
        self.announce_drain(from);
        let mut refused = Vec::new();
        let mut marks = Vec::new();
        for (id, record) in records {
            if let Some(mark) = self.mark_against(id, &record) {
                marks.push(mark);
                continue;
            }
            let theirs = record.state.clone();
            let mut is_news = true;
            if let Some(known) = self.store.local_mut(id) {
                is_news = known.state != theirs;
                if known.end_rank() > record.end_rank() && record.has_ended() {
                    self.outbox.copy(from, [id]);
                }
                known.is_from_disk = false;
                known.missing.retain(|missing| missing.keeper != from);
                self.merge(id, record);
            } else if !self.add(id, record) {
                refused.push(id);
            }
            if self.store.get(id).is_some_and(|mine| mine.state == theirs) {
                self.store.note_holder(id, from, true);
                if is_news {
                    self.supply(id);
                    self.ask_successor(id.origin.id);
                }
            }
            self.store.logs.entry(id.origin).and_modify(|log| log.note_former(from));
            self.note_answer(from, id);
            self.fetched(from, id);
        }
        self.send_marks(from, &marks);
        self.counters.refused += refused.len() as u64;
        refused
    }

    /// Creates the log for tasks from another generation, unless there is one.
    fn open_log(&mut self, origin: Identity, grace: Duration) {
        if !self.store.logs.contains_key(&origin) {
            let replica_set = self.cluster.replica_set(origin.id);
            let is_owner = replica_set.first().is_some_and(|owner| owner.id == self.me.id);
            let role = if is_owner { Role::Heir { at: self.now + grace, is_orderly: false } } else { Role::Keeper };
            let told = replica_set.iter().copied().filter(|keeper| keeper.id != self.me.id).collect();
            let drop_at = replica_set.iter().all(|keeper| keeper.id != self.me.id).then_some(self.now + DROP);
            let steady_at = Some(self.now + RECENT);
            self.store.logs.insert(origin, OriginLog { steady_at, ..OriginLog::new(role, told, drop_at) });
        }
    }

    /// Puts a task back that was on disk.
    pub(crate) fn restore_record(&mut self, id: TaskId, record: Record) {
        if let Some(known) = self.store.get(id) {
            if record.has_ended() || record.starts > known.starts {
                self.merge(id, record);
            }
            return;
        }
        self.open_log(id.origin, JOIN_TIME);
        let is_open = !record.has_ended();
        if !self.store.insert(self.now, id, Record { is_from_disk: true, ..record }) {
            self.counters.refused += 1;
        } else if is_open {
            self.owner.recovery().begin(self.now, id);
            // Keepers that are known already are not sent the whole log later.
            self.share(id);
            if self.store.owns(id.origin) {
                self.adopt(id, false);
            }
        }
    }

    fn add(&mut self, id: TaskId, record: Record) -> bool {
        // A result that was forgotten for lack of memory must not come back and push a newer one out.
        let is_tight = self.store.bytes() + record.size() > self.config.max_bytes / 2;
        if is_tight && self.mark_of(id).is_some() && !self.is_fetching(id) {
            return true;
        }
        self.open_log(id.origin, GRACE);
        if !self.store.insert(self.now, id, record) {
            if id.origin != self.me && self.store.logs.get(&id.origin).is_some_and(|log| log.records.is_empty()) {
                self.store.logs.remove(&id.origin);
            }
            return false;
        }
        if self.store.owns(id.origin) {
            self.adopt(id, false);
        }
        if self.store.get(id).is_some_and(Record::has_ended) {
            self.announce(id);
        }
        true
    }

    /// Joins what another member knows of a task with what is known here. The order of the messages makes no difference.
    fn merge(&mut self, id: TaskId, theirs: Record) {
        let is_owner = self.is_owner(id);
        let Some(mine) = self.store.get(id) else { return };
        let is_running = mine.worker().is_some_and(|worker| self.cluster.lives(worker));
        if theirs.outcome() == Some(Outcome::Lost) && is_owner && is_running {
            // The member that lost it did not reach the worker.
            return;
        }
        let (known, new) = (mine.end_rank(), theirs.end_rank());
        if new > known {
            let since = theirs.changed();
            if let Some(mine) = self.store.local_mut(id) {
                mine.starts = mine.starts.max(theirs.starts);
            }
            return self.close(id, theirs.state, theirs.is_final, since);
        }
        if known.is_some() {
            // Other members may have the same wrong end.
            if new.is_some() && new < known {
                self.share(id);
            }
            return;
        }
        let starts = mine.starts.max(theirs.starts);
        let is_later = (theirs.starts, theirs.state == State::Waiting) > (mine.starts, mine.state == State::Waiting);
        // A copy may be older than the end of a run here.
        let may_run = |worker| if worker == self.me { self.is_running(id) } else { self.cluster.lives(worker) };
        let claims = matches!(theirs.state, State::Running(worker) if may_run(worker));
        let is_waiting = mine.state == State::Waiting;
        let delay = theirs.extras.delay();
        if delay > mine.extras.delay() {
            self.store.change(id, |record| record.extras.lengthen_delay(delay));
        }
        if is_owner {
            if is_waiting && claims {
                self.unline(id);
                self.store.change(id, |record| (record.state, record.starts) = (theirs.state, starts));
                self.owner.doubt_run(self.now, id);
            }
        } else if is_later {
            self.store.change(id, |record| {
                (record.state, record.starts, record.since) = (theirs.state, starts, theirs.since);
            });
        }
    }

    /// Becomes the owner of logs whose workers had time to report, and drops those that others keep.
    pub(crate) fn handle_logs(&mut self) {
        let now = self.now;
        let mut heirs = Vec::new();
        let mut dropped = Vec::new();
        for (origin, log) in &mut self.store.logs {
            let is_over = log.records.is_empty() && *origin != self.me && !self.cluster.lives(*origin);
            if is_over || log.drop_at.is_some_and(|at| at <= now) {
                dropped.push(*origin);
            } else if let Role::Heir { at, is_orderly } = log.role {
                if at <= now {
                    log.role = Role::Owner;
                    heirs.push((*origin, is_orderly));
                }
            }
        }
        dropped.into_iter().for_each(|origin| self.store.drop_log(origin, now + DROP));
        for (origin, is_orderly) in heirs {
            let open = self.store.logs.get(&origin).into_iter().flat_map(|log| &log.records);
            let open = open.filter(|(_, record)| !record.has_ended()).map(|(number, _)| *number);
            let open: Vec<TaskId> = open.map(|number| TaskId { origin, number }).collect();
            open.into_iter().for_each(|id| self.adopt(id, is_orderly));
        }
    }

    pub(crate) fn refuse(&mut self, to: NodeId, ids: Vec<TaskId>) {
        if !ids.is_empty() {
            self.say(to, &Message::Refuse(ids), Sent::Note);
        }
    }
}
