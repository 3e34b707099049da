//! Withdraws the messages that have expired, or that another message replaces or cancels.

use alloc::vec::Vec;

use super::{History, size};
use crate::broadcast::message::{HistoryIndex, Message, MessageId, StoredMessage};
use crate::identity::Identity;
use crate::time::Instant;
use crate::wire::broadcast::ShortId;

impl History {
    /// Whether a stored message cancels or replaces `older`.
    pub(in crate::broadcast::log) fn supersedes(&self, older: &Message) -> bool {
        self.superseded_by(self.cancellation_hash(older.id)).is_some()
            || older.key().is_some_and(|key| self.find_key(older.id.origin(), older.topic(), key).is_some())
    }

    /// Applies replacement and cancellation. Returns the message's `supersedes` hash, whether the message is itself
    /// superseded, and whether it superseded another.
    pub(super) fn supersede(&mut self, index: HistoryIndex, held: &StoredMessage) -> (u64, bool, bool) {
        let id = held.id();
        let (supersedes, older) = match held {
            StoredMessage::Content(message, _) => {
                // A cancellation may arrive before the message that it cancels.
                if !self.superseding.is_empty() && self.superseded_by(self.cancellation_hash(id)).is_some() {
                    return (0, true, false);
                }
                let Some(key) = message.key() else { return (0, false, false) };
                let hash = self.hash_of_key(id.origin(), message.topic(), key);
                let last = self.superseded_by(hash);
                let newer = |index| self.entry(index).is_some_and(|kept| kept.held.id().sequence > id.sequence);
                if last.is_some_and(newer) {
                    return (0, true, false);
                }
                (hash, last)
            }
            StoredMessage::LeftOut { .. } => {
                let back = !self.superseding.is_empty() && self.superseded_by(self.cancellation_hash(id)).is_some();
                return (0, back, false);
            }
            StoredMessage::Withdrawn { back: 0, .. } => return (0, false, false),
            StoredMessage::Withdrawn { back, .. } => {
                let other = MessageId { sequence: id.sequence.saturating_sub(*back), ..id };
                (self.cancellation_hash(other), self.find(other))
            }
        };
        match self.superseding.find_mut(supersedes, |(hash, _)| *hash == supersedes) {
            Some(last) => last.1 = index,
            None => _ = self.superseding.insert_unique(supersedes, (supersedes, index), |(hash, _)| *hash),
        }
        (supersedes, false, older.is_some_and(|older| self.withdraw(older)))
    }

    /// Returns the `supersedes` hash for a message with a replacement key.
    fn hash_of_key(&self, origin: Identity, topic: &[u8], key: &[u8]) -> u64 {
        self.hasher.hash((origin, topic, key)).max(1)
    }

    /// Returns the newest message with this origin, topic and key.
    pub(in crate::broadcast::log) fn find_key(
        &self,
        origin: Identity,
        topic: &[u8],
        key: &[u8],
    ) -> Option<HistoryIndex> {
        self.superseded_by(self.hash_of_key(origin, topic, key))
    }

    /// Returns the `supersedes` hash for a cancellation of `id`.
    fn cancellation_hash(&self, id: MessageId) -> u64 {
        self.hasher.hash((id, ())).max(1)
    }

    fn superseded_by(&self, hash: u64) -> Option<HistoryIndex> {
        self.superseding.find(hash, |(of, _)| *of == hash).map(|(_, index)| *index)
    }

    /// Drops the content of a message and keeps its id. Returns whether there was content.
    pub(crate) fn withdraw(&mut self, index: HistoryIndex) -> bool {
        let at = index.checked_sub(self.front).and_then(|at| usize::try_from(at).ok());
        let Some(kept) = at.and_then(|at| self.kept.get_mut(at)) else { return false };
        let content = match &kept.held {
            StoredMessage::Withdrawn { .. } => return false,
            StoredMessage::LeftOut { .. } => false,
            StoredMessage::Content(..) => true,
        };
        self.bytes -= size(&kept.held);
        self.omitted -= usize::from(kept.held.is_omitted());
        if matches!(&kept.held, StoredMessage::Content(message, _) if message.is_in_parts()) {
            self.withdrawn_payloads.push(kept.short());
        }
        kept.held = StoredMessage::Withdrawn { id: kept.held.id(), class: kept.held.class(), back: 0 };
        self.bytes += size(&kept.held);
        content
    }

    /// Whether a message has expired or been replaced or cancelled.
    pub(crate) fn is_withdrawn(&self, id: MessageId) -> bool {
        let entry = self.find(id).and_then(|index| self.entry(index));
        entry.is_some_and(|entry| matches!(entry.held, StoredMessage::Withdrawn { back: 0, .. }))
    }

    /// Drains the ids of the large payloads whose messages have expired or been replaced or cancelled since the last
    /// call.
    pub(crate) fn take_withdrawn_payloads(&mut self) -> Vec<ShortId> {
        core::mem::take(&mut self.withdrawn_payloads)
    }

    #[inline]
    pub(crate) fn has_withdrawn_payloads(&self) -> bool {
        !self.withdrawn_payloads.is_empty()
    }

    /// Drops the content of the messages whose TTL has expired, and returns how many there were.
    pub(crate) fn expire(&mut self, now: Instant) -> u64 {
        let mut expired = 0;
        while let Some(index) = self.expiring.pop(now) {
            expired += u64::from(self.withdraw(index));
        }
        expired
    }
}
