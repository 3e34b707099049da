//! [`Usage`]: how close a member is to the limits at which it rejects tasks.

use gossip_core::Instant;

use crate::tasks::Tasks;

/// Pairs of the amount in use and its limit, from [`Tasks::usage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Usage {
    /// Unfinished tasks from this member, without the delayed ones.
    pub open: (usize, usize),
    /// Tasks from this member that wait for their delay.
    pub delayed: (usize, usize),
    /// Memory of unfinished tasks, including replicas of other members' tasks. Results do not count, because they can
    /// be evicted.
    pub bytes: (usize, usize),
    /// That memory and the large data in flight, with the limit up to which large inputs are accepted.
    pub large_input_bytes: (usize, usize),
}

impl Tasks {
    /// Returns how close this member is to rejecting tasks.
    pub fn usage(&self, now: Instant) -> Usage {
        let delayed = self.store.delayed_count(self.me.id, now);
        let bytes = self.store.bytes() - self.store.ended_bytes();
        Usage {
            open: (self.store.unfinished_count(self.me.id) - delayed, self.config.max_tasks),
            delayed: (delayed, self.max_delayed()),
            bytes: (bytes, self.config.max_bytes),
            large_input_bytes: (bytes + self.bytes_in_transit(), self.share_of_inputs()),
        }
    }
}
