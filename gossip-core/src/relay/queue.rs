//! The relay layer's packet queues, and the rate limiter for relayed traffic.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::membership::MemberIndex;
use crate::time::{Instant, Throttle};
use crate::wire::relay::Carried;

/// Packets up to this size are treated as probes or acks, and are not queued behind larger ones.
pub(crate) const SMALL: usize = 256;
/// Maximum number of bytes in one queue. Further packets are dropped.
const MAX_QUEUED: usize = 2 << 20;
/// The capacity that an empty queue retains, in bytes.
const IDLE_CAPACITY: usize = 16 << 10;

/// The header for a payload that is waiting for uplink capacity. The packet is encrypted only when it is sent, because
/// encryption assigns the packet number. Urgent packets overtake this one, so a number assigned earlier could fall
/// outside the receiver's replay window.
#[derive(Debug)]
pub(crate) struct Envelope<P> {
    pub(crate) to: P,
    /// The next hop's member table index and short name.
    pub(crate) hop: (MemberIndex, u32),
    pub(crate) tag: u8,
    /// The header of the packet section that will carry the payload.
    pub(crate) section: Carried<'static>,
    /// Whether the payload is part of one of this node's own frames.
    pub(crate) is_own_frame: bool,
}

/// A FIFO queue of packets and their destinations, backed by a single byte buffer.
#[derive(Debug)]
pub(crate) struct Queue<P> {
    packets: VecDeque<(P, usize)>,
    bytes: Vec<u8>,
    /// Offset of the first packet.
    start: usize,
    max_bytes: usize,
}

impl<P> Queue<P> {
    pub(super) fn new() -> Self {
        Self { packets: VecDeque::new(), bytes: Vec::new(), start: 0, max_bytes: MAX_QUEUED }
    }

    pub(super) fn limit(&mut self, bytes: usize) {
        self.max_bytes = bytes.min(MAX_QUEUED);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    /// Appends a packet. Returns false if the queue is full.
    pub(crate) fn push(&mut self, to: P, packet: &[u8]) -> bool {
        let has_capacity = self.bytes.len() - self.start + packet.len() <= self.max_bytes;
        if has_capacity {
            self.bytes.extend_from_slice(packet);
            self.packets.push_back((to, packet.len()));
        }
        has_capacity
    }

    /// Passes the oldest packet to `take`, and removes it.
    pub(crate) fn pop_with<R>(&mut self, take: impl FnOnce(P, &[u8]) -> R) -> Option<R> {
        let (to, len) = self.packets.pop_front()?;
        let taken = take(to, &self.bytes[self.start..self.start + len]);
        self.start += len;
        if self.start * 2 >= self.bytes.len() {
            self.bytes.drain(..core::mem::take(&mut self.start));
        }
        Some(taken)
    }

    /// Copies the oldest packet into `buf`. Packets that do not fit are dropped.
    pub(crate) fn pop(&mut self, buf: &mut [u8]) -> Option<(P, usize)> {
        let mut copy = |to, packet: &[u8]| {
            buf.get_mut(..packet.len())?.copy_from_slice(packet);
            Some((to, packet.len()))
        };
        core::iter::from_fn(|| self.pop_with(&mut copy)).flatten().next()
    }

    /// Releases the memory left over from a burst.
    pub(super) fn shrink(&mut self) {
        self.bytes.shrink_to(IDLE_CAPACITY);
        self.packets.shrink_to(IDLE_CAPACITY / SMALL);
    }
}

/// A token bucket that holds one second's worth of traffic.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket(Throttle);

impl Bucket {
    /// Consumes tokens for a packet if enough are available. The last quarter of the bucket is reserved for small
    /// packets, so that a large transfer cannot starve probes and make its endpoints appear down.
    pub(super) fn take(&mut self, now: Instant, len: usize, rate: u64) -> bool {
        let reach = Duration::from_millis(if len <= SMALL { 1000 } else { 750 });
        let has_capacity = rate > 0 && self.0.debt(now) < reach;
        if has_capacity {
            let cost = Duration::from_micros(len.max(SMALL) as u64 * 1_000_000 / rate);
            self.0.spend(now, cost);
        }
        has_capacity
    }
}
