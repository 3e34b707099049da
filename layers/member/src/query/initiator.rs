//! The requesting side of cluster-wide queries: sends a query, and collects replies until all members have responded or
//! it times out.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use gossip_core::broadcast::BroadcastError;
use gossip_core::direct::{DirectId, Undelivered};
use gossip_core::internal::MembersExt as _;
use gossip_core::reserved::{port, topic};
use gossip_core::{CommandError, Instant, Node, NodeId, Peer, Status};

use super::message::{Header, MAX_TIMEOUT_MS, REQUEST, Reply, STOPPING};
use super::{Dropped, MAX_EVENTS, News, Queries};
use crate::profile::Metadata;

/// Maximum number of queries that a member may have in flight.
const MAX_QUERIES: usize = 64;
/// Maximum number of requests in flight.
const MAX_REQUESTS: usize = 1024;

/// A query to send.
#[derive(Clone, Debug)]
pub struct Query {
    /// Selects the handler.
    pub name: String,
    /// The handler's input.
    pub data: Vec<u8>,
    /// Only members with all of these tags are queried.
    pub tags: BTreeMap<String, String>,
    /// How long to wait for responses, from 1 ms to 1 h.
    pub timeout: Duration,
}

/// Numbers of members, by how they replied to a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Members that were live and had the tags, or that replied anyway.
    pub asked: usize,
    /// Members that replied at all.
    pub acknowledged: usize,
    /// Members that sent a result.
    pub answered: usize,
    /// Members whose handler failed, or whose queue was full. A member that is leaving does not count.
    pub failed: usize,
    /// Members without a handler.
    pub no_handler: usize,
}

/// Why a query was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AskError {
    /// The timeout is out of range.
    Timeout,
    /// Too many queries are in flight.
    TooMany,
    /// The node rejected the broadcast.
    Broadcast(BroadcastError),
    /// The node rejected the direct message.
    Direct(CommandError),
}

impl fmt::Display for AskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("the query timeout must be between 1 ms and 1 h"),
            Self::TooMany => f.write_str("too many queries are in flight"),
            Self::Broadcast(error) => write!(f, "cannot send the query: {error}"),
            Self::Direct(error) => write!(f, "cannot send the request: {error}"),
        }
    }
}

impl std::error::Error for AskError {}

/// A query in flight.
#[derive(Debug)]
pub(super) struct Pending {
    pub(super) deadline: Instant,
    /// Members that have yet to send their final reply.
    open: BTreeSet<NodeId>,
    /// Members that have replied at all.
    replied: BTreeSet<NodeId>,
    /// Members that have left since the query was sent. They stay in `open`, because their reply may be in flight.
    departed: BTreeSet<NodeId>,
    counts: Counts,
    /// The recipient, if this is a request.
    only: Option<NodeId>,
}

impl Pending {
    fn new(deadline: Instant, open: BTreeSet<NodeId>, only: Option<NodeId>) -> Self {
        let counts = Counts { asked: open.len(), ..Counts::default() };
        Self { deadline, open, replied: BTreeSet::new(), departed: BTreeSet::new(), counts, only }
    }
}

/// Returns the maximum size of a query in bytes, including its name and tags.
pub fn max_question<P: Peer>(node: &Node<P>) -> usize {
    node.broadcasts().one_piece().saturating_sub(topic::QUERY.len())
}

fn millis(timeout: Duration) -> Result<u64, AskError> {
    u64::try_from(timeout.as_millis()).ok().filter(|ms| (1..=MAX_TIMEOUT_MS).contains(ms)).ok_or(AskError::Timeout)
}

impl Queries {
    /// Queries all members with the given tags, including this one. Returns the query's id and the number of those
    /// members. [`News::Reply`] and [`News::Ended`] follow.
    ///
    /// # Errors
    /// See [`AskError`].
    pub fn ask<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, query: Query) -> Result<(u64, usize), AskError> {
        let ms = millis(query.timeout)?;
        if self.pending.values().filter(|pending| pending.only.is_none()).count() >= MAX_QUERIES
            || self.news.len() >= MAX_EVENTS
        {
            return Err(AskError::TooMany);
        }
        let (id, until) = (self.next_id, node.wall_clock(now).saturating_add(ms));
        let header = Header { id, name: query.name, ms, until, tags: query.tags };
        let (question, max) = (header.encode(&query.data), max_question(node));
        if question.len() > max {
            return Err(AskError::Broadcast(BroadcastError::TooLarge { max }));
        }
        node.broadcasts_mut(now).send(topic::QUERY, &question).map_err(AskError::Broadcast)?;
        self.next_id = id.wrapping_add(1);
        let members = node.members();
        let asked = members.iter().filter(|member| member.status.is_live() && header.selects(&members, member.id));
        let open: BTreeSet<NodeId> =
            asked.map(|member| member.id).filter(|id| members.accepts_direct_messages(*id)).collect();
        let asked = open.len();
        self.pending.insert(id, Pending::new(now + query.timeout, open, None));
        // A broadcast is not delivered to its own sender.
        self.handle_question(node, now, None, &question);
        if asked == 0 {
            self.end(id, Vec::new());
        }
        Ok((id, asked))
    }

    /// Sends a request to one member, regardless of its tags, and returns the query's id. One [`News::Reply`] follows
    /// unless the request times out, and then [`News::Ended`].
    ///
    /// # Errors
    /// See [`AskError`].
    pub fn request<P: Peer>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        to: NodeId,
        query: Query,
    ) -> Result<u64, AskError> {
        let ms = millis(query.timeout)?;
        if self.pending.len() >= MAX_REQUESTS || self.news.len() >= MAX_EVENTS {
            return Err(AskError::TooMany);
        }
        let (id, until) = (self.next_id, node.wall_clock(now).saturating_add(ms));
        let header = Header { id, name: query.name, ms, until, tags: BTreeMap::new() };
        let request = [&[REQUEST][..], &header.encode(&query.data)].concat();
        self.requests.insert(node.send_to(now, to, port::QUERIES, &request).map_err(AskError::Direct)?, id);
        self.next_id = id.wrapping_add(1);
        self.pending.insert(id, Pending::new(now + query.timeout, [to].into(), Some(to)));
        Ok(id)
    }

    /// Handles a message's delivery result. Returns false if it was not a request.
    pub(super) fn on_request_send_result(&mut self, id: DirectId, failure: Option<Undelivered>) -> bool {
        let Some(query) = self.requests.remove(&id) else { return false };
        let Some((to, failure)) = self.pending.get(&query).and_then(|pending| pending.only).zip(failure) else {
            return true;
        };
        if failure.may_have_arrived() {
            let reply = Reply::Failed(format!("the request may not have been delivered: {failure}"));
            self.news.push_back(News::Reply { query, from: to, reply });
            self.end(query, vec![to]);
        } else {
            self.record_reply(query, to, Reply::Failed(format!("the request was not delivered: {failure}")));
        }
        true
    }

    /// Cancels a query without emitting an event. Later replies are dropped.
    pub fn cancel(&mut self, query: u64) {
        self.pending.remove(&query);
    }

    pub(super) fn handle_reply(&mut self, from: NodeId, bytes: &[u8]) {
        let Some((query, reply)) = Reply::decode(bytes) else { return self.count(Dropped::Malformed) };
        self.record_reply(query, from, reply);
    }

    fn record_reply(&mut self, query: u64, from: NodeId, reply: Reply) {
        let pending = self.pending.get_mut(&query).filter(|pending| pending.only.is_none_or(|only| only == from));
        let Some(pending) = pending else { return self.count(Dropped::Unasked) };
        if self.news.len() >= MAX_EVENTS {
            return self.count(Dropped::SlowReader);
        }
        // A response may overtake its acknowledgement.
        if pending.replied.insert(from) {
            pending.counts.acknowledged += 1;
            // This member may not have known the responder, or its tags, when it sent the query.
            pending.counts.asked += usize::from(pending.open.insert(from));
        } else if reply == Reply::Acknowledged || !pending.open.contains(&from) {
            return;
        }
        let is_leaving = pending.only.is_none() && matches!(&reply, Reply::Failed(why) if why == STOPPING);
        match reply {
            Reply::Acknowledged => {}
            Reply::Answer(_) => pending.counts.answered += 1,
            Reply::Failed(_) => pending.counts.failed += usize::from(!is_leaving),
            Reply::NoHandler => pending.counts.no_handler += 1,
        }
        let is_last = reply != Reply::Acknowledged && pending.open.remove(&from) && pending.open.is_empty();
        if !is_leaving {
            self.news.push_back(News::Reply { query, from, reply });
        }
        if is_last {
            self.end(query, Vec::new());
        }
    }

    /// Records the awaited members that have left, because they may be back before the query ends.
    pub(super) fn record_departures<P: Peer>(&mut self, node: &Node<P>) {
        let has_left = |id: &&NodeId| node.members().get(**id).is_some_and(|member| member.status == Status::Left);
        let me = node.identity().id;
        for pending in self.pending.values_mut() {
            pending.departed.extend(pending.open.iter().filter(|id| **id != me).filter(has_left));
        }
    }

    /// Ends a query that some members have not responded to.
    pub(super) fn expire<P: Peer>(&mut self, node: &Node<P>, query: u64) {
        let Some(pending) = self.pending.get(&query) else { return };
        let stayed = pending.open.difference(&pending.departed).copied();
        let silent = stayed.filter(|id| pending.replied.contains(id) || handles_queries(node, *id)).collect();
        self.end(query, silent);
    }

    fn end(&mut self, query: u64, silent: Vec<NodeId>) {
        let ended = self.pending.remove(&query).map(|pending| News::Ended { query, counts: pending.counts, silent });
        self.news.extend(ended);
    }
}

/// Whether a member runs this layer. A bare node never responds, and its metadata has nothing but its name.
fn handles_queries<P: Peer>(node: &Node<P>, id: NodeId) -> bool {
    let metadata = node.members().get(id).and_then(|member| Metadata::decode(member.metadata));
    // Tags can take up the space for `has_disk`.
    metadata.is_some_and(|metadata| metadata.has_disk.is_some() || !metadata.tags.is_empty())
}
