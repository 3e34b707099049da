//! Packets that wait as bytes, the limit on relayed traffic, and packets that arrive in pieces.

use alloc::collections::VecDeque;
use alloc::vec::Vec;
use core::time::Duration;

use crate::membership::MemberIndex;
use crate::time::{Instant, TokenBucket};
use crate::wire::relay::{Carried, Piece};

/// Packets up to this length count as probes or answers. They do not wait behind longer ones.
pub(crate) const SMALL: usize = 256;
/// Maximum number of bytes in one queue. Further packets are dropped.
const MAX_QUEUED: usize = 2 << 20;
/// Memory that an empty queue keeps.
const KEPT: usize = 16 << 10;
/// Maximum number of incomplete packets. At the limit the oldest is dropped.
const MAX_PARTIAL: usize = 32;
/// Time after which an incomplete packet is dropped.
const PARTIAL_LIFE: Duration = Duration::from_secs(5);
/// Minimum length of all pieces but the last. It bounds their number.
const MIN_PIECE: usize = 256;

/// The packet around bytes that wait for the uplink. It is sealed only when it leaves. Urgent packets overtake it, and
/// its receiver would take a number that far behind theirs for a replay.
#[derive(Debug)]
pub(crate) struct Wrapper<P> {
    pub(crate) to: P,
    /// The member at that address, and its short name.
    pub(crate) hop: (MemberIndex, u32),
    pub(crate) tag: u8,
    /// The section, without its bytes.
    pub(crate) section: Carried<'static>,
    /// Whether the bytes belong to a frame of this node.
    pub(crate) is_own_frame: bool,
}

/// Packets and where each goes, oldest first, in one buffer.
#[derive(Debug)]
pub(crate) struct Queue<P> {
    packets: VecDeque<(P, usize)>,
    bytes: Vec<u8>,
    /// Offset of the first packet.
    start: usize,
}

impl<P> Queue<P> {
    pub(super) fn new() -> Self {
        Self { packets: VecDeque::new(), bytes: Vec::new(), start: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.packets.is_empty()
    }

    /// Adds a packet. Returns whether there was room.
    pub(crate) fn push(&mut self, to: P, packet: &[u8]) -> bool {
        let has_room = self.bytes.len() - self.start + packet.len() <= MAX_QUEUED;
        if has_room {
            self.bytes.extend_from_slice(packet);
            self.packets.push_back((to, packet.len()));
        }
        has_room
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

    /// Returns the memory of a past burst.
    pub(super) fn shrink(&mut self) {
        self.bytes.shrink_to(KEPT);
        self.packets.shrink_to(KEPT / SMALL);
    }
}

/// A token bucket that holds the bytes of one second.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Bucket(TokenBucket);

impl Bucket {
    /// Takes the bytes of a packet, if they are there. The last quarter is kept for small packets, so that a large
    /// transfer does not make its members look down.
    pub(super) fn take(&mut self, now: Instant, len: usize, rate: u64) -> bool {
        let reach = Duration::from_millis(if len <= SMALL { 1000 } else { 750 });
        let has_room = rate > 0 && self.0.debt(now) < reach;
        if has_room {
            let cost = Duration::from_micros(len.max(SMALL) as u64 * 1_000_000 / rate);
            self.0.spend(now, cost);
        }
        has_room
    }
}

/// Packets of which some pieces have arrived.
#[derive(Debug, Default)]
pub(super) struct Partials(Vec<Partial>);

#[derive(Debug, Default)]
struct Partial {
    /// The hop and its number for the packet; `None` if the memory is free.
    name: Option<(MemberIndex, u16)>,
    begun: Instant,
    bytes: Vec<u8>,
    offsets: Vec<usize>,
    missing: usize,
}

impl Partials {
    /// Adds a piece. If it was the last one, swaps the packet into `whole` and returns true.
    pub(super) fn add(&mut self, now: Instant, hop: MemberIndex, at: Piece, bytes: &[u8], whole: &mut Vec<u8>) -> bool {
        let (name, end) = (Some((hop, at.number)), at.offset + bytes.len());
        if bytes.len() < MIN_PIECE && end < at.total {
            return false;
        }
        let known = self.0.iter().position(|partial| partial.name == name && partial.bytes.len() == at.total);
        let place = known.unwrap_or_else(|| self.begin(now, name, at.total));
        let partial = &mut self.0[place];
        if partial.offsets.contains(&at.offset) {
            return false;
        }
        partial.offsets.push(at.offset);
        partial.bytes[at.offset..end].copy_from_slice(bytes);
        partial.missing = partial.missing.saturating_sub(bytes.len());
        if partial.missing == 0 {
            partial.name = None;
            core::mem::swap(&mut partial.bytes, whole);
        }
        partial.missing == 0
    }

    fn begin(&mut self, now: Instant, name: Option<(MemberIndex, u16)>, total: usize) -> usize {
        if self.0.len() < MAX_PARTIAL && self.0.iter().all(|partial| partial.name.is_some()) {
            self.0.push(Partial::default());
        }
        let place = (0..self.0.len()).min_by_key(|at| (self.0[*at].name.is_some(), self.0[*at].begun)).unwrap_or(0);
        let partial = &mut self.0[place];
        (partial.name, partial.begun, partial.missing) = (name, now, total);
        partial.offsets.clear();
        partial.bytes.clear();
        partial.bytes.resize(total, 0);
        place
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.0.retain(|partial| now.since(partial.begun) < PARTIAL_LIFE);
    }
}
