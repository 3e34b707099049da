//! The options of a local write: its TTL and its precondition.

use core::time::Duration;

use crate::kv::Version;
use crate::kv::data::lifetime::THIS_RUN;

/// The precondition of a conditional write (compare-and-swap).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The key has no value.
    Absent,
    /// The key's latest write has this version, and no other write is concurrent with it.
    Version(Version),
}

/// Options for a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// The key's TTL, which applies until the key is written again. The remaining TTL is replicated with the key, and
    /// each member counts it down on its own clock.
    ///
    /// With `None`, the key never expires. An [update](super::KvMut::update_with) of a key that has a TTL fails instead, so
    /// pass a new TTL or [`Self::NEVER`].
    pub expires: Option<Duration>,
    /// A precondition that is checked against this node's replica. If it does not hold, nothing is written. With
    /// `None`, the write is unconditional. While the replica is [incomplete](crate::Node::kv_completeness), a
    /// conditional write fails with [`KvError::Incomplete`](crate::kv::KvError::Incomplete).
    pub expect: Option<Expect>,
}

impl WriteOptions {
    /// A value for [`Self::expires`] that makes a member-owned key ephemeral, so that it lasts only for the current run
    /// of its owner's process.
    ///
    /// The owner deletes the key when it leaves the cluster or, failing that, after it restarts. Other members hide the
    /// key as soon as they learn of the restart. They drop it one minute after they declare the owner down, and fetch it
    /// again if the same process turns out to be alive.
    pub const THIS_RUN: Duration = THIS_RUN;

    /// A value for [`Self::expires`] that removes the key's TTL, if it has one.
    pub const NEVER: Duration = Duration::MAX;
}
