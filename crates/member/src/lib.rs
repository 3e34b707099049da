#![doc = include_str!("../README.md")]

#[cfg(feature = "tasks")]
mod cancels;
mod contacts;
mod disk;
#[cfg(feature = "committee")]
mod growth;
mod health;
mod inbox;
#[cfg(feature = "tasks")]
mod leaving;
mod member;
mod output;
#[cfg(feature = "overlay")]
#[doc(hidden)]
pub mod overlay;
#[cfg(all(feature = "tasks", feature = "committee"))]
mod permits;
mod profile;
pub mod query;
pub mod reach;
#[cfg(feature = "tasks")]
mod reputation;
mod services;

#[cfg(feature = "tasks")]
pub use cancels::CancelError;
pub use contacts::{ContactFault, ContactTrouble, Contacts};
pub use disk::{Batch, DiskStats, File, Pieces, Stored, Write};
#[cfg(feature = "committee")]
pub use growth::Growth;
pub use health::{Kind, Problem};
pub use inbox::{Inbox, Letter};
pub use member::{Member, OpenError, Settings};
pub use output::Output;
pub use profile::{Profile, ProfileError};
pub use services::Services;
#[cfg(feature = "committee")]
pub use services::TIME_TO_STOP;
