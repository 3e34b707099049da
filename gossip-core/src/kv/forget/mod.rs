//! Expiry, deletion and room. Only a write deletes: a member that drops its own copy proves nothing to the others.
//!
//! - `doubts` lists the seen writes whose end this node cannot prove. `inquiry` asks other members for that proof,
//!   and `fates` answers them.
//! - `expiry` hides or drops keys whose time is over.
//! - `remains` forgets tombstones in time, and `retention` hidden keys. `room` does so early if the store needs their room.
//! - `renewals` decides whether a write to a hidden key may delete the expired content on other members.
//! - `counters` frees the room of deleted counters, after the members that `witnesses` names have confirmed the deletion.

#[cfg(feature = "values")]
pub(super) mod counters;
pub(super) mod doubts;
mod expiry;
mod fates;
pub(super) mod inquiry;
mod remains;
pub(super) mod renewals;
pub(super) mod retention;
pub(super) mod room;
#[cfg(feature = "values")]
pub(super) mod witnesses;
