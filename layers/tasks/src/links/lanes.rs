//! Chooses the maximum message size for each peer: a datagram, or a larger frame on a stream transport.
//!
//! Tasks are only batched into frames once frames are known to arrive, so that a firewall that drops streams cannot
//! cost a task an attempt.

use alloc::collections::BTreeSet;
use alloc::vec;

use gossip_core::internal::{NodeDirectExt as _, StreamHealth};
use gossip_core::{Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::tasks::PORT;
use crate::tasks::Tasks;
use crate::wire::PROBE;

/// Maximum size to which a frame is filled.
const FRAME: usize = 32 << 10;
/// Space reserved for a frame's headers.
const HEADERS: usize = 128;

#[derive(Debug)]
pub(crate) struct Lanes {
    /// Size of the largest message that every member accepts.
    pub(crate) datagram: usize,
    frame: usize,
    /// The members that frames are known to reach.
    framed: BTreeSet<NodeId>,
    /// The members whose stream health has to be checked.
    wanted: BTreeSet<NodeId>,
}

impl Lanes {
    pub(crate) fn new<P: Peer>(node: &Node<P>) -> Self {
        let (datagram, config) = (node.directs().max_len(), node.config());
        let longest =
            config.transport.stream.unwrap_or_default().saturating_sub(HEADERS).min(config.direct.max_payload);
        Self {
            datagram,
            // A low `max_bytes_per_second` shortens the node's frames.
            frame: longest.min(FRAME).min(node.max_direct_len(node.identity().id)).max(datagram),
            framed: BTreeSet::new(),
            wanted: BTreeSet::new(),
        }
    }

    /// Returns the size to which a message for this member may be filled.
    pub(crate) fn max_len(&self, to: NodeId) -> usize {
        if self.framed.contains(&to) { self.frame } else { self.datagram }
    }

    pub(crate) fn probe_arrived(&mut self, to: NodeId) {
        self.framed.insert(to);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.framed.retain(is_known);
    }

    /// Stops using frames for this member until its stream health is checked again.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.framed.remove(&member);
    }
}

impl Tasks {
    /// Records that a message to this member would have benefited from a larger size.
    pub(crate) fn want_frames(&mut self, to: NodeId) {
        if self.lanes.frame > self.lanes.datagram && !self.lanes.framed.contains(&to) {
            self.lanes.wanted.insert(to);
        }
    }

    /// Checks the stream health of the members for which frames are wanted, and probes untested streams.
    pub(crate) fn choose_lanes<P: Peer>(&mut self, node: &mut Node<P>) {
        while let Some(to) = self.lanes.wanted.pop_first() {
            match node.stream_health(self.now, to) {
                StreamHealth::Working => _ = self.lanes.framed.insert(to),
                StreamHealth::Untested => {
                    // If the node rejects the probe, the next full message triggers another.
                    if let Ok(id) = node.send_to(self.now, to, PORT, &vec![PROBE; self.lanes.frame]) {
                        self.outbox.sent.insert(id, Sent::Probe);
                    }
                }
                _ => {}
            }
        }
    }
}
