//! Decides which received messages are new to the application, and stores the latest ones.
//!
//! Other members keep the messages of the last minutes, and send them to every member that joins. A new member delivers
//! only those that were sent since it joined. A member that restarts with a data directory skips those that it has
//! received before. Their ids are in the *seen file*.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::broadcast::MessageId;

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
    recent_bytes: usize,
    max_recent_bytes: usize,
    /// The number of messages that `recent` had no space for, and the latest time at which one of them was sent.
    evicted: Option<(u64, Instant)>,
    seen_file: Option<SeenFile>,
    /// Number of ids that the file keeps at least: as many as the history of another member can hold.
    seen_file_capacity: usize,
    /// The messages with skipped payloads whose ids are in the file.
    skipped: HashSet<MessageId>,
}

impl Past {
    pub(crate) fn new(seen_file: Option<SeenFile>, history_bytes: usize, max_bytes: usize) -> Self {
        let seen_file_capacity = (history_bytes / MESSAGE_OVERHEAD_BYTES).clamp(1024, 1 << 20);
        Self {
            joined: None,
            recent: VecDeque::new(),
            recent_bytes: 0,
            max_recent_bytes: max_bytes.min(MAX_RECENT_BYTES),
            evicted: None,
            seen_file,
            seen_file_capacity,
            skipped: HashSet::new(),
        }
    }

    /// Records that this member has joined a cluster, unless it has before.
    pub(crate) fn mark_joined(&mut self, now: Instant) {
        if self.joined.is_none()
            && let Some(file) = &mut self.seen_file
        {
            // Create the file. It tells the next run that this one was a member, even if no message arrives.
            file.record(&[], self.seen_file_capacity);
        }
        self.joined.get_or_insert(now);
    }

    /// Writes the ids of received messages to the disk. Call it before their delivery, so that a process that is killed
    /// meanwhile does not deliver them again.
    pub(crate) fn record_ids(&mut self, now: Instant, messages: &[StoredMessage]) {
        self.mark_joined(now);
        if let Some(file) = self.seen_file.as_mut().filter(|_| !messages.is_empty()) {
            let ids: Vec<MessageId> = messages.iter().map(StoredMessage::id).collect();
            file.record(&ids, self.seen_file_capacity);
        }
    }

    /// Whether this is the first run of a member with a disk.
    pub(crate) fn has_new_file(&self) -> bool {
        self.seen_file.as_ref().is_some_and(|file| !file.was_member())
    }

    /// Writes the ids of old messages whose payloads were skipped. The next run would otherwise take them for new.
    pub(crate) fn record_skipped(&mut self, skipped: HashSet<MessageId>) {
        let ids: Vec<MessageId> = skipped.difference(&self.skipped).copied().collect();
        if let Some(file) = self.seen_file.as_mut().filter(|_| !ids.is_empty()) {
            file.record(&ids, self.seen_file_capacity);
        }
        self.skipped = skipped;
    }

    /// Whether a received message is new to the application.
    pub(crate) fn is_new(&self, message: &StoredMessage) -> bool {
        match self.seen_file.as_ref().and_then(|file| file.had(message.id())) {
            Some(was_received_by_previous_run) => !was_received_by_previous_run,
            None => self.joined.is_none_or(|joined| message.sent + JOIN_TIME_TOLERANCE >= joined),
        }
    }

    /// Adds a message to the latest ones, and drops the oldest if they exceed the size limit.
    pub(crate) fn store(&mut self, message: StoredMessage) {
        let size = message.size();
        // A message above the limit would only push all others out.
        if size > self.max_recent_bytes {
            self.record_eviction(&message);
            return;
        }
        self.recent_bytes += size;
        self.recent.push_back(message);
        while self.recent_bytes > self.max_recent_bytes
            && let Some(oldest) = self.recent.pop_front()
        {
            self.recent_bytes -= oldest.size();
            self.record_eviction(&oldest);
        }
    }

    fn record_eviction(&mut self, message: &StoredMessage) {
        let (count, latest) = self.evicted.unwrap_or_default();
        self.evicted = Some((count + 1, latest.max(message.sent)));
    }

    /// The number of all evicted messages, if any of them was sent at or after `since`.
    pub(crate) fn evicted(&self, since: Instant) -> Option<u64> {
        self.evicted.filter(|(_, latest)| *latest >= since).map(|(count, _)| count)
    }

    /// The highest id of each sender among the kept messages of the wanted topics, for the most recent senders.
    pub(crate) fn latest(&self, is_wanted: impl Fn(&[u8]) -> bool, max_senders: usize) -> Vec<MessageId> {
        let mut latest = HashMap::new();
        for id in self.recent.iter().rev().filter(|message| is_wanted(message.topic())).map(StoredMessage::id) {
            let sender = (id.origin, id.generation);
            if latest.len() < max_senders || latest.contains_key(&sender) {
                let highest = latest.entry(sender).or_insert(id);
                *highest = id.max(*highest);
            }
        }
        latest.into_values().collect()
    }

    /// The kept messages, sorted by the time at which they were sent.
    pub(crate) fn recent(&self) -> Vec<StoredMessage> {
        StoredMessage::sorted(self.recent.clone().into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_messages_are_kept_up_to_the_limit() {
        let mut past = Past::new(None, 0, 1000);
        for (sequence, len) in [(1, 400), (2, 400), (3, 400), (4, 1000)] {
            let id = MessageId { origin: gossip_core::NodeId::from_name("a"), generation: 1, sequence };
            past.store(StoredMessage::own(Instant::ZERO, id, "t".into(), vec![0; len].into()));
        }
        let kept: Vec<u64> = past.recent().iter().map(|message| message.id().sequence).collect();
        assert_eq!(kept, [2, 3]);
        assert_eq!([0, 1].map(|micros| past.evicted(Instant::from_micros(micros))), [Some(2), None]);
    }
}
