//! Whether frames reach a member. A firewall may drop connections while datagrams pass, and a connection may be dead long
//! before the transport knows. So the protocols report the fate of their frames here, and ask here which lane to use.

use core::time::Duration;

use crate::time::Instant;

/// Time for which frames are avoided after the transport could not connect, or after one was given up.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Time for which frames go in pieces after one was not answered. By then the transport has reported a dead connection.
const DOUBT: Duration = Duration::from_secs(10);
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
    /// Frames are not answered, so they go as datagrams in pieces before this time.
    doubted_until: Instant,
    /// A missing answer before this time belongs to the earlier choice between frames and pieces.
    judged_from: Instant,
    /// Frames that the member was asked for did not come, and no payload is ordered from it before this time.
    #[cfg(feature = "broadcast")]
    silent_until: Instant,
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

    /// Changes between frames and pieces, because frames get no answer. Pieces may fail too: one lost datagram spoils
    /// the frame. The new choice is kept for at least `trial`. Returns whether it has changed.
    pub(crate) fn handle_unanswered(&mut self, now: Instant, trial: Duration) -> bool {
        let changes = self.judged_from <= now;
        if changes {
            self.doubted_until = if self.is_doubted(now) { now } else { now + DOUBT };
            self.judged_from = now + trial;
        }
        changes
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

#[cfg(all(test, feature = "broadcast", feature = "direct"))]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::from_micros(seconds * 1_000_000)
    }

    #[test]
    fn frames_and_pieces_take_turns_while_neither_is_answered() {
        let mut stream = Stream::default();
        let in_pieces = [10, 11, 12, 14].map(|second| {
            stream.handle_unanswered(at(second), Duration::from_secs(2));
            stream.is_doubted(at(second))
        });
        assert_eq!(in_pieces, [true, true, false, true]);
        stream.handle_tested();
        assert!(!stream.is_doubted(at(14)));
    }

    #[test]
    fn the_trouble_of_any_protocol_keeps_payloads_off_the_lane_for_a_while() {
        let troubles: [fn(&mut Stream, Instant); 3] =
            [Stream::handle_lost, Stream::handle_silence, |stream, now| _ = stream.handle_unanswered(now, DOUBT)];
        for trouble in troubles {
            let mut stream = Stream::default();
            assert!(stream.is_fit_for_payloads(at(10)));
            trouble(&mut stream, at(10));
            assert!(!stream.is_fit_for_payloads(at(19)) && stream.is_fit_for_payloads(at(40)));
        }
    }
}
