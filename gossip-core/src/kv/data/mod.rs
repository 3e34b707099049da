//! The data structures of a key-value replica: the keys and their contents, the causal context (the set of writes
//! seen), and the merge logic for received entries.

pub(super) mod content;
pub(super) mod context;
pub(super) mod dead_entries;
pub(super) mod dot_index;
pub(super) mod item;
pub(super) mod join;
pub(super) mod key;
pub(super) mod lifetime;
pub(super) mod size;
pub(super) mod stable;
pub(super) mod store;
