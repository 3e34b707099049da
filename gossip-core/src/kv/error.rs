//! Errors of the key-value store.

use core::fmt;

use super::Version;
use crate::wire::kv::MAX_KEY;

/// The reason why the store rejected an operation. A rejected operation changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KvError {
    /// The value, or the key's entire content after the write, is larger than `kv.max_value`.
    TooLarge {
        /// The limit, in bytes.
        max: usize,
    },
    /// The key is longer than 255 bytes.
    InvalidKey,
    /// A shared key may not start with `@`, because that prefix is used to display keys that a member owns.
    ReservedKey,
    /// The key belongs to another member.
    NotOwner,
    /// The key does not exist on this node.
    NotFound,
    /// The store already holds `kv.max_entries` keys, including [deleted counters](super::Kv::deleted_counters).
    Full {
        /// The maximum number of keys.
        max: usize,
    },
    /// This node cannot make its first write since it started, because that would add a writer and the store already
    /// tracks the maximum number of writers (`kv.max_writers` plus `membership.max_members`).
    TooManyWriters {
        /// The maximum number of writers.
        max: usize,
    },
    /// This node has run out of versions: either it has used the highest possible version, or another member reports
    /// having seen that version from this node.
    Exhausted,
    /// The key does not satisfy the precondition of a conditional write.
    Changed {
        /// The version of the key's latest write, or `None` if the key does not exist.
        found: Option<Version>,
    },
    /// The write would put a counter, set or map in a member-owned key. When all members have key pairs, such keys must
    /// be signed, and only plain values can be signed.
    OnlyPlain,
    /// The write would nest maps more than eight levels deep.
    TooDeep,
    /// This node has not seen the write.
    NoSuchWrite,
    /// The write requires more acknowledgements than there are other live members.
    TooFewMembers {
        /// Number of other live members.
        others: usize,
    },
    /// `kv.max_awaited` writes are already waiting for acknowledgements.
    TooManyAwaited {
        /// The maximum number of writes that may wait for acknowledgements.
        max: usize,
    },
    /// No other live member has this id.
    NoSuchMember,
    /// An earlier comparison is still in progress. Only one can run at a time.
    Comparing,
    /// The store is disabled (`kv.enabled` is false).
    Disabled,
    /// The node is leaving or has left.
    Leaving,
    /// The store has used up its share of the [memory budget](crate::Config::memory).
    OverBudget {
        /// The store's share of the budget, in bytes.
        max: usize,
    },
    /// The lifetime [`THIS_RUN`](super::WriteOptions::THIS_RUN) was used with a shared key. Only a key that a
    /// member owns can be ephemeral.
    NotOwnKey,
    /// The result depends on keys that this node may not have received yet, so nothing was written. See
    /// [`Node::kv_completeness`](crate::Node::kv_completeness).
    Incomplete,
    /// The key has a TTL, and the update specifies neither a new one nor [`NEVER`](super::WriteOptions::NEVER).
    HasTtl,
}

impl fmt::Display for KvError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(f, "value too large: at most {max} bytes are allowed"),
            Self::InvalidKey => write!(f, "a key must be at most {MAX_KEY} bytes long"),
            Self::ReservedKey => f.write_str("a shared key may not start with `@`"),
            Self::NotOwner => f.write_str("only its owner may write that key"),
            Self::NotOwnKey => f.write_str("only a member's own key can be ephemeral"),
            Self::Incomplete => {
                f.write_str("this node may be missing keys, because it has not joined yet or is catching up")
            }
            Self::HasTtl => f.write_str("it has a TTL, which this update would remove"),
            Self::NotFound => f.write_str("no such key"),
            Self::Full { max } => write!(f, "the key-value store is full: it can hold at most {max} keys"),
            Self::OverBudget { max } => {
                write!(f, "the key-value store is full: its share of the memory budget is {max} bytes")
            }
            Self::TooManyWriters { max } => {
                write!(
                    f,
                    "the key-value store has reached its limit of {max} writers: raise kv.max_writers on every member"
                )
            }
            Self::Exhausted => {
                f.write_str("no version number is available for this write: the highest one has been used or claimed")
            }
            Self::Changed { found: Some(version) } => write!(f, "the key was changed: it is at version {version}"),
            Self::Changed { found: None } => f.write_str("the key is not there"),
            Self::OnlyPlain => f.write_str("own keys are signed in this cluster, so they can only hold plain values"),
            Self::TooDeep => write!(f, "maps can be nested at most {} deep", gossip_crdt::MAX_DEPTH),
            Self::NoSuchWrite => f.write_str("this node has not seen that write"),
            Self::TooFewMembers { others } => {
                write!(f, "only {others} other members are alive: too few to acknowledge the write")
            }
            Self::TooManyAwaited { max } => {
                write!(f, "the limit of {max} writes waiting for acknowledgements has been reached")
            }
            Self::NoSuchMember => f.write_str("no other live member has this id"),
            Self::Comparing => {
                f.write_str("a comparison with a member is already in progress; only one can run at a time")
            }
            Self::Disabled => f.write_str("the key-value store is disabled"),
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
        }
    }
}

impl core::error::Error for KvError {}
