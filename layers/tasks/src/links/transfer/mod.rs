//! Fragmentation of task messages that do not fit in one packet. Each is sent in pieces, as a *transfer*.
//!
//! ```text
//! sender                          receiver
//! | BEGIN task, lengths --------> | reserves the memory
//! | <--------------------- REPLY  | "send all", "I have the body", "later" or "never"
//! | PIECE, PIECE, … ------------> | acknowledged as any direct message
//! | <--------------------- REPLY  | "complete", after it has handled the message
//! ```
//!
//! The *body* of a message is its input or result, which both sides share with their records. The *head* is the rest.

mod receiving;
mod sending;

use alloc::collections::BTreeMap;

use gossip_core::{Instant, NodeId};

use self::receiving::Incoming;
use self::sending::Peer;
pub(crate) use self::sending::Piece;

#[derive(Debug, Default)]
pub(crate) struct Transfers {
    /// Only one transfer to each member is active at a time.
    outgoing: BTreeMap<NodeId, Peer>,
    incoming: BTreeMap<NodeId, Incoming>,
    /// Whether a message was added since the last flush.
    pub(crate) has_new: bool,
    /// When to retry after the node rejected a piece.
    retry: Option<Instant>,
    /// The id of the last outgoing transfer.
    last: u64,
}

impl Transfers {
    pub(crate) fn poll_timeout(&self, now: Instant) -> Option<Instant> {
        let incoming = self.incoming.values().map(|incoming| incoming.deadline);
        self.outgoing.values().filter_map(|peer| peer.poll_timeout(now)).chain(incoming).chain(self.retry).min()
    }

    /// Returns whether a transfer from this member is in progress.
    pub(crate) fn is_receiving(&self, from: NodeId) -> bool {
        self.incoming.contains_key(&from)
    }

    /// Whether nothing is left to send.
    pub(crate) fn are_sent(&self) -> bool {
        self.outgoing.is_empty()
    }
}
