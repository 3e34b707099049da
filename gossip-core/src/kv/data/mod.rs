//! The state of a replica: keys, their contents, the causal context, and the merge of received entries.

pub(in crate::kv) mod by_date;
pub(super) mod content;
pub(super) mod context;
mod expiry;
pub(super) mod item;
pub(super) mod join;
pub(super) mod key;
pub(super) mod room;
pub(super) mod shown;
pub(super) mod stable;
pub(super) mod store;
