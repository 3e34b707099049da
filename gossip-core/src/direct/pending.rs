//! The transmission state of one unacknowledged direct message.

use core::time::Duration;

use bytes::Bytes;
use gossip_collections::backoff;

use super::{OVERHEAD, Undelivered};
use crate::config::Config;
use crate::lane::Lane;
use crate::time::Instant;

/// Memory overhead of a pending message, in bytes: its entry in the receiver's list, its entry in the send queue, and a
/// share of the per-receiver state.
pub(super) const PENDING_BYTES: usize = 384;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Blocked by the limit on bytes in flight to the receiver.
    Waiting,
    /// In the send queue, waiting for the transport.
    Queued,
    /// In flight, with its retransmission timeout. For a datagram that counts against the limit on bytes in flight, the
    /// timer restarts whenever another such datagram is acked.
    Sent(Duration),
    /// A later transmission has been acked. Unless its own ack arrives, this message is declared lost at the given
    /// time.
    Overtaken(Instant),
    /// Rejected by the receiver or the transport. It is retried at the given time.
    Paused(Instant),
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) port: u8,
    pub(super) data: Bytes,
    pub(super) lane: Lane,
    /// Whether the message bypasses the limit on bytes in flight.
    pub(super) is_exempt: bool,
    /// Whether the message is delayed only by earlier messages on its lane. If so, its deadline is extended whenever
    /// one of those is acked.
    pub(super) is_behind_others: bool,
    pub(super) deadline: Instant,
    pub(super) stage: Stage,
    pub(super) transmissions: u8,
    /// Time of the last transmission.
    pub(super) sent_at: Instant,
    /// The position of this message's last transmission among all transmissions to the receiver.
    pub(super) order: u64,
    /// Total bytes that had been delivered to the receiver at `sent_at`, for estimating the delivery rate.
    pub(super) delivered_before: usize,
    /// The receiver's reason for not acknowledging the last transmission, if it gave one.
    pub(super) rejection: Option<Undelivered>,
}

impl Pending {
    pub(super) fn new(port: u8, data: Bytes, lane: Lane, is_exempt: bool, deadline: Instant) -> Self {
        Self {
            port,
            data,
            lane,
            is_exempt,
            is_behind_others: !is_exempt,
            deadline,
            stage: Stage::Waiting,
            transmissions: 0,
            sent_at: Instant::ZERO,
            order: 0,
            delivered_before: 0,
            rejection: None,
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.data.len() + PENDING_BYTES
    }

    pub(super) fn packet_len(&self) -> usize {
        self.data.len() + OVERHEAD
    }

    /// Returns the number of bytes that count against the limit on bytes in flight to the receiver.
    pub(super) fn bytes_in_flight(&self) -> usize {
        let is_out = matches!(self.stage, Stage::Queued | Stage::Sent(_) | Stage::Overtaken(_));
        if is_out && !self.is_exempt { self.packet_len() } else { 0 }
    }
}

/// Returns the retransmission timeout for an ack that is due within `expected`. The timeout doubles for each of the
/// `earlier` transmissions of the message.
///
/// The lower bound allows for a delayed ack. The upper bound leaves time for a retransmission, whatever the measured
/// RTT.
pub(super) fn retransmit_timeout(config: &Config, expected: Duration, earlier: u8) -> Duration {
    let first = expected.min(config.direct.timeout / 2).max(config.membership.probe_timeout / 2);
    backoff(first, earlier, 8_u8).min(config.membership.probe_interval).max(first)
}
