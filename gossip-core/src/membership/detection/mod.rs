//! Failure detection: probe scheduling, direct and indirect probes, and the quorum that declares a member down. Start
//! with [`detect`] and [`quorum`]. All timeouts are computed in [`timing`].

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
pub(super) mod rate_limit;
pub(super) mod responders;
pub(super) mod roll_call;
pub(super) mod schedule;
pub(super) mod suspicion;
pub(super) mod timing;
