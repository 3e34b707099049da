//! Whether frames reach a member. A firewall may drop connections while datagrams pass, and a connection may be dead long
//! before the transport knows. Only the acknowledgements of direct messages show that.

use core::time::Duration;

use crate::time::Instant;

/// Time for which frames are avoided after the transport could not connect, or after one was given up.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Time without an acknowledgement after which frames count as stalled.
#[cfg(feature = "direct")]
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The fate of the direct messages to a member that need a frame, from [`Node::stream_health`](crate::Node::stream_health).
#[cfg(feature = "direct")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamHealth {
    /// One of the two ends has no stream lane, or the member is not live.
    Absent,
    /// Nothing is known, and no frame is in flight.
    Untested,
    /// The first frame is in flight.
    Testing,
    /// The member has acknowledged a frame, and none was lost since.
    Working,
    /// Frames are in flight, and none was acknowledged for a second. The lane is slow or blocked.
    Stalled,
    /// A frame was given up in the last 30 seconds, and none was acknowledged since.
    Failed,
}

/// The stream lane to one generation of a member.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The transport could not connect, and is not asked to before this time.
    refused_until: Instant,
    /// When a frame was last acknowledged, unless one was given up since.
    #[cfg(feature = "direct")]
    acknowledged: Option<Instant>,
    /// Since when frames have been in flight without an acknowledgement.
    #[cfg(feature = "direct")]
    waiting_since: Option<Instant>,
    #[cfg(feature = "direct")]
    failed_until: Instant,
}

impl Stream {
    pub(crate) fn handle_refused(&mut self, now: Instant) {
        self.refused_until = now + RETRY_DELAY;
    }

    /// Whether the transport has lately failed to connect. Direct messages are still tried: they may pass through a relay.
    pub(crate) fn is_refused(&self, now: Instant) -> bool {
        now < self.refused_until
    }
}

#[cfg(feature = "direct")]
impl Stream {
    pub(crate) fn handle_sent(&mut self, now: Instant) {
        self.waiting_since.get_or_insert(now);
    }

    pub(crate) fn handle_acknowledged(&mut self, now: Instant) {
        self.acknowledged = Some(now);
        self.waiting_since = Some(now);
        self.failed_until = Instant::ZERO;
    }

    /// Notes a frame that a live member has never answered.
    pub(crate) fn handle_lost(&mut self, now: Instant) {
        self.acknowledged = None;
        self.failed_until = now + RETRY_DELAY;
    }

    /// Notes that no frame is in flight any more.
    pub(crate) fn handle_idle(&mut self) {
        self.waiting_since = None;
    }

    pub(crate) fn has_acknowledged_within(&self, now: Instant, time: Duration) -> bool {
        self.acknowledged.is_some_and(|at| now < at + time)
    }

    pub(crate) fn health(&self, now: Instant) -> StreamHealth {
        match (self.waiting_since, self.acknowledged) {
            _ if now < self.failed_until => StreamHealth::Failed,
            (Some(since), _) if now.since(since) >= STALL_TIMEOUT => StreamHealth::Stalled,
            (_, Some(_)) => StreamHealth::Working,
            (Some(_), None) => StreamHealth::Testing,
            (None, None) => StreamHealth::Untested,
        }
    }
}
