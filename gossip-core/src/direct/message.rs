//! Direct messages, their ids, and the reasons why one was given up.

use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;

use crate::identity::{Identity, NodeId};

/// A message that arrived. It is delivered once, and cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Direct {
    /// Identity of the sender.
    pub from: Identity,
    /// The receiver's inbox that the message is for.
    pub port: u8,
    /// Content of the message.
    pub data: Arc<[u8]>,
}

impl Direct {
    /// The content as [`Bytes`], which share the memory of this message.
    pub fn data_bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.data))
    }
}

/// Id of a direct message, unique within one generation of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectId {
    /// The receiver.
    pub to: NodeId,
    /// Number of the message among those to the receiver.
    pub sequence: u64,
}

/// Why a message was given up. It may have arrived nevertheless if only the acknowledgement was lost. After
/// [`Self::InboxFull`] that is very unlikely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Undelivered {
    /// The receiver failed, or was forgotten.
    Down,
    /// The receiver left.
    Left,
    /// The receiver or this node has a new generation. The message was for, or from, the generation before.
    Restarted,
    /// The receiver did not answer within `direct.timeout`.
    NoAnswer,
    /// The receiver answered the last try: its inbox is full, or nobody reads it.
    InboxFull,
    /// The receiver has the message in memory, but its disk has failed or was too slow. A crash may lose it.
    NotSaved,
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Down => "the member failed",
            Self::Left => "the member left",
            Self::Restarted => "the member restarted",
            Self::NoAnswer => "the member did not answer in time",
            Self::InboxFull => "the member's inbox is full",
            Self::NotSaved => "the member could not save it to its disk in time",
        })
    }
}

impl core::error::Error for Undelivered {}
