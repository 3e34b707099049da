//! Replication status for the application: write acknowledgements (`acks`), and comparisons of the key-value store with
//! another member's (`diff`).

#[cfg(feature = "reports")]
pub(super) mod acks;
#[cfg(feature = "reports")]
pub(super) mod diff;
#[cfg(not(feature = "reports"))]
pub(super) mod off;
#[cfg(feature = "reports")]
pub(super) mod report;

#[cfg(not(feature = "reports"))]
pub(super) use self::{off as acks, off as diff};
