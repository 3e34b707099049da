//! Reachability tests, which find out which members can reach each other.
//!
//! In a *round*, every member sends a probe (*token*) to every other, and reports which of its tokens were acknowledged
//! and whose tokens it received. Together, the reports reveal one-way links.
//!
//! ```text
//! asker ── question (broadcast) ──> all        so that it arrives by way of others, too
//! each  ── token (direct message) ─> others    acknowledged: both directions work; heard: one does
//! each  ── offer (direct message) ─> others    which each open a new TCP connection to the sender
//! each  ── report (direct message) > asker     or a broadcast, if nothing gets through to the asker
//! ```
//!
//! A member initiates one round at a time and at most one per second, and takes part in up to four. In each round it
//! sends a report of a few datagrams, and up to [`MAX_TARGETS`] 9-byte tokens, which are retransmitted until they are
//! acknowledged or fail. It sends as many offers, and tests as many connections.

mod connections;
mod findings;
mod initiator;
mod message;
mod responder;

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::reserved::{port, topic};
use gossip_core::{Event, Instant, Layer, Node, NodeId, Peer};

pub use connections::{ConnectionResult, ConnectionTest, ConnectionToken};
pub use findings::{Broken, Findings, Relayed, Untested};
pub use initiator::AskError;

use message::{Message, RoundRequest};

/// Maximum number of members that a member sends tokens to. In larger clusters they are sampled at random.
pub const MAX_TARGETS: usize = 64;
/// Maximum numbers of senders remembered in a round, and of members reported as down.
const MAX_SENDERS: usize = 512;
const MAX_DOWN: usize = 64;
/// Minimum interval between two rounds from one initiator.
const MIN_ROUND_INTERVAL: Duration = Duration::from_secs(1);

/// The reachability tests that a member initiates and takes part in.
#[derive(Debug, Default)]
pub struct Reach {
    /// The id of this member's next round. It also seeds the sampling of targets.
    next_round: u64,
    pending: Option<initiator::Pending>,
    /// The earliest time for this member's next round.
    next_start: Instant,
    findings: Option<(u64, Findings)>,
    rounds: Vec<responder::Round>,
    /// Times at which the last rounds began.
    begun: Vec<Instant>,
    /// The senders of tokens and offers, by round.
    heard: BTreeMap<u64, responder::ReceivedTokens>,
    /// Messages in flight, with the round of each token.
    sent: BTreeMap<DirectId, Option<u64>>,
    /// Parts of reports that are not acknowledged yet, and when they are broadcast instead.
    reports: BTreeMap<DirectId, (Instant, Vec<u8>)>,
    /// This member's token, if its driver supports connection tests.
    connection_token: Option<ConnectionToken>,
    /// The tests that the driver has yet to start.
    connection_tests: VecDeque<ConnectionTest>,
}

impl Reach {
    /// Creates the layer. Round ids are derived from `seed`, which must be random in each generation.
    pub fn new(seed: u64) -> Self {
        Self { next_round: seed, ..Self::default() }
    }

    /// The id and the findings of this member's round, once it has ended.
    pub fn poll_news(&mut self) -> Option<(u64, Findings)> {
        self.findings.take()
    }

    fn handle_message(&mut self, now: Instant, from: NodeId, bytes: &[u8]) {
        match Message::decode(bytes) {
            Some(Message::Token(round)) => self.handle_token(now, from, round),
            Some(Message::Report(round, part)) => self.handle_report(from, round, part),
            Some(Message::Offer(round, token)) => self.handle_offer(now, from, round, token),
            None => {}
        }
    }
}

impl<P: Peer> Layer<P> for Reach {
    fn port(&self) -> u8 {
        port::REACHABILITY
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        match event {
            Event::Direct(direct) if direct.port == port::REACHABILITY => {
                self.handle_message(now, direct.from.id, &direct.data);
                return true;
            }
            Event::Sent { id, result } => return self.on_send_result(node, now, *id, *result),
            Event::Broadcast(message) if message.topic() == topic::REACH => {
                if let Some(question) = RoundRequest::decode(message.payload()) {
                    self.begin(node, now, message.id.origin, question);
                }
            }
            Event::Broadcast(message) if message.topic() == topic::REACH_REPORT => {
                self.handle_message(now, message.id.origin, message.payload());
            }
            Event::Left => self.end(),
            Event::Lagged(_) => {
                let over: Vec<DirectId> =
                    self.sent.keys().copied().filter(|id| !node.directs().is_pending(*id)).collect();
                over.into_iter().for_each(|id| _ = self.on_send_result(node, now, id, Err(Undelivered::NoAnswer)));
            }
            _ => {}
        }
        false
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.report_ended(node, now);
        self.retry_connections(now);
        self.broadcast_overdue(node, now);
        if self.pending.as_ref().is_some_and(|pending| pending.deadline <= now) {
            self.end();
        }
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let rounds = self.rounds.iter().map(|round| round.connections.retry_at.unwrap_or(round.until));
        let reports = self.reports.values().map(|(at, _)| *at);
        rounds.chain(reports).chain(self.pending.as_ref().map(|pending| pending.deadline)).min()
    }

    fn has_news(&self) -> bool {
        self.findings.is_some() || !self.connection_tests.is_empty()
    }
}
