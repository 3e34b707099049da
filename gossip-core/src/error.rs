//! Error types for dropped packets and rejected commands.

use core::fmt;

use crate::wire::DecodeError;

/// The reason why an incoming packet was dropped. These errors come from the network, not from the caller. Unless the
/// variant says otherwise, the packet has no effect on the node apart from its statistics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PacketError {
    /// The checksum does not match. The packet is corrupt, or belongs to a cluster with a different label.
    Checksum,
    /// The packet has a wire format version that this node does not support.
    Version(u8),
    /// The packet is sealed (encrypted), but this node has no keys.
    Sealed,
    /// No key in this node's keyring decrypts the packet. It is corrupt, uses another key, or is meant for another
    /// node.
    Unopened,
    /// The packet is unencrypted, and this node's keyring requires encryption.
    Unsealed,
    /// The sealed packet is a replay, or is too old for the replay window.
    Replayed,
    /// The checksum matches, but the packet is malformed.
    Malformed(DecodeError),
    /// The packet identifies its sender by a short name (a 32-bit identifier) that this node does not know. The node
    /// asks the sender for its full identity.
    UnknownSender,
    /// This node's members file (`Roster`) does not accept the sender.
    Denied,
    /// This node received one of its own packets.
    OwnPacket,
    /// The node has left the cluster.
    NotRunning,
}

impl fmt::Display for PacketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Checksum => f.write_str("damaged packet, or one of another cluster"),
            Self::Version(version) => write!(f, "unsupported wire format version {version}"),
            Self::Sealed => f.write_str("packet is encrypted, but this node has no keyring"),
            Self::Unopened => f.write_str("no key in this node's keyring can decrypt the packet"),
            Self::Unsealed => f.write_str("packet is not sealed, but this node requires encryption"),
            Self::Replayed => f.write_str("encrypted packet is a replay or arrived too late"),
            Self::Malformed(error) => write!(f, "malformed packet: {error}"),
            Self::UnknownSender => f.write_str("packet has an unknown short sender id"),
            Self::Denied => f.write_str("packet is from a member that the roster does not accept"),
            Self::OwnPacket => f.write_str("packet was sent by this node itself"),
            Self::NotRunning => f.write_str("this node has left the cluster"),
        }
    }
}

impl core::error::Error for PacketError {}

/// The reason why a command was rejected. The node's state is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum CommandError {
    /// The node is leaving or has left.
    Leaving,
    /// The data exceeds the size limit.
    TooLarge {
        /// The limit, in bytes.
        max: usize,
    },
    /// The protocol is disabled in the configuration.
    Disabled,
    /// No member with this id is known.
    UnknownMember,
    /// The member is down or has left.
    NotLive,
    /// The member cannot be forced to leave, because this node does not consider it down. A live member that is marked
    /// as left would rejoin immediately.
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
    /// The node already has the maximum number of contacts.
    TooManyContacts {
        /// The limit.
        max: usize,
    },
    /// The node's id is not derived from this key pair.
    OtherId,
    /// The name is invalid. It must be 1 to 64 bytes long and contain only letters, digits, `.`, `_` and `-`.
    InvalidName,
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leaving => f.write_str("this node is leaving the cluster, or has stopped"),
            Self::TooLarge { max } => write!(f, "too large: at most {max} bytes are allowed"),
            Self::Disabled => f.write_str("this feature is disabled"),
            Self::UnknownMember => f.write_str("no such member is known"),
            Self::NotLive => f.write_str("the member is down or has left"),
            Self::NotDown => f.write_str("the member is not down"),
            Self::UnknownPort { ports } => write!(f, "no such port: valid ports are 0 to {}", ports - 1),
            Self::TooManyPending { max } => write!(f, "too many messages are in flight: at most {max} are allowed"),
            Self::TooManyContacts { max } => write!(f, "too many contacts: at most {max} are allowed"),
            Self::InvalidName => f.write_str("a name must be 1 to 64 bytes of letters, digits, `.`, `_` and `-`"),
            Self::OtherId => f.write_str("this node's id is not derived from the key pair"),
        }
    }
}

impl core::error::Error for CommandError {}
