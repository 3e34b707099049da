//! Estimates the memory of keys. The estimate follows a key's content, so that it is equal at all members.

use gossip_crdt::{Codec as _, Dot};

use super::item::{Item, lasting_value};
use super::key::Key;
use crate::budget::KEY_SLOT_BYTES;
use crate::identity::Identity;

/// Memory of a write that a set, a map or a counter holds, beyond its encoding.
const DOT_BYTES: usize = 192;
/// Number of a key's former writers that count as part of its slot. Members forget them at different times.
const FREE_FORMER_WRITERS: usize = 2;

/// The room that keys with content take. The bytes are 0 unless the store counts them.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) keys: usize,
    pub(crate) bytes: usize,
}

/// Approximate memory of a key with content.
pub(super) fn memory_of(key: &Key, item: &Item) -> usize {
    let content = match lasting_value(item) {
        Some((.., value)) if key.is_record() => 2 * (size_of::<Item>() + DOT_BYTES + value.len()),
        Some((.., value)) => key.as_ref().len() + value.len(),
        // Expiring keys are in a further tree, whose nodes may be half empty.
        None => 2 * (key.as_ref().len() + size_of::<Item>()) + item.content().size() + counted_writes(item) * DOT_BYTES,
    };
    KEY_SLOT_BYTES + content + item.past().count().saturating_sub(FREE_FORMER_WRITERS) * size_of::<Dot<Identity>>()
}

/// Returns the number of writes that an item shows. A total and its start record count as one.
fn counted_writes(item: &Item) -> usize {
    #[cfg_attr(not(feature = "values"), expect(unused_mut, reason = "there are no counters"))]
    let mut writes = item.dots().len();
    #[cfg(feature = "values")]
    item.content().each_total(&mut |_, start| writes = writes.saturating_sub(usize::from(start.is_some())));
    writes
}
