//! The identity of a member, which is independent of its address.

use core::fmt;
use core::hash::Hasher as _;
use core::str::FromStr;

use siphasher::sip128::{Hasher128 as _, SipHasher24};

/// A member's permanent 128-bit id, which is either random or a hash of its public key or name. It must be unique among
/// live members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId([u8; 16]);

impl NodeId {
    /// Creates an id from its 16 bytes.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Derives an id from a human-readable name, using SipHash-2-4-128 with the all-zero key.
    ///
    /// ```
    /// use gossip_core::NodeId;
    /// assert_eq!(NodeId::from_name("web-1"), NodeId::from_name("web-1"));
    /// assert_ne!(NodeId::from_name("web-1"), NodeId::from_name("web-2"));
    /// ```
    pub fn from_name(name: &str) -> Self {
        let mut hasher = SipHasher24::new();
        hasher.write(name.as_bytes());
        Self(hasher.finish128().as_bytes())
    }

    /// The 16 bytes, as written on the wire.
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", u128::from_be_bytes(self.0))
    }
}

impl fmt::Debug for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The error returned when parsing an id that is not 32 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidNodeId;

impl fmt::Display for InvalidNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a node id must be 32 hexadecimal digits")
    }
}

impl core::error::Error for InvalidNodeId {}

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<Self, InvalidNodeId> {
        if text.len() != 32 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(InvalidNodeId);
        }
        u128::from_str_radix(text, 16).map(|bits| Self(bits.to_be_bytes())).map_err(|_| InvalidNodeId)
    }
}

/// Serialises as 32 hexadecimal digits in human-readable formats such as JSON, and as 16 bytes otherwise.
#[cfg(feature = "serde")]
impl serde::Serialize for NodeId {
    fn serialize<S: serde::Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if to.is_human_readable() { to.collect_str(self) } else { self.0.serialize(to) }
    }
}

#[cfg(feature = "serde")]
impl<'de> serde::Deserialize<'de> for NodeId {
    fn deserialize<D: serde::Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        if from.is_human_readable() {
            alloc::string::String::deserialize(from)?.parse().map_err(serde::de::Error::custom)
        } else {
            <[u8; 16]>::deserialize(from).map(Self)
        }
    }
}

/// Identifies one process lifetime of a member by its id and generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Identity {
    /// The member's id.
    pub id: NodeId,
    /// A number that increases each time the member starts: a persisted counter or, without a disk, the Unix time in
    /// milliseconds. Incarnation numbers and write versions are scoped to a generation.
    ///
    /// Keep it below 2^48, which rules out microseconds and nanoseconds. The versions of writes have no space for more,
    /// so other members would have to infer from the order of arrival which run wrote a key.
    pub generation: u64,
}

impl Identity {
    /// Creates an identity from its parts.
    pub const fn new(id: NodeId, generation: u64) -> Self {
        Self { id, generation }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString as _;

    use super::*;

    #[test]
    fn id_round_trips_through_hex() {
        let id = NodeId::from_name("a");
        assert_eq!(id.to_string().parse(), Ok(id));
    }

    #[test]
    fn signed_or_short_string_is_rejected() {
        assert_eq!("+1".parse::<NodeId>(), Err(InvalidNodeId));
        assert_eq!("+0000000000000000000000000000001".parse::<NodeId>(), Err(InvalidNodeId));
    }
}
