//! Direct messages, their ids, and delivery errors.

use alloc::sync::Arc;
use core::fmt;

use bytes::Bytes;

use crate::identity::{Identity, NodeId};

/// A received direct message. It is delivered once and is cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Direct {
    /// Identity of the sender.
    pub from: Identity,
    /// The destination port.
    pub port: u8,
    /// The payload.
    pub data: Arc<[u8]>,
}

impl Direct {
    /// Returns the payload as [`Bytes`] without copying it.
    pub fn data_bytes(&self) -> Bytes {
        Bytes::from_owner(Arc::clone(&self.data))
    }
}

/// Id of a direct message, unique within one generation of its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectId {
    /// The receiver.
    pub to: NodeId,
    /// The sequence number among the messages to this receiver.
    pub sequence: u64,
}

/// The reason why a direct message was not acknowledged.
///
/// The message may still have been delivered if only its acknowledgement was lost, although that is very unlikely after
/// [`Self::InboxFull`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Undelivered {
    /// The receiver was declared down or removed from the member table.
    Down,
    /// The receiver left the cluster.
    Left,
    /// The generation of the receiver or of this node changed after the message was sent.
    Restarted,
    /// The receiver did not respond within `direct.timeout`, or has announced that it accepts no direct messages.
    NoAnswer,
    /// The receiver rejected the last attempt because its inbox is full or has no reader.
    InboxFull,
    /// The receiver has the message in memory, but its disk has failed or was too slow. A crash may lose it.
    NotSaved,
}

impl Undelivered {
    /// Whether the receiver may have the message, so that sending it again may deliver it twice.
    pub fn may_have_arrived(self) -> bool {
        self != Self::InboxFull
    }
}

impl fmt::Display for Undelivered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Down => "the member failed",
            Self::Left => "the member left",
            Self::Restarted => "the member restarted",
            Self::NoAnswer => "the member did not answer in time",
            Self::InboxFull => "the member's inbox is full",
            Self::NotSaved => "the member could not write the message to disk in time",
        })
    }
}

impl core::error::Error for Undelivered {}
