#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "tasks")]
mod cancellations;
mod cluster_keys;
mod disk;
mod health;
mod inbox;
#[doc(hidden)]
pub mod internal;
mod internal_keys;
mod lifecycle;
mod member;
mod output;
#[cfg(all(feature = "tasks", feature = "committee"))]
mod permits;
mod placement;
mod profile;
pub mod query;
pub mod reach;
#[cfg(feature = "tasks")]
mod reputation;
#[cfg(feature = "committee")]
mod seats;
mod services;
#[cfg(feature = "committee")]
pub mod snapshot;
#[cfg(feature = "tasks")]
mod task_handoff;

#[cfg(feature = "tasks")]
pub use cancellations::CancelError;
pub use cluster_keys::{ClusterKeys, KeyMismatch};
pub use disk::{Batch, DiskStats, File, Pieces, Stored, Write};
pub use gossip_core::lifecycle::{ContactFault, ContactTrouble, Contacts};
pub use health::limit::Limit;
pub use health::{Kind, Problem};
pub use inbox::{Inbox, InboxMessage};
pub use internal_keys::{is_internal_agreed, is_internal_key, is_overwritten_key};
pub use lifecycle::{Awaited, Phase, UnfinishedWork};
#[cfg(feature = "access")]
pub use member::AccessSettings;
#[cfg(feature = "tasks")]
pub use member::MAX_RESULT_DISK_BYTES;
pub use member::{Member, OpenError, Settings};
pub use output::Output;
pub use placement::Placement;
pub use profile::{Profile, ProfileError};
#[cfg(feature = "committee")]
pub use seats::{Declared, Growth, has_tags};
pub use services::Services;
#[cfg(feature = "committee")]
pub use services::TIME_TO_STOP;
