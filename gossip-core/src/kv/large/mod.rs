//! Transfers keys that are larger than a packet by splitting them into parts.
//!
//! `parts` announces and serves such keys from the snapshots cached in `encodings`. `fetch` downloads them, and `early`
//! buffers the changes that arrive during a download.

#[cfg(feature = "broadcast")]
pub(super) mod early;
mod encodings;
pub(super) mod fetch;
pub(super) mod parts;
