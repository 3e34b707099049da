//! Anti-entropy, which finds and fetches the writes that a member missed.

mod apply;
pub(super) mod arrival;
pub(super) mod catch_up;
pub(super) mod compare;
pub(super) mod coverage;
pub(super) mod frames_in_flight;
pub(super) mod futile;
pub(super) mod news;
pub(super) mod partial;
pub(super) mod pull;
pub(super) mod steady;
pub(super) mod sync;
