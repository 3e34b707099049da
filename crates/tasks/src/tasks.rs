//! The tasks of one member: its state, and the commands of the application.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::sync::Arc;
use core::hash::Hasher as _;

use gossip_core::kv::{KvError, Scope};
use gossip_core::{Identity, Instant, Node, NodeId, Peer};
use siphasher::sip::SipHasher13;

use crate::auction::Auction;
use crate::checks::Checks;
use crate::cluster::{Advert, Cluster};
use crate::config::TasksConfig;
use crate::counters::Counters;
use crate::drain::Drain;
use crate::evidence::Evidence;
use crate::extras::{Extras, MAX_EXTRAS};
use crate::greeting::Greetings;
use crate::joining::Joining;
use crate::lanes::Lanes;
use crate::local_workers::LocalWorkers;
use crate::long::Transfers;
use crate::lookup::Lookups;
use crate::memory::LARGE;
use crate::news::{News, SubmitError, Why};
use crate::outbox::Outbox;
use crate::parts::Parts;
use crate::queue::Queue;
use crate::recovery::Recovery;
use crate::retries::Retries;
use crate::routing::Routing;
use crate::store::Store;
use crate::task::{MAX_PROGRESS, Permit, Record, Skill, Task, TaskId};
use crate::trust::Trust;
use crate::wire::{Report, What};

/// Port of the messages.
pub(crate) const PORT: u8 = gossip_core::reserved::port::TASKS;
/// Key of a worker's advert, in its own scope.
pub(crate) const ADVERT: &[u8] = gossip_core::reserved::key::WORK;

/// The tasks that a member submits, keeps and runs: see the [crate documentation](crate).
#[derive(Debug)]
pub struct Tasks {
    pub(crate) config: TasksConfig,
    pub(crate) me: Identity,
    pub(crate) now: Instant,
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,
    /// Submissions that not all keepers have answered yet, and the members that have.
    pub(crate) pending_submits: BTreeMap<TaskId, BTreeSet<NodeId>>,
    /// Waiting tasks that this member owns.
    pub(crate) queues: BTreeMap<Skill, Queue>,
    /// Skills whose queue has changed.
    pub(crate) dirty_queues: BTreeSet<Skill>,
    pub(crate) auctions: BTreeMap<Skill, Auction>,
    pub(crate) evidence: BTreeMap<NodeId, Evidence>,
    pub(crate) trust: Trust,
    pub(crate) routing: Routing,
    pub(crate) checks: Checks,
    pub(crate) retries: Retries,
    pub(crate) local_workers: LocalWorkers,
    pub(crate) outbox: Outbox,
    pub(crate) greetings: Greetings,
    pub(crate) recovery: Recovery,
    /// Workers that take no messages, and since when.
    pub(crate) unreachable: BTreeMap<NodeId, Instant>,
    /// When they are probed next.
    pub(crate) probe: Option<Instant>,
    /// Number of keepers for each task, and when it changed last.
    pub(crate) keepers_changed: (usize, Option<Instant>),
    pub(crate) lookups: Lookups,
    pub(crate) joining: Joining,
    pub(crate) drain: Drain,
    pub(crate) news: VecDeque<News>,
    pub(crate) counters: Counters,
    pub(crate) lanes: Lanes,
    pub(crate) transfers: Transfers,
    /// The large inputs of the runs here.
    pub(crate) inputs: BTreeMap<TaskId, Arc<[u8]>>,
    pub(crate) parts: Parts,
    /// Whether messages wait for the next timeout: see [`Self::flush_once_a_turn`].
    defers: bool,
    /// The time of the first change since the last flush.
    pub(crate) flush_at: Option<Instant>,
    /// The next deadline, as of the last change.
    pub(crate) deadline: Option<Instant>,
    last: u64,
    draws: u64,
}

impl Tasks {
    /// Creates the tasks of a node. The node may have been running for some time.
    pub fn new<P: Peer>(node: &Node<P>, config: TasksConfig) -> Self {
        let me = node.identity();
        let mut tasks = Self {
            me,
            now: Instant::ZERO,
            cluster: Cluster::new(me.id),
            store: Store::new(config.max_bytes),
            pending_submits: BTreeMap::new(),
            queues: BTreeMap::new(),
            dirty_queues: BTreeSet::new(),
            auctions: BTreeMap::new(),
            evidence: BTreeMap::new(),
            trust: Trust::new(me.id),
            routing: Routing::default(),
            checks: Checks::default(),
            retries: Retries::default(),
            local_workers: LocalWorkers::default(),
            outbox: Outbox::default(),
            greetings: Greetings::default(),
            recovery: Recovery::default(),
            unreachable: BTreeMap::new(),
            probe: None,
            keepers_changed: (0, None),
            lookups: Lookups::default(),
            joining: Joining::Done,
            drain: Drain::default(),
            news: VecDeque::new(),
            counters: Counters::default(),
            lanes: Lanes::new(node),
            transfers: Transfers::default(),
            inputs: BTreeMap::new(),
            parts: Parts::default(),
            defers: false,
            flush_at: None,
            deadline: None,
            last: 0,
            draws: 0,
            config,
        };
        tasks.read_members(node);
        tasks
    }

    /// From now on commands and events only make the layer's timeout due, and that matches tasks with workers and sends the
    /// messages. So all changes of one turn of the driver share their messages.
    pub fn flush_once_a_turn(&mut self) {
        self.defers = true;
    }

    /// Submits a task. [`News::Kept`] follows once its keepers have answered, [`News::Ended`] once it is over.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, task: Task) -> Result<TaskId, SubmitError> {
        self.submit_with(node, now, task, Extras::default())
    }

    /// As [`Tasks::submit`], with further settings. If a task has the same idempotency key, this returns its id, and its news
    /// are repeated.
    ///
    /// # Errors
    /// See [`SubmitError`].
    pub fn submit_with<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        task: Task,
        extras: Extras,
    ) -> Result<TaskId, SubmitError> {
        if let Some(id) = self.duplicate_of(&extras) {
            self.news.extend((!self.pending_submits.contains_key(&id)).then_some(News::Kept(id)));
            self.news.extend(self.store.get(id).is_some_and(Record::has_ended).then_some(News::Ended(id)));
            return Ok(id);
        }
        if extras.as_bytes().len() > MAX_EXTRAS {
            return Err(SubmitError::TooLarge { max: MAX_EXTRAS });
        }
        if task.payload.len() > self.max_payload() {
            return Err(SubmitError::TooLarge { max: self.max_payload() });
        }
        if self.store.open(self.me.id) >= self.config.max_tasks {
            return Err(SubmitError::TooMany { max: self.config.max_tasks });
        }
        self.act(node, now, |tasks| {
            // A faulty member may have sent a copy with a number that this one has not given yet.
            while tasks.store.get(TaskId { origin: tasks.me, number: tasks.last + 1 }).is_some() {
                tasks.last += 1;
            }
            let id = TaskId { origin: tasks.me, number: tasks.last + 1 };
            if !tasks.make_room_for_input(task.payload.len()) {
                return Err(SubmitError::Full { max: tasks.config.max_bytes });
            }
            tasks.open_own_log();
            let mut record = Record { extras, ..Record::new(task, now) };
            let replica_set = tasks.cluster.replica_set(tasks.me.id);
            replica_set
                .iter()
                .filter(|keeper| keeper.id != tasks.me.id)
                .for_each(|keeper| record.note_missing(keeper.id, now, false));
            if !tasks.store.insert(id, record) {
                return Err(SubmitError::Full { max: tasks.config.max_bytes });
            }
            tasks.last += 1;
            tasks.counters.submitted += 1;
            tasks.pending_submits.insert(id, BTreeSet::new());
            tasks.wait(id);
            tasks.share(id);
            tasks.check_pending_submit(id);
            Ok(id)
        })
    }

    /// The task that was submitted at this member with the same idempotency key.
    pub fn duplicate_of(&self, extras: &Extras) -> Option<TaskId> {
        self.store.by_key(self.me.id, extras.idempotency_key()?)
    }

    /// Cancels a task, wherever it is. Nothing happens if it has ended.
    pub fn cancel<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId) {
        let report = Report { id, start: 0, worker: self.me, hops: 0, what: What::Cancel };
        self.act(node, now, |tasks| tasks.deliver(report));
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

    /// Runs tasks at this member from now on: as many at a time as there are slots. Returns the number of the new seat, which
    /// the news name.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn work<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        skills: &[Skill],
        slots: u16,
    ) -> Result<u64, KvError> {
        let seat = self.local_workers.add_seat(skills.into(), slots);
        self.open_seat(node, now, skills, seat)
    }

    /// As [`Tasks::work`], for a single task. Until [`Tasks::accept`], [`Tasks::stop_work`] gives the task back, and it
    /// has not used up a try.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn reserve<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, skills: &[Skill]) -> Result<u64, KvError> {
        let seat = self.local_workers.reserve(skills.into());
        self.open_seat(node, now, skills, seat)
    }

    /// Notes that the work on a reserved task may have begun.
    pub fn accept(&mut self, id: TaskId) {
        self.local_workers.accept(id);
    }

    /// Maximum length of an input or a result, in bytes.
    pub fn max_payload(&self) -> usize {
        self.config.max_payload.min(self.longest_body())
    }

    fn open_seat<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        skills: &[Skill],
        seat: u64,
    ) -> Result<u64, KvError> {
        let advertised = self.advertise(node, now);
        if advertised.is_err() {
            self.local_workers.seats.remove(&seat);
        }
        self.act(node, now, |tasks| tasks.dirty_queues.extend(skills.iter().cloned()));
        advertised.map(|()| seat)
    }

    /// Changes [`TasksConfig::weights`].
    pub fn set_weights(&mut self, weights: [u16; 4]) {
        self.config.weights = weights;
    }

    /// Changes the slots of a seat. With none, it finishes what it runs and takes nothing new.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn set_slots<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        seat: u64,
        slots: u16,
    ) -> Result<(), KvError> {
        let slots = if self.cluster.leaves { 0 } else { slots };
        self.local_workers.seats.entry(seat).and_modify(|seat| seat.slots = slots);
        self.act(node, now, |_| ());
        self.advertise(node, now)
    }

    /// The numbers of the seats.
    pub fn seats(&self) -> impl Iterator<Item = u64> {
        self.local_workers.seats.keys().copied()
    }

    /// Removes a seat. The tasks that it runs are lost with it, and start elsewhere if they may.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn stop_work<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, seat: u64) -> Result<(), KvError> {
        self.act(node, now, |tasks| tasks.remove_seat(seat));
        self.advertise(node, now)
    }

    /// Ends a run with its output, or with the reason why it failed. An output that is too long is a failure. A reason is
    /// cut to 60 000 bytes.
    pub fn end<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, result: Result<&[u8], &[u8]>) {
        let (max, parts) = (self.max_payload(), self.parts.take(id));
        let what = match result {
            Ok(output) if parts.is_empty() && output.len() <= max => What::Done(output.into()),
            Ok(output) if parts.len() + output.len() <= max => {
                What::Done(parts.iter().chain(output).copied().collect())
            }
            Ok(_) => What::Failed(alloc::format!("the result is longer than {max} bytes").into_bytes().into()),
            Err(reason) => What::Failed(reason[..reason.len().min(max).min(LARGE)].into()),
        };
        self.act(node, now, |tasks| tasks.end_run(id, what));
    }

    /// Whether a task runs at this member.
    pub fn is_running(&self, id: TaskId) -> bool {
        self.local_workers.running.contains_key(&id)
    }

    /// The number that [`News::Run`] gave to a run here.
    pub fn attempt(&self, id: TaskId) -> Option<u32> {
        self.local_workers.running.get(&id).map(|run| run.attempt)
    }

    /// Whether a task waits because its input is too large for the version of all its workers.
    pub fn lacks_new_worker(&self, id: TaskId) -> bool {
        let record = self.store.get(id).filter(|record| record.task.payload.len() > self.lanes.whole);
        record.is_some() && self.candidates(id).iter().all(|it| self.greetings.is_old(*it))
    }

    /// Whether a worker can receive the input of a task.
    pub(crate) fn fits(&self, worker: NodeId, record: &Record) -> bool {
        record.task.payload.len() <= self.lanes.whole || worker == self.me.id || self.greetings.takes_pieces(worker)
    }

    /// Tells the owner something about the progress of a run: up to 200 bytes.
    pub fn progress<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, id: TaskId, text: &str) {
        let mut end = text.len().min(MAX_PROGRESS);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        self.act(node, now, |tasks| tasks.report_progress(id, &text[..end]));
    }

    /// The next news for the application.
    pub fn poll_news(&mut self) -> Option<News> {
        self.news.pop_front()
    }

    /// Everything that this member knows of a task.
    pub fn get(&self, id: TaskId) -> Option<&Record> {
        self.store.get(id)
    }

    /// The tasks that this member keeps.
    pub fn iter(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.store.iter()
    }

    /// The members that keep the tasks from an origin. The first of them is the owner.
    pub fn keepers(&mut self, origin: NodeId) -> Arc<[Identity]> {
        self.cluster.replica_set(origin)
    }

    /// The live workers, their adverts, and the experience of this member with them.
    pub fn workers(&self) -> impl Iterator<Item = (NodeId, &Advert, Evidence)> {
        let evidence = |id| self.evidence.get(&id).copied().unwrap_or_default();
        self.cluster.workers().map(move |(id, advert)| (id, advert, evidence(id)))
    }

    /// The reason why a task waits. `None` if it does not, or is about to start.
    pub fn why(&mut self, id: TaskId) -> Option<Why> {
        let record = self.store.get(id).filter(|record| record.state == crate::task::State::Waiting)?;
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

    /// Memory that the tasks take here, in bytes.
    pub fn bytes(&self) -> usize {
        self.store.bytes() + self.bytes_in_transit()
    }

    /// Number of tasks that run here.
    pub fn running(&self) -> usize {
        self.local_workers.running.len()
    }

    /// Counters since the start.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Writes the advert, if it has changed.
    pub(crate) fn advertise<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), KvError> {
        let (scope, text) = (Scope::Own(self.me.id), self.local_workers.advert());
        let before = node.kv().get(scope, ADVERT).map(|entry| entry.value.to_vec());
        if before.as_deref() != text.as_ref().map(|text| text.as_bytes()) {
            match &text {
                Some(text) => node.kv_mut(now).set(scope, ADVERT, text.as_bytes())?,
                None => node.kv_mut(now).delete(scope, ADVERT)?,
            };
        }
        self.cluster.advertise(self.me.id, text.as_deref().map(str::as_bytes));
        Ok(())
    }

    /// Does something, and then everything that follows from it.
    pub(crate) fn act<P: Peer, R>(&mut self, node: &mut Node<P>, now: Instant, f: impl FnOnce(&mut Self) -> R) -> R {
        self.advance(node, now);
        let result = f(self);
        self.flush_soon(node);
        result
    }

    pub(crate) fn flush_soon<P: Peer>(&mut self, node: &mut Node<P>) {
        if self.defers { _ = self.flush_at.get_or_insert(self.now) } else { self.flush(node) }
    }

    /// Returns a number below `bound`, which is not zero.
    pub(crate) fn draw(&mut self, bound: usize) -> usize {
        self.draws += 1;
        let mut hasher = SipHasher13::new_with_keys(self.me.generation, self.draws);
        hasher.write(self.me.id.as_bytes());
        ((u128::from(hasher.finish()) * bound as u128) >> 64) as usize
    }

    pub(crate) fn rests(&self, worker: NodeId) -> bool {
        self.evidence.get(&worker).is_some_and(|evidence| evidence.rests_until() > self.now)
    }
}
