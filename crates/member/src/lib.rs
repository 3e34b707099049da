//! A whole member of a cluster as one state machine without I/O.

mod contacts;
mod profile;
pub mod query;
pub mod reach;

pub use contacts::{ContactFault, ContactTrouble, Contacts};
pub use profile::{Profile, ProfileError};
