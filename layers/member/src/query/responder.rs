//! The responding side of cluster-wide queries: queues incoming queries for the application's handlers, and sends their
//! replies.

use std::time::Duration;

use gossip_core::broadcast::Message;
use gossip_core::internal::BroadcastsExt as _;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::message::{Header, MAX_TIMEOUT_MS, REPLY_OVERHEAD, Reply, STOPPING, max_answer};
use super::replies::Outgoing;
use super::{Dropped, MAX_EVENTS, News, Queries};

/// An incoming query or request.
#[derive(Debug)]
pub struct Question {
    /// The sender.
    pub from: NodeId,
    /// Selects the handler.
    pub name: String,
    /// Input of the handler.
    pub data: Vec<u8>,
    /// The time after which the sender no longer waits for a response.
    pub deadline: Instant,
    /// The broadcast that carried the query, unless this member sent it. Recent broadcasts are replayed to a joining
    /// member, so an earlier generation may have responded already.
    pub message: Option<Message>,
    /// Whether this is a request to this member alone, in which case the response may be as large as a frame.
    pub is_request: bool,
    pub(super) query: u64,
}

impl Question {
    /// Returns the maximum size of the response in bytes.
    pub fn max_answer<P: Peer>(&self, node: &Node<P>) -> usize {
        if self.is_request { node.max_direct_len(self.from).saturating_sub(REPLY_OVERHEAD) } else { max_answer(node) }
    }
}

/// Limits of the handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of handlers that run concurrently. Default 4.
    pub at_once: usize,
    /// Maximum number of queries that wait for a handler. Default 256.
    pub waiting: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { at_once: 4, waiting: 256 }
    }
}

impl Queries {
    /// Sets the handler limits, which apply from the next query.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Returns the numbers of running and queued handlers.
    pub fn load(&self) -> (usize, usize) {
        (self.running, self.waiting.len())
    }

    /// Rejects new queries, so that their senders can try another member.
    pub(crate) fn drain(&mut self) {
        self.is_draining = true;
    }

    /// Returns the number of accepted queries without a response yet. The node delivers responses before it leaves.
    pub(crate) fn unanswered(&self) -> usize {
        let unpolled = self.news.iter().filter(|news| matches!(news, News::Question(_))).count();
        unpolled + self.waiting.len() + self.running
    }

    /// Accepts a query that has a handler. [`News::Run`] follows, unless the query times out or its sender is gone.
    ///
    /// Returns false, and notifies the sender, if the queue is full or the member is draining.
    pub fn accept<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: Question) -> bool {
        if self.is_draining {
            self.refuse(node, now, &question, &Reply::Failed(STOPPING.into()));
            return false;
        }
        if self.waiting.len() >= self.limits.waiting {
            self.refuse(node, now, &question, &Reply::Failed("too many queries are waiting for a handler".into()));
            return false;
        }
        self.waiting.push_back(question);
        self.start(node, now);
        true
    }

    /// Replies that this member has no handler for a query.
    #[allow(clippy::needless_pass_by_value, reason = "a question gets one reply")]
    pub fn decline<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: Question) {
        self.refuse(node, now, &question, &Reply::NoHandler);
    }

    /// Sends a handler's output or error. Output that is too large is reported as a failure.
    #[allow(clippy::needless_pass_by_value, reason = "a question gets one reply")]
    pub fn answer<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        question: Question,
        output: Result<Vec<u8>, String>,
    ) {
        let max = max_answer(node);
        let reply = match output {
            Ok(output) if output.len() > max && !question.is_request => {
                Reply::Failed(format!("the answer is longer than {max} bytes"))
            }
            output => output.map_or_else(Reply::Failed, Reply::Answer),
        };
        self.send(node, now, Outgoing::new(&question, &reply));
        self.running = self.running.saturating_sub(1);
        self.start(node, now);
    }

    pub(super) fn handle_question<P: Peer>(
        &mut self,
        node: &Node<P>,
        now: Instant,
        message: Option<&Message>,
        bytes: &[u8],
    ) {
        let Some((header, data)) = Header::decode(bytes) else { return self.count(Dropped::Malformed) };
        let me = node.identity().id;
        if !header.selects(&node.members(), me) {
            return;
        }
        if header.is_expired(node.wall_clock(now)) {
            // Broadcasts replayed during a join include old queries, which do not indicate a problem.
            let is_replayed = message
                .zip(self.started)
                .is_some_and(|(message, started)| node.broadcasts().was_sent_before(message.id, started));
            if !is_replayed {
                self.count(Dropped::Late);
            }
            return;
        }
        if self.news.len() >= MAX_EVENTS {
            return self.count(Dropped::SlowReader);
        }
        self.news.push_back(News::Question(Question {
            from: message.map_or(me, |message| message.id.origin),
            name: header.name,
            data: data.to_vec(),
            deadline: now + Duration::from_millis(header.ms.min(MAX_TIMEOUT_MS)),
            message: message.cloned(),
            is_request: false,
            query: header.id,
        }));
    }

    pub(super) fn handle_request<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId, bytes: &[u8]) {
        let Some((Header { id, name, ms, .. }, data)) = Header::decode(bytes) else {
            return self.count(Dropped::Malformed);
        };
        let deadline = now + Duration::from_millis(ms.min(MAX_TIMEOUT_MS));
        let question =
            Question { from, name, data: data.to_vec(), deadline, message: None, is_request: true, query: id };
        if self.news.len() >= MAX_EVENTS {
            self.count(Dropped::SlowReader);
            return self.refuse(
                node,
                now,
                &question,
                &Reply::Failed("too many queries are waiting for a handler".into()),
            );
        }
        self.news.push_back(News::Question(question));
    }

    /// Acknowledges queued queries while handlers are available. A handler runs only if its acknowledgement is
    /// delivered.
    pub(super) fn start<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        while self.running < self.limits.at_once
            && let Some(question) = self.waiting.pop_front()
        {
            if question.deadline <= now {
                self.count(Dropped::Late);
            } else if question.is_request {
                self.running += 1;
                self.news.push_back(News::Run(question));
            } else {
                self.send(node, now, Outgoing::acknowledgement(question));
            }
        }
    }

    /// Sends a reply that needs no handler. These are limited, so that a flood cannot exhaust the node's direct message
    /// queue.
    pub(super) fn refuse<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: &Question, reply: &Reply) {
        if self.sent.len() >= self.limits.waiting.saturating_add(self.running) {
            return self.count(Dropped::Undelivered);
        }
        self.send(node, now, Outgoing::new(question, reply));
    }
}
