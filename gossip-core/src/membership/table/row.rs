//! The part of a member's state that packets and sums need. The rest is in its [`super::notes`].

use alloc::vec::Vec;

use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::membership::Record;

/// Index that refers to nothing.
pub(in crate::membership) const NONE: u32 = u32::MAX;

/// Index of a member's row. It is reused once the member is forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct MemberIndex(pub(in crate::membership) u32);

impl MemberIndex {
    pub(crate) fn number(self) -> usize {
        self.0 as usize
    }
}

/// Index of this node's own row.
pub(crate) const ME: MemberIndex = MemberIndex(0);

/// Status of a member as this node sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Status {
    /// The member takes part.
    Alive,
    /// The member did not answer this node, but still counts as live. Other members may see it differently.
    Suspect,
    /// The member failed.
    Down,
    /// The member left, or was marked as left by [`crate::Node::force_leave`].
    Left,
}

impl Status {
    /// Whether the member counts as live: alive or suspect.
    pub fn is_live(self) -> bool {
        matches!(self, Self::Alive | Self::Suspect)
    }
}

/// Why a member is down, as far as this node knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The member that decided it.
    pub by: NodeId,
    /// The member whose suspicion this node heard first, or this node itself. `None` if it heard only the verdict.
    pub accused: Option<NodeId>,
    /// The observers whose confirmation counted, if this node decided. Else all members known to suspect the member.
    pub confirmed: Vec<NodeId>,
    /// When this node accepted the verdict.
    pub at: Instant,
}

/// Whether a member says that it has a stream lane.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Frames {
    /// No packet has arrived from the member yet.
    Unheard,
    /// The member takes no frames.
    No,
    /// The member takes frames, as far as is known.
    Yes,
}

/// A member. The row fits into one cache line if addresses are short.
#[derive(Debug)]
pub(crate) struct Row<P> {
    pub(crate) member: Identity,
    pub(crate) incarnation: u64,
    pub(crate) addr: P,
    /// Short name of the member: [`crate::wire::ClusterKey::short`].
    pub(in crate::membership) short: u32,
    pub(in crate::membership) position: u32,
    pub(super) next_in_bucket: u32,
    pub(super) previous_in_bucket: u32,
    pub(crate) status: Status,
    /// Whether the member knows this node's generation, so that the short name is enough.
    pub(in crate::membership) knows_me: bool,
    pub(in crate::membership) frames: Frames,
}

const _: () = assert!(size_of::<Option<Row<u64>>>() <= 64);

impl<P: Peer> Row<P> {
    /// Creates the row of a new member. It is in no list yet.
    pub(in crate::membership) fn new(record: &Record<P>, status: Status, short: u32, position: u32) -> Self {
        Self {
            member: record.member,
            incarnation: record.incarnation,
            addr: record.addr.clone(),
            short,
            position,
            next_in_bucket: NONE,
            previous_in_bucket: NONE,
            status,
            knows_me: false,
            frames: Frames::Unheard,
        }
    }

    /// Whether packets to this member may carry this node's short name.
    pub(crate) fn knows_me(&self) -> bool {
        self.knows_me
    }

    /// The member's short name.
    pub(crate) fn short(&self) -> u32 {
        self.short
    }

    /// Whether this member said that it takes no frames.
    #[cfg(feature = "direct")]
    pub(crate) fn has_no_stream_lane(&self) -> bool {
        self.frames == Frames::No
    }
}
