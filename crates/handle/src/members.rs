//! Copies of the member table.

use gossip_core::{Member, NodeId, Peer, Status};

use crate::handle::Handle;

/// A member as this node knew it when [`Handle::members`] was called.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberInfo<P> {
    /// The member's id.
    pub id: NodeId,
    /// The member's generation, which is higher after each restart.
    pub generation: u64,
    /// The member's status.
    pub status: Status,
    /// The address that the member advertises.
    pub addr: P,
    /// Metadata from the member's application. It is empty until it has arrived.
    pub metadata: Vec<u8>,
    /// The member's zone. It is empty if the member has none, and until it has arrived.
    pub zone: Vec<u8>,
}

impl<P: Peer> Handle<P> {
    /// Returns this node's id.
    pub fn id(&self) -> NodeId {
        self.shared().read(|state| state.node.node().identity().id)
    }

    /// Returns a copy of the member table, this node first. It includes members that are down or have left, until they
    /// are forgotten: see [`Status::is_live`]. [`Handle::with`] reads the table without a copy.
    pub fn members(&self) -> Vec<MemberInfo<P>> {
        let copy = |Member { id, generation, status, addr, metadata, zone, .. }: Member<'_, P>| MemberInfo {
            id,
            generation,
            status,
            addr: addr.clone(),
            metadata: metadata.to_vec(),
            zone: zone.to_vec(),
        };
        self.shared().read(|state| state.node.node().members().iter().map(copy).collect())
    }
}
