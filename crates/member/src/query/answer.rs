//! Answers queries: queues the questions for the application's handlers, and sends their replies.

use std::time::Duration;

use gossip_core::broadcast::Message;
use gossip_core::direct::DirectId;
use gossip_core::reserved::port;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::message::{Head, MAX_TIMEOUT_MS, REPLY_OVERHEAD, Reply, max_answer};
use super::{Dropped, MAX_NEWS, News, Queries};

/// A question for this member.
#[derive(Debug)]
pub struct Question {
    /// The member that asks.
    pub from: NodeId,
    /// Selects the handler.
    pub name: String,
    /// Input of the handler.
    pub data: Vec<u8>,
    /// Nobody waits for an answer after this time.
    pub deadline: Instant,
    /// The broadcast that brought the question, unless this member asks itself. Others send their history to a member
    /// that joins, so an earlier generation may have answered it already.
    pub message: Option<Message>,
    /// Whether this member alone is asked. Then the answer may be as long as a frame.
    pub is_request: bool,
    query: u64,
}

impl Question {
    /// Maximum length of the answer, in bytes.
    pub fn max_answer<P: Peer>(&self, node: &Node<P>) -> usize {
        if self.is_request { node.max_direct_len(self.from).saturating_sub(REPLY_OVERHEAD) } else { max_answer(node) }
    }
}

/// Limits of the handlers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of handlers that run at once. Default 4.
    pub at_once: usize,
    /// Maximum number of questions that wait for a handler. Default 256.
    pub waiting: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self { at_once: 4, waiting: 256 }
    }
}

impl Queries {
    /// Changes the limits of the handlers. They apply from the next question on.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits;
    }

    /// Numbers of questions whose handler runs, and that wait for one.
    pub fn load(&self) -> (usize, usize) {
        (self.running, self.waiting.len())
    }

    /// Refuses further questions, so that their senders can turn to another member.
    pub(crate) fn drain(&mut self) {
        self.is_draining = true;
    }

    /// Number of accepted questions that have no answer yet. The node delivers the answers before it leaves.
    pub(crate) fn unanswered(&self) -> usize {
        let untaken = self.news.iter().filter(|news| matches!(news, News::Question(_))).count();
        untaken + self.waiting.len() + self.running
    }

    /// Takes a question that has a handler. [`News::Run`] follows, unless the time runs out or the asking member is gone.
    /// Returns false if too many questions wait or the member is draining, and tells the asking member so.
    pub fn accept<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: Question) -> bool {
        if self.is_draining {
            self.refuse(node, now, &question, &Reply::Failed("the member is stopping".into()));
            return false;
        }
        if self.waiting.len() >= self.limits.waiting {
            self.refuse(node, now, &question, &Reply::Failed("too many queries wait for a handler".into()));
            return false;
        }
        self.waiting.push_back(question);
        self.start(node, now);
        true
    }

    /// Replies that this member has no handler for a question.
    #[allow(clippy::needless_pass_by_value, reason = "a question gets one reply")]
    pub fn decline<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: Question) {
        self.refuse(node, now, &question, &Reply::NoHandler);
    }

    /// Sends the output of a handler, or the reason why there is none. An output that is too long is a failure.
    #[allow(clippy::needless_pass_by_value, reason = "a question gets one reply")]
    pub fn answer<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        question: Question,
        output: Result<Vec<u8>, String>,
    ) {
        let max = max_answer(node);
        match output {
            // Only the node knows whether both members have a stream lane.
            Ok(output) if output.len() > max && question.is_request => {
                match node.send_to(now, question.from, port::QUERIES, &Reply::Answer(output).encode(question.query)) {
                    Ok(id) => _ = self.sent.insert(id, None),
                    Err(error) => {
                        self.send(node, now, &question, &Reply::Failed(format!("cannot answer: {error}")));
                    }
                }
            }
            Ok(output) if output.len() > max => {
                self.send(node, now, &question, &Reply::Failed(format!("the answer is longer than {max} bytes")));
            }
            output => _ = self.send(node, now, &question, &output.map_or_else(Reply::Failed, Reply::Answer)),
        }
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
        let Some((head, data)) = Head::decode(bytes) else { return self.count(Dropped::Malformed) };
        let me = node.identity().id;
        if !head.selects(&node.members(), me) {
            return;
        }
        if head.is_over(node.wall_clock(now)) {
            // The history that comes with a join is full of old questions. Those are no sign of a fault.
            if message.and_then(|message| node.broadcasts().sent_at(message.id)).or(Some(now)) >= self.started {
                self.count(Dropped::Late);
            }
            return;
        }
        if self.news.len() >= MAX_NEWS {
            return self.count(Dropped::SlowReader);
        }
        self.news.push_back(News::Question(Question {
            from: message.map_or(me, |message| message.id.origin),
            name: head.name,
            data: data.to_vec(),
            deadline: now + Duration::from_millis(head.ms.min(MAX_TIMEOUT_MS)),
            message: message.cloned(),
            is_request: false,
            query: head.id,
        }));
    }

    pub(super) fn handle_request<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, from: NodeId, bytes: &[u8]) {
        let Some((Head { id, name, ms, .. }, data)) = Head::decode(bytes) else {
            return self.count(Dropped::Malformed);
        };
        let deadline = now + Duration::from_millis(ms.min(MAX_TIMEOUT_MS));
        let question =
            Question { from, name, data: data.to_vec(), deadline, message: None, is_request: true, query: id };
        if self.news.len() >= MAX_NEWS {
            self.count(Dropped::SlowReader);
            return self.refuse(node, now, &question, &Reply::Failed("too many queries wait for a handler".into()));
        }
        self.news.push_back(News::Question(question));
    }

    /// Acknowledges waiting questions while handlers are free. A handler runs only if its acknowledgement arrives.
    fn start<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        while self.running < self.limits.at_once
            && let Some(question) = self.waiting.pop_front()
        {
            if question.is_request && question.deadline > now {
                self.running += 1;
                self.news.push_back(News::Run(question));
                continue;
            }
            match (question.deadline > now).then(|| self.send(node, now, &question, &Reply::Acknowledged)).flatten() {
                Some(id) => {
                    self.running += 1;
                    self.sent.insert(id, Some(question));
                }
                None => self.count(Dropped::Late),
            }
        }
    }

    /// Sends a reply that needs no handler. A flood of those must not take all of the node's direct messages.
    pub(super) fn refuse<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, question: &Question, reply: &Reply) {
        if self.sent.len() >= self.limits.waiting.saturating_add(self.running) {
            return self.count(Dropped::Undelivered);
        }
        self.send(node, now, question, reply);
    }

    fn send<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        question: &Question,
        reply: &Reply,
    ) -> Option<DirectId> {
        let sent = node.send_to(now, question.from, port::QUERIES, &reply.encode(question.query)).ok();
        match sent {
            Some(id) => _ = self.sent.insert(id, None),
            None => self.count(Dropped::Undelivered),
        }
        sent
    }

    /// Handles the outcome of a message. Returns false if another protocol sent it.
    pub(super) fn settle<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        id: DirectId,
        has_arrived: bool,
    ) -> bool {
        let Some(acknowledged) = self.sent.remove(&id) else { return false };
        if !has_arrived {
            self.count(Dropped::Undelivered);
        }
        match acknowledged {
            Some(question) if has_arrived => self.news.push_back(News::Run(question)),
            Some(_) => {
                self.count(Dropped::Late);
                self.running = self.running.saturating_sub(1);
                self.start(node, now);
            }
            None => {}
        }
        true
    }
}
