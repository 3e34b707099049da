//! One direct message without an outcome.

use core::time::Duration;

use bytes::Bytes;
use gossip_collections::backoff;

use super::{OVERHEAD, Undelivered};
use crate::config::Config;
use crate::lane::Lane;
use crate::time::Instant;

/// Memory of a message besides its payload: its slot, its intent, and a part of its receiver.
pub(super) const PENDING_BYTES: usize = 384;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// It waits for room under the receiver's limit.
    Waiting,
    /// It waits for the transport.
    Queued,
    /// It is on its way. A datagram counts as lost after this much silence.
    Sent(Duration),
    /// Something that was sent later has arrived. It counts as lost at this time.
    Overtaken(Instant),
    /// The receiver or the transport has not taken it. It is sent again at this time.
    Paused(Instant),
}

#[derive(Debug)]
pub(super) struct Pending {
    pub(super) port: u8,
    pub(super) data: Bytes,
    pub(super) lane: Lane,
    /// Whether it passes the limit on the bytes in flight.
    pub(super) is_exempt: bool,
    /// Whether it only waits behind other messages. Their progress then postpones its deadline.
    pub(super) is_in_line: bool,
    pub(super) deadline: Instant,
    pub(super) stage: Stage,
    pub(super) transmissions: u8,
    /// The time of its last transmission, and the number of that among all to the receiver.
    pub(super) sent_at: Instant,
    pub(super) order: u64,
    /// The number of bytes that had reached the receiver by then.
    pub(super) delivered_before: usize,
    /// The reason that the receiver has given since the last transmission for not acknowledging the message.
    pub(super) obstacle: Option<Undelivered>,
}

impl Pending {
    pub(super) fn new(port: u8, data: Bytes, lane: Lane, is_exempt: bool, deadline: Instant) -> Self {
        Self {
            port,
            data,
            lane,
            is_exempt,
            is_in_line: !is_exempt,
            deadline,
            stage: Stage::Waiting,
            transmissions: 0,
            sent_at: Instant::ZERO,
            order: 0,
            delivered_before: 0,
            obstacle: None,
        }
    }

    pub(super) fn memory(&self) -> usize {
        self.data.len() + PENDING_BYTES
    }

    pub(super) fn packet_len(&self) -> usize {
        self.data.len() + OVERHEAD
    }

    /// The bytes that count against the receiver's limit.
    pub(super) fn bytes_in_flight(&self) -> usize {
        let is_out = matches!(self.stage, Stage::Queued | Stage::Sent(_) | Stage::Overtaken(_));
        if is_out && !self.is_exempt { self.packet_len() } else { 0 }
    }
}

/// The wait after a transmission whose ack is expected within `expected`. It doubles with each earlier one.
///
/// Its least value allows for a delayed ack. Its highest leaves room for a repeat, whatever was measured.
pub(super) fn retransmit_timeout(config: &Config, expected: Duration, earlier: u8) -> Duration {
    let first = expected.min(config.direct.timeout / 2).max(config.membership.probe_timeout / 2);
    backoff(first, earlier, 8_u8).min(config.membership.probe_interval).max(first)
}
