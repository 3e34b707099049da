//! The bytes of pieces in flight to one member. Their number follows the delay of the acknowledgements, as in LEDBAT
//! (RFC 6817), so that other messages find no long queue. The node itself keeps its probes ahead of them.

use core::time::Duration;

use gossip_core::Instant;

const SMALLEST: usize = 16 << 10;
const LARGEST: usize = 1 << 20;
/// The window grows while pieces wait for less than half of this time, and shrinks if they wait for longer than it.
/// A busy receiver delays them by tenths of a second at any size. The node repeats a frame after a second.
const QUEUE: Duration = Duration::from_millis(800);

#[derive(Debug)]
pub(super) struct Window {
    pub(super) size: usize,
    /// The shortest round trip.
    base: Duration,
    /// Pieces from before this time say nothing about the present size.
    last_cut: Instant,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: SMALLEST, base: Duration::MAX, last_cut: Instant::ZERO }
    }
}

impl Window {
    /// Learns from a message of `len` bytes that was acknowledged, or given up.
    pub(super) fn learn(&mut self, now: Instant, sent: Instant, len: usize, has_arrived: bool) {
        if has_arrived {
            self.base = self.base.min(now.since(sent));
        }
        let queue = now.since(sent).saturating_sub(self.base);
        if has_arrived && queue < QUEUE / 2 {
            self.size = (self.size + len).min(LARGEST);
        } else if (!has_arrived || queue > QUEUE) && sent >= self.last_cut {
            (self.size, self.last_cut) = ((self.size / 2).max(SMALLEST), now);
        }
    }
}
