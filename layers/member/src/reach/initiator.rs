//! The initiating side of a reachability test: starts a round, and collects reports until all members have reported or
//! it times out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use gossip_core::broadcast::{BroadcastError, SendOptions};
use gossip_core::internal::MembersExt as _;
use gossip_core::reserved::topic;
use gossip_core::{Instant, Node, NodeId, Peer, Status};

use super::findings::{Findings, Report};
use super::message::{MAX_TIMEOUT, Part, RoundRequest};
use super::{MAX_DOWN, MAX_SENDERS, MAX_TARGETS, MIN_ROUND_INTERVAL, Reach};

/// Maximum number of links in one report: its targets, their routes, the senders of tokens and offers, the members that
/// are down, and the reporting member.
const MAX_LINKS: usize = 3 * MAX_TARGETS + MAX_SENDERS + MAX_DOWN + 1;

/// The replacement key by which a request supersedes this member's earlier ones.
const REQUEST_KEY: &[u8] = b"r";

/// The reason why a round could not start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AskError {
    /// The timeout is out of range.
    Timeout,
    /// Direct messages are disabled on this node.
    NoDirect,
    /// A round of this member is in flight, or began less than a second ago.
    Busy,
    /// The node rejected the broadcast.
    Broadcast(BroadcastError),
}

impl fmt::Display for AskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("the timeout must be between 100 ms and 60 s"),
            Self::NoDirect => f.write_str("direct messages are disabled"),
            Self::Busy => f.write_str("this agent is already running a reachability test"),
            Self::Broadcast(error) => write!(f, "cannot start the test: {error}"),
        }
    }
}

impl std::error::Error for AskError {}

/// This member's round in flight.
#[derive(Debug)]
pub(super) struct Pending {
    round: u64,
    pub(super) deadline: Instant,
    live: BTreeSet<NodeId>,
    down: BTreeSet<NodeId>,
    /// Incomplete reports, with the numbers of the parts that have arrived.
    partial: BTreeMap<NodeId, (BTreeSet<u8>, Report)>,
    reports: BTreeMap<NodeId, Report>,
}

impl Reach {
    /// Starts a round that takes at most `timeout`, and returns its id. [`Reach::poll_news`] returns the results.
    ///
    /// # Errors
    /// See [`AskError`].
    pub fn ask<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, timeout: Duration) -> Result<u64, AskError> {
        if !(Duration::from_millis(100)..=MAX_TIMEOUT).contains(&timeout) {
            return Err(AskError::Timeout);
        }
        if !node.config().direct.enabled {
            return Err(AskError::NoDirect);
        }
        if self.pending.is_some() || self.findings.is_some() || now < self.next_start {
            return Err(AskError::Busy);
        }
        let round = self.next_round;
        let question = RoundRequest::new(round, node.wall_clock(now), timeout);
        // A new member receives recent broadcasts. If it ran their rounds, it would have no capacity for the next one.
        let options = SendOptions::new().expires(timeout).key(REQUEST_KEY);
        node.broadcasts_mut(now).send_with(options, topic::REACH, &question.encode()).map_err(AskError::Broadcast)?;
        (self.next_round, self.next_start) = (round.wrapping_add(1), now + MIN_ROUND_INTERVAL);
        let with = |wanted: fn(Status) -> bool| {
            node.members().iter().filter(|member| wanted(member.status)).map(|member| member.id).collect()
        };
        let (live, down) = (with(Status::is_live), with(|status| status == Status::Down));
        let (partial, reports) = (BTreeMap::new(), BTreeMap::new());
        self.pending = Some(Pending { round, deadline: now + timeout, live, down, partial, reports });
        // A broadcast is not delivered to its own sender.
        self.begin(node, now, node.identity().id, question);
        Ok(round)
    }

    /// Returns the earliest time at which this member can start another round.
    pub fn next_start(&self) -> Instant {
        self.next_start
    }

    /// Cancels a round that this member started, without producing results.
    pub fn cancel(&mut self, round: u64) {
        self.pending.take_if(|pending| pending.round == round);
    }

    /// Stops waiting for the reports of members that accept no direct messages.
    pub(super) fn exclude_nonparticipants<P: Peer>(&mut self, node: &Node<P>) {
        if let Some(pending) = &mut self.pending {
            pending.live.retain(|id| node.members().accepts_direct_messages(*id));
        }
    }

    pub(super) fn handle_report(&mut self, from: NodeId, round: u64, part: Part) {
        let Some(pending) = self.pending.as_mut().filter(|pending| pending.round == round) else { return };
        // Accept a bounded number of reports from members that the initiator did not know.
        let is_known = pending.live.contains(&from) || pending.partial.contains_key(&from);
        let is_full = pending.partial.len() + pending.reports.len() >= pending.live.len() + MAX_SENDERS;
        if pending.reports.contains_key(&from) || is_full && !is_known {
            return;
        }
        let (parts, links) = pending.partial.entry(from).or_default();
        parts.insert(part.number);
        links.extend(part.links.into_iter().take(MAX_LINKS - links.len()));
        if parts.len() == usize::from(part.of) {
            pending.reports.extend(pending.partial.remove(&from).map(|(_, links)| (from, links)));
        }
        if pending.reports.len() >= pending.live.len() && pending.live.iter().all(|id| pending.reports.contains_key(id))
        {
            self.end();
        }
    }

    pub(super) fn end(&mut self) {
        let Some(Pending { round, live, down, reports, .. }) = self.pending.take() else { return };
        self.findings = Some((round, Findings::new(&live, down.into_iter().collect(), &reports)));
    }
}
