//! A member table row, with the fields needed for packet processing and checksums. Other per-member state is in
//! [`super::member_state`].

use alloc::vec::Vec;

use super::absent::Absent;
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::membership::Record;

/// The sentinel for a missing index.
pub(in crate::membership) const NONE: u32 = u32::MAX;

/// The index of a member's row. It is reused after the member has been removed from the table.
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
    /// The member is considered healthy.
    Alive,
    /// The member is not responding to this node, but still counts as live. Other members do not necessarily suspect
    /// it.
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

/// The details of why a member was declared down, as far as this node knows them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The member that declared the failure.
    pub by: NodeId,
    /// The first member known to have suspected the failed member. This can be the local node. `None` if this node
    /// received only the final declaration.
    pub accused: Option<NodeId>,
    /// If this node made the decision, the observers whose confirmations counted. Otherwise, all members known to have
    /// suspected the failed member.
    pub confirmed: Vec<NodeId>,
    /// When this node accepted that the member is down.
    pub at: Instant,
}

/// Whether a member has advertised that it accepts *frames*: packets sent over a stream such as TCP.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Frames {
    /// No packet has arrived from the member yet.
    Unheard,
    /// The member does not accept packets over a stream.
    No,
    /// The member's last packet stated that it accepts packets over a stream.
    Yes,
}

/// One member's entry in the table. It fits in a cache line if the address type is small.
#[derive(Debug)]
pub(crate) struct Row<P> {
    pub(crate) member: Identity,
    pub(crate) incarnation: u64,
    pub(crate) addr: P,
    /// The 4-byte hash that identifies the member in packet headers, computed by [`crate::wire::ClusterKey::short`].
    pub(in crate::membership) short: u32,
    pub(in crate::membership) position: u32,
    pub(super) next_in_bucket: u32,
    pub(super) previous_in_bucket: u32,
    /// The low bits of the table's revision when this row was inserted. They change if the member is forgotten and
    /// later added again.
    #[cfg_attr(not(feature = "sealed"), allow(dead_code, reason = "only encryption reads it"))]
    pub(crate) inserted_at: u16,
    pub(crate) status: Status,
    /// Whether the member knows this node's generation, so that packets to it can carry this node's short name instead
    /// of the full identity.
    pub(in crate::membership) knows_me: bool,
    /// Whether this row has held an earlier generation of the member.
    pub(crate) has_restarted: bool,
    pub(in crate::membership) frames: Frames,
    /// The protocols that this generation of the member has announced it does not run.
    pub(in crate::membership) absent: Absent,
}

const _: () = assert!(size_of::<Option<Row<u64>>>() <= 64);

impl<P: Peer> Row<P> {
    /// Creates the row for a new member, without linking it into any list.
    pub(in crate::membership) fn new(record: &Record<P>, status: Status, short: u32, position: u32) -> Self {
        Self {
            member: record.member,
            incarnation: record.incarnation,
            addr: record.addr.clone(),
            short,
            position,
            next_in_bucket: NONE,
            previous_in_bucket: NONE,
            inserted_at: 0,
            status,
            knows_me: false,
            has_restarted: false,
            frames: Frames::Unheard,
            absent: Absent::NONE,
        }
    }

    /// Whether the member runs a protocol, as far as this node knows.
    #[cfg(any(feature = "broadcast", feature = "reports"))]
    pub(crate) fn may_run(&self, protocol: Absent) -> bool {
        !self.absent.has(protocol)
    }

    /// Whether the member has a key-value store, as far as this node knows.
    pub(crate) fn has_store(&self) -> bool {
        !self.absent.has(Absent::STORE)
    }

    /// Whether the member accepts direct messages, as far as this node knows.
    pub(crate) fn has_direct(&self) -> bool {
        !self.absent.has(Absent::DIRECT)
    }

    /// Whether the member takes part in broadcasts, as far as this node knows.
    #[cfg(feature = "broadcast")]
    pub(crate) fn has_broadcast(&self) -> bool {
        !self.absent.has(Absent::BROADCAST)
    }

    /// Whether the member knows this node's generation, so that packets to it can identify this node by a 4-byte hash.
    pub(crate) fn knows_me(&self) -> bool {
        self.knows_me
    }

    /// The member's short name, a 4-byte hash of its id and generation.
    pub(crate) fn short(&self) -> u32 {
        self.short
    }

    /// Whether the member has advertised that it has no stream transport, such as TCP.
    #[cfg(feature = "direct")]
    pub(crate) fn has_no_stream_lane(&self) -> bool {
        self.frames == Frames::No
    }
}
