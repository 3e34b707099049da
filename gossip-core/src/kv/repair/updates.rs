//! Decodes received updates to keys. An entry contains either the full state of a key or an incremental change to it.

use gossip_collections::SmallVec;
use gossip_crdt::{Change, Codec as _, Dot};

use crate::identity::Identity;
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::sending::push::{finish_decoded_item, key_of, read_entry};
use crate::kv::{Blob, KvState};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::kv::{Entry, State};

/// The reason why an entry cannot be applied.
#[derive(Clone, Debug)]
pub(in crate::kv) enum EntryError {
    /// The entry is malformed.
    Malformed,
    /// The entry is an incremental change to a state that this node does not have. The writes with these counters must
    /// not be marked as seen.
    MissingBase(SmallVec<u64, 2>),
}

impl<P: Peer> KvState<P> {
    /// Decodes an entry. Returns `None` if this node has already seen all of its writes.
    pub(in crate::kv) fn read_unseen_entry(
        &mut self,
        cx: &mut Cx<'_, P>,
        entry: &Entry<'_>,
    ) -> Result<Option<(Key, Item)>, EntryError> {
        let is_full = matches!(entry.state, State::Full(_));
        if !is_full && self.context.contains(&Dot::new(entry.writer, entry.counter)) {
            cx.stats.kv_duplicates += 1;
            return Ok(None);
        }
        let read = match entry.state {
            State::Full(bytes @ [0, ..]) => self.read_change(cx, entry, bytes)?,
            _ => read_entry(entry, cx.now),
        };
        let Some((key, item)) = read else {
            cx.stats.kv_malformed += 1;
            return Err(EntryError::Malformed);
        };
        // An entry can contain writes later than the one that identifies it, so check them all.
        if is_full && self.store.dots_beyond_stored(&key, &item).iter().all(|dot| self.context.contains(dot)) {
            cx.stats.kv_duplicates += 1;
            return Ok(None);
        }
        Ok(Some((key, item)))
    }

    /// Reconstructs the full item from a change and the local state of the key. Returns `None` if the change is
    /// malformed.
    fn read_change(
        &mut self,
        cx: &mut Cx<'_, P>,
        entry: &Entry<'_>,
        bytes: &[u8],
    ) -> Result<Option<(Key, Item)>, EntryError> {
        let Some(change) = Change::<Identity, Blob>::from_bytes(bytes).ok().filter(|change| {
            *change.writer() == entry.writer && change.counters().any(|counter| counter == entry.counter)
        }) else {
            return Ok(None);
        };
        self.expire(cx);
        let known = self.store.view_unless_expired(&key_of(entry)).unwrap_or_default();
        if let Some(item) = change.complete(&known) {
            return Ok(finish_decoded_item(entry, item, cx.now));
        }
        let counters = change.counters().collect();
        #[cfg(feature = "broadcast")]
        self.early_changes.push(cx, key_of(entry), change, entry.expires);
        Err(EntryError::MissingBase(counters))
    }
}
