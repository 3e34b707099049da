//! The private API that this crate offers to the other crates of its workspace. It may change in any release.

#[cfg(feature = "overlay")]
pub mod overlay;

#[cfg(all(feature = "access", feature = "committee"))]
use gossip_committee::Refused;
#[cfg(feature = "committee")]
use gossip_core::Peer;
#[cfg(all(feature = "access", feature = "committee"))]
use gossip_core::{Instant, Node};

#[cfg(feature = "access")]
pub use crate::health::access::explain_refusal;
pub use crate::health::disk_advice;
pub use crate::health::keys::advice_on_full_store;

/// Private methods of [`Services`](crate::Services) for the committee.
#[cfg(feature = "committee")]
pub trait ServicesExt<P: Peer> {
    /// Returns whether this member would know of a committee by now. New members that have only met each other cannot
    /// rule one out, although each [knows its peers' keys](crate::Services::knows_cluster).
    fn has_found_cluster(&self) -> bool;

    /// Removes the members that the last access change expelled from a committee of named members. A committee with a
    /// size replaces them itself.
    #[cfg(feature = "access")]
    fn drop_expelled_seats(&mut self, node: &mut Node<P>, now: Instant) -> Result<(), Refused>;
}
