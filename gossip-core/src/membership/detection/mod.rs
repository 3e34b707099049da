//! Failure detection: whom this node pings, what follows from silence, and how observers reach a verdict. Start with
//! [`detect`] and [`quorum`]. All their times come from [`timing`].

pub(super) mod allowance;
pub(super) mod checks;
pub(super) mod detect;
pub(super) mod false_verdicts;
mod helpers;
pub(super) mod indirect;
pub(super) mod minority;
pub(super) mod observers;
pub(super) mod partition;
pub(super) mod promises;
pub(super) mod quorum;
pub(super) mod responders;
pub(super) mod roll_call;
pub(super) mod schedule;
pub(super) mod suspicion;
pub(super) mod timing;
