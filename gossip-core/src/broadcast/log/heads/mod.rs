//! Detects the loss of a publisher's first or last messages, which leaves no hole in the received sequence numbers.
//!
//! A *head* is a pair of watermarks: the first and last application messages published by one generation of an origin.
//! Heads outlive the history, spread by anti-entropy, and are persisted with the member record. As long as one member
//! has seen a message, all others can therefore learn whether they missed it.

pub(crate) mod exchange;
#[cfg(feature = "kv")]
mod file;
mod head;
pub(crate) mod table;
