//! Decides what a member writes to disk, and when. This module does no I/O: it hands each [`Write`] to the *driver*,
//! the code that runs the member, and the driver reports the result.
//!
//! Keys and tasks are each stored in two files. The *snapshot* holds the whole state, and the *journal* holds later
//! changes in numbered *batches*. A snapshot *covers* a batch if it includes that batch's changes, so the journal can
//! drop the batch.
//!
//! Anything that depends on a write waits for its result, and concurrent changes share a write. A failed write is
//! retried, and a [`WriteFailure`] records the failure until a write succeeds.

mod contract;
mod inbox;
mod journal;
mod keys;
mod member_record;
#[cfg(feature = "tasks")]
mod tasks;

use gossip_core::{Instant, Node, Peer};

pub use contract::{Batch, DiskStats, File, Pieces, Stored, Write};
use inbox::InboxFile;
pub(crate) use keys::KeyFiles;
#[cfg(feature = "tasks")]
pub(crate) use tasks::TaskFiles;

/// The write state of the files for keys, tasks and the inbox. The committee tracks the writes to its log by itself.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) keys: KeyFiles,
    #[cfg(feature = "tasks")]
    pub(crate) tasks: TaskFiles,
    pub(crate) inbox: InboxFile,
    /// Set while the driver reports that the disk has too little free space.
    out_of_space: Option<WriteFailure>,
}

impl Disk {
    pub(crate) fn new(keys: KeyFiles) -> Self {
        Self { keys, ..Self::default() }
    }

    /// Whether the files of keys or tasks may have a write for the driver.
    pub(crate) fn has_write(&self) -> bool {
        #[cfg(feature = "tasks")]
        if self.tasks.has_write() {
            return true;
        }
        self.keys.has_write()
    }

    /// Records the result of the driver's check for free disk space.
    pub(crate) fn handle_free_space(&mut self, now: Instant, free_space: Result<(), String>) {
        self.out_of_space = WriteFailure::after_write(self.out_of_space.take(), now, free_space);
    }

    /// Returns why new key writes must be rejected: their journal is failing, or the disk is out of space.
    pub(crate) fn key_failure(&self) -> Option<&WriteFailure> {
        self.keys.failure().or(self.out_of_space.as_ref())
    }

    pub(crate) fn handle_inbox_written(&mut self, now: Instant, result: Result<(), String>) {
        self.inbox.handle_written(now, result, self.out_of_space.as_ref());
    }

    /// Whether new direct messages must be rejected, because the inbox file is failing or the disk is out of space.
    pub(crate) fn rejects_messages(&self) -> bool {
        self.inbox.failure().is_some() || self.out_of_space.is_some()
    }

    /// Returns why keys, tasks or direct messages cannot be saved, if any of them cannot.
    pub(crate) fn failure(&self) -> Option<&WriteFailure> {
        let failures = [
            self.key_failure(),
            #[cfg(feature = "tasks")]
            self.tasks.failure(),
            self.inbox.failure(),
        ];
        failures.into_iter().flatten().next()
    }

    /// Returns why the last snapshot of the keys or of the tasks failed, if one did.
    pub(crate) fn snapshot_failure(&self) -> Option<&WriteFailure> {
        let failures = [
            self.keys.snapshot_failure(),
            #[cfg(feature = "tasks")]
            self.tasks.snapshot_failure(),
        ];
        failures.into_iter().flatten().next()
    }

    /// Cancels all delays because the member is stopping, so that every file with changes is written once more.
    pub(crate) fn close(&mut self) {
        self.keys.close();
        self.inbox.close();
        #[cfg(feature = "tasks")]
        self.tasks.close();
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, node: &mut Node<P>, now: Instant) {
        self.keys.handle_timeout(node, now);
        self.inbox.handle_timeout(now);
        #[cfg(feature = "tasks")]
        self.tasks.handle_timeout(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let deadlines = [
            self.keys.poll_timeout(),
            self.inbox.poll_timeout(),
            #[cfg(feature = "tasks")]
            self.tasks.poll_timeout(),
        ];
        deadlines.into_iter().flatten().min()
    }
}

/// An ongoing failure to write a file: its cause, and when it began.
#[derive(Clone, Debug)]
pub(crate) struct WriteFailure {
    /// The error message of the latest failure.
    pub(crate) reason: String,
    /// When the failures began.
    pub(crate) since: Instant,
}

impl WriteFailure {
    /// Returns the failure for a write that began at `started_at` and has timed out.
    fn timed_out(started_at: Instant) -> Self {
        let reason = format!("a write has been pending for {} s", journal::WRITE_TIMEOUT.as_secs());
        Self { reason, since: started_at }
    }

    /// Returns a file's failure state after a write with this result. A success clears it. A repeated failure updates
    /// the reason, and keeps the time of the first failure.
    pub(crate) fn after_write<T>(
        previous: Option<Self>,
        now: Instant,
        result: Result<T, impl Into<String>>,
    ) -> Option<Self> {
        let reason = result.err()?.into();
        Some(Self { reason, since: previous.map_or(now, |previous| previous.since) })
    }
}
