//! The key-value store, and the aggregates that it carries.

pub(super) mod aggregates;
mod cursor;
pub(super) mod deletion;
pub(super) mod diff;
pub(super) mod import;
pub(super) mod listing;
pub(super) mod plain;
mod selection;
pub(super) mod shared_lines;
mod terms;
pub(super) mod typed;
pub(super) mod wait;
pub(super) mod watch;
mod writes;
