//! The responding side of a reachability test: exchanges probes (*tokens*) with other members, then reports to the
//! initiator.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::internal::{MembersExt as _, NodeExt as _};
use gossip_core::reserved::{port, topic};
use gossip_core::{Instant, Node, NodeId, Peer, Status};
use siphasher::sip::SipHasher13;

use super::connections::{ConnectionToken, Connections};
use super::message::{self, Link, RoundRequest, Tcp};
use super::{MAX_DOWN, MAX_SENDERS, MAX_TARGETS, MIN_ROUND_INTERVAL, Reach};

/// Maximum number of rounds that a member runs concurrently, or starts within one [`MIN_ROUND_INTERVAL`]. Others are
/// ignored.
const MAX_ROUNDS: usize = 4;
/// Maximum number of rounds whose tokens are remembered. Tokens can arrive before the request that starts their round.
const MAX_TOKEN_ROUNDS: usize = 32;

/// A round in which this member is waiting for acks and tokens.
#[derive(Debug)]
pub(super) struct Round {
    question: RoundRequest,
    initiator: NodeId,
    begun: Instant,
    pub(super) until: Instant,
    links: BTreeMap<NodeId, Link>,
    /// Whether tokens went to a sample of the members only.
    is_sampled: bool,
    pub(super) connections: Connections,
}

impl Round {
    pub(super) fn id(&self) -> u64 {
        self.question.round
    }
}

/// The senders of a round's tokens and offers.
#[derive(Debug, Default)]
pub(super) struct ReceivedTokens {
    since: Instant,
    senders: BTreeSet<NodeId>,
    pub(super) offers: BTreeMap<NodeId, ConnectionToken>,
}

impl Reach {
    pub(super) fn handle_token(&mut self, now: Instant, from: NodeId, round: u64) {
        let heard = self.heard_in(now, round);
        if heard.senders.len() < MAX_SENDERS {
            heard.senders.insert(from);
        }
    }

    /// Returns what has arrived in a round, and evicts the oldest round if there are too many.
    pub(super) fn heard_in(&mut self, now: Instant, round: u64) -> &mut ReceivedTokens {
        if self.heard.len() >= MAX_TOKEN_ROUNDS
            && !self.heard.contains_key(&round)
            && let Some(oldest) = self.heard.iter().min_by_key(|(_, heard)| heard.since).map(|(round, _)| *round)
        {
            self.heard.remove(&oldest);
        }
        self.heard.entry(round).or_insert_with(|| ReceivedTokens { since: now, ..ReceivedTokens::default() })
    }

    /// Starts a round and sends tokens, unless the round has expired or too many are running.
    pub(super) fn begin<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        initiator: NodeId,
        question: RoundRequest,
    ) {
        self.begun.retain(|begun| now.since(*begun) < MIN_ROUND_INTERVAL);
        if question.is_expired(node.wall_clock(now)) || self.begun.len().max(self.rounds.len()) >= MAX_ROUNDS {
            return;
        }
        self.begun.push(now);
        let me = node.identity().id;
        let others = node.members().iter().filter(|member| member.status.is_live() && member.id != me);
        let mut targets: Vec<NodeId> = others.map(|member| member.id).collect();
        targets.retain(|id| node.members().accepts_direct_messages(*id));
        let hasher = SipHasher13::new_with_keys(self.next_round, question.round);
        targets.sort_by_cached_key(|id| hasher.hash(id.as_bytes()));
        let (is_sampled, token) = (targets.len() > MAX_TARGETS, message::token(question.round));
        let mut links = BTreeMap::new();
        for to in targets.into_iter().take(MAX_TARGETS) {
            if let Ok(id) = node.send_to(now, to, port::REACHABILITY, &token) {
                links.insert(to, Link { tried: true, ..Link::default() });
                self.sent.insert(id, Some(question.round));
                node.test_direct_path(now, to);
                self.send_offer(node, now, to, question.round);
            }
        }

        let until = now + question.window;
        let connections = Connections::new(self.connection_token.map(|_| now + question.window / 2));
        self.rounds.push(Round { question, initiator, begun: now, until, links, is_sampled, connections });
        self.accept_offers(question.round);
        self.report_ended(node, now);
    }

    /// Handles a message's delivery result. Returns false if another protocol sent it.
    pub(super) fn on_send_result<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: DirectId,
        result: Result<(), Undelivered>,
    ) -> bool {
        let Some(token) = self.sent.remove(&id) else { return false };
        if let Some(round) = self.rounds.iter_mut().find(|round| Some(round.question.round) == token) {
            // A rejection also proves that the member is reachable, even though it does not take part.
            round.links.entry(id.to).or_default().acknowledged = matches!(result, Ok(()) | Err(Undelivered::InboxFull));
            self.report_ended(node, now);
        }
        if let Some((_, part)) = self.reports.remove(&id).filter(|_| result.is_err()) {
            broadcast(node, now, &part);
        }
        true
    }

    /// Reports the rounds that have timed out. A round ends early once all peers have acknowledged and accepted a
    /// connection, because there is nothing left to learn.
    pub(super) fn report_ended<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        // A member that runs only the membership protocol cannot take part, which says nothing about its links.
        let members = node.members();
        for round in &mut self.rounds {
            round.links.retain(|id, _| members.accepts_direct_messages(*id));
        }
        while let Some(at) = self.rounds.iter().position(|round| self.has_ended(node, now, round)) {
            let round = self.rounds.remove(at);
            self.connection_tests.retain(|test| test.round != round.id());
            self.report(node, now, round);
        }
    }

    fn has_ended<P: Peer>(&self, node: &Node<P>, now: Instant, round: &Round) -> bool {
        let works = |(id, link): (&NodeId, &Link)| link.acknowledged && !is_direct_link_broken(node, *id);
        // A new member also receives rounds that the others have finished, so their offers never arrive. Waiting for
        // them must not keep it out of the next round.
        let may_wait = self.rounds.len() < MAX_ROUNDS;
        let offering = round.links.keys().copied().filter(|id| may_wait && self.expects_offer(node, now, *id));
        round.until <= now
            || !round.is_sampled && round.links.iter().all(works) && round.connections.are_complete(offering)
    }

    /// Sends the report to the initiator.
    fn report<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, round: Round) {
        let Round { question, initiator, begun, mut links, connections, .. } = round;
        let heard = self.heard.get(&question.round).into_iter().flat_map(|heard| &heard.senders);
        heard.for_each(|from| links.entry(*from).or_default().heard = true);
        let relayed = links.iter().filter(|(_, link)| link.acknowledged);
        let routes: Vec<NodeId> =
            relayed.filter_map(|(id, _)| Some(message::route(*id, node.route(*id)?.via?))).collect();
        for (id, link) in links.iter_mut().filter(|(id, _)| is_direct_link_broken(node, **id)) {
            // Tokens and acks went through the relay, so only the peer's direct probe says anything about this link.
            (link.acknowledged, link.heard) =
                (false, node.tested_by(*id).is_some_and(|at| begun.since(at) < MIN_ROUND_INTERVAL));
        }
        connections.add_results(&mut links);
        let own_tcp = self.own_tcp(node);
        if own_tcp != Tcp::Unknown {
            links.entry(node.identity().id).or_default().tcp = own_tcp;
        }
        links.extend(routes.into_iter().map(|id| (id, Link { is_route: true, ..Link::default() })));
        let down = node.members().iter().filter(|member| member.status == Status::Down);
        down.take(MAX_DOWN).for_each(|member| links.entry(member.id).or_default().down = true);
        // Each part must fit a direct message and a broadcast.
        let max = node.directs().max_len().min(node.broadcasts().one_piece().saturating_sub(topic::REACH_REPORT.len()));
        for part in message::report(question.round, &Vec::from_iter(links), max) {
            if initiator == node.identity().id {
                self.exclude_nonparticipants(node);
                self.handle_message(now, initiator, &part);
            } else if let Ok(id) = node.send_to(now, initiator, port::REACHABILITY, &part) {
                self.sent.insert(id, None);
                self.reports.insert(id, (now + question.window / 2, part));
            } else {
                broadcast(node, now, &part);
            }
        }
    }

    /// Broadcasts the report parts that the initiator has not acknowledged in time.
    pub(super) fn broadcast_overdue<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.reports.retain(|_, (at, part)| {
            if *at <= now {
                broadcast(node, now, part);
            }
            *at > now
        });
    }
}

/// Returns whether a member is reached through a relay even though neither end is behind NAT, which implies a broken
/// direct link.
fn is_direct_link_broken<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    node.route(id).is_some_and(|route| route.via.is_some() && !route.is_behind_nat)
        && node.route(node.identity().id).is_none()
}

fn broadcast<P: Peer>(node: &mut Node<P>, now: Instant, part: &[u8]) {
    // If this fails too, the results list this member as not having reported.
    _ = node.broadcasts_mut(now).send(topic::REACH_REPORT, part);
}
