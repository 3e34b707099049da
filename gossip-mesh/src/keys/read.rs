//! Local reads that do not mistake a key that the member has not received for one that does not exist.

use gossip_core::Node;

use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::Address;

impl<P: Address> Mesh<P> {
    /// Looks something up. Fails if it is missing and the member has never had its cluster's keys.
    pub(crate) fn find<R>(&self, find: impl FnOnce(&Node<P>) -> Option<R>) -> Result<Option<R>> {
        self.handle().with(|node, now| match find(node) {
            None if !node.kv_completeness(now).has_copy() => Err(incomplete()),
            found => Ok(found),
        })
    }

    /// Reads something that depends on all keys. Fails if the member has never had them.
    pub(crate) fn read_all<R>(&self, read: impl FnOnce(&Node<P>) -> R) -> Result<R> {
        self.handle().with(|node, now| node.kv_completeness(now).has_copy().then(|| read(node)).ok_or_else(incomplete))
    }
}

pub(super) fn incomplete() -> Error {
    Error::new(ErrorKind::Incomplete, "this member has not joined yet, so it may be missing keys")
        .hint("await `Mesh::ready`; `Mesh::problems` shows what it is waiting for")
}
