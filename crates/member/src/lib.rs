//! A whole member of a cluster as one state machine without I/O.

mod profile;
pub mod query;
pub mod reach;

pub use profile::{Profile, ProfileError};
