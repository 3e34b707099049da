//! Reasons why a broadcast command is refused.

use core::fmt;
use core::time::Duration;

use crate::wire::broadcast::{MAX_AFTER, MAX_MESSAGE_KEY, MAX_TOPIC};

/// Reason why a broadcast command was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The topic is longer than 255 bytes.
    TopicLength,
    /// The topic begins with a zero byte. Such topics are reserved for internal protocols.
    ReservedTopic,
    /// The payload is longer than half of `broadcast.bulk_bytes`, or an ordered message does not fit into a datagram.
    TooLarge {
        /// The limit in bytes. For an ordered message it covers topic and payload together.
        max: usize,
    },
    /// The key is empty or longer than 64 bytes.
    KeyLength,
    /// [`super::SendOptions::after`] was given more than 8 messages.
    TooManyBefore,
    /// The message to cancel was sent by another member, or by an earlier generation of this node.
    NotOwn,
    /// The message is no longer kept. A message to cancel may also have expired, or been replaced or cancelled before.
    Gone,
    /// The node already subscribes to `broadcast.max_topics` topics. See [`super::BroadcastsMut::subscribe_all`].
    TooManyTopics {
        /// Maximum number of topics.
        max: usize,
    },
    /// Too much is queued, or too many messages are held for others. Nothing was sent; the call may be repeated.
    Busy {
        /// Suggested wait: about as long as the queued messages have waited so far, or ten seconds if large payloads
        /// of this node fill its store. They make room once no member has asked for them for that long.
        retry_after: Duration,
    },
    /// `broadcast.enabled` is off.
    Disabled,
    /// The node is leaving or has left.
    Leaving,
}

impl fmt::Display for BroadcastError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TopicLength => write!(f, "a topic has at most {MAX_TOPIC} bytes"),
            Self::ReservedTopic => f.write_str("a topic may not begin with a zero byte"),
            Self::TooLarge { max } => write!(f, "message too large: a payload has at most {max} bytes"),
            Self::KeyLength => write!(f, "a key has 1 to {MAX_MESSAGE_KEY} bytes"),
            Self::TooManyBefore => write!(f, "a message comes after {MAX_AFTER} others at most"),
            Self::NotOwn => f.write_str("the message is not one that this node sent in this generation"),
            Self::Gone => {
                f.write_str("the message has expired, was replaced or taken back before, or is not kept any more")
            }
            Self::TooManyTopics { max } => {
                write!(f, "a node restricts itself to {max} topics at most; it may take all instead")
            }
            Self::Busy { retry_after } => {
                write!(
                    f,
                    "too much waits to be sent, or is held for others; try again in {} ms",
                    retry_after.as_millis()
                )
            }
            Self::Disabled => f.write_str("broadcast is turned off"),
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
        }
    }
}

impl core::error::Error for BroadcastError {}
