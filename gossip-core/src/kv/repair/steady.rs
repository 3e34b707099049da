//! Limits the cost of repairs under steady writes.
//!
//! A write in flight makes two fingerprints differ, and a request lists all writers. If that list is long, a node first
//! waits whether the writes in flight explain the difference. Its remaining requests keep to a rate of bytes.

use core::time::Duration;

use crate::time::Instant;

/// Writes are steady until none was pushed for this time.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// The pause that each byte of a page costs meanwhile, and the longest pause.
const PAUSE_PER_BYTE: Duration = Duration::from_millis(2);
const MAX_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(in crate::kv) struct SteadyWrites {
    until: Instant,
    /// Until this time a joining member may wait for this node's pages.
    joining_until: Instant,
    paused_until: Instant,
}

impl SteadyWrites {
    pub(in crate::kv) fn note_push(&mut self, now: Instant) {
        self.until = now + QUIET_TIME;
    }

    pub(super) fn note_joiner(&mut self, now: Instant) {
        self.joining_until = now + QUIET_TIME;
    }

    pub(super) fn note_page(&mut self, now: Instant, bytes: usize) {
        if self.are_on(now) {
            self.paused_until = (self.paused_until.max(now) + PAUSE_PER_BYTE * bytes as u32).min(now + MAX_PAUSE);
        }
    }

    pub(super) fn are_on(&self, now: Instant) -> bool {
        (self.joining_until..self.until).contains(&now)
    }

    pub(super) fn is_paused(&self, now: Instant) -> bool {
        now < self.paused_until
    }
}
