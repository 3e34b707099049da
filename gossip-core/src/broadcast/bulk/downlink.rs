//! The limit that all partners of this node share, because their parts share its downlink.

use core::time::Duration;

use super::Bulk;
use crate::path::congestion::limit::{Limit, PACKET, QueueSensor};
use crate::peer::Peer;
use crate::time::Instant;

/// Each part takes one share in this many off the measured reordering.
const REORDERING_DECAY: u32 = 64;

#[derive(Debug)]
pub(super) struct Downlink {
    /// The windows of the partners are the only limit until a queue overflows.
    limit: Limit,
    sensor: QueueSensor,
    /// The longest recent time by which a part came after a later one.
    reordering: Duration,
}

impl Downlink {
    pub(super) fn new() -> Self {
        Self { limit: Limit::NONE, sensor: QueueSensor::NEW, reordering: Duration::ZERO }
    }

    /// Returns the limit in parts.
    pub(super) fn parts(&self) -> usize {
        self.limit.bytes() / PACKET
    }

    /// Takes a part that came this much later than the window of its partner allows.
    pub(super) fn on_arrival(&mut self, delay: Duration, overtaken_by: Duration, in_flight: usize) {
        // A queue keeps the order. So a delay that reorders parts is jitter, and their requests have met it too.
        self.reordering = overtaken_by.max(self.reordering - self.reordering / REORDERING_DECAY);
        self.sensor.sample(delay.saturating_sub(self.reordering * 2));
        self.limit.on_arrival(PACKET, in_flight * PACKET, self.sensor.has_queue());
    }

    pub(super) fn on_loss(&mut self, now: Instant, asked_at: Instant, in_flight: usize) {
        self.limit.on_loss(now, asked_at, PACKET, in_flight * PACKET, self.sensor.has_queue());
    }
}

impl<P: Peer> Bulk<P> {
    /// The number of parts that are requested from all partners, or chosen for a request.
    pub(super) fn parts_in_flight(&self) -> usize {
        self.partners.iter().map(|(_, partner)| partner.requested()).sum()
    }
}
