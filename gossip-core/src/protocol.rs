//! The interface between [`crate::Node`] and its protocols: membership, direct messages, broadcast and the key-value
//! store.
//!
//! The node calls the methods of `Protocol` in this order:
//!
//! - When a packet arrives: `handle` for each section of the packet, then `settle`.
//! - When a timer expires: `handle_timeout`, then `settle`.
//! - When the driver polls for a packet: `poll_intent`, then `write`. Afterwards, `piggyback_on_probe` and `piggyback`
//!   fill the remaining space.
//!
//! Protocols queue *intents*, which describe a packet to send, and encode them only when the driver polls. Membership
//! has the highest priority, followed by direct messages, broadcast, the key-value store, and parts of large payloads.
//! Under `max_bytes_per_second`, each of them is also guaranteed a share of the rate.
//!
//! Protocols share a [`Cx`] and do not call each other, except that the key-value store disseminates writes by
//! broadcast.

use core::time::Duration;

use gossip_collections::VecDeque;

use crate::budget::Budget;
use crate::config::Config;
use crate::event_queue::EventQueue;
use crate::identity::Identity;
use crate::lane::Lane;
use crate::membership::{MemberIndex, Table};
use crate::path::congestion::uplink::Uplink;
use crate::peer::Peer;
use crate::random::Rng;
use crate::stats::{QueueUsage, Stats};
use crate::time::Instant;
use crate::wire::{ClusterKey, Writer};

/// The context passed to every protocol call, with the state that all protocols share.
#[derive(Debug)]
pub(crate) struct Cx<'a, P> {
    pub(crate) now: Instant,
    /// The last wall-clock reading: when it was taken, and the Unix time in milliseconds.
    #[cfg_attr(not(feature = "kv"), allow(dead_code, reason = "orders writes, nothing else"))]
    pub(crate) wall: (Instant, u64),
    /// This node's identity.
    pub(crate) me: &'a mut Identity,
    pub(crate) config: &'a Config,
    pub(crate) budget: &'a Budget,
    /// The cluster's hash key.
    #[cfg_attr(
        not(any(feature = "kv", feature = "direct")),
        allow(dead_code, reason = "sums up what was seen of the map")
    )]
    pub(crate) hashes: &'a ClusterKey,
    /// The member table. Only the membership protocol may modify it.
    pub(crate) table: &'a mut Table<P>,
    pub(crate) rng: &'a mut Rng,
    pub(crate) events: &'a mut EventQueue<P>,
    pub(crate) stats: &'a mut Stats,
    /// Estimates of the capacity and queue length of this node's own network link.
    pub(crate) uplink: &'a mut Uplink,
}

impl<P: Peer> Cx<'_, P> {
    /// Records the round-trip time of a datagram that a member answered immediately.
    pub(crate) fn record_uplink_rtt(&mut self, row: MemberIndex, rtt: Duration) {
        self.uplink.backlog.note_jitter(self.now.saturating_sub(rtt), self.table.typical_jitter());
        self.uplink.answered(self.now, row.number(), rtt, self.table.live().len() <= 2);
    }
}

#[cfg(feature = "kv")]
impl<P> Cx<'_, P> {
    /// Returns the current Unix time in milliseconds, extrapolated from the last reading.
    pub(crate) fn unix_ms(&self) -> u64 {
        let since = self.now.since(self.wall.0).as_millis();
        self.wall.1.saturating_add(u64::try_from(since).unwrap_or(u64::MAX))
    }
}

/// The sender of a received packet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Source<'a, P> {
    /// The observed source address, to which responses are sent.
    pub(crate) addr: &'a P,
    /// The identity that the sender claims.
    pub(crate) sender: Identity,
    /// The sender's index in the member table, if it is listed.
    pub(crate) row: Option<MemberIndex>,
    /// Maximum length of a response, or `None` (no limit) if the packet came from a known member's address. For any
    /// other address, the limit is the length of the request, which prevents amplification attacks.
    pub(crate) max_answer: Option<u32>,
    /// The lane on which the packet arrived.
    pub(crate) lane: Lane,
}

impl<P> Source<'_, P> {
    /// Whether the packet came from the address of a known member.
    pub(crate) fn is_known(&self) -> bool {
        self.max_answer.is_none()
    }
}

/// The destination of a packet.
#[derive(Clone, Debug)]
pub(crate) struct Target<P> {
    pub(crate) addr: P,
    pub(crate) lane: Lane,
    /// Maximum length of the packet, if it is a response to an unknown address.
    pub(crate) max_len: Option<u32>,
    /// The receiver's index in the member table, if known. The index may have been reused for another member since.
    pub(crate) row: Option<MemberIndex>,
}

impl<P: Peer> Target<P> {
    /// Returns the target for a datagram to an address. The datagram may be as large as the MTU.
    pub(crate) fn to(addr: P) -> Self {
        Self { addr, lane: Lane::Datagram, max_len: None, row: None }
    }

    /// Returns the target for a datagram to a member. The datagram is encrypted for that member, even if another member
    /// advertises the same address.
    pub(crate) fn member(table: &Table<P>, row: MemberIndex) -> Self {
        Self { row: Some(row), ..Self::to(table.row(row).addr.clone()) }
    }

    /// Returns the target for a large, low-priority packet, using the stream lane if both ends have one. One packet in
    /// four is sent as a datagram anyway, in case the stream lane silently drops everything.
    pub(crate) fn preferring_stream(cx: &mut Cx<'_, P>, addr: P) -> Self {
        let row = cx.table.find_addr(&addr).filter(|row| cx.table.takes_frames(*row, cx.now));
        let frames = cx.config.transport.stream.is_some() && row.is_some() && cx.rng.below(4) > 0;
        let lane = if frames { Lane::Stream } else { Lane::Datagram };
        Self { addr, lane, max_len: None, row }
    }

    /// Returns the target for a response to a received packet.
    pub(crate) fn answer(source: &Source<'_, P>) -> Self {
        Self { addr: source.addr.clone(), lane: Lane::Datagram, max_len: source.max_answer, row: source.row }
    }
}

/// The state machine of one protocol. It queues outgoing packets as intents, and encodes them when the driver polls.
pub(crate) trait Protocol<P: Peer> {
    /// The packet sections that belong to this protocol.
    type Section<'a>;
    /// The kinds of packets that it sends.
    type Intent;

    /// Handles one section of a packet that has already been validated as a whole.
    fn handle(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, section: Self::Section<'_>);
    /// Runs all expired timers.
    fn handle_timeout(&mut self, cx: &mut Cx<'_, P>);
    /// Runs deferred work after the last section of a packet, or after all protocols have run their timers. The source
    /// is `None` in the latter case.
    fn settle(&mut self, _cx: &mut Cx<'_, P>, _from: Option<&Source<'_, P>>) {}
    /// Returns the next deadline. It is derived from the protocol's state instead of being stored in a timer table, so
    /// it cannot be stale or missing.
    fn poll_timeout(&self) -> Option<Instant>;
    /// Dequeues the most urgent intent (a packet that is not encoded yet) for this lane.
    fn poll_intent(&mut self, lane: Lane) -> Option<(Target<P>, Self::Intent)>;
    /// Whether the protocol has any packet queued for sending.
    fn has_intents(&self) -> bool;
    /// Encodes a dequeued intent into the packet. The packet is not sent if it remains empty.
    fn write(&mut self, cx: &mut Cx<'_, P>, to: &Target<P>, intent: Self::Intent, packet: &mut Writer<'_>);
    /// Whether the protocol has gossip to piggyback.
    fn has_gossip(&self) -> bool {
        false
    }
    /// Piggybacks gossip in the remaining space of a packet that is addressed to a live member.
    fn piggyback(&mut self, _cx: &mut Cx<'_, P>, _packet: &mut Writer<'_>) {}
    /// Adds the data that is piggybacked on every ping and ack.
    #[cfg_attr(not(any(feature = "kv", feature = "broadcast")), allow(dead_code, reason = "membership is the probe"))]
    fn piggyback_on_probe(&mut self, _cx: &mut Cx<'_, P>, _packet: &mut Writer<'_>) {}
}

/// Maximum number of packets queued for the stream lane.
pub(crate) const MAX_FRAMES: usize = 256;

/// The priority of a queued packet, which determines the sending order under a rate limit.
pub(crate) trait Urgency {
    /// Returns a rank below [`RANKS`], where 0 is the most urgent.
    fn rank(&self) -> usize {
        0
    }
}

/// Number of priority levels for queued packets.
const RANKS: usize = 3;
/// The initial capacity of a queue. A queue that has not grown beyond it keeps its memory when it drains, so that
/// occasional packets do not cause allocations.
const FIRST_CAPACITY: usize = 4;

/// A bounded queue of intents (packets that are not encoded yet) for each lane.
///
/// Datagrams are sent by priority, and in FIFO order within each priority. When their queue is full, the newest
/// lowest-priority datagram is dropped. The stream queue is FIFO, and drops new intents when it is full. All drops are
/// counted.
#[derive(Debug)]
pub(crate) struct Intents<P, I> {
    /// The queued datagrams, with one queue per priority.
    datagrams: [VecDeque<(Target<P>, I)>; RANKS],
    frames: VecDeque<(Target<P>, I)>,
    /// Maximum number of queued datagrams.
    max: usize,
    /// Number of datagrams currently queued.
    waiting: usize,
    peak: usize,
    /// Whether a queue releases its memory once it has drained after a burst.
    shrinks: bool,
}

impl<P, I: Urgency> Intents<P, I> {
    pub(crate) fn new(max: usize) -> Self {
        Self {
            datagrams: [const { VecDeque::new() }; RANKS],
            frames: VecDeque::new(),
            max,
            waiting: 0,
            peak: 0,
            shrinks: false,
        }
    }

    pub(crate) fn keep_to(&mut self, budget: &Budget) {
        self.max = budget.cap(self.max);
        self.shrinks = budget.is_tight();
    }

    #[inline]
    pub(crate) fn push(&mut self, stats: &mut Stats, to: Target<P>, intent: I) {
        let rank = intent.rank();
        if self.is_full(to.lane) {
            stats.dropped_intents += 1;
            let has_evicted = to.lane == Lane::Datagram
                && self.datagrams[rank + 1..].iter_mut().rev().find_map(VecDeque::pop_back).is_some();
            if !has_evicted {
                return;
            }
            self.waiting -= 1;
        }
        match to.lane {
            Lane::Datagram => {
                self.datagrams[rank].push_back((to, intent));
                self.waiting += 1;
                self.peak = self.peak.max(self.waiting);
            }
            Lane::Stream => self.frames.push_back((to, intent)),
        }
    }

    #[inline]
    pub(crate) fn pop(&mut self, lane: Lane) -> Option<(Target<P>, I)> {
        let queue = match lane {
            Lane::Datagram if self.waiting == 0 => return None,
            Lane::Datagram => {
                self.waiting -= 1;
                self.datagrams.iter_mut().find(|queue| !queue.is_empty())?
            }
            Lane::Stream => &mut self.frames,
        };
        let next = queue.pop_front();
        if self.shrinks && queue.is_empty() && queue.capacity() > FIRST_CAPACITY {
            *queue = VecDeque::new();
        }
        next
    }

    /// Like [`Self::pop`], but only for the highest priority.
    pub(crate) fn pop_urgent(&mut self, lane: Lane) -> Option<(Target<P>, I)> {
        (lane == Lane::Datagram && self.has_urgent()).then(|| self.pop(lane)).flatten()
    }

    /// Whether a datagram of the highest priority is queued.
    pub(crate) fn has_urgent(&self) -> bool {
        !self.datagrams[0].is_empty()
    }

    /// Whether the lane's queue is full, so that the next push drops a packet.
    pub(crate) fn is_full(&self, lane: Lane) -> bool {
        match lane {
            Lane::Datagram => self.waiting >= self.max,
            Lane::Stream => self.frames.len() >= MAX_FRAMES.min(self.max),
        }
    }

    /// Returns the most recently queued intent with the lowest priority, so that the caller can batch more data into
    /// it.
    #[cfg(feature = "direct")]
    pub(crate) fn last_mut(&mut self) -> Option<&mut (Target<P>, I)> {
        self.datagrams.iter_mut().rev().find_map(VecDeque::back_mut)
    }

    /// Retains only the intents for which `keep` returns true. `keep` may modify them.
    #[cfg(any(feature = "kv", feature = "broadcast"))]
    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&Target<P>, &mut I) -> bool) {
        self.datagrams.iter_mut().for_each(|queue| queue.retain_mut(|(to, intent)| keep(to, intent)));
        self.frames.retain_mut(|(to, intent)| keep(to, intent));
        self.waiting = self.datagrams.iter().map(|queue| queue.len()).sum();
    }

    /// Iterates over the queue to which this intent would be added.
    #[cfg(feature = "broadcast")]
    pub(crate) fn queue_of(&self, lane: Lane, intent: &I) -> impl Iterator<Item = &(Target<P>, I)> + use<'_, P, I> {
        match lane {
            Lane::Datagram => self.datagrams[intent.rank()].iter(),
            Lane::Stream => self.frames.iter(),
        }
    }

    /// Returns the peak size and the limit of the datagram queue.
    pub(crate) fn fill(&self) -> QueueUsage {
        QueueUsage { peak: self.peak, limit: self.max }
    }

    /// Number of queued datagrams.
    #[cfg(feature = "broadcast")]
    pub(crate) fn waiting(&self) -> usize {
        self.waiting
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting == 0 && self.frames.is_empty()
    }

    pub(crate) fn clear(&mut self) {
        self.datagrams.iter_mut().for_each(VecDeque::clear);
        self.waiting = 0;
        self.frames.clear();
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    #[derive(Debug, PartialEq)]
    struct Ranked(usize, char);

    impl Urgency for Ranked {
        fn rank(&self) -> usize {
            self.0
        }
    }

    fn filled(max: usize, ranked: &[Ranked]) -> (Vec<char>, u64) {
        let (mut intents, mut stats) = (Intents::new(max), Stats::default());
        for Ranked(rank, name) in ranked {
            intents.push(&mut stats, Target::to(1_u64), Ranked(*rank, *name));
        }
        let names = core::iter::from_fn(|| intents.pop(Lane::Datagram)).map(|(_, Ranked(_, name))| name).collect();
        (names, stats.dropped_intents)
    }

    #[test]
    fn intents_are_ordered_by_rank_and_then_by_age() {
        let (names, dropped) =
            filled(9, &[Ranked(2, 'a'), Ranked(0, 'b'), Ranked(1, 'c'), Ranked(0, 'd'), Ranked(2, 'e')]);
        assert_eq!((names, dropped), (['b', 'd', 'c', 'a', 'e'].to_vec(), 0));
    }

    #[test]
    fn a_full_queue_drops_the_newest_of_the_least_urgent_intents() {
        let (names, dropped) =
            filled(3, &[Ranked(2, 'a'), Ranked(2, 'b'), Ranked(1, 'c'), Ranked(0, 'd'), Ranked(2, 'e')]);
        assert_eq!((names, dropped), (['d', 'c', 'a'].to_vec(), 2));
        assert_eq!(filled(1, &[Ranked(0, 'a'), Ranked(0, 'b')]), (['a'].to_vec(), 1));
    }
}
