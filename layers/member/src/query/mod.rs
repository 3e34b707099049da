//! Scatter-gather queries: a query goes to all members, or to those with certain tags, and their handlers respond
//! within a deadline.
//!
//! The query is a broadcast. A member that has a handler for it sends an acknowledgement, runs the handler, and sends
//! the output. A member without one replies that it has none. Each reply is a direct message.
//!
//! A *request* is a query sent to one member as a direct message. It needs no acknowledgement, and may be as large as a
//! frame.

mod initiator;
mod message;
mod replies;
mod responder;
#[cfg(feature = "tasks")]
mod workload;

use std::collections::{BTreeMap, VecDeque};

use gossip_core::direct::DirectId;
use gossip_core::reserved::{port, topic};
use gossip_core::{Event, Instant, Layer, Node, NodeId, Peer};

pub use initiator::{AskError, Counts, Query, max_question};
pub use message::{Reply, max_answer};
pub use responder::{Limits, Question};
#[cfg(feature = "tasks")]
pub use workload::Workload;

/// Maximum number of events queued for the application. Further queries and replies are dropped.
const MAX_EVENTS: usize = 4096;

/// The queries that a member sends and responds to.
#[derive(Debug)]
pub struct Queries {
    next_id: u64,
    pending: BTreeMap<u64, initiator::Pending>,
    /// Requests in flight, with their query ids.
    requests: BTreeMap<DirectId, u64>,
    limits: Limits,
    /// Accepted queries that are waiting for a free handler.
    waiting: VecDeque<Question>,
    /// Number of queries that are being acknowledged or handled.
    running: usize,
    /// Replies in flight.
    sent: BTreeMap<DirectId, replies::Outgoing>,
    /// Replies to members that are considered down, but may still be waiting.
    deferred: Vec<replies::Outgoing>,
    /// Whether the member is shutting down and rejects new queries.
    is_draining: bool,
    /// Time of the first event.
    started: Option<Instant>,
    dropped: [u64; Dropped::ALL.len()],
    news: VecDeque<News>,
}

/// An event for the application, from [`Queries::poll_news`].
#[derive(Debug)]
#[non_exhaustive]
pub enum News {
    /// A query has arrived. Call [`Queries::accept`] or [`Queries::decline`], or drop it to send no reply.
    Question(Question),
    /// Run the handler for an accepted query, and then call [`Queries::answer`] even if it fails.
    Run(Question),
    /// A member has replied to a query sent by this one. Duplicate replies are omitted.
    Reply {
        /// Id of the query.
        query: u64,
        /// The member.
        from: NodeId,
        /// Its reply.
        reply: Reply,
    },
    /// A query has ended, because all members have responded, it timed out, or this member has left.
    Ended {
        /// Id of the query.
        query: u64,
        /// The reply counts.
        counts: Counts,
        /// The members that sent no final reply, although they have not left. Their handlers may have run.
        silent: Vec<NodeId>,
    },
}

/// Reasons why queries and replies are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Dropped {
    /// The query or reply could not be decoded.
    Malformed,
    /// The query had expired, or its sender was gone.
    Late,
    /// The reply belongs to no query in flight.
    Unasked,
    /// The application polled events too slowly.
    SlowReader,
    /// The reply could not be delivered.
    Undelivered,
}

impl Dropped {
    /// All reasons, in the order in which they are shown.
    pub const ALL: [Self; 5] = [Self::Malformed, Self::Late, Self::Unasked, Self::SlowReader, Self::Undelivered];

    /// The name of the reason in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Late => "late",
            Self::Unasked => "unasked",
            Self::SlowReader => "slow_reader",
            Self::Undelivered => "undelivered",
        }
    }
}

impl Queries {
    /// Creates the layer. Query ids are derived from `seed`, which must be random in each generation.
    pub fn new(seed: u64) -> Self {
        Self {
            next_id: seed,
            pending: BTreeMap::new(),
            requests: BTreeMap::new(),
            limits: Limits::default(),
            waiting: VecDeque::new(),
            running: 0,
            sent: BTreeMap::new(),
            deferred: Vec::new(),
            is_draining: false,
            started: None,
            dropped: [0; Dropped::ALL.len()],
            news: VecDeque::new(),
        }
    }

    /// Returns the next event for the application.
    pub fn poll_news(&mut self) -> Option<News> {
        self.news.pop_front()
    }

    /// Returns the number of queries and replies dropped for this reason.
    pub fn dropped(&self, why: Dropped) -> u64 {
        self.dropped[why as usize]
    }

    fn count(&mut self, why: Dropped) {
        self.dropped[why as usize] += 1;
    }
}

impl<P: Peer> Layer<P> for Queries {
    fn port(&self) -> u8 {
        port::QUERIES
    }

    fn handle_event(&mut self, node: &mut Node<P>, now: Instant, event: &Event<P>) -> bool {
        self.started.get_or_insert(now);
        match event {
            Event::Direct(direct) if direct.port == port::QUERIES => {
                match direct.data.split_first() {
                    Some((&message::REQUEST, question)) => self.handle_request(node, now, direct.from.id, question),
                    _ => self.handle_reply(direct.from.id, &direct.data),
                }
                return true;
            }
            Event::Sent { id, result } => {
                return self.on_request_send_result(*id, result.err())
                    || self.on_send_result(node, now, *id, result.is_ok());
            }
            Event::Broadcast(message) if message.topic() == topic::QUERY => {
                self.handle_question(node, now, Some(message), message.payload());
            }
            Event::Members(_) => {
                self.record_departures(node);
                self.retry_deferred(node, now);
            }
            Event::Left => {
                for id in Vec::from_iter(self.pending.keys().copied()) {
                    self.expire(node, id);
                }
            }
            Event::Lagged(_) => {
                self.record_departures(node);
                self.requests.retain(|id, _| node.directs().is_pending(*id));
                let over: Vec<DirectId> =
                    self.sent.keys().copied().filter(|id| !node.directs().is_pending(*id)).collect();
                over.into_iter().for_each(|id| _ = self.on_send_result(node, now, id, false));
                self.retry_deferred(node, now);
            }
            _ => {}
        }
        false
    }

    fn handle_timeout(&mut self, node: &mut Node<P>, now: Instant) {
        self.retry_deferred(node, now);
        let over = self.pending.iter().filter(|(_, pending)| pending.deadline <= now);
        let over: Vec<u64> = over.map(|(id, _)| *id).collect();
        over.into_iter().for_each(|id| self.expire(node, id));
    }

    fn poll_timeout(&self) -> Option<Instant> {
        let deferred = self.deferred.iter().map(|reply| reply.deadline);
        self.pending.values().map(|pending| pending.deadline).chain(deferred).min()
    }

    fn has_news(&self) -> bool {
        !self.news.is_empty()
    }
}
