//! The contract with the disk. The member hands out writes and learns their outcome. Whatever depends on a write waits
//! for it, the changes of one turn share a write, and a write that failed is repeated.

mod contract;
mod journal;
mod keys;
mod tasks;

use gossip_core::{Instant, Node, Peer};
use gossip_tasks::{Damaged, Tasks};

pub use contract::{Batch, DiskStats, File, Stored, Write};
use keys::KeyFiles;
use tasks::TaskFiles;

/// The state of the files of keys and tasks. The committee keeps that of its log.
#[derive(Debug)]
pub(crate) struct Disk {
    pub(crate) keys: KeyFiles,
    pub(crate) tasks: TaskFiles,
    full: Option<Refusal>,
}

impl Disk {
    /// Restores the stored tasks. The node has its own part already.
    pub(crate) fn open<P: Peer>(
        node: &mut Node<P>,
        now: Instant,
        tasks: &mut Tasks,
        stored: &Stored,
    ) -> Result<Self, Damaged> {
        Ok(Self { keys: KeyFiles::default(), tasks: TaskFiles::open(tasks, node, now, stored)?, full: None })
    }

    pub(crate) fn has_write(&self) -> bool {
        self.keys.has_write() || self.tasks.has_write()
    }

    pub(crate) fn poll_write<P: Peer>(&mut self, node: &Node<P>, now: Instant, tasks: &mut Tasks) -> Option<Write> {
        self.keys.poll_write(node, now).or_else(|| self.tasks.poll_write(tasks, now, node.wall_clock(now)))
    }

    pub(crate) fn handle_room(&mut self, now: Instant, room: Result<(), String>) {
        self.full = Refusal::after(self.full.take(), now, &room.map(|()| 0));
    }

    /// The reason why writes of keys are refused.
    pub(crate) fn key_refusal(&self) -> Option<&Refusal> {
        self.keys.refusal().or(self.full.as_ref())
    }

    /// Ends all pauses, so that every file with changes is written once more.
    pub(crate) fn close(&mut self) {
        self.keys.close();
        self.tasks.handle_timeout(Instant::FAR_FUTURE);
    }

    pub(crate) fn handle_timeout<P: Peer>(&mut self, node: &Node<P>, now: Instant) {
        self.keys.handle_timeout(node, now);
        self.tasks.handle_timeout(now);
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.keys.poll_timeout().into_iter().chain(self.tasks.poll_timeout()).min()
    }
}

/// The failures of a file since its last good write.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) reason: String,
    pub(crate) since: Instant,
}

impl Refusal {
    /// Returns the state of a file after one more write.
    pub(crate) fn after(before: Option<Self>, now: Instant, result: &Result<u64, String>) -> Option<Self> {
        let reason = result.as_ref().err()?.clone();
        Some(Self { reason, since: before.map_or(now, |before| before.since) })
    }
}
