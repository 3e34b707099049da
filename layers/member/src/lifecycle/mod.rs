//! A member's lifecycle phases (joining, ready, draining, stopped), and the trait through which its components take
//! part in them.
//!
//! The transitions are in `services/lifecycle.rs`.

mod components;
mod unsaved;

use std::fmt;

use gossip_core::{Instant, Node, Peer};

use crate::health::{Problem, count};
pub(crate) use components::{InboxComponent, NodeComponent};
pub(crate) use unsaved::UnsavedWrites;

/// A member's lifecycle phases, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Phase {
    /// The member has not synchronised with the cluster yet, so it may be missing keys or leaders. A ready member
    /// returns to this phase only while the cluster refuses it access.
    Joining,
    /// The member has joined the cluster, has its keys, and votes if it has a seat. A later partition does not change
    /// this.
    Ready,
    /// The member accepts no new work, and is handing off the work that it has accepted.
    Draining,
    /// The member no longer sends or receives anything.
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

/// A condition that a member waits for before it is ready.
///
/// It is unrelated to the adapters' `Awaited`, which is a write that waits for acknowledgements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Awaited {
    /// A response from a contact.
    Contact,
    /// The members and the keys of the cluster.
    Keys,
    /// The committee's current state.
    Committee,
    /// The member's own vote in the committee.
    Vote,
    /// Readmission, after the cluster has refused a running member its new key.
    Access,
    /// A member of the existing cluster. A contact has responded, but it is new too, and has not found the cluster.
    Cluster,
}

impl fmt::Display for Awaited {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Contact => "a contact to answer",
            Self::Keys => "the cluster's members and keys",
            Self::Committee => "the committee's state",
            Self::Vote => "its vote in the committee",
            Self::Access => "the cluster to readmit it",
            Self::Cluster => "its cluster: it has reached only new members, and one of them cannot reach its contacts",
        })
    }
}

/// Work that a member has accepted but has neither finished nor handed off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum UnfinishedWork {
    /// Key writes that no other member has acknowledged. A data directory keeps them for the next start.
    Writes(u64),
    /// Published messages that no other member has acknowledged.
    Messages(usize),
    /// Requests and queries whose handler has not finished.
    Answers(usize),
    /// Unread messages in the inbox of a member without a data directory.
    Letters(usize),
    /// Tasks that no other member is known to have. A data directory keeps them for the next start.
    Tasks(usize),
    /// A committee seat without a successor.
    Seat,
}

impl UnfinishedWork {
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

    /// Returns the number of items.
    pub fn count(self) -> u64 {
        match self {
            Self::Writes(count) => count,
            Self::Messages(count) | Self::Answers(count) | Self::Letters(count) | Self::Tasks(count) => count as u64,
            Self::Seat => 1,
        }
    }
}

impl fmt::Display for UnfinishedWork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match *self {
            Self::Writes(writes) => count(writes as usize, "write", "writes"),
            Self::Messages(messages) => count(messages, "published message", "published messages"),
            Self::Answers(answers) => count(answers, "answer to a request", "answers to requests"),
            Self::Letters(letters) => count(letters, "unread message", "unread messages"),
            Self::Tasks(tasks) => count(tasks, "task", "tasks"),
            Self::Seat => "a committee seat".into(),
        })
    }
}

/// The lifecycle hooks of a member's component. They have no defaults, so that a new component must consider each one.
pub(crate) trait Component<P: Peer> {
    /// Returns what the component is waiting for before the member can be ready.
    fn awaited(&self, node: &Node<P>) -> Option<Awaited>;

    /// Returns whether a draining member should wait for this component.
    fn is_busy(&self, node: &Node<P>) -> bool;

    /// Returns the work that the component has not handed off.
    fn owed(&self, node: &Node<P>) -> Vec<UnfinishedWork>;

    /// Returns the component's health problems.
    fn problems(&self, node: &Node<P>, now: Instant) -> Vec<Problem>;
}
