//! The seats of the application, and the advert that tells owners of them.

use core::time::Duration;

use gossip_core::kv::{KvError, Scope};
use gossip_core::{Instant, Node, Peer};

use crate::cluster::{Advert, MAX_ADVERTISED};
use crate::task::{Skill, TaskId};
use crate::tasks::{ADVERT, Tasks};

/// A hot seat takes tasks again below this load, or below three quarters of its limit if that is less.
const COOL: u8 = 30;
/// It also does so after this time within its limit. Otherwise a steady load in between would stop it for good.
const CALM: Duration = Duration::from_secs(30);

impl Tasks {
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
        let seat = self.worker.slots.add_seat(skills.into(), slots);
        self.open_seat(node, now, skills, seat)
    }

    /// As [`Tasks::work`], for a single task. Until [`Tasks::accept`], [`Tasks::stop_work`] gives the task back, and it
    /// has not used up a try.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn reserve<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, skills: &[Skill]) -> Result<u64, KvError> {
        let seat = self.worker.slots.reserve(skills.into());
        self.open_seat(node, now, skills, seat)
    }

    /// Advertises skills without taking a task, for a worker that [reserves](Tasks::reserve) tasks now and then. In between,
    /// owners count it as busy.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn stand_by<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, skills: &[Skill]) -> Result<u64, KvError> {
        let seat = self.worker.slots.stand_by(skills.into());
        self.open_seat(node, now, skills, seat)
    }

    /// Maximum number of skills of all seats together, and of different lists of skills.
    pub const MAX_SKILLS: usize = MAX_ADVERTISED;

    /// Whether a further seat with these skills stays within [`Self::MAX_SKILLS`]. If not, it is refused.
    pub fn has_room_for(&self, skills: &[Skill]) -> bool {
        Advert::holds(self.worker.slots.seats.values().map(|seat| &seat.skills[..]).chain([skills]))
    }

    /// Notes that the work on a reserved task may have begun.
    pub fn accept(&mut self, id: TaskId) {
        self.worker.slots.accept(id);
    }

    fn open_seat<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        skills: &[Skill],
        seat: u64,
    ) -> Result<u64, KvError> {
        let advertised = if Advert::holds(self.worker.slots.seats.values().map(|seat| &seat.skills[..])) {
            self.advertise(node, now)
        } else {
            Err(KvError::TooLarge { max: node.config().kv.max_value })
        };
        if advertised.is_err() {
            self.worker.slots.seats.remove(&seat);
        }
        self.act(node, now, |tasks| tasks.owner.plan_offers(skills));
        advertised.map(|()| seat)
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
        self.worker.slots.seats.entry(seat).and_modify(|seat| seat.slots = slots);
        self.act(node, now, |_| ());
        self.advertise(node, now)
    }

    /// The numbers of the seats.
    pub fn seats(&self) -> impl Iterator<Item = u64> {
        self.worker.slots.seats.keys().copied()
    }

    /// Removes a seat. The tasks that it runs are lost with it, and start elsewhere if they may.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`].
    pub fn stop_work<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, seat: u64) -> Result<(), KvError> {
        self.act(node, now, |tasks| tasks.remove_seat(seat));
        self.advertise(node, now)
    }

    /// Writes the advert, if it has changed.
    pub(crate) fn advertise<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), KvError> {
        let (scope, text) = (Scope::Own(self.me.id), self.worker.slots.advert());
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

    /// Tells a seat the processor load and its limit, in percent. Above the limit the seat is hot: it finishes its tasks, and
    /// takes no new ones until the load is below 30, or has been within the limit for 30 s.
    /// Returns whether it is hot, or `None` if there is no such seat.
    ///
    /// # Errors
    /// If the advert cannot be written: see [`KvError`]. The seat pauses all the same.
    pub fn handle_load<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        seat: u64,
        load: u8,
        limit: u8,
    ) -> Result<Option<bool>, KvError> {
        let Some(seat) = self.worker.slots.seats.get_mut(&seat) else { return Ok(None) };
        if load > limit {
            seat.overloaded_at = now;
        }
        let is_cool = load < COOL.min(limit - limit / 4) || now >= seat.overloaded_at + CALM;
        let is_hot = load > limit || seat.is_hot && !is_cool;
        if core::mem::replace(&mut seat.is_hot, is_hot) != is_hot {
            let advertised = self.advertise(node, now);
            self.act(node, now, |_| ());
            advertised?;
        }
        Ok(Some(is_hot))
    }
}
