//! One node's low-bandwidth (*thin*) link: a drop-tail queue in each direction, and a count of the bytes offered to it.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, Lane};

use super::pipe::Pipes;
use crate::report::Value;
use crate::scenario::spec::Thin;

/// Bytes that were sent into the link in its busy seconds, in both directions and with headers.
pub(crate) const BYTES: &str = "thin.bytes";
/// Number of busy seconds.
pub(crate) const BUSY: &str = "thin.busy_s";

/// A second is busy if more bytes than this are sent into the link. Probes and renewals take fewer.
const IDLE_BYTES: u64 = 8000;
/// The smallest buffer holds three packets.
const MIN_BUFFER_BYTES: u64 = 4500;
const UDP_HEADERS: usize = 28;
const TCP_HEADERS: usize = 52;

#[derive(Debug)]
pub(super) struct ThinLink {
    node: usize,
    /// The uplink and the downlink.
    pipes: Pipes,
    /// By second of the run.
    offered: BTreeMap<u64, u64>,
}

impl ThinLink {
    pub(super) fn new(spec: &Thin) -> Self {
        let buffer = (spec.rate as f64 / 8.0 * spec.buffer.as_secs_f64()) as u64;
        let pipes = Pipes::new(spec.rate, 2).with_limit(buffer.max(MIN_BUFFER_BYTES));
        Self { node: spec.node, pipes, offered: BTreeMap::new() }
    }

    /// The pipe between two nodes, if their path has this link.
    pub(super) fn pipe(&self, from: usize, to: usize) -> Option<usize> {
        [from, to].iter().position(|node| *node == self.node)
    }

    /// Queues a packet, and returns when it has crossed the link. `None` if there is no room.
    pub(super) fn carry(
        &mut self,
        now: Instant,
        (from, to): (usize, usize),
        len: usize,
        lane: Lane,
    ) -> Option<Instant> {
        let Some(pipe) = self.pipe(from, to) else { return Some(now) };
        let len = len + if lane == Lane::Stream { TCP_HEADERS } else { UDP_HEADERS };
        *self.offered.entry(now.since(Instant::ZERO).as_secs()).or_default() += len as u64;
        self.pipes.carry(now, pipe, len, lane)
    }

    /// Time until a stream may send a segment. TCP keeps most of the buffer full, and yields to a flood of datagrams.
    pub(super) fn stream_wait(&self, now: Instant, from: usize, to: usize) -> Option<Duration> {
        self.pipes.wait(now, self.pipe(from, to)?, self.pipes.queues().limit_bytes * 2 / 3)
    }

    /// The metrics of the time from `begin` on.
    pub(super) fn metrics(&self, begin: Duration) -> [(&'static str, Option<Value>); 2] {
        let busy = || self.offered.range(begin.as_secs()..).filter(|(_, bytes)| **bytes > IDLE_BYTES);
        let bytes = busy().map(|(_, bytes)| bytes).sum();
        let seconds = busy().count() as u64;
        [(BYTES, Some(Value::Integer(bytes))), (BUSY, Some(Value::Integer(seconds)))]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_overflows_one_direction_and_all_its_bytes_count() {
        let mut link = ThinLink::new(&Thin { node: 1, rate: 800_000, buffer: Duration::from_millis(100) });
        let mut burst = |path| (0..30).filter_map(|_| link.carry(Instant::ZERO, path, 972, Lane::Datagram)).count();
        assert_eq!([(0, 1), (2, 1), (1, 0), (0, 2)].map(&mut burst), [10, 0, 10, 30]);
        assert_eq!(
            link.metrics(Duration::ZERO),
            [(BYTES, Some(Value::Integer(90_000))), (BUSY, Some(Value::Integer(1)))]
        );
    }
}
