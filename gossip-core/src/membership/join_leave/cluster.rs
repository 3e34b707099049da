//! Maintains the cluster id, and detects the address at which other members see this node.
//!
//! The first member to accept a join creates the cluster id, and joiners learn it. Addresses get reused, so a member
//! that retries a failed peer may reach an unrelated cluster. Two clusters therefore merge only if the application on
//! one side asked to join the other. Joiners that send no CLUSTER section are accepted without this check.

use crate::event::Event;
use crate::explain::explain;
use crate::identity::{Identity, NodeId};
use crate::lane::Lane;
use crate::membership::{Membership, Merge};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::relay::Signal;
use crate::time::Instant;
use crate::wire::{Writer, read_peer, tag};

/// One ping in this many carries the cluster id.
const PINGS_PER_CLUSTER_ID: u32 = 16;
/// A flag in the CLUSTER section. It states that the sender's application configured the receiver as a contact.
const IS_CONTACT: u8 = 1;

#[derive(Debug, Default)]
pub(in crate::membership) struct Cluster {
    id: Option<u64>,
    /// The sender and content of the most recent CLUSTER section.
    received: Option<(Identity, ClusterSection)>,
    /// The most recently rejected joiner.
    refused: Option<NodeId>,
    /// Whether the last address that a contact observed for this node differs from the advertised address.
    seen: bool,
    /// Whether the cluster id was restored from a previous generation.
    resumed: bool,
}

/// The content of a CLUSTER section: the sender's cluster id, and whether it has this node as a contact.
#[derive(Clone, Copy, Debug)]
struct ClusterSection {
    id: Option<u64>,
    is_contact: bool,
}

impl<P: Peer> Membership<P> {
    /// Returns the cluster id, or `None` until this node has met another member.
    pub(crate) fn cluster_id(&self) -> Option<u64> {
        self.cluster.id
    }

    /// Restores the cluster id that a previous generation of this node saved.
    pub(crate) fn resume_cluster(&mut self, id: u64) {
        self.learn_cluster(Some(id));
        self.cluster.resumed = true;
    }

    /// Keeps the lower of two cluster ids, so that all members converge on the same one.
    fn learn_cluster(&mut self, id: Option<u64>) {
        self.cluster.id = [self.cluster.id, id].into_iter().flatten().filter(|id| *id != 0).min();
    }

    /// Writes the CLUSTER section.
    pub(in crate::membership) fn write_cluster(&self, to: &P, packet: &mut Writer<'_>) {
        let merges = self.handshakes.get(to).is_some_and(|handshake| handshake.merge == Merge::Always);
        let flags = if merges { IS_CONTACT } else { 0 };
        _ = packet.section(tag::CLUSTER, |w| {
            w.u8(flags)?;
            w.u64(self.cluster.id.unwrap_or_default())
        });
    }

    /// Adds the CLUSTER section to a fraction of the pings.
    pub(in crate::membership) fn write_cluster_rarely(&self, number: u32, to: &P, packet: &mut Writer<'_>) {
        if number.is_multiple_of(PINGS_PER_CLUSTER_ID) && self.cluster.id.is_some() {
            self.write_cluster(to, packet);
        }
    }

    /// Writes the receiver's address as this node sees it, which may differ from the advertised one behind NAT.
    pub(in crate::membership) fn write_seen(to: &P, packet: &mut Writer<'_>) {
        _ = packet.section(tag::SEEN_AT, |w| w.peer(to));
    }

    /// Handles the sections CLUSTER and SEEN_AT.
    pub(crate) fn handle_cluster(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>, tag: u8, body: &[u8]) {
        match (tag, body) {
            (tag::CLUSTER, [flags, id @ ..]) => {
                let Ok(id) = id.try_into().map(u64::from_be_bytes) else { return };
                let id = Some(id).filter(|id| *id != 0);
                self.cluster.received = Some((from.sender, ClusterSection { id, is_contact: flags & IS_CONTACT != 0 }));
                if from.row.is_some_and(|row| cx.table.is_live_at(row, from.addr)) {
                    self.learn_cluster(id);
                }
            }
            (tag::SEEN_AT, _) => {
                let Some(seen) = read_peer::<P>(body).filter(|_| self.is_contact(from.addr)) else { return };
                if let Some(row) = cx.table.find(from.sender.id) {
                    let hidden = from.lane == Lane::Stream || seen != cx.table.row(crate::membership::ME).addr;
                    cx.table.signals.raise(Signal::Welcomed { row, addr: from.addr.clone(), hidden });
                }
                // Ignore an address observed on a stream connection, because its source port is ephemeral.
                if from.lane == Lane::Datagram {
                    self.seen_at(cx, seen);
                }
            }
            _ => (),
        }
    }

    fn seen_at(&mut self, cx: &mut Cx<'_, P>, observed: P) {
        let advertised = cx.table.row(crate::membership::ME).addr.clone();
        // Behind NAT, one of the contacts may be this node's own external address.
        self.address_book.record_member(cx, &observed);
        let differs = observed != advertised;
        if core::mem::replace(&mut self.cluster.seen, differs) != differs {
            cx.events.push(Event::SeenAt { observed, advertised });
        }
    }

    /// Whether to accept a joiner that has proved its address. A joiner from another cluster is rejected, unless either
    /// side has the other as a contact or the joiner is a known member that has returned.
    pub(in crate::membership) fn admits_joiner(&mut self, cx: &mut Cx<'_, P>, from: &Source<'_, P>) -> bool {
        let received = self.cluster.received.take().filter(|(sender, _)| *sender == from.sender);
        let Some((_, received)) = received else { return true };
        // If parts of a cluster restart without the saved cluster id, each creates a new one. Therefore accept a joiner
        // whose address is in the restored snapshot even if its cluster id differs, unless this node restored its own
        // cluster id.
        let remembered = !self.cluster.resumed && self.address_book.is_remembered(from.addr);
        let known = remembered || cx.table.find(from.sender.id).is_some();
        if received.id == self.cluster.id || received.is_contact || known || self.address_book.is_named(from.addr) {
            self.learn_cluster(received.id);
            return true;
        }
        if self.cluster.refused.replace(from.sender.id) != Some(from.sender.id) {
            explain!(
                WARN,
                member = %from.sender.id,
                addr = ?from.addr,
                "join refused: the member belongs to another cluster, and neither side has named the other as a contact"
            );
            cx.events.push(Event::Stranger { id: from.sender.id, addr: from.addr.clone() });
        }
        false
    }

    /// Creates the cluster id when the first joiner is accepted.
    pub(in crate::membership) fn ensure_cluster_id(&mut self, cx: &Cx<'_, P>) {
        if self.cluster.id.is_none() {
            self.learn_cluster(Some(self.cookies.make(
                Instant::ZERO,
                &cx.table.row(crate::membership::ME).addr,
                cx.me.id,
            )));
        }
    }

    /// Learns the id of the cluster that has accepted this node. If this node already has a cluster id, the lower one
    /// is kept.
    pub(in crate::membership) fn joined_cluster(&mut self, from: &Source<'_, P>) {
        let received = self.cluster.received.take().filter(|(sender, _)| *sender == from.sender);
        self.learn_cluster(received.and_then(|(_, received)| received.id));
    }
}
