//! Delivers replies to the member that sent a query.
//!
//! The node refuses to send to a member that it considers down. After a pause or a partition, that member's request
//! can arrive before its refutation does, or its handler can finish while it is away. The reply is then deferred until
//! the member is back or has stopped waiting.

use gossip_core::direct::DirectId;
use gossip_core::reserved::port;
use gossip_core::{Bytes, Instant, Node, NodeId, Peer, Status};

use super::message::{REPLY_OVERHEAD, Reply, max_answer};
use super::{Dropped, News, Queries, Question};

/// A reply that has not been delivered yet.
#[derive(Debug)]
pub(super) struct Outgoing {
    to: NodeId,
    query: u64,
    pub(super) deadline: Instant,
    bytes: Bytes,
    /// If the reply is an acknowledgement, the query whose handler runs once it is delivered.
    acknowledged: Option<Question>,
}

impl Outgoing {
    pub(super) fn new(question: &Question, reply: &Reply) -> Self {
        let Question { from, query, deadline, .. } = *question;
        Self { to: from, query, deadline, bytes: reply.encode(query).into(), acknowledged: None }
    }

    pub(super) fn acknowledgement(question: Question) -> Self {
        let outgoing = Self::new(&question, &Reply::Acknowledged);
        Self { acknowledged: Some(question), ..outgoing }
    }
}

impl Queries {
    /// Sends a reply. An acknowledgement occupies a handler while it is in flight.
    pub(super) fn send<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, reply: Outgoing) {
        match node.send_bytes_to(now, reply.to, port::QUERIES, reply.bytes.clone()) {
            Ok(id) => {
                self.running += usize::from(reply.acknowledged.is_some());
                self.sent.insert(id, reply);
            }
            // Only the node knows whether both members have the stream transport that a long answer needs.
            Err(error) if reply.bytes.len() > max_answer(node) + REPLY_OVERHEAD && !is_down(node, reply.to) => {
                let failure = Reply::Failed(format!("cannot answer: {error}")).encode(reply.query);
                match node.send_to(now, reply.to, port::QUERIES, &failure) {
                    Ok(id) => _ = self.sent.insert(id, Outgoing { bytes: failure.into(), ..reply }),
                    Err(_) => self.discard(&reply),
                }
            }
            Err(_) => self.defer_or_discard(node, now, reply),
        }
    }

    /// Handles a message's delivery result. Returns false if another protocol sent it.
    pub(super) fn on_send_result<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: DirectId,
        has_arrived: bool,
    ) -> bool {
        let Some(reply) = self.sent.remove(&id) else { return false };
        if has_arrived {
            self.news.extend(reply.acknowledged.map(News::Run));
            return true;
        }
        if reply.acknowledged.is_some() {
            // The sender has failed since it sent the query, and no work has been done for it yet.
            self.discard(&reply);
            self.running = self.running.saturating_sub(1);
            self.start(node, now);
        } else {
            self.defer_or_discard(node, now, reply);
        }
        true
    }

    /// Sends the deferred replies whose recipients are no longer down, and discards those that are too late.
    pub(super) fn retry_deferred<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        if self.deferred.is_empty() {
            return;
        }
        for mut reply in std::mem::take(&mut self.deferred) {
            if reply.deadline <= now {
                self.discard(&reply);
            } else if is_down(node, reply.to) {
                self.deferred.push(reply);
            } else if let Some(question) = reply.acknowledged.take() {
                self.accept(node, now, question);
            } else {
                self.send(node, now, reply);
            }
        }
    }

    fn defer_or_discard<P: Peer>(&mut self, node: &Node<P>, now: Instant, reply: Outgoing) {
        let has_capacity = self.deferred.len() < self.limits.waiting.saturating_add(self.limits.at_once);
        if has_capacity && reply.deadline > now && is_down(node, reply.to) {
            self.deferred.push(reply);
        } else {
            self.discard(&reply);
        }
    }

    fn discard(&mut self, reply: &Outgoing) {
        self.count(Dropped::Undelivered);
        if reply.acknowledged.is_some() {
            self.count(Dropped::Late);
        }
    }
}

fn is_down<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    node.members().get(id).is_some_and(|member| member.status == Status::Down)
}
