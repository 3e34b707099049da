//! The observations that other protocols leave for the relay layer.

use alloc::vec::Vec;

use crate::identity::NodeId;
use crate::membership::MemberIndex;
use crate::time::Instant;

/// Maximum number of queued signals.
const MAX_SIGNALS: usize = 256;

/// An observation of another protocol.
#[derive(Debug)]
pub(crate) enum Signal<P> {
    /// A member does not answer.
    Silent(MemberIndex),
    /// The helpers of a probe do not reply either. NAT may have appeared in front of this node.
    Unheard,
    /// A member answers no frame.
    #[cfg_attr(not(feature = "direct"), allow(dead_code, reason = "direct messages alone confirm frames"))]
    FrameLost(MemberIndex),
    /// A helper got an answer from a silent member.
    Reached { row: MemberIndex, helper: MemberIndex },
    /// A contact at this address let this node in. `hidden` means that it may not reach this node's own address.
    Welcomed { row: MemberIndex, addr: P, hidden: bool },
    /// A profile names relays.
    Advert,
    /// Others have declared this node down, so relays have refused its packets.
    Refuted,
    /// This node has slept since this time. The packets that have waited for it say nothing about the present.
    Slept(Instant),
}

/// The state that this layer shares with the protocols. It is a part of the member table.
#[derive(Debug)]
pub(crate) struct Signals<P> {
    pub(super) raised: Vec<Signal<P>>,
    /// Members that have let this node join, and the addresses at which they did, the last one first.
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

    /// The address at which a member has let this node join. Behind NAT it is not the one in its record.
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
