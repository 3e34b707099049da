//! Errors of the key-value store.

use core::fmt;

use super::Version;
use crate::wire::kv::MAX_KEY;

/// The reason why the store refused a command. Nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum KvError {
    /// The value, or all that the key would hold, is longer than `kv.max_value`.
    TooLarge {
        /// The limit, in bytes.
        max: usize,
    },
    /// The key is longer than 255 bytes.
    InvalidKey,
    /// A shared key may not start with `@`, because owned keys are shown that way.
    ReservedKey,
    /// The key belongs to another member.
    NotOwner,
    /// The key is not there on this node.
    NotFound,
    /// The store holds `kv.max_entries` keys, [deleted counters](super::Kv::deleted_counters) included.
    Full {
        /// The limit.
        max: usize,
    },
    /// This node has not written in this life, and as many writers are known as `kv.max_writers` and
    /// `membership.max_members` allow together.
    TooManyWriters {
        /// The limit.
        max: usize,
    },
    /// No version is left for a write of this node, because the last possible one was already used or claimed.
    Exhausted,
    /// The key is not in the state that the write expects.
    Changed {
        /// The last write of the key, or none if the key is not there.
        found: Option<Version>,
    },
    /// While all members have key pairs, own keys hold only values that were set: nothing else can be signed.
    OnlyPlain,
    /// Maps would be nested more than eight deep.
    TooDeep,
    /// This node has not seen the write.
    NoSuchWrite,
    /// Fewer other members are alive than are to acknowledge the write.
    TooFewMembers {
        /// Number of other live members.
        others: usize,
    },
    /// As many writes are awaited as `kv.max_awaited` allows.
    TooManyAwaited {
        /// The limit.
        max: usize,
    },
    /// No other live member has this id.
    NoSuchMember,
    /// A comparison that was requested before is still in flight. There is one at a time.
    Comparing,
    /// `kv.enabled` is off.
    Disabled,
    /// The node is leaving or has left.
    Leaving,
    /// The store has used up its share of the [memory budget](crate::ExtraConfig::memory).
    OverBudget {
        /// The share, in bytes.
        max: usize,
    },
    /// A shared key was given the lifetime [`THIS_RUN`](super::WriteOptions::THIS_RUN).
    NotOwnKey,
}

impl fmt::Display for KvError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::TooLarge { max } => write!(f, "value too large: at most {max} bytes"),
            Self::InvalidKey => write!(f, "a key has at most {MAX_KEY} bytes"),
            Self::ReservedKey => f.write_str("a shared key may not start with `@`"),
            Self::NotOwner => f.write_str("only its owner may write that key"),
            Self::NotOwnKey => f.write_str("only an own key can end with the run of its member"),
            Self::NotFound => f.write_str("no such key"),
            Self::Full { max } => write!(f, "the key-value store is full: at most {max} keys"),
            Self::OverBudget { max } => {
                write!(f, "the key-value store is full: the memory budget gives it {max} bytes")
            }
            Self::TooManyWriters { max } => {
                write!(
                    f,
                    "the key-value store knows of {max} writers, the most there may be: raise kv.max_writers on every member"
                )
            }
            Self::Exhausted => {
                f.write_str("no version is left for this write: somebody claimed the last one there can be")
            }
            Self::Changed { found: Some(version) } => write!(f, "the key was changed: it is at version {version}"),
            Self::Changed { found: None } => f.write_str("the key is not there"),
            Self::OnlyPlain => {
                f.write_str("own keys are signed here, so they hold only values that are set as a whole")
            }
            Self::TooDeep => write!(f, "maps may stand in maps at most {} deep", gossip_crdt::MAX_DEPTH),
            Self::NoSuchWrite => f.write_str("this node has seen no such write"),
            Self::TooFewMembers { others } => {
                write!(f, "only {others} other members are alive: too few to acknowledge the write")
            }
            Self::TooManyAwaited { max } => write!(f, "{max} writes wait for acknowledgements, the most there may be"),
            Self::NoSuchMember => f.write_str("no other live member has this id"),
            Self::Comparing => f.write_str("a comparison with a member is running, and there is one at a time"),
            Self::Disabled => f.write_str("the key-value map is turned off"),
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
        }
    }
}

impl core::error::Error for KvError {}
