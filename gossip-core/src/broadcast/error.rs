//! Errors returned by broadcast commands.

use core::fmt;
use core::time::Duration;

use crate::wire::broadcast::{MAX_AFTER, MAX_MESSAGE_KEY, MAX_TOPIC};

/// An error returned by a method of [`BroadcastsMut`](super::BroadcastsMut).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The topic is longer than 255 bytes.
    TopicLength,
    /// The topic begins with a zero byte. Such topics are reserved for internal protocols.
    ReservedTopic,
    /// The payload is longer than half of `broadcast.bulk_bytes`, or an ordered message does not fit into a datagram.
    TooLarge {
        /// The limit in bytes. For an ordered message, the limit applies to the combined length of topic and payload.
        max: usize,
    },
    /// The key is empty or longer than 64 bytes.
    KeyLength,
    /// More than 8 messages were passed to [`super::SendOptions::after`].
    TooManyBefore,
    /// The message to cancel was sent by another member, or by an earlier generation of this node.
    NotOwn,
    /// The message is no longer in the history. Cancelling also returns this error if the message has expired, or has
    /// already been replaced or cancelled.
    Gone,
    /// The node already subscribes to `broadcast.max_topics` topics. See [`super::BroadcastsMut::subscribe_all`].
    TooManyTopics {
        /// Maximum number of topics.
        max: usize,
    },
    /// Backpressure: too many messages are queued or retained for other members. Nothing was sent, so you can retry.
    Busy {
        /// Suggested delay before retrying. This is usually close to the current queueing delay. If the payload store
        /// is full of this node's own large payloads, the delay is ten seconds, because such a payload can be evicted
        /// once it has gone unrequested for that long.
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
            Self::TopicLength => write!(f, "a topic must be at most {MAX_TOPIC} bytes long"),
            Self::ReservedTopic => f.write_str("a topic may not begin with a zero byte"),
            Self::TooLarge { max } => write!(f, "message too large: the payload must be at most {max} bytes"),
            Self::KeyLength => write!(f, "a key must be 1 to {MAX_MESSAGE_KEY} bytes long"),
            Self::TooManyBefore => write!(f, "a message can depend on at most {MAX_AFTER} other messages"),
            Self::NotOwn => f.write_str("the message is not one that this node sent in this generation"),
            Self::Gone => f.write_str(
                "the message has expired, was replaced or taken back before this call, or is no longer retained",
            ),
            Self::TooManyTopics { max } => {
                write!(f, "a node can subscribe to at most {max} individual topics; subscribe to all topics instead")
            }
            Self::Busy { retry_after } => {
                write!(
                    f,
                    "too many messages are queued or retained for other members; try again in {} ms",
                    retry_after.as_millis()
                )
            }
            Self::Disabled => f.write_str("broadcast is disabled"),
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
        }
    }
}

impl core::error::Error for BroadcastError {}
