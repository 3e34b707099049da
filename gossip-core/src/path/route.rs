//! The route to a member: its own address, another address that it has proved, or a relay. The relay layer finds routes,
//! and keeps one only for members that are not simply reached at their address.

use core::time::Duration;

use crate::lane::Lane;
use crate::peer::Peer;
use crate::time::Instant;

/// How long a proved address is used after the last packet from it, for datagrams and for frames. NATs keep a mapping
/// for 30 s or more, and an idle connection is closed after a minute.
const LEASES: [Duration; 2] = [Duration::from_secs(12), Duration::from_secs(50)];

/// An address that the member has proved by an echo, and when it last sent from there.
#[derive(Debug)]
pub(crate) struct Binding<P> {
    pub(crate) addr: P,
    pub(crate) heard: Instant,
}

/// The route to one generation of a member. `R` names a relay.
#[derive(Debug)]
pub(crate) struct Route<P, R> {
    /// Whether datagrams to the address in its record were answered.
    pub(crate) is_direct: bool,
    /// Proved addresses for datagrams and for frames.
    pub(crate) bound: [Option<Binding<P>>; 2],
    pub(crate) is_stream_only: bool,
    /// The relay that was found, or that the member uses.
    pub(crate) via: Option<R>,
}

impl<P: Peer, R> Route<P, R> {
    pub(crate) fn unknown() -> Self {
        Self { is_direct: false, bound: [None, None], is_stream_only: false, via: None }
    }

    /// The proved address for a lane, unless its lease is over.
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
