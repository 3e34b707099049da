//! Whether frames reach a member. A firewall may drop connections while datagrams pass, and a connection may be dead long
//! before the transport knows. So the protocols report the fate of their frames here, and ask here which lane to use.

use core::time::Duration;

use crate::time::Instant;

/// Time for which frames are avoided after the transport could not connect, or after one was given up.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Time for which frames go in pieces after one was not answered. By then the transport has reported a dead connection.
const DOUBT: Duration = Duration::from_secs(10);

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
    /// Frames are in flight, and none was acknowledged in the time that the link needs for them.
    Stalled,
    /// A frame was given up in the last 30 seconds, and none was acknowledged since.
    Failed,
}

/// The stream lane to one generation of a member.
#[derive(Debug, Default)]
pub(crate) struct Stream {
    /// The transport could not connect, and is not asked to before this time.
    refused_until: Instant,
    /// Frames are not answered, so they go as datagrams in pieces before this time.
    doubted_until: Instant,
    /// When a frame last went straight to the member as datagrams.
    #[cfg(feature = "kv")]
    pub(crate) in_pieces_at: Option<Instant>,
    /// Frames that the member was asked for did not come, and no payload is ordered from it before this time.
    #[cfg(feature = "broadcast")]
    silent_until: Instant,
    /// Whether a frame was acknowledged, and none was given up since.
    #[cfg(feature = "direct")]
    has_worked: bool,
    /// When the frames in flight count as stalled, if there are any.
    #[cfg(feature = "direct")]
    stalls_at: Option<Instant>,
    /// When the frames of the key-value store will have arrived. Nothing acknowledges them.
    #[cfg(feature = "direct")]
    pub(crate) busy_until: Instant,
    #[cfg(feature = "direct")]
    failed_until: Instant,
}

impl Stream {
    pub(crate) fn handle_refused(&mut self, now: Instant) {
        self.refused_until = now + RETRY_DELAY;
        #[cfg(feature = "direct")]
        {
            self.busy_until = now;
        }
    }

    /// Whether the transport has lately failed to connect. Direct messages are still tried: they may pass through a relay.
    pub(crate) fn is_refused(&self, now: Instant) -> bool {
        now < self.refused_until
    }

    /// Notes that frames get no answer. They go in pieces until a test over a connection succeeds.
    pub(crate) fn handle_unanswered(&mut self, now: Instant) {
        self.doubted_until = now + DOUBT;
    }

    /// Notes that the member has answered a test over a connection.
    pub(crate) fn handle_tested(&mut self) {
        self.doubted_until = Instant::ZERO;
    }

    /// Whether frames should go as datagrams in pieces.
    pub(crate) fn is_doubted(&self, now: Instant) -> bool {
        now < self.doubted_until
    }
}

#[cfg(feature = "broadcast")]
impl Stream {
    /// Notes that the member was asked for frames, and none came in time.
    pub(crate) fn handle_silence(&mut self, now: Instant) {
        self.silent_until = now + RETRY_DELAY;
    }

    /// Notes that such frames came after all.
    pub(crate) fn handle_heard(&mut self) {
        self.silent_until = Instant::ZERO;
    }

    /// Whether large payloads may be ordered over this lane: no protocol has had trouble with it lately.
    pub(crate) fn is_fit_for_payloads(&self, now: Instant) -> bool {
        #[cfg(feature = "direct")]
        if now < self.failed_until {
            return false;
        }
        now >= self.silent_until && !self.is_doubted(now)
    }
}

#[cfg(feature = "direct")]
impl Stream {
    /// Sets the time at which the frames in flight count as stalled. `None` if there are none.
    pub(crate) fn set_stall_time(&mut self, at: Option<Instant>) {
        self.stalls_at = at;
    }

    pub(crate) fn handle_acknowledged(&mut self) {
        self.has_worked = true;
        self.failed_until = Instant::ZERO;
    }

    /// Notes a frame that a live member has never answered.
    pub(crate) fn handle_lost(&mut self, now: Instant) {
        self.has_worked = false;
        self.failed_until = now + RETRY_DELAY;
    }

    pub(crate) fn has_worked(&self) -> bool {
        self.has_worked
    }

    pub(crate) fn health(&self, now: Instant) -> StreamHealth {
        match self.stalls_at {
            _ if now < self.failed_until => StreamHealth::Failed,
            Some(at) if at <= now => StreamHealth::Stalled,
            _ if self.has_worked => StreamHealth::Working,
            Some(_) => StreamHealth::Testing,
            None => StreamHealth::Untested,
        }
    }
}

#[cfg(all(test, feature = "broadcast", feature = "direct"))]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn frames_go_in_pieces_until_a_connection_passes_its_test() {
        let mut stream = Stream::default();
        stream.handle_unanswered(at(10));
        stream.handle_unanswered(at(12));
        assert!(stream.is_doubted(at(14)));
        stream.handle_tested();
        assert!(!stream.is_doubted(at(14)));
    }

    #[test]
    fn the_trouble_of_any_protocol_keeps_payloads_off_the_lane_for_a_while() {
        let troubles: [fn(&mut Stream, Instant); 3] =
            [Stream::handle_lost, Stream::handle_silence, Stream::handle_unanswered];
        for trouble in troubles {
            let mut stream = Stream::default();
            assert!(stream.is_fit_for_payloads(at(10)));
            trouble(&mut stream, at(10));
            assert!(!stream.is_fit_for_payloads(at(19)) && stream.is_fit_for_payloads(at(40)));
        }
    }
}
