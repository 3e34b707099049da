//! Hands off the archive of a draining member to the keepers that are staying.
//!
//! Each keeper gets the records as if it had queried them: one at a time, so that they need no more memory than that.
//! A record is *safe* once a staying keeper with a disk has it. Any other member would evict and lose it.

use alloc::vec::Vec;

use gossip_core::{Identity, NodeId};

use super::Archive;
use crate::task::{Outcome, Record, TaskId};
use crate::tasks::Tasks;
use crate::wire::Message;

impl Archive {
    /// Returns the members that were known to have the record at its eviction, or have received it since.
    fn holders(&self, id: TaskId) -> impl Iterator<Item = Identity> {
        self.holders.get(&id).into_iter().flatten().copied()
    }

    /// Records that a member has no memory for a copy. That may overtake the end of the copy's transfer.
    pub(crate) fn record_refusal(&mut self, id: TaskId, member: NodeId) {
        if self.entries.contains_key(&id) || self.unwritten.contains_key(&id) {
            self.refusals.insert((id, member));
        }
    }
}

impl Tasks {
    /// If this member is draining, queues its archive for the current keepers.
    pub(crate) fn hand_off_archive(&mut self) {
        if !self.cluster.is_draining {
            return;
        }
        self.store.archive.requests.values_mut().for_each(|requests| requests.handoff.clear());
        for id in self.store.archive.entries.keys().copied().collect::<Vec<_>>() {
            self.hand_off_archived(id);
        }
    }

    /// If this member is draining and has the task in a file, queues it for the keepers that are missing it.
    pub(crate) fn hand_off_archived(&mut self, id: TaskId) {
        if !self.cluster.is_draining || self.archive_location(id).is_none() {
            return;
        }
        let keepers = self.cluster.replica_set(id.origin.id);
        let staying: Vec<NodeId> = keepers.iter().map(|it| it.id).filter(|it| self.cluster.is_staying(*it)).collect();
        for keeper in &staying {
            if !self.has_confirmed_stay(*keeper) {
                self.request_drain_status(*keeper);
            }
        }

        // A member that keeps its disk will probably return, so more copies would only use up the quota of others.
        let is_safe = staying.iter().any(|keeper| self.retains_copy(*keeper, id));
        if is_safe && self.cluster.site(self.me.id).is_some_and(|site| site.has_disk) {
            return;
        }
        for keeper in staying {
            if !self.retains_copy(keeper, id) {
                self.store.archive.requests.entry(keeper).or_default().handoff.insert((is_safe, id));
            }
        }
    }

    /// Returns whether `member` has received the record, and still has the disk that it had then.
    fn retains_copy(&self, member: NodeId, id: TaskId) -> bool {
        let Some(site) = self.cluster.site(member).filter(|site| site.has_disk) else { return false };
        let has_same_disk = |holder: Identity| {
            self.cluster.is_live_generation(holder)
                || site.first_generation.is_some_and(|first| first <= holder.generation)
        };
        let archive = &self.store.archive;
        !archive.refusals.contains(&(id, member))
            && archive.holders(id).any(|holder| holder.id == member && has_same_disk(holder))
    }

    /// Handles the end of a successful transfer, which may have carried an archived record.
    pub(crate) fn record_archive_transfer(&mut self, to: NodeId, message: &Message) {
        let (Message::Copies(records), Some(generation)) = (message, self.cluster.generation(to)) else { return };
        for (id, record) in records {
            if self.cluster.is_draining && record.has_ended() && !record.is_receipt() && self.is_archived(*id) {
                let holders = self.store.archive.holders.entry(*id).or_default();
                holders.retain(|holder| holder.id != to);
                holders.push(Identity::new(to, generation));
            }
        }
    }

    /// Returns whether records are waiting to be written, read or sent.
    pub(crate) fn is_handing_off_archive(&self) -> bool {
        let archive = &self.store.archive;
        archive.in_flight.is_some()
            || !archive.unwritten.is_empty()
            || archive.requests.values().any(|requests| !requests.handoff.is_empty())
    }

    /// Returns the archived tasks that are not safe.
    pub(crate) fn owed_from_archive(&self) -> impl Iterator<Item = TaskId> {
        let is_safe = move |id: TaskId| {
            let mut holders = self.store.archive.holders(id);
            holders.any(|holder| self.has_confirmed_stay(holder.id) && self.retains_copy(holder.id, id))
        };
        let ids = self.store.archive.entries.keys().chain(self.store.archive.unwritten.keys()).copied();
        ids.filter(move |id| self.is_archived(*id) && !is_safe(*id))
    }

    /// Returns whether the archive has a task that is done, so that a peer need not send a result for it.
    pub(crate) fn has_archived_result(&self, id: TaskId) -> bool {
        self.is_archived(id) && self.receipt(id).and_then(Record::outcome) == Some(Outcome::Done)
    }

    /// Returns whether the archive is missing this record, and would store it after its eviction.
    pub(crate) fn archive_wants(&self, id: TaskId, record: &Record) -> bool {
        self.store.archive.fits_quota(record) && !self.is_archived(id)
    }
}
