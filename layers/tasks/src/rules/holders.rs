//! The *holders* of an unfinished task are the members that were sent a copy of it and have not left. They show whether
//! the task can have a second owner.
//!
//! A member adds a receiver to the list before sending it a copy, and every copy carries the list, so only a holder can
//! pass the task to a second owner. If all holders have confirmed a claim and list no other holder, there is no second
//! owner.

use alloc::vec::Vec;

use gossip_collections::{Cursor, varint};
use gossip_core::{Identity, NodeId};

/// Maximum number of listed holders.
const MAX_HOLDERS: usize = 12;
/// Maximum length of encoded holders, in bytes.
pub(crate) const MAX_HOLDERS_LEN: usize = MAX_HOLDERS * 26;
/// Placeholder for unlisted holders. It never counts as reachable.
const UNKNOWN: Identity = Identity::new(NodeId::from_bytes([0xff; 16]), 0);

/// Sorted by id, each with the first generation that had the task. The list is empty in a copy from an older version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[cfg_attr(test, derive(PartialOrd, Ord))]
pub(crate) struct Holders(Vec<Identity>);

impl Holders {
    pub(crate) fn unknown() -> Self {
        Self([UNKNOWN].into())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Identity> {
        self.0.iter().copied()
    }

    /// Returns whether the list has changed.
    pub(crate) fn add(&mut self, members: impl IntoIterator<Item = Identity>) -> bool {
        let mut has_changed = false;
        for member in members {
            match self.0.binary_search_by_key(&member.id, |known| known.id) {
                _ if self.0 == [UNKNOWN] => break,
                Ok(at) if self.0[at] <= member => continue,
                Ok(at) => self.0[at] = member,
                Err(_) if member == UNKNOWN || self.0.len() == MAX_HOLDERS => *self = Self::unknown(),
                Err(at) => self.0.insert(at, member),
            }
            has_changed = true;
        }
        has_changed
    }

    /// Returns whether the list has changed.
    pub(crate) fn remove(&mut self, has_left: impl Fn(NodeId) -> bool) -> bool {
        let before = self.0.len();
        self.0.retain(|holder| !has_left(holder.id));
        self.0.len() < before
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for holder in &self.0 {
            bytes.extend(holder.id.as_bytes());
            bytes.extend(varint::encode(holder.generation));
        }
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = Cursor::new(bytes);
        let mut holders = Self::default();
        while !rest.is_empty() {
            let id = NodeId::from_bytes(rest.array()?);
            holders.add([Identity::new(id, rest.varint().ok()?)]);
        }
        Some(holders)
    }
}
