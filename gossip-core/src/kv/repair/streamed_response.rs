//! Tracks a long anti-entropy response while it arrives over a stream. This node sends no other requests during that
//! time, because other members would respond with the same writes.
//!
//! The response starts with an empty frame, which arrives quickly even on a low-bandwidth link. Its last frame either
//! indicates that more writes remain or carries the sender's fingerprint. Tracking also stops if nothing arrives within
//! the time that the link needs for one frame.

use crate::config::TransportConfig;
use crate::membership::{MemberIndex, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// The role of a section in a streamed response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum ResponseSection {
    Opening,
    /// Writes, with their length in bytes.
    Writes(usize),
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct StreamedResponse {
    pub(super) source: MemberIndex,
    began: Instant,
    bytes: usize,
    until: Instant,
}

impl StreamedResponse {
    pub(super) fn new(source: MemberIndex, now: Instant) -> Self {
        Self { source, began: now, bytes: 0, until: now }
    }

    /// Samples the link's throughput and resets the timeout for the next frame.
    pub(super) fn on_progress<P: Peer>(&mut self, cx: &mut Cx<'_, P>, bytes: usize) {
        // The first frame is not counted, because its transfer time is unknown.
        self.bytes = if cx.now > self.began { self.bytes.saturating_add(bytes) } else { 0 };
        cx.table.rates_mut(self.source).inbound.sample(self.bytes, cx.now.since(self.began));
        let frame = cx.config.transport.stream.unwrap_or(TransportConfig::FRAME);
        self.until = cx.now + cx.table.link_to(Some(self.source)).receive_timeout(frame);
    }

    /// Whether more frames are expected. This becomes false as soon as the sender is suspected or the connection
    /// breaks.
    pub(super) fn is_active<P: Peer>(&self, cx: &Cx<'_, P>) -> bool {
        let is_alive = cx.table.live_row(self.source).is_some_and(|row| row.status == Status::Alive);
        cx.now < self.until && is_alive && cx.table.takes_frames(self.source, cx.now)
    }
}
