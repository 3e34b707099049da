//! Watches the stream lane to one receiver while it carries frames. TCP repeats their bytes, so no timer does.
//!
//! If an ack is late, a ping follows the frames. The stream keeps its order, so an answer to the ping shows that they
//! are not on their way any more. If nothing is answered in the time that the link needs, the lane has stalled.
//!
//! On a lane that has never worked, a ping also goes ahead. That tells a blocked lane from a slow one without a long wait.

use core::time::Duration;

use gossip_collections::backoff;

use super::pending::retransmit_timeout;
use crate::config::{Config, TransportConfig};
use crate::path::link::Link;
use crate::time::Instant;

#[derive(Debug)]
pub(super) struct LaneWatch {
    /// Since when an ack is awaited, and how long the frames of other protocols take that are ahead.
    since: Instant,
    ahead: Duration,
    pub(super) stalls_at: Instant,
    /// When the stall is reported next.
    report_at: Instant,
    ping_at: Instant,
    pings: u8,
}

impl LaneWatch {
    pub(super) fn new(since: Instant, busy_until: Instant) -> Self {
        let never = Instant::FAR_FUTURE;
        Self { since, ahead: busy_until.since(since), stalls_at: never, report_at: never, ping_at: never, pings: 0 }
    }

    /// Sets the times for these bytes in flight, and returns their deadline. More bytes do not prolong a wait that has ended.
    pub(super) fn expect(
        &mut self,
        now: Instant,
        config: &Config,
        link: &Link,
        bytes: usize,
        is_proven: bool,
    ) -> Instant {
        let bytes = bytes.min(config.transport.stream.unwrap_or(TransportConfig::FRAME));
        // After twice the timeout a receiver may have forgotten this sender, and would deliver a repeat again.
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

    /// Ends the wait for the connection. That for the bytes takes its place.
    pub(super) fn on_connected(&mut self, now: Instant) {
        // The first ping went ahead of the frames. Only a new one shows whether the stall has lost them.
        if self.stalls_at <= now {
            self.ping_at = now;
        }
        self.stalls_at = Instant::FAR_FUTURE;
    }

    /// Ends the wait, because the connection has broken.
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

    /// Returns whether a stall has to be reported. That recurs, because the frames may be lost as pieces too.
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
