//! The configured limit on a node's sending rate.

use gossip_core::Instant;

use super::Scene;
use crate::cluster::setup::MAX_MEMBERS;

/// The rate is averaged over one second. A node may also overdraw its allowance by the last packet.
const BURST_SECONDS: f64 = 2.0;

#[derive(Default)]
pub(super) struct Limits([Meter; MAX_MEMBERS]);

/// A leaky bucket that is filled with the bytes that a member sends.
#[derive(Default)]
struct Meter {
    level: f64,
    bytes_sent: u64,
    read_at: Instant,
}

impl Limits {
    pub(super) fn handle_restart(&mut self, at: usize) {
        self.0[at] = Meter::default();
    }

    pub(super) fn check_turn(&mut self, Scene { now, at, node }: Scene<'_>) {
        let config = node.config();
        if config.max_bytes_per_second == 0 {
            return;
        }

        let rate = config.max_bytes_per_second as f64;
        let meter = &mut self.0[at];
        let sent = node.stats().bytes_sent;
        let drained = now.since(meter.read_at).as_secs_f64() * rate;
        let level = (meter.level - drained).max(0.0) + (sent - meter.bytes_sent) as f64;
        *meter = Meter { level, bytes_sent: sent, read_at: now };
        assert!(level <= rate * BURST_SECONDS, "m{at} is {level} bytes ahead of its rate limit");
    }
}
