//! Decides which received messages are new to the application, and stores the latest ones.
//!
//! Other members keep the messages of the last minutes, and send them to every member that joins. A new member delivers
//! only those that were sent since it joined. A member that restarts with a data directory skips those that it has
//! received before. Their ids are in the *seen file*.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use gossip_core::broadcast::MessageId;
use gossip_core::{Instant, NodeId};

use super::stored::{MESSAGE_OVERHEAD_BYTES, StoredMessage};
use crate::disk::SeenFile;

/// A message that seems to be sent up to this long before the join still counts as new. Ages are sent in tenths of a
/// second, and other members notice a join a little earlier than the joiner.
const JOIN_TIME_TOLERANCE: Duration = Duration::from_millis(250);
/// Maximum size of the recent messages, in bytes.
const MAX_RECENT_BYTES: usize = 4 << 20;

/// The latest messages of this run, and the ids of those that the previous run has received.
pub(crate) struct Past {
    /// The time at which this member first saw another live one.
    pub(crate) joined: Option<Instant>,
    /// The newest messages, in order of arrival.
    recent: VecDeque<StoredMessage>,
    /// Ids of the messages in `recent`.
    ids: MessageIdSet,
    recent_bytes: usize,
    max_recent_bytes: usize,
    seen_file: Option<SeenFile>,
    /// Number of ids that the file keeps at least: as many as the history of another member can hold.
    seen_file_capacity: usize,
}

/// A set of message ids: the sequence numbers for each sender and generation (run). Numbers are mostly added and
/// removed at the ends of a sender's set, which is friendly to the CPU cache.
#[derive(Default)]
struct MessageIdSet(BTreeMap<(NodeId, u64), BTreeSet<u64>>);

impl MessageIdSet {
    fn contains(&self, id: MessageId) -> bool {
        let Some(numbers) = self.0.get(&(id.origin, id.generation)) else { return false };
        numbers.last() >= Some(&id.sequence) && numbers.contains(&id.sequence)
    }

    fn insert(&mut self, id: MessageId) {
        self.0.entry((id.origin, id.generation)).or_default().insert(id.sequence);
    }

    fn remove(&mut self, id: MessageId) {
        let sender = (id.origin, id.generation);
        let Some(numbers) = self.0.get_mut(&sender) else { return };
        numbers.remove(&id.sequence);
        if numbers.is_empty() {
            self.0.remove(&sender);
        }
    }
}

impl Past {
    pub(crate) fn new(seen_file: Option<SeenFile>, history_bytes: usize, max_bytes: usize) -> Self {
        let seen_file_capacity = (history_bytes / MESSAGE_OVERHEAD_BYTES).clamp(1024, 1 << 20);
        Self {
            joined: None,
            recent: VecDeque::new(),
            ids: MessageIdSet::default(),
            recent_bytes: 0,
            max_recent_bytes: max_bytes.min(MAX_RECENT_BYTES),
            seen_file,
            seen_file_capacity,
        }
    }

    /// Records that this member has joined a cluster, unless it has before. Returns the time of the first call.
    pub(crate) fn mark_joined(&mut self, now: Instant) -> Instant {
        if self.joined.is_none()
            && let Some(file) = &mut self.seen_file
        {
            // Create the file. It tells the next run that this one was a member, even if no message arrives.
            file.record(None, self.seen_file_capacity);
        }
        *self.joined.get_or_insert(now)
    }

    /// Stores a received message, and returns whether it is new to the application. The id goes to disk first, so that
    /// a process that is killed during the delivery does not deliver it again. Repeated calls for a message are safe.
    pub(crate) fn receive(&mut self, now: Instant, message: &StoredMessage) -> bool {
        let joined = self.mark_joined(now);
        if !self.ids.contains(message.id) {
            if let Some(file) = &mut self.seen_file {
                file.record(Some(message.id), self.seen_file_capacity);
            }
            self.store(message.clone());
        }

        match self.seen_file.as_ref().and_then(|file| file.had(message.id)) {
            Some(was_received_by_previous_run) => !was_received_by_previous_run,
            None => message.sent + JOIN_TIME_TOLERANCE >= joined,
        }
    }

    /// Adds a message to the latest ones, and drops the oldest if they exceed the size limit.
    pub(crate) fn store(&mut self, message: StoredMessage) {
        // A message above the limit would only push all others out.
        if message.size() > self.max_recent_bytes {
            return;
        }
        self.recent_bytes += message.size();
        self.ids.insert(message.id);
        self.recent.push_back(message);
        while self.recent_bytes > self.max_recent_bytes
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.size();
            self.ids.remove(oldest.id);
        }
    }

    /// The kept messages, sorted by the time at which they were sent.
    pub(crate) fn recent(&self) -> Vec<StoredMessage> {
        let mut recent = Vec::from(self.recent.clone());
        recent.sort_by_key(|message| message.sent);
        recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_kept_once_and_its_sender_is_forgotten_with_it() {
        let message = |sender: &str, sequence, len| StoredMessage {
            id: MessageId { origin: NodeId::from_name(sender), generation: 1, sequence },
            sent: Instant::ZERO,
            topic: bytes::Bytes::new(),
            payload: vec![0; len].into(),
        };
        let mut past = Past::new(None, 0, usize::MAX);
        for (sender, sequence) in [("a", 2), ("a", 1), ("b", 2), ("a", 2), ("a", 1)] {
            past.receive(Instant::ZERO, &message(sender, sequence, 0));
        }
        assert_eq!(past.recent().len(), 3);

        past.store(message("c", 1, MAX_RECENT_BYTES - MESSAGE_OVERHEAD_BYTES));
        assert_eq!((past.recent().len(), past.ids.0.len()), (1, 1));
    }
}
