//! Local writes. They are refused before anything changes if they could not be kept, and answered when on disk.

use gossip_core::kv::{KvMut, Version};
use gossip_core::{Instant, Node};
use gossip_member::Services;
use tokio::sync::oneshot;

use crate::error::{Error, ErrorKind, Result};
use crate::mesh::Mesh;
use crate::transport::Address;

/// Maximum number of writes under one lock of the node. A long import must not keep it from its packets.
const WRITES_PER_LOCK: usize = 256;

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
    /// Those of `change`, and if the disk is full or has refused the last write.
    pub fn write<E: From<Error>>(
        &self,
        change: impl FnOnce(&mut Node<P>, Instant) -> Result<Version, E>,
    ) -> Result<Written, E> {
        self.writing(|services, node, now| {
            let version = change(node, now)?;
            Ok(Written { version, saved: services.save().map(|ticket| self.shared.disk.wait(ticket)) })
        })
    }

    /// Makes a write for each item, in their order, and queues them for the disk together. They share one sync and few
    /// broadcast messages. Returns the last write, if there are items.
    ///
    /// # Errors
    /// As [`Mesh::write`], with the number of writes before the error. These stay.
    pub fn write_many<T, E: From<Error>>(
        &self,
        items: &[T],
        mut change: impl FnMut(&mut Node<P>, Instant, &T) -> Result<Version, E>,
    ) -> Result<Option<Written>, (usize, E)> {
        let Some((last, others)) = items.split_last() else { return Ok(None) };
        let mut done = 0;
        let mut write_all = || {
            for items in others.chunks(WRITES_PER_LOCK) {
                self.writing(|_, node, now| {
                    items.iter().try_for_each(|item| change(node, now, item).map(|_| done += 1))
                })?;
            }
            self.write(|node, now| change(node, now, last))
        };
        write_all().map(Some).map_err(|error| (done, error))
    }

    /// Locks the member, unless it has stopped or its disk refuses writes.
    fn writing<R, E: From<Error>>(
        &self,
        write: impl FnOnce(&mut Services<P>, &mut Node<P>, Instant) -> Result<R, E>,
    ) -> Result<R, E> {
        if self.handle().is_closed() {
            return Err(Error::stopped().into());
        }
        self.shared.with_room(|services, node, now| {
            check_disk(services)?;
            write(services, node, now)
        })
    }

    /// Calls `check` with the store under the node's lock, for its methods `check` and `check_update`. A write here would
    /// not wait for the disk: make it by [`Mesh::write`].
    #[doc(hidden)]
    pub fn check_writes<R>(&self, check: impl FnOnce(&mut KvMut<'_, P>) -> R) -> R {
        self.handle().with(|node, now| check(&mut node.kv_mut(now)))
    }

    /// Checks that the disk accepts writes.
    ///
    /// # Errors
    /// If it is full, or has refused the last write.
    #[doc(hidden)]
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
        saved.await.map_err(|_| Error::interrupted())?.map(|()| self.version).map_err(|reason| {
            Error::new(ErrorKind::Disk, format!("the write is in the cluster but not on this disk: {reason}")).hint(
                "make room or repair the data directory: the member keeps trying to write it, and refuses further writes \
                 until it succeeds",
            )
        })
    }
}
