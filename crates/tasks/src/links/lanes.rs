//! The length of messages to each member. Many tasks share a frame of the stream lane, but only after a probe has shown
//! that frames arrive: a firewall that drops streams must not cost a task a try.

use alloc::collections::BTreeMap;
use alloc::vec;
use core::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer};

use crate::links::outbox::Sent;
use crate::store::memory::LARGE;
use crate::tasks::Tasks;
use crate::wire::PROBE;

/// Length of the longest frame that is filled on purpose.
const FRAME: usize = 32 << 10;
/// Room for the headers of a frame.
const HEADERS: usize = 128;
/// Time from one probe of a member, or from a message that was lost, to the next probe.
const PROBE_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lane {
    Frames,
    DatagramsUntil(Instant),
}

#[derive(Debug)]
pub(crate) struct Lanes {
    /// Length of the longest message that every member accepts.
    pub(crate) datagram: usize,
    frame: usize,
    /// Length of the longest input or result that fits into one message.
    pub(crate) whole: usize,
    members: BTreeMap<NodeId, Lane>,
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
            members: BTreeMap::new(),
        }
    }

    /// The length up to which a message to this member is filled.
    pub(crate) fn room(&self, to: NodeId) -> usize {
        if self.members.get(&to) == Some(&Lane::Frames) { self.frame } else { self.datagram }
    }

    pub(crate) fn probe_arrived(&mut self, to: NodeId) {
        self.members.insert(to, Lane::Frames);
    }

    /// Notes that a message has not arrived. The stream lane may be the reason.
    pub(crate) fn doubt(&mut self, now: Instant, to: NodeId) {
        if let Some(lane @ Lane::Frames) = self.members.get_mut(&to) {
            *lane = Lane::DatagramsUntil(now + PROBE_INTERVAL);
        }
    }

    pub(crate) fn forget(&mut self, member: NodeId) {
        self.members.remove(&member);
    }
}

impl Tasks {
    /// Notes that a message to this member had too little room.
    pub(crate) fn want_frames(&mut self, to: NodeId) {
        let is_due = |lane: &Lane| matches!(lane, Lane::DatagramsUntil(until) if *until <= self.now);
        if self.lanes.frame > self.lanes.datagram && self.lanes.members.get(&to).is_none_or(is_due) {
            self.lanes.members.insert(to, Lane::DatagramsUntil(self.now + PROBE_INTERVAL));
            self.outbox.notes.push_back((to, vec![PROBE; self.lanes.frame], Sent::Probe));
        }
    }
}
