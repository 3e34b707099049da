//! Whether the committee can decide, as far as a member knows.

use std::collections::BTreeMap;

use gossip_core::direct::Undelivered;
use gossip_core::{Instant, Node, NodeId, Peer};

use crate::bytes::Put;
use crate::committee::{BEAT, Committee, Item, News};
use crate::machine::Machine;

/// Whether the committee can decide, as far as a member knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// There is no committee.
    #[default]
    None,
    /// Enough seats seem to be alive for a decision.
    Normal,
    /// Too few seats seem to be alive, as on the smaller side of a split network. Nothing can be decided.
    ReadOnly,
}

/// Which seats acknowledge this member's messages. The member table cannot tell: a node that hears nobody doubts itself,
/// and keeps the others as alive.
#[derive(Debug, Default)]
pub(crate) struct Links {
    /// When each seat was heard last, or `None` if a message to it has timed out since.
    heard: BTreeMap<NodeId, Option<Instant>>,
    /// When all seats get a message that only asks for an acknowledgement.
    pub(crate) probe_at: Option<Instant>,
}

impl<M: Machine> Committee<M> {
    /// Whether a member is live and, if it has a seat, has not left this member's messages unanswered.
    pub fn reaches<P: Peer>(&self, node: &Node<P>, id: NodeId) -> bool {
        is_live(node, id) && self.links.heard.get(&id).is_none_or(Option::is_some)
    }

    /// Notes a message from another member, or the outcome of one to it.
    pub(crate) fn note_link<P: Peer>(
        &mut self,
        node: &Node<P>,
        now: Instant,
        id: NodeId,
        result: Result<(), Undelivered>,
    ) {
        if !self.links.heard.contains_key(&id) && !self.seats().contains(&id) {
            return;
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

    /// Probes all seats, again and again while one that the cluster holds live is silent.
    pub(crate) fn probe<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let mut seats = self.others();
        seats.retain(|id| is_live(node, *id));
        self.links.heard.retain(|id, _| seats.contains(id));
        self.links.probe_at = self.links.heard.values().any(Option::is_none).then_some(now + BEAT / 2);
        let mut bytes = Vec::new();
        bytes.put_fixed(self.name());
        seats.into_iter().for_each(|id| self.journal.hold(Item::Datagram(id, bytes.clone())));
    }

    /// Whether enough seats seem to be alive for a decision. Seats that the cluster considers down still count as
    /// seats.
    pub fn mode<P: Peer>(&self, node: &Node<P>) -> Mode {
        match self.spare(node) {
            Some(_) => Mode::Normal,
            None if self.seats().is_empty() => Mode::None,
            None => Mode::ReadOnly,
        }
    }

    /// Reports a change of the mode. A member that has just started knows few others, so it waits for a majority first.
    pub(crate) fn note_mode<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        let mode = self.mode(node);
        self.revision += u64::from(self.read_only_since.is_some() != (mode == Mode::ReadOnly));
        self.read_only_since = (mode == Mode::ReadOnly).then(|| self.read_only_since.unwrap_or(now));
        let is_first = self.reported == Mode::None;
        if mode != self.reported && !(is_first && mode == Mode::ReadOnly) {
            self.reported = mode;
            if !is_first {
                self.news.push_back(News::Mode(mode));
            }
        }
    }
}

fn is_live<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    node.members().get(id).is_some_and(|member| member.status.is_live())
}
