//! The TCP part of a reachability test.
//!
//! A member that accepts connections sends an *offer* to each of its targets, which then opens a new connection to it.
//! Members of older versions neither send offers nor act on them, so they take no part.

use std::collections::BTreeMap;

use gossip_core::internal::{NodeDirectExt as _, StreamHealth};
use gossip_core::reserved::port;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::message::{self, Link, Tcp};
use super::{MAX_TARGETS, Reach};

/// The bytes that a member's transport echoes on a test connection.
pub type ConnectionToken = [u8; 16];

/// A request to open a new TCP connection to a member's advertised address, and to exchange its token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionTest {
    /// The member to connect to.
    pub to: NodeId,
    /// The token from that member's offer.
    pub token: ConnectionToken,
    pub(super) round: u64,
}

/// The result of a [`ConnectionTest`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConnectionResult {
    /// The member has echoed its token.
    Echoed,
    /// The connection was refused, was closed or timed out.
    Failed,
    /// A local problem, such as the limit on open files, prevented the test.
    Skipped,
}

/// The connections that a member tests in one round.
#[derive(Debug)]
pub(super) struct Connections {
    /// When the tests that have not succeeded are repeated, so that packet loss is not mistaken for a firewall.
    pub(super) retry_at: Option<Instant>,
    /// The token of each member that has made an offer, and what to report about it if the round ended now.
    tests: BTreeMap<NodeId, (ConnectionToken, Tcp)>,
}

impl Connections {
    pub(super) fn new(retry_at: Option<Instant>) -> Self {
        Self { retry_at, tests: BTreeMap::new() }
    }

    pub(super) fn add_results(self, links: &mut BTreeMap<NodeId, Link>) {
        for (id, (_, result)) in self.tests {
            links.entry(id).or_default().tcp = result;
        }
    }

    /// Whether all tests have succeeded, including those of the members from which an offer is expected.
    pub(super) fn are_complete(&self, mut expected: impl Iterator<Item = NodeId>) -> bool {
        self.tests.values().all(|(_, result)| *result == Tcp::Works) && expected.all(|id| self.tests.contains_key(&id))
    }
}

impl Reach {
    /// Makes this member test TCP too. Call it if the transport echoes `token` on test connections, and the driver
    /// handles [`Output::TestConnection`](crate::Output::TestConnection).
    pub fn enable_connection_tests(&mut self, token: ConnectionToken) {
        self.connection_token = Some(token);
    }

    /// Returns the next connection to test.
    pub fn poll_connection_test(&mut self) -> Option<ConnectionTest> {
        self.connection_tests.pop_front()
    }

    /// Handles the result of a test. A test without a result counts as failed when its round ends.
    pub fn handle_connection_test<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        test: ConnectionTest,
        result: ConnectionResult,
    ) {
        let round = self.rounds.iter_mut().find(|round| round.id() == test.round);
        let Some((_, known)) = round.and_then(|round| round.connections.tests.get_mut(&test.to)) else { return };
        *known = match (*known, result) {
            (Tcp::Works, _) | (_, ConnectionResult::Echoed) => Tcp::Works,
            (_, ConnectionResult::Skipped) => Tcp::Unknown,
            (known, ConnectionResult::Failed) => known,
        };
        self.report_ended(node, now);
    }

    /// Returns whether this member accepts test connections, or why it does not.
    pub(super) fn own_tcp<P: Peer>(&self, node: &Node<P>) -> Tcp {
        if node.config().transport.frame_limit().is_none() {
            Tcp::Disabled
        } else if self.connection_token.is_none() {
            Tcp::Unknown
        } else if is_behind_nat(node, node.identity().id) {
            Tcp::BehindNat
        } else {
            Tcp::Accepts
        }
    }

    /// Whether a member is going to make an offer, unless its version is too old.
    pub(super) fn expects_offer<P: Peer>(&self, node: &Node<P>, now: Instant, id: NodeId) -> bool {
        self.connection_token.is_some() && have_stream_lanes(node, now, id) && !is_behind_nat(node, id)
    }

    /// Asks a member to open a connection to this one, if that should be possible.
    pub(super) fn send_offer<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, to: NodeId, round: u64) {
        if let Some(token) = self.connection_token
            && self.own_tcp(node) == Tcp::Accepts
            && have_stream_lanes(node, now, to)
            && let Ok(id) = node.send_to(now, to, port::REACHABILITY, &message::offer(round, token))
        {
            self.sent.insert(id, None);
        }
    }

    pub(super) fn handle_offer(&mut self, now: Instant, from: NodeId, round: u64, token: ConnectionToken) {
        if self.connection_token.is_none() {
            return;
        }
        let offers = &mut self.heard_in(now, round).offers;
        if offers.len() < MAX_TARGETS {
            offers.insert(from, token);
        }
        self.accept_offers(round);
    }

    /// Starts a test for each new offer in a round, if this member takes part in that round.
    pub(super) fn accept_offers(&mut self, round: u64) {
        let running = self.rounds.iter_mut().find(|running| running.id() == round);
        let (Some(running), Some(heard)) = (running, self.heard.get(&round)) else { return };
        let Connections { retry_at, tests } = &mut running.connections;
        // After the retry, too little time remains to conclude anything from silence.
        let until_echoed = if retry_at.is_some() { Tcp::Blocked } else { Tcp::Unknown };
        for (&to, &token) in &heard.offers {
            if tests.len() < MAX_TARGETS && !tests.contains_key(&to) {
                tests.insert(to, (token, until_echoed));
                self.connection_tests.push_back(ConnectionTest { to, token, round });
            }
        }
    }

    pub(super) fn retry_connections(&mut self, now: Instant) {
        for running in &mut self.rounds {
            if running.connections.retry_at.take_if(|at| *at <= now).is_some() {
                let round = running.id();
                let unfinished = running.connections.tests.iter().filter(|(_, (_, result))| *result != Tcp::Works);
                self.connection_tests.extend(unfinished.map(|(&to, &(token, _))| ConnectionTest { to, token, round }));
            }
        }
    }
}

fn have_stream_lanes<P: Peer>(node: &Node<P>, now: Instant, other: NodeId) -> bool {
    node.stream_health(now, other) != StreamHealth::Absent
}

fn is_behind_nat<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    node.route(id).is_some_and(|route| route.is_behind_nat)
}
