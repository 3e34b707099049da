//! Failure detection: whom this node pings, what follows from silence, and how observers reach a verdict. Start with
//! [`detect`] and [`quorum`].

pub(super) mod allowance;
pub(super) mod checks;
pub(super) mod detect;
pub(super) mod indirect;
pub(super) mod lenience;
pub(super) mod loss;
pub(super) mod observers;
pub(super) mod partition;
pub(super) mod promises;
pub(super) mod quorum;
pub(super) mod schedule;
pub(super) mod suspicion;
