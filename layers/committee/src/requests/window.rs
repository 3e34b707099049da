//! Congestion window for a member's commands.
//!
//! It limits the bytes in flight to what the links carry in about a second, because a lease renewal has to wait behind
//! them.

use std::time::Duration;

use gossip_core::Instant;

/// Minimum and maximum window size. The maximum is two large batches.
const MIN_BYTES: usize = 4 << 10;
const MAX_BYTES: usize = 128 << 10;
/// A full window grows by a third if the latency is below the first threshold, and any window halves above the second.
/// Commands in flight cannot be recalled, so faster growth would overshoot a low-bandwidth link by seconds.
const GROW_BELOW_LATENCY: Duration = Duration::from_millis(250);
const SHRINK_ABOVE_LATENCY: Duration = Duration::from_millis(700);

#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    /// The number of the command whose latency is being measured, and when it was sent.
    timed: Option<(u64, Instant)>,
    /// The most recent latency sample.
    latency: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self { bytes: MIN_BYTES, timed: None, latency: Duration::ZERO }
    }
}

impl Window {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn latency(&self) -> Duration {
        self.latency
    }

    /// Records that the commands up to number `last` were sent.
    pub(super) fn sent(&mut self, now: Instant, last: u64) {
        self.timed.get_or_insert((last, now));
    }

    /// Records that the commands up to number `last` were decided. `is_full` means that more are waiting for the
    /// window.
    pub(super) fn decided(&mut self, now: Instant, last: u64, is_full: bool) {
        let Some((_, sent_at)) = self.timed.take_if(|(number, _)| *number <= last) else { return };
        self.latency = now.since(sent_at);
        match self.latency {
            time if time > SHRINK_ABOVE_LATENCY => self.bytes = (self.bytes / 2).max(MIN_BYTES),
            time if time < GROW_BELOW_LATENCY && is_full => self.bytes = (self.bytes * 4 / 3).min(MAX_BYTES),
            _ => {}
        }
    }
}
