//! Asks queries: sends the question, and collects replies until all have answered or the time is over.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use gossip_core::broadcast::BroadcastError;
use gossip_core::reserved::topic;
use gossip_core::{Instant, Node, NodeId, Peer};

use super::message::{Head, MAX_TIMEOUT_MS, Reply};
use super::{Dropped, MAX_NEWS, News, Queries};

/// Maximum number of queries that a member may have under way.
const MAX_ASKING: usize = 64;

/// A query to ask.
#[derive(Clone, Debug)]
pub struct Query {
    /// Selects the handler.
    pub name: String,
    /// Input of the handler.
    pub data: Vec<u8>,
    /// Only members with all of these tags are asked.
    pub tags: BTreeMap<String, String>,
    /// Time for answers: 1 ms to 1 h.
    pub timeout: Duration,
}

/// Numbers of members, by how they replied to a query.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Members that were live and had the tags, or replied all the same.
    pub asked: usize,
    /// Members that replied at all.
    pub acknowledged: usize,
    /// Members that sent an answer.
    pub answered: usize,
    /// Members whose handler failed, or had no room.
    pub failed: usize,
    /// Members without a handler.
    pub no_handler: usize,
}

/// Why a query was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum AskError {
    /// The time for answers is out of range.
    Timeout,
    /// Too many queries are under way.
    TooMany,
    /// The node refused the question.
    Broadcast(BroadcastError),
}

impl fmt::Display for AskError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Timeout => f.write_str("the time for answers must be between 1 ms and 1 h"),
            Self::TooMany => f.write_str("too many queries are under way"),
            Self::Broadcast(error) => write!(f, "cannot send the query: {error}"),
        }
    }
}

impl std::error::Error for AskError {}

/// A query under way.
#[derive(Debug)]
pub(super) struct Asking {
    pub(super) deadline: Instant,
    /// Members whose final reply is still to come.
    open: BTreeSet<NodeId>,
    /// Members that have replied at all.
    heard: BTreeSet<NodeId>,
    counts: Counts,
}

/// Maximum length of a question in bytes, with its name and tags.
pub fn max_question<P: Peer>(node: &Node<P>) -> usize {
    node.broadcasts().one_piece().saturating_sub(topic::QUERY.len())
}

impl Queries {
    /// Asks all members with the tags, this one included. Returns the id of the query and the number of those members.
    /// [`News::Reply`] and [`News::Ended`] follow.
    ///
    /// # Errors
    /// See [`AskError`].
    pub fn ask<P: Peer>(&mut self, node: &mut Node<P>, now: Instant, query: Query) -> Result<(u64, usize), AskError> {
        let ms = u64::try_from(query.timeout.as_millis()).ok().filter(|ms| (1..=MAX_TIMEOUT_MS).contains(ms));
        let ms = ms.ok_or(AskError::Timeout)?;
        if self.asking.len() >= MAX_ASKING || self.news.len() >= MAX_NEWS {
            return Err(AskError::TooMany);
        }
        let (id, until) = (self.next_id, node.wall_clock(now).saturating_add(ms));
        let head = Head { id, name: query.name, ms, until, tags: query.tags };
        let (question, max) = (head.encode(&query.data), max_question(node));
        if question.len() > max {
            return Err(AskError::Broadcast(BroadcastError::TooLarge { max }));
        }
        node.broadcasts_mut(now).send(topic::QUERY, &question).map_err(AskError::Broadcast)?;
        self.next_id = id.wrapping_add(1);
        let members = node.members();
        let asked = members.iter().filter(|member| member.status.is_live() && head.selects(&members, member.id));
        let open: BTreeSet<NodeId> = asked.map(|member| member.id).collect();
        let counts = Counts { asked: open.len(), ..Counts::default() };
        self.asking.insert(id, Asking { deadline: now + query.timeout, open, heard: BTreeSet::new(), counts });
        // A broadcast does not come back to its sender.
        self.handle_question(node, now, None, &question);
        if counts.asked == 0 {
            self.end(id);
        }
        Ok((id, counts.asked))
    }

    /// Ends a query early, without news. Further replies are dropped.
    pub fn cancel(&mut self, query: u64) {
        self.asking.remove(&query);
    }

    pub(super) fn handle_reply(&mut self, from: NodeId, bytes: &[u8]) {
        let Some((query, reply)) = Reply::decode(bytes) else { return self.count(Dropped::Malformed) };
        let Some(asking) = self.asking.get_mut(&query) else { return self.count(Dropped::Unasked) };
        if self.news.len() >= MAX_NEWS {
            return self.count(Dropped::SlowReader);
        }
        // An answer may overtake its acknowledgement.
        if asking.heard.insert(from) {
            asking.counts.acknowledged += 1;
            // This member may not have known the other one, or its tags, when it asked.
            asking.counts.asked += usize::from(asking.open.insert(from));
        } else if reply == Reply::Acknowledged || !asking.open.contains(&from) {
            return;
        }
        match reply {
            Reply::Acknowledged => {}
            Reply::Answer(_) => asking.counts.answered += 1,
            Reply::Failed(_) => asking.counts.failed += 1,
            Reply::NoHandler => asking.counts.no_handler += 1,
        }
        let is_last = reply != Reply::Acknowledged && asking.open.remove(&from) && asking.open.is_empty();
        self.news.push_back(News::Reply { query, from, reply });
        if is_last {
            self.end(query);
        }
    }

    pub(super) fn end(&mut self, query: u64) {
        self.news.extend(self.asking.remove(&query).map(|asking| News::Ended { query, counts: asking.counts }));
    }
}
