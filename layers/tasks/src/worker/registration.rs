//! Registers and removes the application's workers, and advertises their skills and slots to the other members.
//!
//! See [`crate::worker`] for registered workers, adverts and hot workers.

use core::time::Duration;

use gossip_core::kv::{KvError, Scope, WriteOptions};
use gossip_core::{Instant, Node, Peer};

use crate::cluster::{Advert, MAX_ADVERTISED};
use crate::task::{Skill, TaskId};
use crate::tasks::{ADVERT_KEY, Tasks};

/// TTL of an advert, because a member that is killed cannot delete it. It is renewed after half of this time.
const ADVERT_TTL: Duration = Duration::from_secs(24 * 3600);
const ADVERT_CHECK_INTERVAL: Duration = Duration::from_secs(3600);

impl Tasks {
    /// Registers a worker that runs up to `slots` tasks at a time. Returns its id, which
    /// [`News::Run`](crate::News::Run) names as `seat`.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn work<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        skills: &[Skill],
        slots: u16,
    ) -> Result<u64, KvError> {
        let seat = self.worker.slots.register_worker(skills.into(), slots);
        self.finish_registration(node, now, skills, seat)
    }

    /// Like [`Tasks::work`], for a single task. Until [`Tasks::accept`] is called, [`Tasks::stop_work`] returns the
    /// task without counting an attempt.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn reserve<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, skills: &[Skill]) -> Result<u64, KvError> {
        let seat = self.worker.slots.register_single_task_worker(skills.into());
        self.finish_registration(node, now, skills, seat)
    }

    /// Advertises skills without taking a task, for a worker that occasionally [reserves](Tasks::reserve) tasks. In
    /// between, owners count it as busy.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn stand_by<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, skills: &[Skill]) -> Result<u64, KvError> {
        let seat = self.worker.slots.register_standby_worker(skills.into());
        self.finish_registration(node, now, skills, seat)
    }

    /// Maximum number of skills of all workers at this member together, and of their different lists of skills.
    pub const MAX_SKILLS: usize = MAX_ADVERTISED;

    /// Returns whether another worker with these skills would stay within [`Self::MAX_SKILLS`]. If not, its
    /// registration fails.
    pub fn has_room_for(&self, skills: &[Skill]) -> bool {
        Advert::holds(self.worker.slots.workers.values().map(|seat| &seat.skills[..]).chain([skills]))
    }

    /// Accepts a reserved task. From now on, the run counts as one of the task's attempts.
    pub fn accept(&mut self, id: TaskId) {
        self.worker.slots.accept_single_task(id);
    }

    /// Advertises a new worker, and offers it the local tasks. Removes the worker again if the advert cannot be
    /// written.
    fn finish_registration<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        skills: &[Skill],
        seat: u64,
    ) -> Result<u64, KvError> {
        let advertised = if Advert::holds(self.worker.slots.workers.values().map(|seat| &seat.skills[..])) {
            self.advertise(node, now)
        } else {
            Err(KvError::TooLarge { max: node.config().kv.max_value })
        };
        if advertised.is_err() {
            self.worker.slots.workers.remove(seat);
        }
        self.run_command(node, now, |tasks| tasks.owner.plan_offers(skills));
        advertised.map(|()| seat)
    }

    /// Changes the number of slots of a worker. With zero, it finishes its running tasks and takes no new ones.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn set_slots<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        seat: u64,
        slots: u16,
    ) -> Result<(), KvError> {
        let slots = if self.cluster.is_draining { 0 } else { slots };
        self.worker.slots.workers.set_slots(seat, slots);
        self.run_command(node, now, |_| ());
        self.advertise(node, now)
    }

    /// Returns the ids of the registered workers.
    pub fn seats(&self) -> impl Iterator<Item = u64> {
        self.worker.slots.workers.ids()
    }

    /// Removes a worker. Its running tasks start elsewhere if they have a retry left. After [`Tasks::leave`] it is the
    /// same as [`Tasks::give_back`].
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn stop_work<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, seat: u64) -> Result<(), KvError> {
        self.run_command(node, now, |tasks| tasks.unregister_worker(seat, tasks.cluster.is_draining));
        self.advertise(node, now)
    }

    /// Removes a worker that is stopping gracefully. Its runs do not count as attempts, provided that their tasks allow
    /// retries and need no permit.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`].
    pub fn give_back<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, seat: u64) -> Result<(), KvError> {
        self.run_command(node, now, |tasks| tasks.unregister_worker(seat, true));
        self.advertise(node, now)
    }

    /// Writes the advert if it has changed or is due for renewal.
    pub(crate) fn advertise<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), KvError> {
        let scope = Scope::Own(self.me.id);
        let text = self.worker.slots.advert();
        let published = node.kv().get(scope, ADVERT_KEY).map(|entry| entry.value.to_vec());
        let time_left = node.kv().key(scope, ADVERT_KEY).and_then(|key| key.expires_in());
        let is_old = text.is_some() && time_left.is_none_or(|left| left <= ADVERT_TTL / 2);
        self.advert_check_at = text.is_some().then(|| now + ADVERT_CHECK_INTERVAL);
        if is_old || published.as_deref() != text.as_ref().map(|text| text.as_bytes()) {
            let options = WriteOptions { expires: Some(ADVERT_TTL), ..WriteOptions::default() };
            match &text {
                Some(text) => node.kv_mut(now).set_with(scope, ADVERT_KEY, text.as_bytes(), &options)?,
                None => node.kv_mut(now).delete(scope, ADVERT_KEY)?,
            };
        }
        self.cluster.advertise(self.me.id, text.as_deref().map(str::as_bytes));
        Ok(())
    }

    /// Passes the CPU load and a worker's limit, both in percent. Above the limit the worker becomes hot: it finishes
    /// its tasks, and takes no new ones. It resumes once the load is below 30 and below three quarters of the limit, or
    /// has been within the limit for 30 s. Returns whether the worker is hot, or `None` if there is no such worker.
    ///
    /// # Errors
    /// Fails if the advert cannot be written: see [`KvError`]. The worker still pauses.
    pub fn handle_load<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        seat: u64,
        load: u8,
        limit: u8,
    ) -> Result<Option<bool>, KvError> {
        let Some(seat) = self.worker.slots.workers.get_mut(seat) else { return Ok(None) };
        let has_changed = seat.handle_load(now, load, limit);
        let is_hot = seat.is_hot;
        if has_changed {
            let advertised = self.advertise(node, now);
            self.run_command(node, now, |_| ());
            advertised?;
        }
        Ok(Some(is_hot))
    }
}
