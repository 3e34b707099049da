//! Estimates the memory used by keys in the key-value store. The estimate depends only on a key's content, so all
//! members compute the same value.

#[cfg(feature = "values")]
use gossip_crdt::internal::CountsExt as _;
use gossip_crdt::internal::IncrementalExt as _;
use gossip_crdt::{Codec as _, Dot};

use super::item::{Item, permanent_value};
use super::key::Key;
use crate::budget::KEY_SLOT_BYTES;
use crate::identity::Identity;

/// The memory overhead of each write in a set, map or counter, in addition to its encoded size.
const DOT_BYTES: usize = 192;
/// The number of writers in a key's history of superseded writes that the memory estimate ignores. Members prune that
/// history at different times, so counting every writer would make their estimates differ.
const FREE_PAST_WRITERS: usize = 2;

/// The space used by keys that have content. `bytes` is 0 unless memory accounting is enabled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
}

/// Returns the approximate memory used by a key that has content.
pub(super) fn memory_of(key: &Key, item: &Item) -> usize {
    let content = match permanent_value(item) {
        Some((.., value)) if key.is_record() => 2 * (size_of::<Item>() + DOT_BYTES + value.len()),
        Some((.., value)) => key.as_ref().len() + value.len(),
        // Keys with a TTL are also stored in a second B-tree, whose nodes may be half empty.
        None => 2 * (key.as_ref().len() + size_of::<Item>()) + item.content().size() + counted_writes(item) * DOT_BYTES,
    };
    KEY_SLOT_BYTES + content + item.past().count().saturating_sub(FREE_PAST_WRITERS) * size_of::<Dot<Identity>>()
}

/// Returns the number of writes in an item. A counter stores two records per writer, the running total and the point
/// where counting began, which together count as one write.
fn counted_writes(item: &Item) -> usize {
    let writes = item.dot_count();
    #[cfg(feature = "values")]
    let writes = writes.saturating_sub(item.content().started_totals());
    writes
}
