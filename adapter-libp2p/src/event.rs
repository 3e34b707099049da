//! The output of the behaviour.

use libp2p_core::Multiaddr;
use libp2p_identity::PeerId;
use libp2p_swarm::ToSwarm;

use crate::handler::Command;
use crate::peer::Libp2pPeer;

/// A request to the swarm.
pub(crate) type Action = ToSwarm<Event, Command>;

/// Events for [`SwarmEvent::Behaviour`](libp2p_swarm::SwarmEvent::Behaviour).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum Event {
    /// An event of the node. Direct messages only arrive through [`crate::Handle::try_inbox`].
    Node(gossip_core::Event<Libp2pPeer>),
    /// A contact passed to [`crate::Behaviour::join`] without a PeerId could not be dialled or joined. Only the first
    /// failure is reported. The node keeps retrying.
    JoinFailed {
        /// The address passed to [`crate::Behaviour::join`].
        contact: Multiaddr,
        /// The error of the swarm or the node.
        reason: String,
    },
    /// A peer that the node tried to send to does not support the protocol.
    Unsupported {
        /// The peer.
        peer: PeerId,
    },
}
