//! Places for tasks, the offers of owners, and the tasks that run here.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_core::{Identity, Instant, NodeId};

use crate::cluster::Advert;
use crate::owner::evidence::rest;
use crate::retry::Retry;
use crate::task::{Skill, TaskId};

/// An owner that was asked for a task and gives no answer for this time is forgotten.
const PATIENCE: Duration = Duration::from_secs(8);
/// Maximum number of offers that are kept for a seat to come. Owners repeat the others after some time.
const MAX_EARLY: usize = 1024;

/// Something that runs tasks at this member, such as a process.
#[derive(Debug)]
pub(crate) struct Seat {
    pub(crate) skills: Vec<Skill>,
    pub(crate) slots: u16,
    /// Number of slots with a task, or with a request for one in flight.
    busy: u16,
    purpose: Purpose,
    /// Whether it takes no tasks, because the processor load is too high.
    pub(crate) is_hot: bool,
    /// When the load was last above the limit.
    pub(crate) overloaded_at: Instant,
}

impl Seat {
    pub(crate) fn can(&self, skill: &Skill) -> bool {
        skill.parts().all(|part| self.skills.iter().any(|own| **own == *part))
    }

    pub(crate) fn stands_by(&self) -> bool {
        self.purpose == Purpose::Standby
    }
}

/// The tasks that a seat takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Purpose {
    /// One after the other, in each slot.
    Work,
    /// A single one, which is given back unless it is accepted.
    Reserve,
    /// None, since it has accepted its task.
    Accepted,
    /// None. It only advertises its skills.
    Standby,
}

#[derive(Debug)]
struct Request {
    seat: u64,
    slots: u16,
    since: Instant,
    /// Whether the owner has made an offer meanwhile. It may be newer than the answer, which can take the slower lane.
    has_offer: bool,
}

/// A task that runs here.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) seat: u64,
    pub(crate) start: u32,
    /// The number of the start that the application was told. A later owner may count otherwise.
    pub(crate) attempt: u32,
    /// Whether the task may not start again.
    pub(crate) is_last_try: bool,
    /// The owner that knows of this run.
    pub(crate) owner: Identity,
    pub(crate) progress: String,
    pub(crate) retry: Option<Retry>,
}

/// Failures in a row. If tasks of several members fail here, this member is to blame, not the tasks.
#[derive(Debug, Default)]
struct Failures {
    count: u32,
    last: Option<NodeId>,
    has_several_origins: bool,
    rests_until: Instant,
}

#[derive(Debug, Default)]
pub(crate) struct Slots {
    pub(crate) seats: BTreeMap<u64, Seat>,
    last_seat: u64,
    /// Owners with waiting tasks, in the order in which they are asked next.
    offers: VecDeque<(NodeId, Skill)>,
    /// Offers for skills that no seat has. Their owners have read an old advert, and the seat may come back.
    early: BTreeSet<(NodeId, Skill)>,
    requests: BTreeMap<NodeId, Request>,
    pub(crate) running: BTreeMap<TaskId, Run>,
    failures: Failures,
}

impl Slots {
    pub(crate) fn add_seat(&mut self, skills: Vec<Skill>, slots: u16) -> u64 {
        self.last_seat += 1;
        self.seats.insert(
            self.last_seat,
            Seat { skills, slots, busy: 0, purpose: Purpose::Work, is_hot: false, overloaded_at: Instant::ZERO },
        );
        core::mem::take(&mut self.early).into_iter().for_each(|(owner, skill)| self.offered(owner, &skill, true));
        self.last_seat
    }

    /// Adds a seat for a single task.
    pub(crate) fn reserve(&mut self, skills: Vec<Skill>) -> u64 {
        let seat = self.add_seat(skills, 1);
        self.seats.entry(seat).and_modify(|seat| seat.purpose = Purpose::Reserve);
        seat
    }

    /// Adds a seat that takes no task.
    pub(crate) fn stand_by(&mut self, skills: Vec<Skill>) -> u64 {
        let seat = self.add_seat(skills, 1);
        self.seats.entry(seat).and_modify(|seat| seat.purpose = Purpose::Standby);
        seat
    }

    pub(crate) fn accept(&mut self, id: TaskId) {
        let seat = self.running.get(&id).and_then(|run| self.seats.get_mut(&run.seat));
        if let Some(seat) = seat.filter(|seat| seat.purpose == Purpose::Reserve) {
            seat.purpose = Purpose::Accepted;
        }
    }

    /// Whether the seat has not accepted a task yet, and so gives it back.
    pub(crate) fn only_reserves(&self, seat: u64) -> bool {
        self.seats.get(&seat).is_some_and(|seat| seat.purpose == Purpose::Reserve)
    }

    /// The advert for all seats together.
    pub(crate) fn advert(&self) -> Option<String> {
        Advert::encode(&self.seats.values().filter(|seat| seat.slots > 0))
    }

    /// A seat with free slots for this skill, and their number.
    fn free(&self, skill: &Skill) -> Option<(u64, u16)> {
        let seats = self.seats.iter().filter(|(_, seat)| seat.can(skill) && !seat.is_hot && !seat.stands_by());
        seats.map(|(id, seat)| (*id, seat.slots.saturating_sub(seat.busy))).find(|(_, free)| *free > 0)
    }

    /// Notes that tasks wait at an owner, or that none do any more.
    pub(crate) fn offered(&mut self, owner: NodeId, skill: &Skill, waits: bool) {
        self.requests.entry(owner).and_modify(|request| request.has_offer |= waits);
        let known = self.offers.iter().position(|(other, what)| *other == owner && what == skill);
        match known {
            Some(at) if !waits => _ = self.offers.remove(at),
            None if waits && self.seats.values().any(|seat| seat.can(skill)) => {
                self.offers.push_back((owner, skill.clone()));
            }
            None if !waits => _ = self.early.remove(&(owner, skill.clone())),
            None if self.early.len() < MAX_EARLY => _ = self.early.insert((owner, skill.clone())),
            _ => (),
        }
    }

    /// The next offer that a free slot can follow, with the number of slots to ask for. The owner goes to the end of the
    /// queue, so that all owners are asked in turn.
    pub(crate) fn next_request(&mut self, me: NodeId, now: Instant) -> Option<(NodeId, Skill, u16)> {
        if self.failures.rests_until > now || self.seats.values().all(|seat| seat.busy >= seat.slots) {
            return None;
        }
        let may = |(owner, skill): &(NodeId, Skill)| !self.requests.contains_key(owner) && self.free(skill).is_some();
        let at = self.offers.iter().position(may)?;
        let (owner, skill) = self.offers.remove(at)?;
        let (seat, free) = self.free(&skill)?;
        // Several owners share the free slots.
        let slots = free.div_ceil(u16::try_from(1 + self.offers.len()).unwrap_or(u16::MAX)).min(u8::MAX.into());
        self.offers.push_back((owner, skill.clone()));
        if owner != me {
            self.seats.entry(seat).and_modify(|seat| seat.busy += slots);
            self.requests.insert(owner, Request { seat, slots, since: now, has_offer: false });
        }
        Some((owner, skill, slots))
    }

    /// Whether an owner has not answered a request for tasks yet.
    pub(crate) fn awaits_tasks(&self) -> bool {
        !self.requests.is_empty()
    }

    /// An owner has answered, or will not. Returns whether an offer may have overtaken the answer.
    pub(crate) fn answered(&mut self, owner: NodeId) -> bool {
        let Some(request) = self.requests.remove(&owner) else { return false };
        if let Some(seat) = self.seats.get_mut(&request.seat) {
            seat.busy = seat.busy.saturating_sub(request.slots);
        }
        request.has_offer
    }

    /// Notes that the answer of an owner may be on its way, in pieces.
    pub(crate) fn extend_patience(&mut self, owner: NodeId, now: Instant) {
        self.requests.entry(owner).and_modify(|request| request.since = now);
    }

    /// An owner is gone, and its offers with it.
    pub(crate) fn forget(&mut self, owner: NodeId) {
        self.answered(owner);
        self.offers.retain(|(other, _)| *other != owner);
        self.early.retain(|(other, _)| *other != owner);
    }

    /// Forgets owners that do not answer.
    pub(crate) fn forget_silent(&mut self, now: Instant) {
        let silent = self.requests.iter().filter(|(_, request)| request.since + PATIENCE <= now);
        let silent: Vec<NodeId> = silent.map(|(owner, _)| *owner).collect();
        silent.into_iter().for_each(|owner| self.forget(owner));
    }

    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let rest = Some(self.failures.rests_until).filter(|until| *until > now);
        self.requests.values().map(|request| request.since + PATIENCE).chain(rest).min()
    }

    /// Learns how a run has ended. After some failures in a row this member takes no tasks for a while.
    pub(crate) fn learn(&mut self, now: Instant, origin: NodeId, is_done: bool) {
        if is_done {
            self.failures = Failures::default();
            return;
        }
        let failures = &mut self.failures;
        failures.count = failures.count.saturating_add(1);
        failures.has_several_origins |= failures.last.is_some_and(|last| last != origin);
        failures.last = Some(origin);
        if failures.has_several_origins {
            failures.rests_until = now + rest(failures.count);
        }
    }

    /// Puts a task on a free slot. Returns its seat. `None` if there is no such slot any more.
    pub(crate) fn start(&mut self, id: TaskId, start: u32, skill: &Skill, owner: Identity) -> Option<u64> {
        let (seat, _) = self.free(skill)?;
        self.seats.get_mut(&seat)?.busy += 1;
        let run = Run { seat, start, attempt: start, is_last_try: false, owner, progress: String::new(), retry: None };
        self.running.insert(id, run);
        Some(seat)
    }

    /// Ends a run, and frees its slot unless the seat is for a single task.
    pub(crate) fn end(&mut self, id: TaskId) -> Option<Run> {
        let run = self.running.remove(&id)?;
        if let Some(seat) = self.seats.get_mut(&run.seat).filter(|seat| seat.purpose == Purpose::Work) {
            seat.busy = seat.busy.saturating_sub(1);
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
        let (ocr, [me, a]): (Skill, _) = ("ocr".parse().unwrap(), ["me", "a"].map(NodeId::from_name));
        let mut slots = Slots::default();
        slots.add_seat(vec![ocr.clone()], 1);
        slots.offered(a, &ocr, true);
        slots.next_request(me, Instant::ZERO).unwrap();
        slots.offered(a, &ocr, true);
        assert!(slots.answered(a));
        slots.next_request(me, Instant::ZERO).unwrap();
        assert!(!slots.answered(a));
    }

    #[test]
    fn owners_are_asked_in_turn_and_only_for_free_slots() {
        let (ocr, gpu): (Skill, Skill) = ("ocr".parse().unwrap(), "gpu".parse().unwrap());
        let [me, a, b] = ["me", "a", "b"].map(NodeId::from_name);
        let mut slots = Slots::default();
        slots.offered(a, &ocr, true);
        assert_eq!(slots.next_request(me, Instant::ZERO), None, "there is no seat");
        let seat = slots.add_seat(vec![ocr.clone()], 3);
        slots.offered(a, &ocr, true);
        slots.offered(b, &ocr, true);
        slots.offered(b, &gpu, true);
        assert_eq!(slots.next_request(me, Instant::ZERO), Some((a, ocr.clone(), 2)));
        assert_eq!(slots.next_request(me, Instant::ZERO), Some((b, ocr.clone(), 1)));
        assert_eq!(slots.next_request(me, Instant::ZERO), None);
        slots.answered(a);
        let id = TaskId { origin: Identity::new(a, 1), number: 1 };
        assert_eq!(slots.start(id, 1, &ocr, id.origin), Some(seat));
        assert_eq!(slots.next_request(me, Instant::ZERO), Some((a, ocr.clone(), 1)));
        slots.forget_silent(Instant::ZERO + PATIENCE);
        assert_eq!(slots.next_request(me, Instant::ZERO), None, "nobody who answers has tasks");
    }
}
