//! Minimises cross-zone traffic by downloading each large payload into a zone only once.
//!
//! The members of a zone are ranked by short name (a hash of their identity). The first is the *gateway*, which
//! downloads from remote zones. The others download within the local zone.
//!
//! No coordination is needed. If a download stalls or is slow, more members start downloading from remote zones, in
//! *stages* that double in size. These members request random parts and share them immediately, so few parts cross
//! zones twice.

use alloc::vec::Vec;
use core::time::Duration;

/// The number of zone members that download from other zones doubles whenever no part arrives for this long, in
/// multiples of the publisher's response timeout.
const SILENT_TIMEOUTS: u32 = 6;
/// Even if parts keep arriving, the number of zone members that download a payload from other zones doubles at this
/// interval until the payload is complete. The value is a multiple of the publisher's response timeout.
const SLOW_TIMEOUTS: u32 = 24;

/// This node's view of its zone. `M` identifies a member.
#[derive(Debug)]
pub(super) struct Zone<M> {
    /// The revision of the member table that this view reflects.
    pub(super) revision: Option<u64>,
    /// The other live members of the zone.
    pub(super) members: Vec<M>,
    /// The member that downloads from other zones on behalf of this zone, or `None` if that member is this node.
    pub(super) gateway: Option<M>,
    /// Number of zone members that rank before this node. The lower the rank, the sooner a member downloads from other
    /// zones.
    pub(super) rank: usize,
}

impl<M: Copy> Zone<M> {
    pub(super) fn unknown() -> Self {
        Self { revision: None, members: Vec::new(), gateway: None, rank: 0 }
    }

    /// Ranks this node within its zone. Members are ranked by a hash of their identity, highest first, because the
    /// member with the lowest hash already serves as the root of the broadcast tree.
    pub(super) fn new(revision: u64, own_name: u32, members: Vec<M>, name: impl Fn(M) -> u32) -> Self {
        let before = || members.iter().copied().filter(|member| name(*member) > own_name);
        let gateway = before().max_by_key(|member| name(*member));
        let rank = before().count();
        Self { revision: Some(revision), members, gateway, rank }
    }

    pub(super) fn is_shared(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns which of `count` payloads to request first from remote zones, as an index. The bits of the rank are
    /// reversed so that the zone's members start at evenly spaced positions.
    pub(super) fn offset(&self, count: usize) -> usize {
        count * usize::from((self.rank as u8).reverse_bits()) / 256
    }

    /// Whether this node should now download a payload from remote zones.
    pub(super) fn has_turn(&self, transfer: &Transfer) -> bool {
        // If the publisher is in this zone, it takes the first rank, because no member needs to fetch its payload from
        // another zone.
        let rank = self.rank + usize::from(transfer.is_origin_local);
        let stage = usize::BITS - rank.leading_zeros();
        let unit = transfer.wait * stage;
        !self.is_shared() || transfer.silence >= unit * SILENT_TIMEOUTS || transfer.age >= unit * SLOW_TIMEOUTS
    }
}

/// The state of an incomplete payload.
pub(super) struct Transfer {
    pub(super) is_origin_local: bool,
    /// The response timeout for the origin.
    pub(super) wait: Duration,
    /// Time since the manifest arrived.
    pub(super) age: Duration,
    /// Time since a part of any payload arrived, capped at `age`.
    pub(super) silence: Duration,
}
