//! The store's internal representation of a key, which encodes its scope and name as one byte string.

use alloc::boxed::Box;
use core::cmp::Ordering;
use core::fmt;

use gossip_reconcile::KeyRange;

use crate::identity::NodeId;
use crate::kv::Scope;
use crate::reserved::key::{ACCESS, CARD, COMMITTEE, OPINIONS, WORK};

const SHARED: u8 = 0;
const OWN: u8 = 1;

/// The prefix of the internal keys that hold the records of retired writers. Applications cannot write these keys.
const RECORD_PREFIX: &[u8] = b"\0@retired/";
const RECORD_KEY_LEN: usize = RECORD_PREFIX.len() + 8;

/// Maximum length of a key that is stored inline, without a heap allocation.
const INLINE: usize = 22;

/// An encoded key: a scope byte, the owner's id if there is one, and the name. Shared keys sort before owned keys.
#[derive(Clone)]
pub(crate) enum Key {
    Short { len: u8, bytes: [u8; INLINE] },
    Long(Box<[u8]>),
}

impl Key {
    pub(crate) fn new(scope: Scope, name: &[u8]) -> Self {
        let (kind, owner): (u8, &[u8]) = match &scope {
            Scope::Shared => (SHARED, &[]),
            Scope::Own(owner) => (OWN, owner.as_bytes()),
        };
        let name_at = 1 + owner.len();
        let len = name_at + name.len();
        let mut key = match len {
            ..=INLINE => Self::Short { len: len as u8, bytes: [0; INLINE] },
            _ => Self::Long(alloc::vec![0; len].into()),
        };
        let bytes: &mut [u8] = match &mut key {
            Self::Short { bytes, .. } => bytes,
            Self::Long(bytes) => bytes,
        };
        bytes[0] = kind;
        bytes[1..name_at].copy_from_slice(owner);
        bytes[name_at..len].copy_from_slice(name);
        key
    }

    /// Returns the key under which the retirement record with this checksum is stored.
    pub(crate) fn of_record(checksum: [u8; 8]) -> Self {
        let mut bytes = [0; INLINE];
        bytes[..RECORD_PREFIX.len()].copy_from_slice(RECORD_PREFIX);
        bytes[RECORD_PREFIX.len()..RECORD_KEY_LEN].copy_from_slice(&checksum);
        Self::Short { len: RECORD_KEY_LEN as u8, bytes }
    }

    pub(crate) fn is_record(&self) -> bool {
        matches!(self, Self::Short { len, bytes } if usize::from(*len) == RECORD_KEY_LEN && bytes.starts_with(RECORD_PREFIX))
    }

    /// Whether the committee, tasks or access control depend on this key. The store reserves capacity for such keys.
    pub(crate) fn is_reserved(&self) -> bool {
        match self.owner() {
            Some(_) => matches!(self.name(), WORK | CARD | OPINIONS) || self.name().starts_with(ACCESS),
            None => self.name() == COMMITTEE,
        }
    }

    fn bytes(&self) -> &[u8] {
        match self {
            Self::Short { len, bytes } => &bytes[..usize::from(*len)],
            Self::Long(bytes) => bytes,
        }
    }

    pub(crate) fn owner(&self) -> Option<NodeId> {
        let (first, rest) = self.bytes().split_first()?;
        rest.first_chunk().filter(|_| *first == OWN).copied().map(NodeId::from_bytes)
    }

    pub(crate) fn scope(&self) -> Scope {
        self.owner().map_or(Scope::Shared, Scope::Own)
    }

    /// Returns the name that the application uses, without the scope prefix.
    pub(crate) fn name(&self) -> &[u8] {
        &self.bytes()[if self.owner().is_some() { 17 } else { 1 }..]
    }

    /// Returns the range of all keys in a scope that begin with `prefix`.
    pub(crate) fn range(scope: Scope, prefix: &[u8]) -> KeyRange {
        let low = Self::new(scope, prefix).bytes().to_vec();
        let mut high = low.clone();
        // Find the smallest string that is greater than all strings starting with `low`. It exists because the
        // scope byte is never 255.
        while let Some(last) = high.pop() {
            if last < u8::MAX {
                high.push(last + 1);
                break;
            }
        }
        KeyRange { low, high: Some(high) }
    }
}

impl AsRef<[u8]> for Key {
    fn as_ref(&self) -> &[u8] {
        self.bytes()
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Self) -> bool {
        self.bytes() == other.bytes()
    }
}

impl Eq for Key {}

impl PartialOrd for Key {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Key {
    fn cmp(&self, other: &Self) -> Ordering {
        self.bytes().cmp(other.bytes())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.bytes().escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scope_and_name_round_trip() {
        let owner = Scope::Own(NodeId::from_name("a"));
        for (scope, name) in [(Scope::Shared, &b""[..]), (Scope::Shared, b"\x01key"), (owner, b""), (owner, b"key")] {
            let key = Key::new(scope, name);
            assert_eq!((key.scope(), key.name()), (scope, name));
        }
    }

    #[test]
    fn range_contains_the_keys_with_its_prefix() {
        let range = Key::range(Scope::Shared, b"a\xff");
        let holds = |name: &[u8]| {
            let key = Key::new(Scope::Shared, name);
            key.as_ref() >= range.low.as_slice() && key.as_ref() < range.high.as_deref().unwrap()
        };
        assert!(holds(b"a\xff") && holds(b"a\xff\xff") && !holds(b"a\xfe") && !holds(b"b"));
    }
}
