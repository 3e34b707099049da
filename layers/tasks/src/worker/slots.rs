//! Tracks the workers on this member: their free slots, the offers that they have received, and their running tasks.
//!
//! A *request* asks an owner for tasks, and reserves one free slot for each until the response arrives.
//!
//! See [`crate::worker`] for slots and offers, and [`crate::task`] for owners, skills, runs and reports.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::cmp::Reverse;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use super::failures::Failures;
use super::isolation::Suspects;
use super::registry::{LocalWorker, Registry, WorkerMode};
use super::ticket::Ticket;
use crate::cluster::Advert;
use crate::retry::Retry;
use crate::task::{Skill, TaskId};
use crate::wire::{Assignment, Offer};

/// How long to wait for the response to a request for tasks. After that, the owner's offers are dropped.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(8);
/// Maximum number of stored offers for skills that no registered worker has. Further such offers are dropped. Their
/// owners send them again later.
const MAX_UNMATCHED_OFFERS: usize = 1024;

/// An offer that has not been withdrawn.
#[derive(Debug)]
struct OpenOffer {
    owner: NodeId,
    skill: Skill,
    priority: u8,
}

/// A request for tasks that the worker should make next.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct NextRequest {
    pub(crate) owner: NodeId,
    pub(crate) skill: Skill,
    /// The maximum number of tasks to ask for.
    pub(crate) slots: u16,
}

/// The free slots of one registered worker.
struct FreeSlots {
    /// The id of the registered worker.
    seat: u64,
    count: u16,
}

/// A request for tasks that has been sent to an owner and awaits its response.
#[derive(Debug)]
struct Request {
    /// The id of the registered worker whose slots are reserved.
    seat: u64,
    /// The number of reserved slots.
    slots: u16,
    /// When the request was sent, or its timeout was last restarted.
    timeout_started_at: Instant,
    /// Whether an offer from the owner has arrived while this request was in flight. The owner may have sent that offer
    /// after its response, because an offer in a datagram can overtake a response on a stream.
    has_newer_offer: bool,
}

/// One execution of a task at this member.
#[derive(Debug)]
pub(crate) struct Run {
    /// The id of the registered worker that runs the task.
    pub(crate) seat: u64,
    /// The start number of this run, as the task's current owner counts. Reports carry this number.
    pub(crate) start: u32,
    /// The start number that the application was given when the run began. Unlike `start`, it stays the same if a new
    /// owner assigns the task again with another number.
    pub(crate) announced_start: u32,
    /// Whether the task has no retry left after this run.
    pub(crate) is_last_attempt: bool,
    pub(crate) is_repeatable: bool,
    pub(crate) skill: Skill,
    /// The latest owner that knows of this run: it has assigned the run, or this member has reported the run to it.
    pub(crate) owner: Identity,
    /// The latest progress text from the application.
    pub(crate) progress: String,
    /// The application's choice of whether and when to retry the task if this run fails.
    pub(crate) retry: Option<Retry>,
}

/// The slots of all workers at this member, and the offers, requests and runs that fill them.
#[derive(Debug, Default)]
pub(crate) struct Slots {
    pub(crate) workers: Registry,
    /// Requests go to the offers of the highest priority in round-robin order, front first.
    offers: VecDeque<OpenOffer>,
    /// Offers for skills that no registered worker has. Their owners have seen an outdated list of this member's
    /// skills. The offers are stored because a worker with such a skill may register again.
    unmatched_offers: BTreeMap<(NodeId, Skill), u8>,
    /// The request in flight to each owner.
    requests: BTreeMap<NodeId, Request>,
    /// The tasks that run at this member.
    pub(crate) running: BTreeMap<TaskId, Run>,
    suspects: Suspects,
    pub(crate) failures: Failures,
}

impl Slots {
    /// Registers a worker that takes a task whenever one of its slots is free. Returns its id.
    pub(crate) fn register_worker(&mut self, skills: Vec<Skill>, slots: u16) -> u64 {
        self.register(LocalWorker::new(skills, slots, WorkerMode::Continuous))
    }

    pub(crate) fn register(&mut self, seat: LocalWorker) -> u64 {
        let id = self.workers.insert(seat);

        // The new worker may have the skills for offers that no worker could serve before.
        for ((owner, skill), priority) in core::mem::take(&mut self.unmatched_offers) {
            self.handle_offer(owner, &skill, Offer::Available(priority));
        }
        id
    }

    /// Registers a worker that takes a single task. Returns its id.
    pub(crate) fn register_single_task_worker(&mut self, skills: Vec<Skill>) -> u64 {
        self.register(LocalWorker::new(skills, 1, WorkerMode::SingleTask))
    }

    /// Registers a worker that advertises its skills but takes no task. Returns its id.
    pub(crate) fn register_standby_worker(&mut self, skills: Vec<Skill>) -> u64 {
        self.register(LocalWorker::new(skills, 1, WorkerMode::Standby))
    }

    /// Records that the application has accepted task `id`, if its worker is registered for a single task. From now on
    /// the run counts against the task's retry limit.
    pub(crate) fn accept_single_task(&mut self, id: TaskId) {
        let seat = self.running.get(&id).and_then(|run| self.workers.get_mut(run.seat));
        if let Some(seat) = seat.filter(|seat| seat.mode == WorkerMode::SingleTask) {
            seat.mode = WorkerMode::SingleTaskAccepted;
        }
    }

    /// Whether the worker is registered for a single task and has not accepted one yet.
    pub(crate) fn has_yet_to_accept_task(&self, seat: u64) -> bool {
        self.workers.get(seat).is_some_and(|seat| seat.mode == WorkerMode::SingleTask)
    }

    /// Encodes the skills and slots of all registered workers for other members. `None` if no worker has a slot.
    pub(crate) fn advert(&self) -> Option<String> {
        Advert::encode(&self.workers)
    }

    /// Returns the registered workers that can take a task for `skill` now.
    fn free_slots(&self, skill: &Skill) -> impl Iterator<Item = FreeSlots> {
        let takes_tasks = |seat: &LocalWorker| seat.slots > 0 && !seat.is_hot && !seat.is_standby();
        let able = self.workers.with_skill(skill).filter(move |(_, seat)| takes_tasks(seat));
        // If all of them are failing, the tasks are to blame.
        let all_fail = able.clone().all(|(id, _)| self.failures.yields(id, skill));
        able.filter(move |(id, _)| all_fail || !self.failures.yields(*id, skill))
            .map(|(id, seat)| FreeSlots { seat: id, count: self.workers.free_slots(seat) })
            .filter(|free| free.count > 0)
    }

    /// Records that `owner` has waiting tasks for `skill`, or that it has none any more.
    pub(crate) fn handle_offer(&mut self, owner: NodeId, skill: &Skill, offer: Offer) {
        if let Some(request) = self.requests.get_mut(&owner) {
            request.has_newer_offer |= offer != Offer::Withdrawn;
        }

        let queued_index = self.offers.iter().position(|queued| queued.owner == owner && queued.skill == *skill);
        match (offer, queued_index) {
            (Offer::Available(priority), Some(index)) => self.offers[index].priority = priority,
            (Offer::Available(priority), None) => {
                if self.workers.with_skill(skill).next().is_some() {
                    self.offers.push_back(OpenOffer { owner, skill: skill.clone(), priority });
                } else if self.unmatched_offers.len() < MAX_UNMATCHED_OFFERS {
                    self.unmatched_offers.insert((owner, skill.clone()), priority);
                }
            }
            (Offer::Withdrawn, Some(index)) => {
                self.offers.remove(index);
            }
            (Offer::Withdrawn, None) => {
                self.unmatched_offers.remove(&(owner, skill.clone()));
            }
        }
    }

    /// Returns the next request to make, for the first offer that a free slot can serve. If the offer's owner is
    /// remote, this reserves the slots. The offer moves to the back of the queue, so that all owners are asked in turn.
    pub(crate) fn next_request(&mut self, local_id: NodeId, now: Instant) -> Option<NextRequest> {
        if self.workers.is_full() {
            return None;
        }

        // At most one request is in flight to each owner.
        let index = self.offers.iter().position(|offer| {
            !self.requests.contains_key(&offer.owner) && self.can_serve(offer) && !self.is_outranked(offer)
        })?;
        let OpenOffer { owner, skill, priority } = self.offers.remove(index)?;
        let free = self.free_slots(&skill).max_by_key(|free| free.count)?;

        // The free slots are divided among equal offers. A request encodes its slot count in one byte, hence the limit.
        self.offers.push_back(OpenOffer { owner, skill: skill.clone(), priority });
        let equals = self.offers.iter().filter(|offer| offer.priority == priority).count();
        let slots = free.count.div_ceil(u16::try_from(equals).unwrap_or(u16::MAX)).min(u8::MAX.into());

        if owner != local_id {
            self.reserve(owner, &skill, slots, now);
        }
        Some(NextRequest { owner, skill, slots })
    }

    fn can_serve(&self, offer: &OpenOffer) -> bool {
        self.free_slots(&offer.skill).next().is_some()
    }

    /// Whether an offer of a higher priority needs the same slots.
    fn is_outranked(&self, offer: &OpenOffer) -> bool {
        let share_slots = |a: u64, b: u64| a == b || self.pool(a).is_some() && self.pool(a) == self.pool(b);
        let higher = self.offers.iter().filter(|other| other.priority > offer.priority && self.can_serve(other));
        let mut needed = higher.flat_map(|other| self.free_slots(&other.skill));
        needed.any(|theirs| self.free_slots(&offer.skill).any(|own| share_slots(own.seat, theirs.seat)))
    }

    fn pool(&self, seat: u64) -> Option<u64> {
        self.workers.get(seat)?.pool
    }

    /// Whether no slot for a request to `owner` may run a task that has crashed.
    pub(crate) fn refuses_crashed(&self, owner: NodeId, skill: &Skill) -> bool {
        let reserved = self.requests.get(&owner).map(|request| request.seat);
        let wants_more = |seat| self.suspects.has_room(self.pool(seat));
        !self.suspects.is_empty() && !self.free_slots(skill).map(|free| free.seat).chain(reserved).any(wants_more)
    }

    /// Reserves slots for a request to `owner`. Returns false if they are not free, or a request to it is in flight.
    pub(crate) fn reserve(&mut self, owner: NodeId, skill: &Skill, slots: u16, now: Instant) -> bool {
        let free = self.free_slots(skill).max_by_key(|free| free.count);
        let Some(free) = free.filter(|free| free.count >= slots && !self.requests.contains_key(&owner)) else {
            return false;
        };
        self.workers.occupy(free.seat, slots);
        self.requests
            .insert(owner, Request { seat: free.seat, slots, timeout_started_at: now, has_newer_offer: false });
        true
    }

    /// Whether any request for tasks still awaits its response.
    pub(crate) fn has_pending_requests(&self) -> bool {
        !self.requests.is_empty()
    }

    /// Ends the request to `owner`, and releases its reserved slots. Returns whether an offer from `owner` arrived
    /// while the request was in flight. Such an offer may be newer than the response.
    pub(crate) fn finish_request(&mut self, owner: NodeId) -> bool {
        let Some(request) = self.requests.remove(&owner) else { return false };
        self.workers.release(request.seat, request.slots);
        request.has_newer_offer
    }

    /// Restarts the timeout of the request to `owner`, because a long response may be arriving in fragments.
    pub(crate) fn extend_request_timeout(&mut self, owner: NodeId, now: Instant) {
        if let Some(request) = self.requests.get_mut(&owner) {
            request.timeout_started_at = now;
        }
    }

    /// Drops the offers of an owner that is gone or unreachable, and the request to it.
    pub(crate) fn forget_owner(&mut self, owner: NodeId) {
        self.finish_request(owner);
        self.offers.retain(|offer| offer.owner != owner);
        self.unmatched_offers.retain(|(other, _), _| *other != owner);
    }

    /// Drops each request that has timed out, and all offers of the owner that has not responded to it.
    pub(crate) fn expire_requests(&mut self, now: Instant) {
        let silent_owners: Vec<NodeId> = self
            .requests
            .iter()
            .filter(|(_, request)| request.timeout_started_at + REQUEST_TIMEOUT <= now)
            .map(|(owner, _)| *owner)
            .collect();
        for owner in silent_owners {
            self.forget_owner(owner);
        }
    }

    /// Returns when the next request times out or a worker stops yielding, whichever is first.
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let timeouts = self.requests.values().map(|request| request.timeout_started_at + REQUEST_TIMEOUT);
        timeouts.chain(self.failures.poll_timeout()).min()
    }

    /// Starts a run in a free slot. Returns the id of the registered worker, or `None` if no slot for its skill is
    /// free.
    ///
    /// It prefers a worker on which the task has not failed, then the one with the most free slots, and then the one in
    /// the least busy process.
    pub(crate) fn start(&mut self, given: &Assignment, owner: Identity) -> Option<u64> {
        let &Assignment { id, start, ref task, has_crashed } = given;
        let drawbacks = |free: &FreeSlots| {
            (
                self.failures.has_failed_at(id, free.seat),
                Reverse(free.count),
                self.workers.busy_slots_of_pool(free.seat),
            )
        };
        let admits = |free: &FreeSlots| !has_crashed || self.suspects.has_room(self.pool(free.seat));
        let FreeSlots { seat, .. } = self.free_slots(&task.skill).filter(admits).min_by_key(drawbacks)?;
        if let Some(pool) = self.pool(seat).filter(|_| has_crashed) {
            self.suspects.insert(pool, id);
        }
        self.insert_run(seat, Ticket::new(id, start, task), owner);
        Some(seat)
    }

    /// Records a run at a worker, even if that has no free slot.
    pub(crate) fn insert_run(&mut self, seat: u64, ticket: Ticket, owner: Identity) {
        let Ticket { id, start, skill, is_last_attempt, is_repeatable } = ticket;
        let progress = String::new();
        let run = Run {
            seat,
            start,
            announced_start: start,
            skill,
            is_last_attempt,
            is_repeatable,
            owner,
            progress,
            retry: None,
        };
        self.workers.occupy(seat, 1);
        self.running.insert(id, run);
    }

    /// Removes a run, and frees its slot. The slot of a single-task worker stays busy, so that it takes no second task.
    pub(crate) fn end(&mut self, id: TaskId) -> Option<Run> {
        let run = self.running.remove(&id)?;
        self.suspects.remove(id);
        if self.workers.get(run.seat).is_some_and(|seat| seat.mode == WorkerMode::Continuous) {
            self.workers.release(run.seat, 1);
        }
        Some(run)
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use super::*;

    #[test]
    fn an_offer_that_overtakes_an_answer_is_noticed() {
        let ocr: Skill = "ocr".parse().unwrap();
        let [me, a] = ["me", "a"].map(NodeId::from_name);
        let mut slots = Slots::default();
        slots.register_worker(vec![ocr.clone()], 1);
        slots.handle_offer(a, &ocr, Offer::Available(0));
        slots.next_request(me, Instant::ZERO).unwrap();
        slots.handle_offer(a, &ocr, Offer::Available(0));
        assert!(slots.finish_request(a));
        slots.next_request(me, Instant::ZERO).unwrap();
        assert!(!slots.finish_request(a));
    }

    #[test]
    fn owners_are_asked_in_turn_and_only_for_free_slots() {
        let ocr: Skill = "ocr".parse().unwrap();
        let gpu: Skill = "gpu".parse().unwrap();
        let [me, a, b] = ["me", "a", "b"].map(NodeId::from_name);
        let mut slots = Slots::default();
        slots.handle_offer(a, &ocr, Offer::Available(0));
        assert_eq!(slots.next_request(me, Instant::ZERO), None, "there is no seat");
        let seat = slots.register_worker(vec![ocr.clone()], 3);
        slots.handle_offer(a, &ocr, Offer::Available(0));
        slots.handle_offer(b, &ocr, Offer::Available(0));
        slots.handle_offer(b, &gpu, Offer::Available(0));
        assert_eq!(slots.next_request(me, Instant::ZERO), Some(NextRequest { owner: a, skill: ocr.clone(), slots: 2 }));
        assert_eq!(slots.next_request(me, Instant::ZERO), Some(NextRequest { owner: b, skill: ocr.clone(), slots: 1 }));
        assert_eq!(slots.next_request(me, Instant::ZERO), None);
        slots.finish_request(a);
        let id = TaskId { origin: Identity::new(a, 1), number: 1 };
        let given = Assignment { id, start: 1, task: crate::Task::new(ocr.clone(), b""), has_crashed: false };
        assert_eq!(slots.start(&given, id.origin), Some(seat));
        assert_eq!(slots.next_request(me, Instant::ZERO), Some(NextRequest { owner: a, skill: ocr.clone(), slots: 1 }));
        slots.expire_requests(Instant::ZERO + REQUEST_TIMEOUT);
        assert_eq!(slots.next_request(me, Instant::ZERO), None, "nobody who answers has tasks");
    }
}
