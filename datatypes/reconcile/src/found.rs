//! The differences that reconciliation finds, and the requests that fetch the differing items from the peer.

use alloc::vec::Vec;

use crate::codec::{DecodeError, NoSpace, Reader, Writer};
use crate::field;
use crate::index::Index;
use crate::item::{KeyHash, is_version};
use crate::range::KeyRange;
use crate::slab::Slot;

/// A difference between this index and the other one.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Found {
    /// Keys with this hash differ in their versions, or exist on one side only.
    Key {
        /// The hash of the key, very rarely of several keys.
        hash: KeyHash,
        /// Whether the other side has such a key.
        is_there: bool,
    },
    /// The complete list of versions that the other side has in a range.
    Range {
        /// The range.
        range: KeyRange,
        /// The salt of the tags.
        salt: u8,
        /// The versions, shortened to tags, ascending.
        tags: Vec<u32>,
    },
    /// The other side has items in a range that is empty here.
    All(KeyRange),
}

/// A request for items that the other side has, and this side lacks or has in another version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Want {
    /// The items whose keys have this hash.
    Key(KeyHash),
    /// The items of a range that have one of these tags, or all others.
    Range {
        /// The range.
        range: KeyRange,
        /// The salt of the tags; zero without tags.
        salt: u8,
        /// The tags, ascending.
        tags: Vec<u32>,
        /// Whether all items except those with these tags are wanted.
        is_rest: bool,
    },
}

/// Maximum number of tags in one request.
const TAGS: usize = 48;
const KEYS: u64 = 0;
const ONLY: u64 = 1;
const REST: u64 = 2;

impl<K: AsRef<[u8]>> Index<K> {
    /// Returns the local items that the peer is missing or has in a different version.
    pub fn ours<'a>(&'a self, found: &'a Found) -> impl Iterator<Item = Slot> + 'a {
        let (hash, rest) = match found {
            Found::Key { hash, .. } => (Some(self.with_hash(*hash)), None),
            Found::Range { range, salt, tags } => (None, Some((range, *salt, tags))),
            Found::All(_) => (None, None),
        };
        let rest = rest.map(|(range, salt, tags)| {
            self.range(range).filter(move |slot| tags.binary_search(&self.tag(*slot, salt)).is_err())
        });
        hash.into_iter().flatten().chain(rest.into_iter().flatten())
    }

    /// The requests to send to the other side.
    pub fn wants(&self, found: &Found) -> Vec<Want> {
        match found {
            Found::Key { hash, is_there: true } => alloc::vec![Want::Key(*hash)],
            Found::Key { .. } => Vec::new(),
            Found::All(range) => {
                alloc::vec![Want::Range { range: range.clone(), salt: 0, tags: Vec::new(), is_rest: true }]
            }
            Found::Range { range, salt, tags } => self.wants_of_range(range, *salt, tags),
        }
    }

    /// The items that the other side asked for.
    pub fn wanted<'a>(&'a self, want: &'a Want) -> impl Iterator<Item = Slot> + 'a {
        let (hash, range) = match want {
            Want::Key(hash) => (Some(self.with_hash(*hash)), None),
            Want::Range { range, salt, tags, is_rest } => (None, Some((range, *salt, tags, *is_rest))),
        };
        let range = range.map(|(range, salt, tags, is_rest)| {
            self.range(range).filter(move |slot| tags.binary_search(&self.tag(*slot, salt)).is_err() == is_rest)
        });
        hash.into_iter().flatten().chain(range.into_iter().flatten())
    }

    /// Returns the difference for the key with this hash, whose remote version is the local one plus `change`. Returns
    /// `None` if that is not a valid version, which means that several keys were mistaken for one.
    pub(crate) fn found_key(&self, hash: KeyHash, change: u64) -> Option<Found> {
        let (mut keys, mut there) = (0, change);
        for slot in self.with_hash(hash) {
            keys += 1;
            there = field::add(there, self.item(slot).version.get());
        }
        let is_there = there != 0;
        (!is_there || keys > 1 || is_version(there, hash)).then_some(Found::Key { hash, is_there })
    }

    fn wants_of_range(&self, range: &KeyRange, salt: u8, tags: &[u32]) -> Vec<Want> {
        let mut here: Vec<u32> = self.range(range).map(|slot| self.tag(slot, salt)).collect();
        here.sort_unstable();
        here.dedup();
        let (known, unknown): (Vec<u32>, Vec<u32>) = tags.iter().partition(|tag| here.binary_search(tag).is_ok());
        let want = |tags: &[u32], is_rest| {
            let salt = if tags.is_empty() { 0 } else { salt };
            Want::Range { range: range.clone(), salt, tags: tags.to_vec(), is_rest }
        };
        if unknown.is_empty() {
            Vec::new()
        } else if known.len() < unknown.len().min(TAGS) {
            alloc::vec![want(&known, true)]
        } else {
            unknown.chunks(TAGS).map(|tags| want(tags, false)).collect()
        }
    }
}

impl Want {
    /// Encodes as many of the leading requests as fit, and returns their count and total length in bytes. Each request
    /// needs at most 460 bytes.
    pub fn write(wants: &[Self], buf: &mut [u8]) -> (usize, usize) {
        let (mut to, mut written, mut before): (_, _, &[u8]) = (Writer::new(buf), 0, &[]);
        while let Some(want) = wants.get(written) {
            let keys = wants[written..].iter().map_while(Self::key).take(to.room().saturating_sub(5) / 4);
            let keys: Vec<u32> = keys.collect();
            let fits = to.whole(|to| match want {
                Self::Key(_) if keys.is_empty() => Err(NoSpace),
                Self::Key(_) => {
                    to.varint((keys.len() as u64) << 2 | KEYS)?;
                    to.tags(&keys)
                }
                Self::Range { range, salt, tags, is_rest } => {
                    to.varint((tags.len() as u64) << 2 | if *is_rest { REST } else { ONLY })?;
                    to.range(before, range)?;
                    if !tags.is_empty() {
                        to.u8(*salt)?;
                    }
                    to.tags(tags)
                }
            });
            if fits.is_err() {
                break;
            }
            if let Self::Range { range, .. } = want {
                before = range.high.as_deref().unwrap_or_default();
            }
            written += keys.len().max(1);
        }
        (written, to.len())
    }

    /// Reads requests written by [`Self::write`].
    ///
    /// # Errors
    /// If the bytes are not valid requests.
    pub fn read(bytes: &[u8]) -> Result<Vec<Self>, DecodeError> {
        let mut from = Reader::new(bytes);
        let (mut wants, mut before) = (Vec::new(), Vec::new());
        while !from.is_empty() {
            let head = from.count()?;
            let (count, kind) = (head >> 2, u64::from(head & 3));
            if kind == KEYS && count > 0 {
                for hash in from.tags(count)? {
                    wants.push(Self::Key(KeyHash::from_wire(hash).ok_or(DecodeError::OutOfRange)?));
                }
                continue;
            }
            if !matches!(kind, ONLY | REST) || kind == ONLY && count == 0 {
                return Err(DecodeError::OutOfRange);
            }
            let range = from.range(&before)?;
            before = range.high.clone().unwrap_or_default();
            let salt = if count > 0 { from.u8()? } else { 0 };
            let tags = from.tags(count)?;
            if !tags.is_sorted_by(|a, b| a < b) {
                return Err(DecodeError::NonCanonical);
            }
            wants.push(Self::Range { range, salt, tags, is_rest: kind == REST });
        }
        Ok(wants)
    }

    fn key(&self) -> Option<u32> {
        match self {
            Self::Key(hash) => Some(hash.to_u32()),
            Self::Range { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::Cell;
    use crate::item::HashKey;

    /// The check bits of the key hash alone fail in one of 65 536 cases.
    #[test]
    fn two_keys_that_look_like_one_are_not_taken_for_it() {
        let hashes = HashKey::new([5; 16]);
        let index = Index::<[u8; 4]>::with_cells(hashes, 1);
        let cell = |key: u32, version: u32| {
            let key = key.to_be_bytes();
            let hash = hashes.key(&key);
            Cell::of(hash, hashes.version(&key, hash, &version.to_be_bytes()).get())
        };
        let other = cell(0, 0);
        let singles = (1..1_000_000_u32).filter_map(|number| {
            let mut both = cell(number, number);
            both.add(other);
            both.single()
        });
        let singles: Vec<_> = singles.collect();
        assert!(!singles.is_empty());
        assert!(singles.into_iter().all(|(hash, change)| index.found_key(hash, change).is_none()));
    }
}
