//! Counts the parts (chunks of a large payload) transferred per round trip, which estimates the bandwidth-delay
//! product.

use core::time::Duration;

use crate::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct DeliveryRate {
    since: Instant,
    current: u32,
    previous: u32,
}

impl DeliveryRate {
    /// Counts a part. Returns whether it begins a new round trip.
    pub(crate) fn count(&mut self, now: Instant, round_trip: Duration) -> bool {
        let elapsed = now.since(self.since);
        let is_new = elapsed >= round_trip;
        if is_new {
            let previous = if elapsed < round_trip * 2 { self.current } else { 0 };
            *self = Self { since: now, current: 0, previous };
        }
        self.current = self.current.saturating_add(1);
        is_new
    }

    /// Returns the number of parts transferred in this round trip or in the previous one, whichever is higher.
    pub(crate) fn parts(&self) -> u32 {
        self.current.max(self.previous)
    }
}
