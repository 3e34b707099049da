//! Private methods for access control.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use crate::identity::NodeId;

/// Private methods of [`Node`](crate::Node) for access control.
pub trait NodeAccessExt {
    /// Returns the members of whose expulsion this node has learned since the last call, even if it has skipped the
    /// lists that expelled them. Call it on [`Event::Access`](crate::Event::Access): at that point, nothing that the
    /// node has from these members was made after a readmission.
    fn take_newly_expelled(&mut self) -> BTreeSet<NodeId>;

    /// Encrypts an arbitrary message of the access protocol, for fuzzing.
    fn forge_access_packet(&self, is_for_list: bool, message: &[u8]) -> Option<Vec<u8>>;
}
