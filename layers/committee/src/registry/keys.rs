//! *Agreed keys*: a linearizable key-value store in the committee's replicated state.

use std::collections::BTreeMap;
use std::ops::Bound;

use gossip_core::NodeId;

use super::command::Condition;
use super::{Change, Reply, Tokens};
use crate::wire::bytes::{Put, Reader};

/// Maximum length of a key.
const MAX_KEY: usize = 256;
/// Maximum length of a value.
const MAX_VALUE: usize = 8192;
/// Maximum total size of keys and values, before and after the extension.
const MAX_BYTES: (usize, usize) = (4 << 20, 256 << 20);
/// Maximum number of keys after the extension.
const MAX_KEYS: usize = 1_000_000;
/// Upper bound on the encoded size of a key's metadata.
const KEY_OVERHEAD_BYTES: usize = 28;

/// The value of an agreed key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Agreed {
    /// The value.
    pub value: Vec<u8>,
    /// Increases with every write, even across deletions.
    pub version: u64,
    /// The member that wrote it.
    pub by: NodeId,
}

/// All agreed keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    keys: BTreeMap<String, Agreed>,
    bytes: usize,
    pub(super) is_extended: bool,
}

impl Keys {
    /// The value of a key.
    pub fn get(&self, key: &str) -> Option<&Agreed> {
        self.keys.get(key)
    }

    /// All keys, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Agreed)> {
        self.keys.iter().map(|(key, agreed)| (key.as_str(), agreed))
    }

    /// Iterates in order over the keys starting at `first`.
    pub fn iter_from(&self, first: &str) -> impl Iterator<Item = (&str, &Agreed)> + use<'_> {
        let keys = self.keys.range::<str, _>((Bound::Included(first), Bound::Unbounded));
        keys.map(|(key, agreed)| (key.as_str(), agreed))
    }

    /// The number of keys, and its limit.
    pub fn usage(&self) -> (usize, usize) {
        (self.keys.len(), MAX_KEYS)
    }

    /// Returns the total size of all keys and values, and its limit.
    pub fn byte_usage(&self) -> (usize, usize) {
        (self.bytes, MAX_BYTES.1)
    }

    /// Collects saved keys. `None` if they exceed a limit.
    pub(super) fn collect(keys: impl IntoIterator<Item = (String, Agreed)>) -> Option<Self> {
        let keys: BTreeMap<String, Agreed> = keys.into_iter().collect();
        let bytes = keys.iter().map(|(key, agreed)| key.len() + agreed.value.len()).sum();
        let is_valid = |(key, agreed): (&String, &Agreed)| {
            (1..=MAX_KEY).contains(&key.len()) && agreed.value.len() <= MAX_VALUE && agreed.version > 0
        };
        let fits = bytes <= MAX_BYTES.1 && keys.len() <= MAX_KEYS && keys.iter().all(is_valid);
        fits.then_some(Self { keys, bytes, is_extended: false })
    }

    /// Returns the approximate encoded size of the keys.
    pub(super) fn size(&self) -> usize {
        self.bytes + KEY_OVERHEAD_BYTES * self.keys.len()
    }

    /// Returns whether `len` more bytes would exceed the limit that applies before the extension.
    pub(super) fn needs_extension(&self, len: usize) -> bool {
        self.bytes + len > MAX_BYTES.0
    }

    pub(super) fn write(
        &mut self,
        by: NodeId,
        key: String,
        value: Option<Vec<u8>>,
        condition: Condition,
        tokens: &mut Tokens<'_>,
        events: &mut Vec<Change>,
    ) -> Reply {
        let len = value.as_ref().map_or(0, Vec::len);
        if !(1..=MAX_KEY).contains(&key.len()) || len > MAX_VALUE {
            return Reply::Invalid;
        }
        let old = self.keys.get(&key);
        let (version, old_len) = old.map_or((0, 0), |old| (old.version, key.len() + old.value.len()));
        if matches!(condition, Condition::Version(expected) if expected != version) {
            return Reply::Conflict(version);
        }
        let Some(value) = value else {
            if self.keys.remove(&key).is_none() {
                return Reply::Unknown;
            }
            self.bytes -= old_len;
            events.push(Change::Key(key));
            return Reply::Done(0);
        };
        let bytes = self.bytes - old_len + key.len() + len;
        let is_full = if self.is_extended {
            bytes > MAX_BYTES.1 || old_len == 0 && self.keys.len() >= MAX_KEYS
        } else {
            bytes > MAX_BYTES.0
        };
        if is_full {
            return Reply::Full;
        }
        self.bytes = bytes;
        let version = tokens.next();
        events.push(Change::Key(key.clone()));
        self.keys.insert(key, Agreed { value, version, by });
        Reply::Done(version)
    }

    pub(super) fn write_all(&self, out: &mut Vec<u8>) {
        out.put_integer(self.keys.len() as u64);
        for (key, agreed) in &self.keys {
            out.put_block(key.as_bytes());
            out.put_block(&agreed.value);
            out.put_integer(agreed.version);
            out.put_node(agreed.by);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        let mut all = Self::default();
        for _ in 0..reader.count(19)? {
            let (key, value) = (reader.text()?.to_owned(), reader.block()?.to_vec());
            all.bytes += key.len() + value.len();
            all.keys.insert(key, Agreed { value, version: reader.integer()?, by: reader.node()? });
        }
        Some(all)
    }
}
