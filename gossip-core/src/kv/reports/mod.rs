//! Reports for the application: acknowledgements of writes, and comparisons with another member.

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
