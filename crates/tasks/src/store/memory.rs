//! Memory for large inputs and results. Each is admitted before it arrives, up to a share of the limit. The shares rise
//! along the way of a task, so that one that was accepted always finds room to end.

use core::time::Duration;

use gossip_core::Instant;

use crate::size::{LARGE, WEIGHT, accounted_bytes};
use crate::task::TaskId;
use crate::tasks::Tasks;

/// More than the copies that one owner has in flight.
const MIN_RESERVE: usize = 8 << 20;
/// Time for which the origin keeps a result although large data needs its room, so that the submitter can take it.
pub(super) const FRESH: Duration = Duration::from_secs(2);

impl Tasks {
    /// The longest input or result that fits into a quarter of the memory.
    pub(crate) fn longest_body(&self) -> usize {
        LARGE.max(self.config.max_bytes / 4 / WEIGHT)
    }

    /// Whether the copies that are on their way here may not fit. Once it is so, it stays so down to a lower level.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        let free = self.config.max_bytes.saturating_sub(self.store.bytes() - self.store.ended_bytes());
        let reserve = (self.config.max_bytes / 4).max(MIN_RESERVE);
        free < if self.greetings.was_short { reserve + reserve / 2 } else { reserve }
    }

    /// Forgets old results, so that a new task with an input of this length fits. Returns false if that has to wait:
    /// large inputs are accepted only up to half of the memory.
    pub fn make_room_for_input(&mut self, len: usize) -> bool {
        self.keeps_up(len) && self.make_room(len, self.share_of_inputs())
    }

    pub(crate) fn share_of_inputs(&self) -> usize {
        self.config.max_bytes / 2
    }

    pub(crate) fn make_room_for_copy(&mut self, len: usize) -> bool {
        self.keeps_up(len) && self.make_room(len, self.config.max_bytes / 4 * 3)
    }

    /// Forgets old results, so that a new one of this length fits. Returns false if it should wait for a moment.
    pub fn make_room_for_result(&mut self, len: usize) -> bool {
        // Waiting tasks may fill the memory, and only results make them end.
        let is_stuck =
            |tasks: &Self| tasks.store.ended_bytes() + tasks.transfers.bytes() + tasks.outbox.large_bytes() == 0;
        self.keeps_up(len) && (self.make_room(len, usize::MAX) || is_stuck(self))
    }

    /// The same for a result from another member. One at a time may exceed the limit, or two full members would wait
    /// for each other. A keeper can forget its copy at once. An owner first has to get rid of its earlier results.
    pub(crate) fn make_room_for_report(&mut self, id: TaskId, len: usize) -> bool {
        if !self.keeps_up(len) {
            return false;
        }
        self.make_room(len, usize::MAX)
            || self.transfers.bytes() == 0
                && if self.is_owner(id) {
                    self.store.ended_bytes() == 0
                } else {
                    self.outbox.large_bytes() <= self.config.max_bytes
                }
    }

    /// Large data waits for a slow disk, because each write of the journal holds several copies of its bytes.
    fn keeps_up(&self, len: usize) -> bool {
        len <= LARGE || self.unsaved_large_bytes() <= self.config.max_bytes / 16
    }

    /// `share` limits the memory that cannot be freed by forgetting results.
    fn make_room(&mut self, len: usize, share: usize) -> bool {
        if len <= LARGE {
            return true;
        }
        let needed = self.bytes_in_transit().saturating_add(accounted_bytes(len));
        needed.saturating_add(self.store.bytes() - self.store.ended_bytes()) <= share && self.forget_results(needed)
    }

    /// Drops results that nobody waits for, until `needed` bytes and a quarter of the memory are free.
    /// Returns whether the bytes are.
    fn forget_results(&mut self, needed: usize) -> bool {
        // A keeper that misses the end would keep the task open.
        let is_awaited = |id: TaskId, ended_at: Instant| {
            let is_fresh = id.origin.id == self.me.id && ended_at + FRESH > self.now;
            is_fresh || self.transfers.is_copying(id) || self.outbox.is_copying(id)
        };
        loop {
            let wanted = (self.store.bytes() + self.store.receipts.bytes).saturating_add(needed);
            let fits = wanted <= self.config.max_bytes;
            if wanted <= self.config.max_bytes / 4 * 3 || !self.store.evict(self.now, !fits, is_awaited) {
                return fits;
            }
        }
    }

    /// Memory of large data outside the records: on its way, at workers, and in parts of results.
    pub(crate) fn bytes_in_transit(&self) -> usize {
        self.running_tasks_bytes() + self.owner.bytes() + self.transfers.bytes() + self.outbox.large_bytes()
    }

    /// Drops the data of runs that are over, and forgets results above the limit.
    pub(crate) fn free_memory(&mut self) {
        self.worker.drop_unused_inputs();
        let needed = self.bytes_in_transit();
        if needed > LARGE || self.store.bytes() > self.config.max_bytes.saturating_add(LARGE) {
            self.forget_results(needed);
        }
    }
}
