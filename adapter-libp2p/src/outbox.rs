//! Packets queued for one peer.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use asynchronous_codec::Bytes;
use gossip_core::Lane;
use gossip_handle::TransportCounters;
use libp2p_swarm::ConnectionId;

/// The packets for one peer, in a bounded queue per lane. The behaviour fills the queues, and a single connection
/// empties them. A full queue drops its oldest packets, since these are worth least in gossip.
#[derive(Debug)]
#[allow(unreachable_pub, reason = "part of the interface of the handler")]
pub struct Outbox {
    limits: [usize; 2],
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    queues: [VecDeque<Bytes>; 2],
    /// The connection that drains the queues.
    sender: Option<ConnectionId>,
    waker: Option<Waker>,
}

impl Outbox {
    /// `limits` are the maximum numbers of packets by lane, the datagram lane first.
    pub(crate) fn new(limits: [usize; 2]) -> Self {
        Self { limits, state: Mutex::default() }
    }

    /// Queues a packet and wakes the connection. Returns the number of older packets dropped.
    pub(crate) fn push(&self, lane: Lane, packet: Bytes) -> u64 {
        let mut state = self.lock();
        let queue = &mut state.queues[lane as usize];
        let excess = (queue.len() + 1).saturating_sub(self.limits[lane as usize].max(1));
        queue.drain(..excess);
        queue.push_back(packet);
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        excess as u64
    }

    pub(crate) fn pop(&self, lane: Lane) -> Option<Bytes> {
        self.lock().queues[lane as usize].pop_front()
    }

    /// Drops the packets of a lane, and counts them as unsent.
    pub(crate) fn discard(&self, lane: Lane, counters: &TransportCounters) {
        let unsent = self.lock().queues[lane as usize].drain(..).count() as u64;
        match lane {
            Lane::Datagram => counters.datagrams_unsent.add(unsent),
            Lane::Stream => counters.frames_unsent.add(unsent),
        }
    }

    pub(crate) fn has_packets(&self) -> bool {
        self.lock().queues.iter().any(|queue| !queue.is_empty())
    }

    pub(crate) fn is_empty(&self, lane: Lane) -> bool {
        self.lock().queues[lane as usize].is_empty()
    }

    /// Chooses the connection that sends.
    pub(crate) fn assign(&self, connection: Option<ConnectionId>) {
        self.lock().sender = connection;
    }

    /// Sets the waker for the next [`Outbox::push`]. Returns false if this connection no longer sends.
    pub(crate) fn register(&self, connection: ConnectionId, waker: &Waker) -> bool {
        let mut state = self.lock();
        let is_sender = state.sender == Some(connection);
        if is_sender {
            state.waker = Some(waker.clone());
        }
        is_sender
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest_and_says_so() {
        let outbox = Outbox::new([2, 1]);
        let dropped = [b"a", b"b", b"c"].map(|packet| outbox.push(Lane::Datagram, Bytes::from_static(packet)));
        assert_eq!(dropped, [0, 0, 1]);
        assert_eq!(outbox.push(Lane::Stream, Bytes::from_static(b"large")), 0);
        assert_eq!(outbox.pop(Lane::Datagram).as_deref(), Some(b"b".as_slice()));
        assert_eq!(outbox.pop(Lane::Datagram).as_deref(), Some(b"c".as_slice()));
        let counters = TransportCounters::default();
        outbox.discard(Lane::Stream, &counters);
        assert!(!outbox.has_packets() && counters.read().frames_unsent == 1);
    }
}
