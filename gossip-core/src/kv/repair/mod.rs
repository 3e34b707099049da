//! Anti-entropy for the key-value store: finds and fetches the writes that a member missed.
//!
//! Probes carry a fingerprint of the store. If two fingerprints differ, one member sends its causal context (the set of
//! writes it has seen) in *pages*, and the other responds with *deltas* that contain the missing writes. See
//! [`crate::kv`] for the other terms.
//!
//! - `pull` schedules requests, `sync` responds to them, and `apply` and `updates` process the responses.
//! - `compare` reconciles individual keys when the contexts do not explain a difference.
//! - `backoff`, `steady`, `streamed_response` and `frames_in_flight` throttle redundant repairs.
//! - `partial` repairs a replica that is too small to hold every key.
//! - `catch_up` and `coverage` detect when this node has all of another member's writes.

mod apply;
pub(super) mod backoff;
pub(super) mod catch_up;
pub(super) mod compare;
pub(super) mod coverage;
pub(super) mod frames_in_flight;
pub(super) mod partial;
pub(super) mod pull;
pub(super) mod steady;
pub(super) mod streamed_response;
pub(super) mod sync;
pub(super) mod updates;
