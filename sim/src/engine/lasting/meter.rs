//! Measures the bytes and wake-ups of all nodes.

use gossip_core::Instant;

use crate::engine::host::Host;

/// The counters of all nodes at the beginning of a measurement.
pub(super) struct Meter {
    pub(super) since: Instant,
    pub(super) bytes: Vec<u64>,
    pub(super) wakeups: Vec<u64>,
}

/// By node: sent bytes and timer wake-ups in a second.
pub(super) struct Rates {
    pub(super) bytes: Vec<f64>,
    pub(super) wakeups: Vec<f64>,
}

impl Meter {
    pub(super) fn start(since: Instant, hosts: &[Host]) -> Self {
        let bytes = hosts.iter().map(|host| host.sent.1).collect();
        let wakeups = hosts.iter().map(|host| host.wakeups).collect();
        Self { since, bytes, wakeups }
    }

    pub(super) fn rates(&self, now: Instant, hosts: &[Host]) -> Rates {
        let end = Self::start(now, hosts);
        let seconds = end.since.since(self.since).as_secs_f64();
        let rates =
            |from: &[u64], to: &[u64]| from.iter().zip(to).map(|(from, to)| (to - from) as f64 / seconds).collect();
        Rates { bytes: rates(&self.bytes, &end.bytes), wakeups: rates(&self.wakeups, &end.wakeups) }
    }
}
