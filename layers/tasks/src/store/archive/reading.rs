//! Reads archived records, for the application and for peers. They do not return to memory, where they would be the
//! first to be evicted again.

use alloc::collections::BTreeSet;
use alloc::vec;

use gossip_core::{Instant, NodeId};

use super::jobs::InFlight;
use super::{ArchiveJob, ArchiveLocation};
use crate::extras::RECEIPT;
use crate::links::outbox::Sent;
use crate::task::{Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::{Message, Reader, SavedEntry};

/// The requests of one peer. It gets one record at a time, which limits the memory that it can occupy.
#[derive(Debug, Default)]
pub(super) struct Requests {
    queued: BTreeSet<TaskId>,
    /// The records that this member [hands off](super::handoff), each with whether it is already safe. The others
    /// are sent first.
    pub(super) handoff: BTreeSet<(bool, TaskId)>,
    last_sent: Option<TaskId>,
}

impl Requests {
    fn first(&self) -> Option<TaskId> {
        self.queued.first().copied().or_else(|| self.handoff.first().map(|(_, id)| *id))
    }

    fn remove_first(&mut self) {
        if self.queued.pop_first().is_none() {
            self.handoff.pop_first();
        }
    }
}

impl Tasks {
    /// Returns whether a task was evicted from memory, but its result is still available from the archive.
    pub fn is_archived(&self, id: TaskId) -> bool {
        self.store.archive.unwritten(id).is_some() || self.archive_location(id).is_some()
    }

    /// Returns where the record of an evicted task is stored. Pass that item to [`Tasks::decode_archived`].
    pub fn archive_location(&self, id: TaskId) -> Option<ArchiveLocation> {
        self.store.archive.entries.get(&id).filter(|entry| entry.expires_at > self.now).map(|entry| entry.location)
    }

    /// Decodes a record that was read from the archive. Returns `None` if it is corrupt, or was deleted meanwhile.
    pub fn decode_archived(&self, id: TaskId, item: &[u8]) -> Option<Record> {
        let written_at = self.store.archive.files.get(&self.archive_location(id)?.file)?.written_at;
        let SavedEntry::Record(found, mut record) = Reader::new(written_at.at, item).saved()? else { return None };
        record.set_state_changed_at(record.state_changed_at().earlier(written_at.before_zero));
        record.submitted_before = record.submitted_before.saturating_add(written_at.before_zero);

        // A rating and a retry are recorded in the receipt.
        if let Some(receipt) = self.receipt(id) {
            record.verdict = receipt.verdict;
            record.extras = receipt.extras.without(RECEIPT);
        }
        (found == id && record.has_ended()).then_some(record)
    }

    /// Handles a peer's query for an archived task.
    pub(crate) fn request_archived(&mut self, peer: NodeId, id: TaskId) {
        self.store.archive.requests.retain(|other, _| self.cluster.is_live(*other));
        self.store.archive.requests.entry(peer).or_default().queued.insert(id);
    }

    /// Returns a peer that is ready for a record, and the task that it has requested.
    pub(super) fn next_requester(&self) -> Option<(NodeId, TaskId)> {
        self.store.archive.requests.iter().find_map(|(peer, requests)| {
            let id = requests.first()?;
            requests.last_sent.is_none_or(|last| !self.transfers.is_copying(last)).then_some((*peer, id))
        })
    }

    pub(super) fn start_read(&mut self, now: Instant) -> Option<ArchiveJob> {
        while let Some((peer, id)) = self.next_requester() {
            let requests = self.store.archive.requests.get_mut(&peer)?;
            requests.remove_first();
            requests.last_sent = Some(id);
            if let Some(location) = self.archive_location(id) {
                self.store.archive.in_flight = Some(InFlight::Read { peer, id });
                return Some(ArchiveJob::Read(location));
            }
            self.send_archived(peer, id, None);
            self.flush_at.get_or_insert(now);
        }
        None
    }

    /// Responds to a peer's query. Without a record from a file, it gets whatever this member has in memory.
    pub(super) fn send_archived(&mut self, peer: NodeId, id: TaskId, record: Option<Record>) {
        if let Some(record) = record.or_else(|| self.store.archive.unwritten(id).cloned()) {
            self.send_handshake(peer);
            self.transfers.send(peer, Message::Copies(vec![(id, record)]), Sent::Copies(vec![id]));
        } else {
            self.outbox.queue_copies(peer, [id]);
        }
    }
}
