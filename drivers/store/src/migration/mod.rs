//! Readers for formats that are no longer written. The caller converts what they return when it opens a directory.

mod memory;
pub(crate) mod redb_journal;
