//! The committee's transport: tracks which seats are reachable, and whether they form a quorum.

pub(crate) mod batch_size;
pub(crate) mod fragments;
pub(crate) mod in_flight;
pub(crate) mod outbox;

use std::collections::BTreeMap;

use gossip_core::direct::Undelivered;
use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::committee::{Committee, HeldOutput, News};
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::machine::Machine;
use crate::wire::bytes::Put;

/// The committee's availability, as seen by one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// There is no committee.
    #[default]
    None,
    /// A quorum of seats appears to be alive.
    Normal,
    /// Too few seats appear to be alive, as on the minority side of a partition. Nothing can be decided.
    ReadOnly,
}

/// Tracks which seats acknowledge this member's messages. The member table is not sufficient, because an isolated node
/// suspects its own connection and keeps the others marked as alive.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// When each seat was last heard from, or `None` if a message to it has timed out since.
    heard: BTreeMap<NodeId, Option<Instant>>,
    /// When to send all seats an empty message, to elicit an ack.
    probe_at: Option<Instant>,
    /// The seats that the failure detector does not report as alive.
    down: Vec<NodeId>,
    /// The mode last reported to the application.
    reported: Mode,
    read_only_since: Option<Instant>,
}

impl Links {
    pub(crate) fn is_down(&self, seat: NodeId) -> bool {
        self.down.contains(&seat)
    }

    pub(crate) fn read_only_since(&self) -> Option<Instant> {
        self.read_only_since
    }

    pub(crate) fn probe_now(&mut self, now: Instant) {
        self.probe_at = Some(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.probe_at
    }
}

impl<M: Machine> Committee<M> {
    /// Returns whether a member is live and, if it is a seat, acknowledges this member's messages.
    pub fn reaches<P: Peer>(&self, node: &Node<P>, id: NodeId) -> bool {
        is_live(node, id) && self.links.heard.get(&id).is_none_or(Option::is_some)
    }

    /// Records a message from another member, or the delivery result of a message to it.
    pub(crate) fn record_link_result<P: Peer>(
        &mut self,
        node: &Node<P>,
        now: Instant,
        id: NodeId,
        result: Result<(), Undelivered>,
    ) {
        if !self.links.heard.contains_key(&id) {
            let seats = self.seats();
            if !seats.contains(&id) {
                return;
            }
            self.links.heard.retain(|known, _| seats.contains(known));
        }
        let heard = self.links.heard.get(&id).copied().flatten();
        if result.is_ok() {
            self.links.heard.insert(id, Some(now));
        } else if result == Err(Undelivered::NoAnswer)
            && heard.is_none_or(|heard| now.since(heard) >= node.config().direct.timeout)
        {
            self.links.heard.insert(id, None);
            self.links.probe_at.get_or_insert(now);
        }
    }

    /// Probes all seats. Repeats for as long as a seat is unresponsive but still considered live.
    pub(crate) fn probe<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let mut seats = self.other_seats();
        seats.retain(|id| is_live(node, *id));
        self.links.heard.retain(|id, _| seats.contains(id));
        self.links.probe_at = self.links.heard.values().any(Option::is_none).then_some(now + HEARTBEAT_INTERVAL / 2);
        let mut bytes = Vec::new();
        bytes.put_fixed(self.wire_id());
        seats.into_iter().for_each(|id| self.hold_for_network(HeldOutput::Datagram(id, bytes.clone())));
    }

    /// Returns whether a quorum of seats appears to be alive. Seats that are down still count towards the committee's
    /// size.
    pub fn mode<P: Peer>(&self, node: &Node<P>) -> Mode {
        match self.spare(node) {
            Some(_) => Mode::Normal,
            None if self.seats().is_empty() => Mode::None,
            None => Mode::ReadOnly,
        }
    }

    /// Updates the list of seats that the failure detector does not report as alive.
    pub(crate) fn find_down_seats<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let is_up = |id: &NodeId| node.members().get(*id).is_some_and(|member| member.status == Status::Alive);
        let down: Vec<NodeId> = self.sources().into_iter().filter(|id| !is_up(id)).collect();
        if down != self.links.down {
            self.recheck_source(now);
        }
        self.links.down = down;
        self.update_down_seats();
    }

    /// Reports a change of mode. A member that has just started knows few peers, so it reports nothing until it has
    /// seen a majority.
    pub(crate) fn update_mode<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let mode = self.mode(node);
        self.revision += u64::from(self.links.read_only_since.is_some() != (mode == Mode::ReadOnly));
        self.links.read_only_since = (mode == Mode::ReadOnly).then(|| self.links.read_only_since.unwrap_or(now));
        let is_first = self.links.reported == Mode::None;
        if mode != self.links.reported && !(is_first && mode == Mode::ReadOnly) {
            self.links.reported = mode;
            if !is_first {
                self.news.push_back(News::Mode(mode));
            }
        }
    }
}

fn is_live<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    node.members().get(id).is_some_and(|member| member.status.is_live())
}
