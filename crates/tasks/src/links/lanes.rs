//! The length of messages to each member. Many tasks share a frame of the stream lane, but only after the node has seen
//! frames arrive: a firewall that drops streams must not cost a task a try.

use alloc::collections::BTreeSet;
use alloc::vec;

use gossip_core::{Node, NodeId, Peer, StreamHealth};

use crate::links::outbox::Sent;
use crate::size::LARGE;
use crate::tasks::PORT;
use crate::tasks::Tasks;
use crate::wire::PROBE;

/// Length of the longest frame that is filled on purpose.
const FRAME: usize = 32 << 10;
/// Room for the headers of a frame.
const HEADERS: usize = 128;

#[derive(Debug)]
pub(crate) struct Lanes {
    /// Length of the longest message that every member accepts.
    pub(crate) datagram: usize,
    frame: usize,
    /// Length of the longest input or result that fits into one message.
    pub(crate) whole: usize,
    /// The members whose frames arrive, as the node has said.
    framed: BTreeSet<NodeId>,
    /// The members that the node has to be asked about.
    wanted: BTreeSet<NodeId>,
}

impl Lanes {
    pub(crate) fn new<P: Peer>(node: &Node<P>) -> Self {
        let (datagram, config) = (node.directs().max_len(), node.config());
        let longest =
            config.transport.stream.unwrap_or_default().saturating_sub(HEADERS).min(config.direct.max_payload);
        Self {
            datagram,
            frame: longest.min(FRAME).max(datagram),
            whole: LARGE.max(longest.saturating_sub(2 * HEADERS)),
            framed: BTreeSet::new(),
            wanted: BTreeSet::new(),
        }
    }

    /// The length up to which a message to this member is filled.
    pub(crate) fn room(&self, to: NodeId) -> usize {
        if self.framed.contains(&to) { self.frame } else { self.datagram }
    }

    pub(crate) fn probe_arrived(&mut self, to: NodeId) {
        self.framed.insert(to);
    }

    pub(crate) fn retain_members(&mut self, is_known: impl Fn(&NodeId) -> bool) {
        self.framed.retain(is_known);
    }

    /// Fills no frames for this member until the node has been asked again.
    pub(crate) fn forget(&mut self, member: NodeId) {
        self.framed.remove(&member);
    }
}

impl Tasks {
    /// Notes that a message to this member had too little room.
    pub(crate) fn want_frames(&mut self, to: NodeId) {
        if self.lanes.frame > self.lanes.datagram && !self.lanes.framed.contains(&to) {
            self.lanes.wanted.insert(to);
        }
    }

    /// Asks the node about the members for which frames are wanted. Those with an untested lane get a probe.
    pub(crate) fn choose_lanes<P: Peer>(&mut self, node: &mut Node<P>) {
        while let Some(to) = self.lanes.wanted.pop_first() {
            match node.stream_health(self.now, to) {
                StreamHealth::Working => _ = self.lanes.framed.insert(to),
                StreamHealth::Untested => {
                    // If the node has no room for it, the next message that is too short asks again.
                    if let Ok(id) = node.send_to(self.now, to, PORT, &vec![PROBE; self.lanes.frame]) {
                        self.outbox.sent.insert(id, Sent::Probe);
                    }
                }
                _ => {}
            }
        }
    }
}
