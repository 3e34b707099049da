//! Limits the commands in flight to what the links carry in about a second. A renewal of a lease waits behind them.

use std::time::Duration;

use gossip_core::Instant;

/// The length of the commands in flight: at least, and at most. The last is two large batches.
const SMALLEST: usize = 4 << 10;
const LARGEST: usize = 128 << 10;
/// Time for an answer below which a full window grows by a third, and above which it halves. Commands in flight
/// cannot be taken back, so a faster growth would overshoot a narrow link by seconds.
const FAST: Duration = Duration::from_millis(250);
const SLOW: Duration = Duration::from_millis(700);

#[derive(Debug)]
pub(super) struct Window {
    bytes: usize,
    /// The number of the command whose time is measured, and when it was sent.
    timed: Option<(u64, Instant)>,
    /// The last such time.
    latency: Duration,
}

impl Default for Window {
    fn default() -> Self {
        Self { bytes: SMALLEST, timed: None, latency: Duration::ZERO }
    }
}

impl Window {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn latency(&self) -> Duration {
        self.latency
    }

    /// Notes that the commands up to this number are sent.
    pub(super) fn sent(&mut self, now: Instant, last: u64) {
        self.timed.get_or_insert((last, now));
    }

    /// Notes that the commands up to this number are decided, and whether more wait for room.
    pub(super) fn decided(&mut self, now: Instant, last: u64, is_full: bool) {
        let Some((_, sent_at)) = self.timed.take_if(|(number, _)| *number <= last) else { return };
        self.latency = now.since(sent_at);
        match self.latency {
            time if time > SLOW => self.bytes = (self.bytes / 2).max(SMALLEST),
            time if time < FAST && is_full => self.bytes = (self.bytes * 4 / 3).min(LARGEST),
            _ => {}
        }
    }
}
