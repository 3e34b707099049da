//! Decides which messages are new. Other members keep a history of minutes and send it to every member that joins. A new
//! member hands out only messages sent since it joined. A restarted one skips those that it has received before.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use gossip_core::broadcast::MessageId;
use gossip_core::{Instant, NodeId};

use crate::disk::SeenFile;

/// Tolerance in the age of messages, which is sent in tenths of a second. Others also notice a join a little earlier.
const SLACK: Duration = Duration::from_millis(250);
/// Maximum size of the recent messages, in bytes.
const MAX_BYTES: usize = 4 << 20;
/// Size of a kept message besides its topic and payload, in bytes.
const OVERHEAD: usize = 96;

/// A message that was received or sent here.
#[derive(Clone, Debug)]
pub(crate) struct Kept {
    pub(crate) id: MessageId,
    pub(crate) sent: Instant,
    pub(crate) topic: Bytes,
    pub(crate) payload: Bytes,
}

impl Kept {
    pub(crate) fn size(&self) -> usize {
        self.topic.len() + self.payload.len() + OVERHEAD
    }
}

/// The messages of this generation and of the last one.
pub(crate) struct Past {
    /// The time at which this member first saw another live one.
    pub(crate) joined: Option<Instant>,
    /// The newest messages, in order of arrival.
    recent: VecDeque<Kept>,
    /// Ids of the messages in `recent`.
    ids: Ids,
    bytes: usize,
    seen: Option<SeenFile>,
    /// Number of ids in the file: as many as other members can keep messages.
    max_seen: usize,
}

/// A set of ids, by sender and generation. Numbers come and go at the ends of a sender's set, which stay in the cache.
#[derive(Default)]
struct Ids(BTreeMap<(NodeId, u64), BTreeSet<u64>>);

impl Ids {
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
    pub(crate) fn new(seen: Option<SeenFile>, history_bytes: usize) -> Self {
        let max_seen = (history_bytes / OVERHEAD).clamp(1024, 1 << 20);
        Self { joined: None, recent: VecDeque::new(), ids: Ids::default(), bytes: 0, seen, max_seen }
    }

    /// Notes that another member is live, and returns since when.
    pub(crate) fn join(&mut self, now: Instant) -> Instant {
        if self.joined.is_none() {
            self.seen.iter_mut().for_each(|seen| seen.record(None, self.max_seen));
        }
        *self.joined.get_or_insert(now)
    }

    /// Keeps a received message, and returns whether it is new. Its id is written first, so that a process that is killed
    /// while it hands the message out does not repeat it later. Each reader of the node's events may call this.
    pub(crate) fn receive(&mut self, now: Instant, message: &Kept) -> bool {
        let joined = self.join(now);
        if !self.ids.contains(message.id) {
            self.seen.iter_mut().for_each(|seen| seen.record(Some(message.id), self.max_seen));
            self.keep(message.clone());
        }
        let had = self.seen.as_ref().and_then(|seen| seen.had(message.id));
        had.map_or(message.sent + SLACK >= joined, |had| !had)
    }

    pub(crate) fn keep(&mut self, message: Kept) {
        // A message above the limit would only push all others out.
        if message.size() > MAX_BYTES {
            return;
        }
        self.bytes += message.size();
        self.ids.insert(message.id);
        self.recent.push_back(message);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.recent.pop_front()
        {
            self.bytes -= oldest.size();
            self.ids.remove(oldest.id);
        }
    }

    /// The kept messages, sorted by the time at which they were sent.
    pub(crate) fn recent(&self) -> Vec<Kept> {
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
        let message = |sender: &str, sequence, len| Kept {
            id: MessageId { origin: NodeId::from_name(sender), generation: 1, sequence },
            sent: Instant::ZERO,
            topic: Bytes::new(),
            payload: vec![0; len].into(),
        };
        let mut past = Past::new(None, 0);
        for (sender, sequence) in [("a", 2), ("a", 1), ("b", 2), ("a", 2), ("a", 1)] {
            past.receive(Instant::ZERO, &message(sender, sequence, 0));
        }
        assert_eq!(past.recent().len(), 3);

        past.keep(message("c", 1, MAX_BYTES - OVERHEAD));
        assert_eq!((past.recent().len(), past.ids.0.len()), (1, 1));
    }
}
