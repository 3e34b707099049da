//! Starts: the owner gives waiting tasks to workers.

use alloc::vec::Vec;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};

use crate::cluster::Advert;
use crate::links::outbox::Sent;
use crate::news::{News, Why};
use crate::owner::evidence::{Evidence, Lesson};
use crate::store::memory::LARGE;
use crate::task::{Outcome, Permit, Record, Skill, State, Task, TaskId};
use crate::tasks::Tasks;
use crate::wire::{GIVE_HEADER, Given, Message, given_len};

/// Why a task did not arrive at a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotGiven {
    /// The worker has not seen it.
    Unseen,
    /// The worker may have started it.
    Unknown,
}

impl Tasks {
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
        self.owner.checks.watch(self.now);
        self.owner.recovery.end(id);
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
        if let Some(queue) = self.owner.queues.get_mut(&skill) {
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

    /// Answers [`News::MayStart`]. If another member has the permission, the task ends here as [`crate::Outcome::Lost`],
    /// until that member reports its result. Returns false if this member does not need the answer any more. It must then
    /// give the permission back, because another owner may ask for it.
    pub fn permit<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: TaskId,
        start: u32,
        is_granted: bool,
    ) -> bool {
        self.act(node, now, |tasks| tasks.handle_permit(id, start, is_granted))
    }

    /// Whether a worker can receive the input of a task.
    pub(crate) fn fits(&self, worker: NodeId, record: &Record) -> bool {
        record.task.payload.len() <= self.lanes.whole || worker == self.me.id || self.greetings.takes_pieces(worker)
    }

    /// Whether a task waits because its input is too large for the version of all its workers.
    pub fn lacks_new_worker(&self, id: TaskId) -> bool {
        let record = self.store.get(id).filter(|record| record.task.payload.len() > self.lanes.whole);
        record.is_some() && self.candidates(id).iter().all(|it| self.greetings.is_old(*it))
    }

    /// The reason why a task waits. `None` if it does not, or is about to start.
    pub fn why(&mut self, id: TaskId) -> Option<Why> {
        let record = self.store.get(id).filter(|record| record.state == State::Waiting)?;
        let able = self.candidates(id);
        let resting = able.iter().filter(|worker| self.rests(**worker)).count();
        let why = match able.len() {
            _ if record.permit == Permit::Asked => Why::NoPermit,
            0 => Why::NoWorker,
            workers if workers == resting => Why::Resting { workers },
            workers => Why::Busy { workers },
        };
        let owner = self.cluster.replica_set(id.origin.id).first().map_or(self.me.id, |owner| owner.id);
        if owner != self.me.id {
            return Some(Why::Elsewhere(owner));
        }
        // The workers are not the reason while this member is still taking the task over, or before a retry.
        let is_offered = self.store.owns(id.origin) && !self.is_held(id) && self.retry_at(id).is_none();
        (is_offered || !matches!(why, Why::Busy { .. })).then_some(why)
    }

    /// The live workers, their adverts, and the experience of this member with them.
    pub fn workers(&self) -> impl Iterator<Item = (NodeId, &Advert, Evidence)> {
        let evidence = |id| self.owner.evidence.get(&id).copied().unwrap_or_default();
        self.cluster.workers().map(move |(id, advert)| (id, advert, evidence(id)))
    }

    pub(crate) fn rests(&self, worker: NodeId) -> bool {
        self.owner.evidence.get(&worker).is_some_and(|evidence| evidence.rests_until() > self.now)
    }

    pub(crate) fn learn(&mut self, worker: NodeId, lesson: Lesson) {
        self.trust.add_run(self.now, worker, matches!(lesson, Lesson::Done(_)));
        let evidence = self.owner.evidence.entry(worker).or_default();
        evidence.learn(self.now, lesson);
        // If everybody fails, the tasks are to blame.
        if lesson == Lesson::Failed && evidence.is_failing() {
            let mut others = self.owner.evidence.iter().filter(|(other, _)| **other != worker);
            if others.any(|(_, other)| other.done() > 0 && !other.is_failing()) {
                self.owner.evidence.entry(worker).and_modify(|evidence| evidence.rest(self.now));
            }
        }
    }
}
