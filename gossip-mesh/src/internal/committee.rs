//! Private methods for the committee.

use std::time::Duration;

use gossip_core::Node;

use crate::committee::{Claim, Name, Registry, registry};
use crate::error::Result;
use crate::transport::Address;

/// Private methods of [`Committee`](crate::committee::Committee).
pub trait CommitteeExt<P: Address> {
    /// Reads an agreed key, with every write that was answered before this call.
    ///
    /// # Errors
    /// If there is no committee, or no majority answers in time.
    fn get_within(&self, key: &str, timeout: Duration)
    -> impl Future<Output = Result<Option<registry::Agreed>>> + Send;

    /// Claims a lock or a role, and returns once the claim is in the lock's queue.
    ///
    /// # Errors
    /// As `Committee::decide`.
    fn claim_for(&self, name: Name, note: String, timeout: Duration) -> impl Future<Output = Result<Claim<P>>> + Send;

    /// Calls `look` with this member's part in the committee, while the member is locked. It must be quick, and must
    /// not call this member.
    fn inspect<R>(&self, look: impl FnOnce(&gossip_committee::Committee<Registry>, &Node<P>) -> R) -> R;

    /// Checks that this member can tell whether its cluster has a committee.
    ///
    /// # Errors
    /// Returns `ErrorKind::Incomplete` if it knows of none, but has not joined its cluster or has rejected keys.
    fn check_discovery(&self) -> Result<()>;
}
