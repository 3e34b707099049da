//! Keeps the minority side of a partition, or either half of an even split, from bootstrapping a committee.
//!
//! The member table alone is not sufficient, because it lists the other side as alive for some seconds after a
//! partition begins. The founder therefore also needs *witnesses*: a majority of the known members must acknowledge one
//! of its messages.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::internal::{MembersExt as _, NodeExt as _};
use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::committee::{Committee, HeldOutput};
use crate::machine::Machine;
use crate::wire::bytes::Put;

/// Time for which a member that has regained a majority waits for the notice of a committee on the other side.
const REPAIR_TIME: Duration = Duration::from_secs(3);
/// Maximum number of members that are probed in one step.
const MAX_PROBES: usize = 256;

#[derive(Debug, Default)]
pub(super) struct Majority {
    is_missing: bool,
    /// The end of the [`REPAIR_TIME`].
    repaired_at: Instant,
}

impl Majority {
    /// Returns whether this member may run an attempt, or consent to one.
    pub(super) fn allows_founding(&self, now: Instant) -> bool {
        !self.is_missing && self.repaired_at <= now
    }
}

/// Returns whether more than half of the known members are alive. A lone member qualifies even after it has left.
pub(super) fn has_majority<P: Peer>(node: &Node<P>) -> bool {
    node.has_majority() || node.hears_all()
}

/// The members that have acknowledged a message of the founder, including the founder.
#[derive(Debug, Default)]
pub(super) struct Witnesses(BTreeSet<NodeId>);

impl Witnesses {
    pub(super) fn add(&mut self, id: NodeId) {
        self.0.insert(id);
    }

    pub(super) fn are_majority<P: Peer>(&self, node: &Node<P>) -> bool {
        2 * self.0.len() > node.counted_members()
    }
}

impl<M: Machine> Committee<M> {
    /// Records whether this member has a majority, and when it regained one.
    pub(crate) fn review_majority<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let majority = &mut self.discovery.majority;
        let was_missing = std::mem::replace(&mut majority.is_missing, !has_majority(node));
        if was_missing {
            majority.repaired_at = now + REPAIR_TIME;
        }
    }

    /// Sends an empty message to members that are not witnesses yet, to elicit their acks.
    pub(super) fn probe_witnesses<P: Peer>(&mut self, node: &Node<P>) {
        let members = node.members();
        let Witnesses(witnesses) = &mut self.discovery.founding.witnesses;
        let alive = || members.iter().filter(|member| member.status == Status::Alive).map(|member| member.id);
        // For a member that runs only the membership protocol, the table is the only evidence.
        witnesses.extend(alive().filter(|id| !members.accepts_direct_messages(*id)));

        let needs_probe = |id: &NodeId| !witnesses.contains(id) && self.in_flight.contents(*id).next().is_none();
        let probed: Vec<NodeId> = alive().filter(needs_probe).take(MAX_PROBES).collect();
        let mut bytes = Vec::new();
        bytes.put_fixed(0);
        for id in probed {
            self.hold_for_network(HeldOutput::Datagram(id, bytes.clone()));
        }
    }
}
