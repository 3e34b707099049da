//! The pause between dials of a peer that cannot be reached.

use std::time::{Duration, Instant};

const MIN_PAUSE: Duration = Duration::from_millis(50);
/// The pause is this part of the time for which dials have failed. A peer that was away briefly is found soon.
const PAUSE_SHARE: u32 = 4;
/// Time after its end at which a pause is forgotten.
const FORGET_AFTER: Duration = Duration::from_secs(120);

#[derive(Clone, Copy)]
pub(super) struct Backoff {
    pub(super) since: Instant,
    pub(super) until: Instant,
}

impl Backoff {
    /// The pause after a failed dial.
    pub(super) fn after(previous: Option<Self>, now: Instant, max_pause: Duration) -> Self {
        let since = previous.map_or(now, |previous| previous.since);
        let pause = ((now - since) / PAUSE_SHARE).min(max_pause).max(MIN_PAUSE);
        Self { since, until: now + pause }
    }

    pub(super) fn is_forgotten(&self, now: Instant) -> bool {
        now >= self.until + FORGET_AFTER
    }
}
