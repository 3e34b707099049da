//! Addressing members by their PeerId.

use gossip_core::{CommandError, NodeId};
use gossip_handle::{Handle, SendFailure, Sending};
use libp2p_identity::PeerId;

use crate::peer::Libp2pPeer;

/// An extension trait for [`Handle`] that identifies members by [`PeerId`] instead of [`NodeId`].
///
/// ```
/// use gossip_adapter_libp2p::{Handle, Libp2pPeer, Message, PeerIds as _};
///
/// async fn reply(handle: &Handle<Libp2pPeer>, message: &Message) -> Result<(), Box<dyn std::error::Error>> {
///     let sender = handle.peer_id(message.id.origin).ok_or("unknown sender")?;
///     Ok(handle.send_to_peer(sender, 5, b"thanks")?.await?)
/// }
/// ```
pub trait PeerIds: sealed::Sealed {
    /// Returns the PeerId of a member, such as the sender of a message or the owner of a key.
    ///
    /// This includes members that are down or have left, until they are forgotten. It returns `None` for an unknown
    /// member: a broadcast from a new member can arrive before the news of its join.
    fn peer_id(&self, id: NodeId) -> Option<PeerId>;

    /// Like [`Handle::send_to`], for the member with this PeerId.
    ///
    /// # Errors
    /// Returns an error if the peer is not a member, or the node refuses to send the message.
    fn send_to_peer(&self, to: PeerId, port: u8, data: &[u8]) -> Result<Sending, SendFailure>;
}

impl PeerIds for Handle<Libp2pPeer> {
    fn peer_id(&self, id: NodeId) -> Option<PeerId> {
        let peer = self.inspect(|node, _| node.members().get(id).map(|member| *member.addr))?;
        // Another member may have reported the record, and only the matching PeerId hashes to the id.
        (peer.node_id() == id).then(|| peer.into())
    }

    fn send_to_peer(&self, to: PeerId, port: u8, data: &[u8]) -> Result<Sending, SendFailure> {
        let to = Libp2pPeer::try_from(to).map_err(|_| SendFailure::Command(CommandError::UnknownMember))?;
        self.send_to(to.node_id(), port, data)
    }
}

mod sealed {
    #[allow(unreachable_pub, reason = "it seals a public trait")]
    pub trait Sealed {}

    impl Sealed for super::Handle<super::Libp2pPeer> {}
}
