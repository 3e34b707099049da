//! Member table updates: merging, signing and gossiping records, and repairing the table with anti-entropy. Start with
//! [`apply`].

pub(super) mod apply;
pub(super) mod dissemination;
pub(super) mod lazy;
pub(super) mod profiles;
pub(super) mod queue;
pub(super) mod repair;
#[cfg(feature = "identities")]
pub(super) mod signed_records;
#[cfg_attr(not(feature = "identities"), path = "signing_off.rs")]
pub(super) mod signing;
