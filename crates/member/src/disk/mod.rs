//! The contract with the disk. The member hands out writes and learns their outcome. Whatever depends on a write waits
//! for it, the changes of one turn share a write, and a write that failed is repeated.

mod contract;
mod inbox;
mod journal;
mod keys;
#[cfg(feature = "tasks")]
mod tasks;

use gossip_core::{Instant, Node, Peer};

pub use contract::{Batch, DiskStats, File, Pieces, Stored, Write};
use inbox::InboxFile;
pub(crate) use keys::KeyFiles;
#[cfg(feature = "tasks")]
pub(crate) use tasks::TaskFiles;

/// The state of the files of keys, tasks and the inbox. The committee keeps that of its log.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    pub(crate) keys: KeyFiles,
    #[cfg(feature = "tasks")]
    pub(crate) tasks: TaskFiles,
    pub(crate) inbox: InboxFile,
    full: Option<Refusal>,
}

impl Disk {
    pub(crate) fn new(keys: KeyFiles) -> Self {
        Self { keys, ..Self::default() }
    }

    pub(crate) fn has_write(&self) -> bool {
        #[cfg(feature = "tasks")]
        if self.tasks.has_write() {
            return true;
        }
        self.keys.has_write()
    }

    pub(crate) fn handle_room(&mut self, now: Instant, room: Result<(), String>) {
        self.full = Refusal::after(self.full.take(), now, &room.map(|()| 0));
    }

    /// The reason why writes of keys are refused.
    pub(crate) fn key_refusal(&self) -> Option<&Refusal> {
        self.keys.refusal().or(self.full.as_ref())
    }

    pub(crate) fn handle_inbox_written(&mut self, now: Instant, result: Result<(), String>) {
        self.inbox.handle_written(now, result, self.full.is_some());
    }

    /// Whether a further direct message might not get onto the disk.
    pub(crate) fn refuses_letters(&self) -> bool {
        self.inbox.refusal().is_some() || self.full.is_some()
    }

    /// The reason why keys, tasks or direct messages are refused.
    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        let refusals = [
            self.key_refusal(),
            #[cfg(feature = "tasks")]
            self.tasks.refusal(),
            self.inbox.refusal(),
        ];
        refusals.into_iter().flatten().next()
    }

    pub(crate) fn snapshot_refusal(&self) -> Option<&Refusal> {
        let refusals = [
            self.keys.snapshot_refusal(),
            #[cfg(feature = "tasks")]
            self.tasks.snapshot_refusal(),
        ];
        refusals.into_iter().flatten().next()
    }

    /// Ends all pauses, so that every file with changes is written once more.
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

/// The failures of a file since its last good write.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) reason: String,
    pub(crate) since: Instant,
}

impl Refusal {
    /// The state of a file whose write does not end.
    fn hung(since: Instant) -> Self {
        Self { reason: format!("a write has not ended for {} s", journal::HUNG.as_secs()), since }
    }

    /// Returns the state of a file after one more write.
    pub(crate) fn after(before: Option<Self>, now: Instant, result: &Result<u64, String>) -> Option<Self> {
        let reason = result.as_ref().err()?.clone();
        Some(Self { reason, since: before.map_or(now, |before| before.since) })
    }
}
