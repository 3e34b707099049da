//! Finds lost messages that leave no hole between received ones: the first and the last ones of an origin.
//!
//! A *head* names the first and the last message that one generation of an origin has published for applications. Heads
//! outlast the history, spread by anti-entropy, and are saved with the member record. So one member that has heard of a
//! message is enough for all others to learn whether they have missed it.

pub(crate) mod exchange;
#[cfg(feature = "kv")]
mod file;
mod head;
pub(crate) mod table;
