//! Backoff between dials to an unreachable peer.

use std::time::{Duration, Instant};

const MIN_PAUSE: Duration = Duration::from_millis(50);
/// The delay is the time for which dials have been failing, divided by this number. A peer that was only briefly
/// unavailable is therefore found again quickly.
const BACKOFF_DIVISOR: u32 = 4;
/// How long a backoff is remembered after it has expired.
const FORGET_AFTER: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
pub(super) struct Backoff {
    pub(super) since: Instant,
    pub(super) until: Instant,
}

impl Backoff {
    /// Returns the backoff after a failed dial.
    pub(super) fn after(previous: Option<Self>, now: Instant, max_pause: Duration) -> Self {
        let since = previous.map_or(now, |previous| previous.since);
        let pause = ((now - since) / BACKOFF_DIVISOR).min(max_pause).max(MIN_PAUSE);
        Self { since, until: now + pause }
    }

    pub(super) fn is_forgotten(&self, now: Instant) -> bool {
        now >= self.until + FORGET_AFTER
    }
}
