//! Holds the data directory, and notifies callers when their writes are durable.

pub(crate) mod backlog;
#[cfg_attr(all(any(unix, windows), feature = "data-dir"), path = "files.rs")]
#[cfg_attr(not(all(any(unix, windows), feature = "data-dir")), path = "no_files.rs")]
mod files;
mod key_file;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use gossip_core::{Instant, Node};
use gossip_member::{ClusterKeys, Services, Stored};
use tokio::sync::{oneshot, watch};

use crate::lock;
use crate::mesh::Shared;
use crate::transport::Address;
use backlog::Backlog;
pub(crate) use files::{Files, SeenFile};
pub(crate) use key_file::KeyFile;

/// Time for which a member whose runtime has shut down waits for the writes that are still running.
const ORPHANED_WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// An open data directory with its content.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) name: String,
    pub(crate) generation: u64,
    pub(crate) first_generation: u64,
    pub(crate) files: Files,
    pub(crate) stored: Stored,
}

type Saved = Result<(), String>;

pub(crate) struct Disk {
    /// `None` without a data directory, and after the last write.
    files: Mutex<Option<Arc<Files>>>,
    /// Writers whose write is not on disk yet, by its ticket. Locked after the node.
    writers: Mutex<BTreeMap<u64, oneshot::Sender<Saved>>>,
    pub(crate) backlog: Backlog,
    /// Set once a member with a data directory has started. Locked before the node.
    key_file: Mutex<Option<KeyFile>>,
    /// Set while the key file is outdated, because a write has failed.
    has_unsaved_keys: AtomicBool,
    /// Has a receiver for each [`Lent`].
    loans: watch::Sender<()>,
}

/// The files, in use by a write on another thread.
pub(crate) struct Lent {
    files: Arc<Files>,
    /// Dropped after the files.
    _loan: watch::Receiver<()>,
}

impl std::ops::Deref for Lent {
    type Target = Files;

    fn deref(&self) -> &Files {
        &self.files
    }
}

impl Disk {
    pub(crate) fn new(files: Option<Files>) -> Self {
        Self {
            files: Mutex::new(files.map(Arc::new)),
            writers: Mutex::default(),
            backlog: Backlog::default(),
            key_file: Mutex::default(),
            has_unsaved_keys: AtomicBool::new(false),
            loans: watch::Sender::new(()),
        }
    }

    pub(crate) fn files(&self) -> Option<Arc<Files>> {
        lock(&self.files).clone()
    }

    pub(crate) fn lend(&self) -> Option<Lent> {
        let loan = self.loans.subscribe();
        Some(Lent { files: self.files()?, _loan: loan })
    }

    /// Waits for the outcome of a ticket.
    pub(crate) fn wait(&self, ticket: u64) -> oneshot::Receiver<Saved> {
        let (to, saved) = oneshot::channel();
        let mut writers = lock(&self.writers);
        if lock(&self.files).is_some() {
            writers.insert(ticket, to);
        }
        saved
    }

    pub(crate) fn answer(&self, through: u64, result: &Saved) {
        let mut writers = lock(&self.writers);
        while let Some(writer) = writers.first_entry().filter(|first| *first.key() <= through) {
            // The writer may have stopped waiting.
            _ = writer.remove().send(result.clone());
        }
    }

    /// Frees the directory for the next process or member.
    pub(crate) fn close(&self) {
        lock(&self.files).take();
        lock(&self.writers).clear();
    }
}

impl<P: Address> Shared<P> {
    /// Waits for the writes that have outlived the runtime, because they keep the data directory locked.
    pub(crate) async fn await_orphaned_writes(&self) {
        if !self.disk.loans.is_closed() && self.runtime.has_shut_down() {
            self.runtime.timeout(ORPHANED_WRITE_TIMEOUT, self.disk.loans.closed()).await;
        }
    }

    /// Records the keys with which the member has started. A local key is recorded as none.
    pub(crate) fn attach_key_file(&self, file: KeyFile, has_local_key: bool) {
        if has_local_key {
            write_keys(&file, &ClusterKeys::None);
        } else {
            *lock(&self.disk.key_file) = Some(file);
            self.store_cluster_keys();
        }
    }

    /// Records the node's present keys in the data directory, if there is one. It blocks, but writes only a change.
    pub(crate) fn store_cluster_keys(&self) {
        let file = lock(&self.disk.key_file);
        if let (Some(file), Some(_directory_lock)) = (&*file, self.disk.files()) {
            let is_saved = write_keys(file, &self.handle.inspect(|node, _| ClusterKeys::of(node)));
            self.disk.has_unsaved_keys.store(!is_saved, Ordering::Relaxed);
        }
    }

    /// Repeats [`Self::store_cluster_keys`] if it has failed.
    pub(crate) fn retry_cluster_keys(&self) {
        if self.disk.has_unsaved_keys.load(Ordering::Relaxed) {
            self.store_cluster_keys();
        }
    }

    /// Returns why writes fail, given the reason that the member sees.
    pub(crate) fn disk_failure(&self, reason: String) -> String {
        if self.disk.backlog.is_late(self.runtime.now()) { backlog::REASON.into() } else { reason }
    }

    /// Locks the member, after telling it whether the disk has room.
    pub(crate) fn with_disk_space_checked<R>(&self, f: impl FnOnce(&mut Services<P>, &mut Node<P>, Instant) -> R) -> R {
        let room = self.disk.files().map_or(Ok(()), |files| files.check_room());
        self.services.with(|services, node, now| {
            services.handle_room(now, room);
            f(services, node, now)
        })
    }
}

/// Returns advice for a write that has failed for this reason.
pub(crate) fn advice(reason: &str) -> &'static str {
    if reason == backlog::REASON { backlog::ADVICE } else { gossip_member::internal::disk_advice(reason) }
}

/// Returns whether it succeeded. A failure is only logged, because a full disk must not prevent the rotation of a
/// stolen key.
fn write_keys(file: &KeyFile, keys: &ClusterKeys) -> bool {
    let written = file.write(keys);
    if let Err(error) = &written {
        warn!("cannot record the key ids in {}, so the next start may reject the key: {error}", file.folder.display());
    }
    written.is_ok()
}
