#![doc = include_str!("../README.md")]

mod contacts;
mod disk;
mod growth;
mod health;
mod leaving;
mod member;
mod output;
mod permits;
mod profile;
pub mod query;
pub mod reach;
mod services;

pub use contacts::{ContactFault, ContactTrouble, Contacts};
pub use disk::{Batch, DiskStats, File, Stored, Write};
pub use growth::Growth;
pub use health::{Kind, Problem};
pub use member::{Member, OpenError, Settings};
pub use output::Output;
pub use profile::{Profile, ProfileError};
pub use services::Services;
