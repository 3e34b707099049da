//! The outgoing packets (*intents*) that the membership protocol queues, and their priorities.

use gossip_collections::SmallVec;

use super::table::row::MemberIndex;
use super::updates::repair::PageIntent;
use crate::identity::{Identity, NodeId};
use crate::protocol::Urgency;
use crate::wire::membership::{PingReply, PingRequest, Suspicion};

/// A queued packet. It is encoded only when the driver polls for it.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    Ping {
        number: u32,
        promise: u16,
    },
    Ack {
        number: u32,
        /// Whether to append this node's network coordinate to the ack.
        with_coordinate: bool,
    },
    /// A path MTU probe: a ping padded to the maximum datagram size.
    PathProbe(u32),
    /// A ping that checks whether two nodes are using the same id, which can be this node's id or another member's.
    ConflictProbe(u32),
    /// This node's leave announcement, with a ping to get it acknowledged.
    Goodbye(u32),
    /// An encrypted ping that any generation of an unresponsive member can decrypt. A member that has restarted cannot
    /// decrypt ordinary pings, which are addressed to its previous generation. Sent only if this node has a keyring.
    #[cfg(feature = "sealed")]
    PingAnyGeneration(u32),
    PingRequest(PingRequest),
    PingReply(PingReply),
    Suspicion(Suspicion),
    Veto(Identity),
    Join {
        cookie: u64,
    },
    Cookie(u64),
    Welcome {
        live: u64,
        generation: u64,
    },
    WhoAreYou,
    /// A dedicated gossip packet, which carries only pending updates and short notices of updates.
    Gossip,
    Records(SmallVec<MemberIndex, 4>),
    /// A record stating that a member known only from before this node's restart has left.
    FormerLeft(NodeId),
    Digest,
    Page(PageIntent),
    RecordRequest(SmallVec<u32, 4>),
    Notices(SmallVec<MemberIndex, 4>),
    ProfileRequest(SmallVec<MemberIndex, 4>),
    Profiles(SmallVec<MemberIndex, 4>),
}

impl Urgency for Intent {
    /// Failure detection has the highest priority, followed by updates, and then anti-entropy for tables and profiles.
    fn rank(&self) -> usize {
        match self {
            Self::Ping { .. }
            | Self::Ack { .. }
            | Self::PingRequest(_)
            | Self::PingReply(_)
            | Self::Suspicion(_)
            | Self::Veto(_)
            | Self::ConflictProbe(_)
            | Self::Goodbye(_)
            | Self::PathProbe(_)
            | Self::WhoAreYou => 0,
            #[cfg(feature = "sealed")]
            Self::PingAnyGeneration(_) => 1,
            Self::Gossip
            | Self::Notices(_)
            | Self::RecordRequest(_)
            | Self::Records(_)
            | Self::FormerLeft(_)
            | Self::Join { .. }
            | Self::Cookie(_)
            | Self::Welcome { .. } => 1,
            Self::Digest | Self::Page(_) | Self::ProfileRequest(_) | Self::Profiles(_) => 2,
        }
    }
}
