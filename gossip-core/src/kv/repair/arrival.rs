//! The long answer that is arriving in frames. No member is asked meanwhile, since it would send the same writes.
//!
//! Such an answer begins with an empty frame, which even a thin link delivers at once. Its last frame says that there is
//! more, or has the sender's fingerprint. The wait also ends when the link's time for one frame passes in silence.

use crate::config::TransportConfig;
use crate::membership::{MemberIndex, Status};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// The role of a section in such an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Frame {
    Opening,
    /// Writes of this length.
    Writes(usize),
    End,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Arrival {
    pub(super) source: MemberIndex,
    began: Instant,
    bytes: usize,
    until: Instant,
}

impl Arrival {
    pub(super) fn new(source: MemberIndex, now: Instant) -> Self {
        Self { source, began: now, bytes: 0, until: now }
    }

    /// Measures the rate of the link, and waits for the next frame.
    pub(super) fn on_progress<P: Peer>(&mut self, cx: &mut Cx<'_, P>, bytes: usize) {
        // The time of the first frame is unknown.
        self.bytes = if cx.now > self.began { self.bytes.saturating_add(bytes) } else { 0 };
        cx.table.rates_mut(self.source).inbound.sample(self.bytes, cx.now.since(self.began));
        let frame = cx.config.transport.stream.unwrap_or(TransportConfig::FRAME);
        self.until = cx.now + cx.table.link_to(Some(self.source)).receive_timeout(frame);
    }

    /// Whether further frames are expected. A suspicion or a broken connection ends the wait at once.
    pub(super) fn goes_on<P: Peer>(&self, cx: &Cx<'_, P>) -> bool {
        let is_alive = cx.table.live_row(self.source).is_some_and(|row| row.status == Status::Alive);
        cx.now < self.until && is_alive && cx.table.takes_frames(self.source, cx.now)
    }
}
