//! Local writes. They are refused before anything changes if they could not be kept, and answered when on disk.

use gossip_core::kv::Version;
use gossip_core::{Instant, Node};
use gossip_member::Services;
use tokio::sync::oneshot;

use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::Address;

/// A write that is in the store, and on its way to the disk if there is one.
#[derive(Debug)]
#[must_use = "only `saved` tells whether the write is on disk"]
pub struct Written {
    /// The version of the write.
    pub version: Version,
    saved: Option<oneshot::Receiver<Result<(), String>>>,
}

impl<P: Address> Mesh<P> {
    /// Makes one write of any kind, such as a conditional one or one to a set, and queues it for the disk. `change` runs
    /// under the node's lock, and returns the version that it has written.
    ///
    /// # Errors
    /// Those of `change` and of [`Mesh::check_writable`].
    pub fn write<E: From<Error>>(
        &self,
        change: impl FnOnce(&mut Node<P>, Instant) -> Result<Version, E>,
    ) -> Result<Written, E> {
        if self.handle().is_closed() {
            return Err(Error::stopped().into());
        }
        // One lock, so that the journal gets the writes in the order of their versions.
        self.shared.with_room(|services, node, now| {
            check_disk(services)?;
            let version = change(node, now)?;
            Ok(Written { version, saved: services.save(node, version).map(|ticket| self.shared.disk.wait(ticket)) })
        })
    }

    /// Checks that the disk accepts writes.
    ///
    /// # Errors
    /// If it is full, or has refused the last write.
    pub fn check_writable(&self) -> Result<()> {
        self.shared.with_room(|services, _, _| check_disk(services))
    }
}

fn check_disk<P: Address>(services: &Services<P>) -> Result<()> {
    let Some(reason) = services.disk_refusal() else { return Ok(()) };
    Err(Error::new(ErrorKind::Disk, format!("nothing was written, because the disk cannot store it: {reason}"))
        .hint("make room or repair the data directory, then write again; reads go on meanwhile"))
}

impl Written {
    /// Waits until this write, and every one before it, is on disk.
    ///
    /// # Errors
    /// If the disk refuses it. The write is in the cluster all the same.
    pub async fn saved(self) -> Result<Version> {
        let Some(saved) = self.saved else { return Ok(self.version) };
        saved.await.map_err(|_| Error::stopped())?.map(|()| self.version).map_err(|reason| {
            Error::new(ErrorKind::Disk, format!("the write is in the cluster but not on this disk: {reason}")).hint(
                "make room or repair the data directory: the member keeps trying to write it, and refuses further writes \
                 until it succeeds",
            )
        })
    }
}
