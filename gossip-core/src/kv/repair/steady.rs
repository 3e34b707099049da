//! Limits the cost of anti-entropy while the key-value store is being written continuously.
//!
//! Any write in flight makes two fingerprints differ, and each resulting request lists all writers. If that list is
//! long, a node first waits to see whether the writes in flight explain the difference. The requests that it still
//! sends are limited to a fixed byte rate.

use core::time::Duration;

use crate::time::Instant;

/// A period of continuous writes ends once no write has been pushed for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// Under continuous writes, each byte of a request delays the next request by this much.
const PAUSE_PER_BYTE: Duration = Duration::from_millis(2);
/// The maximum total delay before the next request.
const MAX_PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(in crate::kv) struct SteadyWrites {
    until: Instant,
    /// The rate limit is suspended until this time, because a joining member may be waiting for this node's causal
    /// context.
    joining_until: Instant,
    paused_until: Instant,
}

impl SteadyWrites {
    pub(in crate::kv) fn record_push(&mut self, now: Instant) {
        self.until = now + QUIET_TIME;
    }

    pub(super) fn record_joiner(&mut self, now: Instant) {
        self.joining_until = now + QUIET_TIME;
    }

    pub(super) fn record_page(&mut self, now: Instant, bytes: usize) {
        if self.is_active(now) {
            self.paused_until = (self.paused_until.max(now) + PAUSE_PER_BYTE * bytes as u32).min(now + MAX_PAUSE);
        }
    }

    pub(super) fn is_active(&self, now: Instant) -> bool {
        (self.joining_until..self.until).contains(&now)
    }

    pub(super) fn is_paused(&self, now: Instant) -> bool {
        now < self.paused_until
    }
}
