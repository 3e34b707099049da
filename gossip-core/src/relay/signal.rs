//! Connectivity events that the protocols report to the relay layer.

use alloc::vec::Vec;

use crate::identity::NodeId;
use crate::membership::MemberIndex;
use crate::time::Instant;

/// Maximum number of queued signals.
const MAX_SIGNALS: usize = 256;

/// A connectivity event reported by a protocol.
#[derive(Debug)]
pub(crate) enum Signal<P> {
    /// A member is not responding.
    Silent(MemberIndex),
    /// The helpers (the members asked to probe an unresponsive member on this node's behalf) are not replying either,
    /// so this node may now be behind NAT.
    NoHelperReplies,
    /// A member is not acknowledging the packets sent to it over the stream lane.
    #[cfg_attr(not(feature = "direct"), allow(dead_code, reason = "direct messages alone confirm frames"))]
    FrameLost(MemberIndex),
    /// An indirect ping through `helper` has reached a member that this node cannot reach directly.
    Reached { row: MemberIndex, helper: MemberIndex },
    /// The contact at `addr` has accepted this node's join. `hidden` means that the contact may be unable to reach this
    /// node's advertised address.
    Welcomed { row: MemberIndex, addr: P, hidden: bool },
    /// A member's profile advertises relays.
    Advert,
    /// This node was declared down, so relays have been rejecting its packets.
    Refuted,
    /// This process has just resumed from a stall that began at the given time, so buffered packets do not reflect the
    /// current connectivity.
    Stalled(Instant),
}

/// The state shared between the relay layer and the protocols. It is stored in the member table.
#[derive(Debug)]
pub(crate) struct Signals<P> {
    pub(super) raised: Vec<Signal<P>>,
    /// The members through which this node has joined, and the addresses that it used, most recent first.
    pub(super) contacts: Vec<(NodeId, P)>,
}

impl<P> Signals<P> {
    pub(crate) fn new() -> Self {
        Self { raised: Vec::new(), contacts: Vec::new() }
    }

    pub(crate) fn raise(&mut self, signal: Signal<P>) {
        if self.raised.len() < MAX_SIGNALS {
            self.raised.push(signal);
        }
    }

    /// Returns the address that this node used to join through a member. If the member is behind NAT, this differs from
    /// its advertised address.
    pub(crate) fn contact_address(&self, member: NodeId) -> Option<&P> {
        self.contacts.iter().find(|(id, _)| *id == member).map(|(_, addr)| addr)
    }

    pub(crate) fn contacts(&self) -> &[(NodeId, P)] {
        &self.contacts
    }

    pub(crate) fn clear(&mut self) {
        self.raised.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.raised.is_empty()
    }
}
