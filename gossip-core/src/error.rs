//! Errors of a node: one small enum for each kind of operation, documented by whose fault the error is.

use core::fmt;

use crate::wire::DecodeError;

/// Why a packet was dropped. The network is at fault. Nothing but counters has changed unless a variant says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PacketError {
    /// The checksum is wrong: the packet was damaged on its way, or belongs to a cluster with another label.
    Checksum,
    /// The packet has a wire format version that this node does not support.
    Version(u8),
    /// The packet is sealed, and this node has no keys.
    Sealed,
    /// No line of this node's keyring opens the packet: it was damaged, or made by another key or for another node.
    Unopened,
    /// The packet is not sealed, and this node's keyring does not allow that.
    Unsealed,
    /// The sealed packet came before, or too late.
    Replayed,
    /// The checksum is right, but the content is not a valid packet.
    Malformed(DecodeError),
    /// The sender used its short name, which is not known here. The node asks it for its full identity.
    UnknownSender,
    /// The allow list of this node does not accept the sender.
    Denied,
    /// This node's own packet came back.
    OwnPacket,
    /// The node has left the cluster.
    NotRunning,
}

impl fmt::Display for PacketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checksum => f.write_str("damaged packet, or one of another cluster"),
            Self::Version(version) => write!(f, "wire format version {version} is not spoken here"),
            Self::Sealed => f.write_str("sealed packet without a key to open it"),
            Self::Unopened => f.write_str("sealed packet that no key of this node opens"),
            Self::Unsealed => f.write_str("packet that is not sealed"),
            Self::Replayed => f.write_str("sealed packet that came before, or too late"),
            Self::Malformed(error) => write!(f, "malformed packet: {error}"),
            Self::UnknownSender => f.write_str("short name of an unknown sender"),
            Self::Denied => f.write_str("packet of a member that the roster does not accept"),
            Self::OwnPacket => f.write_str("this node's own packet"),
            Self::NotRunning => f.write_str("this node has left the cluster"),
        }
    }
}

impl core::error::Error for PacketError {}

/// Why a command was refused. The caller is at fault, and nothing has changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The node is leaving or has left.
    Leaving,
    /// The data is longer than the limit.
    TooLarge {
        /// The limit, in bytes.
        max: usize,
    },
    /// The protocol is turned off in the configuration.
    Disabled,
    /// No member with this id is known.
    UnknownMember,
    /// The member is down or has left.
    NotLive,
    /// The member is not considered down here. If it were marked as left, it would come back at once.
    NotDown,
    /// The port number is too high.
    UnknownPort {
        /// Number of ports. They are numbered from 0.
        ports: u8,
    },
    /// Too many messages are in flight, in total or to this member.
    TooManyPending {
        /// The limit.
        max: usize,
    },
    /// The node already remembers the maximum number of contacts.
    TooManyContacts {
        /// The limit.
        max: usize,
    },
    /// The node's id does not follow from the key pair.
    OtherId,
    /// A name must have 1 to 64 bytes of letters, digits, `.`, `_` and `-`.
    InvalidName,
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
            Self::TooLarge { max } => write!(f, "too large: at most {max} bytes"),
            Self::Disabled => f.write_str("it is turned off"),
            Self::UnknownMember => f.write_str("no such member is known"),
            Self::NotLive => f.write_str("the member is down or has left"),
            Self::NotDown => f.write_str("the member is not down"),
            Self::UnknownPort { ports } => write!(f, "no such port: they are numbered from 0 to {}", ports - 1),
            Self::TooManyPending { max } => write!(f, "too many messages are in flight: at most {max}"),
            Self::TooManyContacts { max } => write!(f, "too many contacts: at most {max}"),
            Self::InvalidName => f.write_str("a name has 1 to 64 bytes of letters, digits, `.`, `_` and `-`"),
            Self::OtherId => f.write_str("this node's id does not follow from the key pair"),
        }
    }
}

impl core::error::Error for CommandError {}
