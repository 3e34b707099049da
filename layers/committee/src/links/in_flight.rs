//! Tracks the committee's messages that the node is still delivering.
//!
//! The node retransmits them itself, so the committee only resends a large message after its delivery has failed.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use arc_malachitebft_core_types::Round;
use gossip_core::direct::DirectId;
use gossip_core::internal::{NodeDirectExt as _, StreamHealth};
use gossip_core::{Instant, Node, NodeId, Peer};

use crate::committee::Committee;
use crate::machine::Machine;

/// Every request is answered with the current height. More copies in flight would only slow down a slow member further.
const MAX_HEIGHT_COPIES: usize = 3;

/// What a message contains, to the extent that retransmission depends on it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Content {
    #[default]
    Other,
    /// The sender's next height.
    Height(u64),
    Commands,
    /// The height and round of a proposal that does not fit in a datagram.
    Proposal(u64, Round),
    /// The decisions of these heights.
    Decisions(Range<u64>),
    /// These snapshot parts.
    Parts(Range<u64>),
}

#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// The length and the content of each message.
    messages: BTreeMap<DirectId, (usize, Content)>,
    /// The last large proposal sent to each seat, unless it was lost.
    proposals: BTreeMap<NodeId, Content>,
}

fn all_to(to: NodeId) -> RangeInclusive<DirectId> {
    DirectId { to, sequence: 0 }..=DirectId { to, sequence: u64::MAX }
}

impl InFlight {
    pub(crate) fn insert(&mut self, id: DirectId, len: usize, content: Content) {
        self.messages.insert(id, (len, content));
    }

    pub(crate) fn contains(&self, id: DirectId) -> bool {
        self.messages.contains_key(&id)
    }

    pub(crate) fn contents(&self, to: NodeId) -> impl Iterator<Item = &Content> {
        self.messages.range(all_to(to)).map(|(_, (_, content))| content)
    }

    pub(crate) fn bytes(&self, to: NodeId) -> usize {
        self.messages.range(all_to(to)).map(|(_, (len, _))| len).sum()
    }

    /// Returns whether another message would be sent immediately. Half of the node's per-peer queue is reserved for
    /// votes and fragments.
    pub(crate) fn has_capacity<P: Peer>(&self, node: &Node<P>, to: NodeId) -> bool {
        self.bytes(to) < node.link(to).max_in_flight()
            && self.contents(to).count() <= node.config().direct.max_pending_per_peer / 2
    }

    pub(crate) fn forget_proposals(&mut self) {
        self.proposals.clear();
    }
}

/// Returns whether the stream transport to a member is currently stalled or failed.
pub(crate) fn is_stream_blocked<P: Peer>(node: &Node<P>, now: Instant, to: NodeId) -> bool {
    matches!(node.stream_health(now, to), StreamHealth::Stalled | StreamHealth::Failed)
}

impl<M: Machine> Committee<M> {
    /// Handles a message's delivery result.
    pub(crate) fn on_send_result(&mut self, id: DirectId, has_arrived: bool) {
        let Some((_, content)) = self.in_flight.messages.remove(&id) else { return };
        if has_arrived {
            self.feeds.wake(id.to);
        } else {
            self.on_lost(id.to, &content);
        }
    }

    /// Allows a message to be sent again.
    pub(crate) fn on_lost(&mut self, to: NodeId, content: &Content) {
        match content {
            Content::Other | Content::Height(_) => {}
            Content::Commands => self.requests.sent_commands.forget(to),
            Content::Proposal(..) => _ = self.in_flight.proposals.remove(&to),
            Content::Decisions(_) | Content::Parts(_) => self.feeds.on_lost(to, content),
        }
    }

    /// Treats the frames queued on a blocked stream as lost, so that their content can be resent as fragments.
    pub(crate) fn fail_blocked_frames<P: Peer>(&mut self, node: &Node<P>, now: Instant, to: NodeId) {
        if !is_stream_blocked(node, now, to) {
            return;
        }
        let messages = self.in_flight.messages.range_mut(all_to(to)).map(|(_, message)| message);
        let frames: Vec<_> = messages.filter(|(len, _)| *len > node.directs().max_len()).map(std::mem::take).collect();
        frames.iter().for_each(|(_, content)| self.on_lost(to, content));
    }

    /// Returns whether to send a message. A large proposal is sent only once, and a seat with a saturated link receives
    /// the decision later instead.
    pub(crate) fn admits<P: Peer>(&mut self, node: &Node<P>, now: Instant, to: NodeId, content: &Content) -> bool {
        match content {
            Content::Height(_) => {
                self.in_flight.contents(to).filter(|other| *other == content).count() < MAX_HEIGHT_COPIES
            }
            Content::Proposal(..) => {
                self.fail_blocked_frames(node, now, to);
                self.in_flight.has_capacity(node, to)
                    && self.in_flight.proposals.insert(to, content.clone()).as_ref() != Some(content)
            }
            _ => true,
        }
    }
}
