//! Detects stalls and lost frames on the stream lane to one member. Frames have no retransmission timer, because TCP
//! already retransmits.
//!
//! If an ack is late, a ping is sent after the frames. The stream preserves order, so a response to the ping shows that
//! the frames are no longer in flight. If no response arrives within the expected transfer time, the lane has stalled.
//!
//! On an untested lane, a ping is also sent ahead of the frames, to quickly distinguish a blocked lane from a slow one.

use core::time::Duration;

use gossip_collections::backoff;

use super::pending::retransmit_timeout;
use crate::config::{Config, TransportConfig};
use crate::path::link::Link;
use crate::time::Instant;

#[derive(Debug)]
pub(super) struct StallDetector {
    /// When the wait for an ack started.
    since: Instant,
    /// The time needed to transfer the frames that other protocols had already queued when the wait started.
    ahead: Duration,
    pub(super) stalls_at: Instant,
    /// When to report the stall next.
    report_at: Instant,
    ping_at: Instant,
    pings: u8,
}

impl StallDetector {
    pub(super) fn new(since: Instant, busy_until: Instant) -> Self {
        let never = Instant::FAR_FUTURE;
        Self { since, ahead: busy_until.since(since), stalls_at: never, report_at: never, ping_at: never, pings: 0 }
    }

    /// Sets the timers for the `bytes` that are in flight, and returns the deadline for delivering them. If the lane
    /// has already stalled, it remains stalled.
    pub(super) fn expect(
        &mut self,
        now: Instant,
        config: &Config,
        link: &Link,
        bytes: usize,
        is_proven: bool,
    ) -> Instant {
        let bytes = bytes.min(config.transport.stream.unwrap_or(TransportConfig::FRAME));
        // Cap the wait at twice `direct.timeout`. After that, the receiver may have evicted this sender's state and
        // would deliver a duplicate.
        let after = |wait: Duration| self.since + (self.ahead + wait).min(config.direct.timeout * 2);
        let deadline = after(link.send_timeout(bytes) * 2);
        if now < self.stalls_at {
            let handshake = link.send_timeout(0) + link.response_timeout();
            self.stalls_at = after(if is_proven { link.send_timeout(bytes) } else { handshake });
            self.report_at = self.stalls_at;
        }
        if self.ping_at == Instant::FAR_FUTURE {
            let expected = link.response_timeout() + link.send_time(bytes);
            self.ping_at = after(retransmit_timeout(config, expected.min(config.membership.probe_interval / 2), 0));
            self.pings = u8::from(!is_proven);
        }
        deadline
    }

    /// Clears the connection timeout, so that the transfer timeout applies instead.
    pub(super) fn on_connected(&mut self, now: Instant) {
        // The first ping was sent ahead of the frames, so another ping is needed to find out whether the frames were
        // lost during the stall.
        if self.stalls_at <= now {
            self.ping_at = now;
        }
        self.stalls_at = Instant::FAR_FUTURE;
    }

    /// Marks the lane as stalled because the connection has failed.
    pub(super) fn stall(&mut self, now: Instant) {
        if now < self.stalls_at {
            self.stalls_at = now;
            self.report_at = now;
            self.ping_at = Instant::FAR_FUTURE;
        }
    }

    /// Returns whether a ping is due.
    pub(super) fn take_ping(&mut self, now: Instant, config: &Config, link: &Link) -> bool {
        let is_due = self.ping_at <= now;
        if is_due {
            self.pings = self.pings.saturating_add(1);
            self.ping_at = now + backoff(retransmit_timeout(config, link.response_timeout(), 0), self.pings, 5_u8);
        }
        is_due
    }

    /// Returns whether to report a stall now. A report can make the node send frames as fragmented datagrams instead.
    /// Those can be lost too, so the report repeats for as long as the stall lasts.
    pub(super) fn take_stall(&mut self, now: Instant, link: &Link) -> bool {
        let is_due = self.report_at <= now;
        if is_due {
            self.report_at = now + self.stalls_at.since(self.since).max(link.send_timeout(0));
        }
        is_due
    }

    pub(super) fn poll_timeout(&self) -> Instant {
        self.ping_at.min(self.report_at)
    }
}
