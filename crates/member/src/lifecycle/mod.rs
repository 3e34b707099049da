//! A member's life: it joins, is ready, drains, and stops. `services/lifecycle.rs` moves it from phase to phase.

mod parts;
mod unsaved;

use std::fmt;

use gossip_core::{Instant, Node, Peer};

use crate::health::{Problem, count};
pub(crate) use parts::{InboxPart, NodePart};
pub(crate) use unsaved::UnsavedWrites;

/// The phases of a member, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Phase {
    /// The member does not know the cluster's state yet. A key or a leader that it lacks may exist. A ready member
    /// returns to this phase only while the cluster refuses it access.
    Joining,
    /// The member has met the cluster, has its keys, and votes if it has a seat. A later partition does not end this.
    Ready,
    /// The member takes no new work, and hands over what it has accepted.
    Draining,
    /// The member sends and receives nothing more.
    Stopped,
}

impl Phase {
    /// The name in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Joining => "joining",
            Self::Ready => "ready",
            Self::Draining => "draining",
            Self::Stopped => "stopped",
        }
    }
}

/// Something that a member needs before it is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Awaited {
    /// The answer of a contact.
    Contact,
    /// The members and the keys of the cluster.
    Keys,
    /// The current state of the committee.
    Committee,
    /// The member's own vote in the committee.
    Vote,
    /// Readmission, after the cluster has refused a running member its new key.
    Access,
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Contact => "the answer of a contact",
            Self::Keys => "the cluster's members and keys",
            Self::Committee => "the committee's state",
            Self::Vote => "its vote in the committee",
            Self::Access => "the cluster to readmit it",
        })
    }
}

/// Something that a member has accepted, and has neither finished nor handed over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Owed {
    /// Writes of keys that no other member has confirmed. A data directory keeps them for the next start.
    Writes(u64),
    /// Published messages that no other member has confirmed.
    Messages(usize),
    /// Requests and queries whose handler has not ended.
    Answers(usize),
    /// Unread messages in the inbox of a member without a data directory.
    Letters(usize),
    /// Tasks that no other member is known to have. A data directory keeps them for the next start.
    Tasks(usize),
    /// A seat of the committee that has no successor.
    Seat,
}

impl Owed {
    /// The name of its kind in JSON.
    pub fn name(self) -> &'static str {
        match self {
            Self::Writes(_) => "writes",
            Self::Messages(_) => "messages",
            Self::Answers(_) => "answers",
            Self::Letters(_) => "letters",
            Self::Tasks(_) => "tasks",
            Self::Seat => "seat",
        }
    }

    /// The number of things.
    pub fn count(self) -> u64 {
        match self {
            Self::Writes(count) => count,
            Self::Messages(count) | Self::Answers(count) | Self::Letters(count) | Self::Tasks(count) => count as u64,
            Self::Seat => 1,
        }
    }
}

impl fmt::Display for Owed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match *self {
            Self::Writes(writes) => count(writes as usize, "write", "writes"),
            Self::Messages(messages) => count(messages, "published message", "published messages"),
            Self::Answers(answers) => count(answers, "answer to a request", "answers to requests"),
            Self::Letters(letters) => count(letters, "unread message", "unread messages"),
            Self::Tasks(tasks) => count(tasks, "task", "tasks"),
            Self::Seat => "a seat of the committee".into(),
        })
    }
}

/// The questions that every part of a member answers. They have no default answers, so a new part has to give its own.
pub(crate) trait Part<P: Peer> {
    /// The thing that the part needs before the member is ready.
    fn awaited(&self, node: &Node<P>) -> Option<Awaited>;

    /// Whether a draining member should wait for this part.
    fn is_busy(&self, node: &Node<P>) -> bool;

    /// The work that the part has not handed over.
    fn owed(&self, node: &Node<P>) -> Vec<Owed>;

    /// The problems of the part.
    fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem>;
}
