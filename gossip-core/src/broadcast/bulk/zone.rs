//! Lets a payload enter a zone once. The members of a zone rank each other by their short names. The first one is the
//! *gateway*: it fetches payloads from other zones, or from *abroad*. The others fetch them within the zone, at *home*.
//!
//! Nothing is negotiated. If no parts come or a payload takes long, further members fetch from abroad too, in *stages*
//! of doubling size. They request parts at random and exchange them at once, so few parts cross twice.

use alloc::vec::Vec;
use core::time::Duration;

/// Time for each stage, in waits for an answer of the origin: while no parts come, and while some do.
const SILENT_WAITS: u32 = 6;
const SLOW_WAITS: u32 = 24;

/// This node's view of its zone. `M` names a member.
#[derive(Debug)]
pub(super) struct Zone<M> {
    /// The revision of the member table that this view reflects.
    pub(super) revision: Option<u64>,
    /// The other live members of the zone.
    pub(super) members: Vec<M>,
    /// The gateway, unless this node is it.
    pub(super) gateway: Option<M>,
    /// Number of members that rank before this node.
    pub(super) rank: usize,
}

impl<M: Copy> Zone<M> {
    pub(super) fn unknown() -> Self {
        Self { revision: None, members: Vec::new(), gateway: None, rank: 0 }
    }

    /// Ranks this node among other members. The highest name is first, because the lowest is the root of the tree.
    pub(super) fn new(revision: u64, own_name: u32, members: Vec<M>, name: impl Fn(M) -> u32) -> Self {
        let before = || members.iter().copied().filter(|member| name(*member) > own_name);
        let gateway = before().max_by_key(|member| name(*member));
        let rank = before().count();
        Self { revision: Some(revision), members, gateway, rank }
    }

    pub(super) fn is_shared(&self) -> bool {
        !self.members.is_empty()
    }

    /// Returns with which of `count` payloads this node begins abroad. Each rank halves a gap that earlier ranks leave.
    pub(super) fn offset(&self, count: usize) -> usize {
        count * usize::from((self.rank as u8).reverse_bits()) / 256
    }

    /// Whether it is this node's turn to fetch a payload from abroad.
    pub(super) fn has_turn(&self, transfer: &Transfer) -> bool {
        // An origin at home takes the place of the gateway.
        let rank = self.rank + usize::from(transfer.is_origin_home);
        let stage = usize::BITS - rank.leading_zeros();
        let unit = transfer.wait * stage;
        !self.is_shared() || transfer.silence >= unit * SILENT_WAITS || transfer.age >= unit * SLOW_WAITS
    }
}

/// The state of an incomplete payload.
pub(super) struct Transfer {
    pub(super) is_origin_home: bool,
    /// The wait for an answer of the origin.
    pub(super) wait: Duration,
    /// Time since its manifest came.
    pub(super) age: Duration,
    /// The part of that time since any part of any payload came.
    pub(super) silence: Duration,
}
