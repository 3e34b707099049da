//! The packets that membership wants to send, and their urgency.

use gossip_collections::SmallVec;

use super::table::row::MemberIndex;
use super::updates::repair::PageIntent;
use crate::identity::{Identity, NodeId};
use crate::protocol::Urgency;
use crate::wire::membership::{PingReply, PingRequest, Suspicion};

/// A packet to send. Its content is written when it is polled.
#[derive(Clone, Debug)]
pub(crate) enum Intent {
    Ping {
        number: u32,
        promise: u16,
    },
    Ack {
        number: u32,
        /// Whether this node's network coordinate follows the ack.
        with_coordinate: bool,
    },
    /// A ping of full datagram length.
    PathProbe(u32),
    /// A ping to an address where a second node may use this node's id, or another member's.
    AskNamesake(u32),
    /// The record of this node, which leaves, and a ping.
    Goodbye(u32),
    /// An encrypted ping that any generation (run) of a silent member can decrypt. After a restart the member cannot
    /// decrypt the other pings. A node without a keyring does not send it.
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
    /// A packet that only carries piggybacked updates.
    Gossip,
    Records(SmallVec<[MemberIndex; 4]>),
    /// The record that a member has left which this node knew only before its restart.
    FormerLeft(NodeId),
    Digest,
    Page(PageIntent),
    RecordRequest(SmallVec<[u32; 4]>),
    Notices(SmallVec<[MemberIndex; 4]>),
    ProfileRequest(SmallVec<[MemberIndex; 4]>),
    Profiles(SmallVec<[MemberIndex; 4]>),
}

impl Urgency for Intent {
    /// Failure detection goes first, then updates, then the repair of tables and profiles.
    fn rank(&self) -> usize {
        match self {
            Self::Ping { .. }
            | Self::Ack { .. }
            | Self::PingRequest(_)
            | Self::PingReply(_)
            | Self::Suspicion(_)
            | Self::Veto(_)
            | Self::AskNamesake(_)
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
