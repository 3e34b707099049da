//! A congestion window shared by all download partners, since their traffic shares this node's downlink.

use core::time::Duration;

use super::Bulk;
use super::partners::PartRequest;
use crate::path::congestion::limit::{Limit, PACKET, QueueSensor};
use crate::peer::Peer;
use crate::time::Instant;

/// Each received part reduces the reordering estimate by `1 / REORDERING_DECAY`.
const REORDERING_DECAY: u32 = 64;

#[derive(Debug)]
pub(super) struct Downlink {
    /// The shared window. It is unlimited until a network queue overflows, so initially only the per-partner windows
    /// apply.
    limit: Limit,
    sensor: QueueSensor,
    /// The longest recent delay of a reordered part, relative to the part that overtook it.
    reordering: Duration,
}

impl Downlink {
    pub(super) fn new() -> Self {
        Self { limit: Limit::NONE, sensor: QueueSensor::NEW, reordering: Duration::ZERO }
    }

    /// Returns the size of the shared window, in parts.
    pub(super) fn parts(&self) -> usize {
        self.limit.bytes() / PACKET
    }

    /// Updates the shared window for a received part. `delay` is the amount by which the part's queueing delay exceeded
    /// the target delay for its partner.
    pub(super) fn on_arrival(&mut self, delay: Duration, overtaken_by: Duration, in_flight: usize) {
        // Queues preserve order, so a delay that reorders parts must be jitter. Subtract the jitter twice, because it
        // delays the request as well as the part.
        self.reordering = overtaken_by.max(self.reordering - self.reordering / REORDERING_DECAY);
        self.sensor.sample(delay.saturating_sub(self.reordering * 2));
        self.limit.on_arrival(PACKET, in_flight * PACKET, self.sensor.has_queue());
    }

    pub(super) fn on_loss(&mut self, now: Instant, lost: &PartRequest, in_flight: usize) {
        // The window shrinks relative to the load that caused the loss. At the end of a download, the parts that are
        // still in flight say nothing about that load, because they are only the lost ones.
        let load = in_flight.max(lost.in_flight as usize);
        self.limit.on_loss(now, lost.at, PACKET, load * PACKET, self.sensor.has_queue());
    }
}

impl<P: Peer> Bulk<P> {
    /// Returns the number of queued and outstanding part requests, across all partners.
    pub(super) fn parts_in_flight(&self) -> usize {
        self.partners.iter().map(|(_, partner)| partner.requested()).sum()
    }
}
