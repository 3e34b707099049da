//! The *trailer* of a snapshot or journal record of the key-value store. It holds the wall-clock time, the writes
//! that were rejected because of storage limits, and the writes that are in doubt (see `gc`).
//!
//! The trailer is stored as the value of a final pseudo-key, `@annex`. That item has no heads, so versions up to
//! 0.1.4 skip it.
//!
//! The value starts with the Unix time in milliseconds (0 if absent) and the rejected writes. Three fields follow for
//! each list of writes in doubt, first for `skipped` and then for `dropped`:
//!
//! 1. `capacity`: the list's capacity, in counter ranges.
//! 2. `removed`: the writes to remove from the list before `halves` is added to it. Only journal records use this.
//! 3. `halves`: the writes in the list's older half, followed by those in its recent half.
//!
//! The time and each `capacity` are varints. Each set of writes is encoded as a causal context.

use alloc::vec::Vec;

use gossip_crdt::internal::KeyedExt as _;
use gossip_crdt::{Codec, Context, Dot, Reader};

use super::put_item;
use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::key::Key;
use crate::kv::repair::partial::PartialReplica;
use crate::kv::{Blob, KvState, Scope};
use crate::peer::Peer;
use crate::time::Instant;

const KEY: &[u8] = b"@annex";
const PLACEHOLDER_WRITER: Identity = Identity::new(NodeId::from_bytes([0; 16]), 0);

#[derive(Debug, Default)]
pub(super) struct Trailer {
    pub(super) unix_ms: Option<u64>,
    rejected: Context<Identity>,
    lists: [SavedList; 2],
}

#[derive(Debug, Default)]
struct SavedList {
    capacity: usize,
    removed: Context<Identity>,
    halves: [Context<Identity>; 2],
}

impl Trailer {
    pub(super) fn with_unix_ms(unix_ms: Option<u64>) -> Self {
        Self { unix_ms, ..Self::default() }
    }

    pub(super) fn with_all<P>(mut self, state: &KvState<P>) -> Self {
        self.add_rejected(&state.partial);
        for (saved, list) in self.lists.iter_mut().zip(state.doubts.lists()) {
            saved.capacity = list.capacity;
            saved.halves = list.halves().map(Context::clone);
        }
        self
    }

    /// Builds a trailer from the changes since the last journal record, and resets the change tracking.
    pub(super) fn of_changes<P>(state: &mut KvState<P>) -> Self {
        let mut trailer = Self::default();
        if core::mem::take(&mut state.partial.is_unsaved) {
            trailer.add_rejected(&state.partial);
        }
        for (saved, list) in trailer.lists.iter_mut().zip(state.doubts.lists_mut()) {
            saved.capacity = list.capacity;
            saved.removed = list.changed.as_mut().map(core::mem::take).unwrap_or_default();
            for (writer, first, last) in saved.removed.runs() {
                list.select((*writer, first, last), &mut saved.halves[1]);
            }
        }
        trailer
    }

    fn add_rejected(&mut self, partial: &PartialReplica) {
        partial.rejected.iter().for_each(|(writer, first, last)| self.rejected.insert_run(*writer, *first, *last));
    }

    /// Appends the trailer to an encoded list of keys, unless it is empty. Returns the number of keys appended, which
    /// is 0 or 1.
    pub(super) fn put(&self, out: &mut Vec<u8>) -> u32 {
        let mut is_empty = self.unix_ms.is_none() && self.rejected.is_empty();
        let mut value = self.unix_ms.unwrap_or(0).to_bytes();
        value.extend(self.rejected.to_bytes());
        for list in &self.lists {
            value.extend((list.capacity as u64).to_bytes());
            for context in [&list.removed, &list.halves[0], &list.halves[1]] {
                is_empty &= context.is_empty();
                value.extend(context.to_bytes());
            }
        }
        if is_empty {
            return 0;
        }

        let item = Item::headless(Dot::new(PLACEHOLDER_WRITER, 1), Blob::from(&*value));
        put_item(out, Instant::ZERO, &Key::new(Scope::Shared, KEY), &item);
        1
    }

    /// Decodes a trailer. Returns `None` if the item is an ordinary key or is malformed.
    pub(super) fn read(key: &Key, item: &Item) -> Option<Self> {
        let register = item.content().as_register().filter(|_| item.heads().is_empty() && key.name() == KEY)?;
        let reader = &mut Reader::new(register.values().next()?.2);
        let mut trailer = Self::with_unix_ms(Some(<u64 as Codec>::decode(reader).ok()?).filter(|unix_ms| *unix_ms > 0));
        trailer.rejected = Context::decode(reader).ok()?;
        for SavedList { capacity, removed, halves: [older, recent] } in &mut trailer.lists {
            *capacity = usize::try_from(<u64 as Codec>::decode(reader).ok()?).ok()?;
            for context in [removed, older, recent] {
                *context = Context::decode(reader).ok()?;
            }
        }
        Some(trailer)
    }
}

impl<P: Peer> KvState<P> {
    /// Removes the writes that this node has already seen from the trailer's lists of writes in doubt, because the
    /// node's current knowledge of those writes takes precedence over the saved state.
    pub(super) fn discard_known_doubts(&self, trailer: &mut Trailer) {
        for half in trailer.lists.iter_mut().flat_map(|list| &mut list.halves) {
            for (writer, first, last) in core::mem::take(half).runs() {
                for (first, last) in self.unseen((*writer, first, last)) {
                    half.insert_run(*writer, first, last);
                }
            }
        }
    }

    pub(super) fn restore_trailer(&mut self, now: Instant, trailer: &Trailer) {
        for (writer, first, last) in trailer.rejected.runs() {
            self.record_rejection(now, Dot::new(*writer, first));
            self.record_rejection(now, Dot::new(*writer, last));
        }
        for (saved, list) in trailer.lists.iter().zip(self.doubts.lists_mut()) {
            list.capacity = list.capacity.max(saved.capacity);
            list.set_all(&saved.removed, false);
            for half in &saved.halves {
                list.set_all(half, true);
            }
        }
    }
}
