//! Admission control for large task inputs and results.
//!
//! Memory is reserved before the data arrives, up to a share of the limit. The share grows with each stage of a task's
//! life, so an accepted task always has the memory to finish.

use alloc::collections::BTreeMap;
use core::time::Duration;

use gossip_core::Instant;

use crate::size::{LARGE, LARGE_DATA_FACTOR, accounted_bytes};
use crate::task::TaskId;
use crate::tasks::Tasks;

/// Minimum free memory. It exceeds the size of the copies that one owner can have in flight.
const MIN_RESERVE: usize = 8 << 20;
/// How long the origin protects a new result from eviction, so that the submitter can read it.
pub(super) const RESULT_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// The large results that the application has just fetched from other members. They may be the oldest in memory, but
/// must stay until it has read them.
#[derive(Debug, Default)]
pub(crate) struct JustFetched(BTreeMap<TaskId, Instant>);

impl JustFetched {
    pub(crate) fn add(&mut self, now: Instant, id: TaskId) {
        self.0.retain(|_, until| *until > now);
        self.0.insert(id, now + RESULT_GRACE_PERIOD);
    }

    fn contains(&self, now: Instant, id: TaskId) -> bool {
        self.0.get(&id).is_some_and(|until| *until > now)
    }
}

impl Tasks {
    /// Returns the size of the largest input or result that fits in a quarter of the memory.
    pub(crate) fn max_body_len(&self) -> usize {
        LARGE.max(self.config.max_bytes / 4 / LARGE_DATA_FACTOR)
    }

    /// Returns whether copies in flight to this member may not fit. The threshold has hysteresis.
    pub(crate) fn is_low_on_memory(&self) -> bool {
        let free = self.config.max_bytes.saturating_sub(self.store.bytes() - self.store.ended_bytes());
        let reserve = (self.config.max_bytes / 4).max(MIN_RESERVE);
        free < if self.handshakes.was_low_on_memory { reserve + reserve / 2 } else { reserve }
    }

    /// Evicts old results to make space for a new task with an input of `len` bytes. Returns false if the task has to
    /// wait, because large inputs may only use half of the memory.
    pub fn make_room_for_input(&mut self, len: usize) -> bool {
        self.disk_keeps_up(len) && self.reserve_memory(len, self.share_of_inputs())
    }

    pub(crate) fn share_of_inputs(&self) -> usize {
        self.config.max_bytes / 2
    }

    pub(crate) fn reserve_for_copy(&mut self, len: usize) -> bool {
        self.disk_keeps_up(len) && self.reserve_memory(len, self.config.max_bytes / 4 * 3)
    }

    /// Evicts old results to make space for a new one of `len` bytes. Returns false if the caller should retry shortly.
    pub fn make_room_for_result(&mut self, len: usize) -> bool {
        // Waiting tasks may fill the memory, and only results can free it.
        let is_stuck =
            |tasks: &Self| tasks.store.ended_bytes() + tasks.transfers.bytes() + tasks.outbox.large_bytes() == 0;
        self.disk_keeps_up(len) && (self.reserve_memory(len, usize::MAX) || is_stuck(self))
    }

    /// Makes space for a result from another member. One result at a time may exceed the limit, because two full
    /// members would otherwise deadlock. A replica can evict its copy immediately, but an owner must evict its earlier
    /// results first, and so must a member whose application is waiting for the result.
    pub(crate) fn reserve_for_report(&mut self, id: TaskId, len: usize) -> bool {
        if !self.disk_keeps_up(len) || len > LARGE && self.store.is_archive_behind() {
            return false;
        }
        self.reserve_memory(len, usize::MAX)
            || self.transfers.bytes() == 0
                && if self.is_owner(id) || self.is_fetching(id) {
                    self.store.ended_bytes() == 0
                } else {
                    self.outbox.large_bytes() <= self.config.max_bytes
                }
    }

    /// Applies backpressure from a slow disk to large data, because each journal write holds several copies of it.
    fn disk_keeps_up(&self, len: usize) -> bool {
        len <= LARGE || self.unsaved_large_bytes() <= self.config.max_bytes / 16
    }

    /// Makes space for large data. `share` limits the memory that cannot be freed by evicting results.
    fn reserve_memory(&mut self, len: usize, share: usize) -> bool {
        if len <= LARGE {
            return true;
        }
        let needed = self.bytes_in_transit().saturating_add(accounted_bytes(len));
        if needed.saturating_add(self.store.bytes() - self.store.ended_bytes()) > share {
            return false;
        }
        if self.store.is_archive_behind() {
            return (self.store.bytes() + self.store.receipts.bytes).saturating_add(needed) <= self.config.max_bytes;
        }
        self.evict_results(needed)
    }

    /// Evicts results that no one is waiting for, until `needed` bytes and a quarter of the memory are free. Returns
    /// whether `needed` bytes are free.
    fn evict_results(&mut self, needed: usize) -> bool {
        // A replica that misses the outcome would keep the task as unfinished.
        let is_awaited = |id: TaskId, ended_at: Instant| {
            let is_fresh = id.origin.id == self.me.id && ended_at + RESULT_GRACE_PERIOD > self.now;
            is_fresh
                || self.lookups.just_fetched.contains(self.now, id)
                || self.transfers.is_copying(id)
                || self.outbox.is_copying(id)
        };
        // If data in transit alone exceeds the limit, evicting whole tasks would lose their keys and gain nothing.
        let can_fit = needed.saturating_add(self.store.bytes() - self.store.ended_bytes()) <= self.config.max_bytes;
        loop {
            let wanted = (self.store.bytes() + self.store.receipts.bytes).saturating_add(needed);
            let fits = wanted <= self.config.max_bytes;
            if wanted <= self.config.max_bytes / 4 * 3 || !self.store.evict(self.now, can_fit && !fits, is_awaited) {
                return fits;
            }
        }
    }

    /// Returns the memory of large data outside the records: in transfers, in local runs, and in streamed output.
    pub(crate) fn bytes_in_transit(&self) -> usize {
        self.running_tasks_bytes() + self.owner.bytes() + self.transfers.bytes() + self.outbox.large_bytes()
    }

    /// Drops the data of finished runs, and evicts results above the limit.
    pub(crate) fn free_memory(&mut self) {
        self.worker.drop_unused_inputs();
        let needed = self.bytes_in_transit();
        if needed > LARGE || self.store.bytes() > self.config.max_bytes.saturating_add(LARGE) {
            self.evict_results(needed);
        }
    }
}
