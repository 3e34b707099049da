//! The route to a member: its advertised address, another validated address, or a relay. The relay layer discovers
//! routes, and stores them only for members that are not simply reachable at their advertised address.

use core::time::Duration;

use crate::lane::Lane;
use crate::peer::Peer;
use crate::time::Instant;

/// How long a validated address stays usable after a packet last arrived from it: first for datagrams, then for
/// streams. Each lease ends before the path would expire, because NATs keep a mapping for at least 30 s and idle
/// connections are closed after a minute.
const LEASES: [Duration; 2] = [Duration::from_secs(12), Duration::from_secs(50)];

/// An address from which the member has echoed a path probe, and when a packet last arrived from that address.
#[derive(Debug)]
pub(crate) struct Binding<P> {
    pub(crate) addr: P,
    pub(crate) heard: Instant,
}

/// The route to one generation of a member. `R` identifies a relay.
#[derive(Debug)]
pub(crate) struct Route<P, R> {
    /// Whether the member has responded to datagrams at its advertised address.
    pub(crate) is_direct: bool,
    /// The validated address for each lane (datagram and stream).
    pub(crate) bound: [Option<Binding<P>>; 2],
    pub(crate) is_stream_only: bool,
    /// The relay through which to reach the member: one that a search has found, or one that the member itself uses.
    pub(crate) via: Option<R>,
}

impl<P: Peer, R> Route<P, R> {
    pub(crate) fn unknown() -> Self {
        Self { is_direct: false, bound: [None, None], is_stream_only: false, via: None }
    }

    /// Returns the validated address for a lane, unless its lease has expired.
    pub(crate) fn leased(&self, now: Instant, lane: Lane) -> Option<&P> {
        let binding = self.bound[lane as usize].as_ref()?;
        (now.since(binding.heard) < LEASES[lane as usize]).then_some(&binding.addr)
    }

    pub(crate) fn is_bound(&self, addr: &P, lane: Lane) -> bool {
        self.bound[lane as usize].as_ref().is_some_and(|binding| binding.addr == *addr)
    }

    /// Whether packets for a lane are known to arrive without a relay.
    pub(crate) fn needs_no_relay(&self, now: Instant, lane: Lane) -> bool {
        self.is_direct
            || self.leased(now, lane).is_some()
            || self.is_stream_only && self.leased(now, Lane::Stream).is_some()
    }

    /// Sends through a relay from now on. Returns the relay that was used before.
    pub(crate) fn use_relay(&mut self, relay: R) -> Option<R> {
        self.is_direct = false;
        self.bound[Lane::Stream as usize] = None;
        self.via.replace(relay)
    }
}
