//! Tracks how far each publisher's ordered messages have been delivered.

use super::Log;
use crate::broadcast::message::MessageId;

impl Log {
    /// Whether a late ordered message falls within a gap that has already been reported.
    pub(crate) fn is_in_ordered_gap(&self, id: MessageId) -> bool {
        self.record(id).is_some_and(|origin| (origin.ordered_gap.0..=origin.ordered_gap.1).contains(&id.sequence))
    }

    /// Whether an ordered message is too late because a later one from its origin, in any generation, has been
    /// delivered.
    pub(crate) fn is_after_its_successor(&self, id: MessageId) -> bool {
        let Some(latest) = self.origins.get(&id.origin) else { return false };
        latest.record(id.generation).is_some_and(|origin| origin.last_ordered > id.sequence)
            || latest.records().any(|other| other.generation > id.generation && other.last_ordered > 0)
    }

    /// Returns the missing sequence numbers between the last delivered ordered message and `id`.
    pub(crate) fn missing_before(&self, id: MessageId) -> impl Iterator<Item = u64> + '_ {
        self.record(id).into_iter().flat_map(move |origin| {
            let first = origin.from.max(origin.last_ordered.saturating_add(1));
            origin.missing(first, id.sequence.saturating_sub(1))
        })
    }

    /// Whether no ordered message of the same generation has been delivered yet.
    pub(crate) fn is_first_ordered(&self, id: MessageId) -> bool {
        self.record(id).is_some_and(|origin| origin.last_ordered == 0)
    }

    /// Returns how far a message is ahead of the last delivered ordered message of its generation.
    pub(crate) fn distance_from_ordered(&self, id: MessageId) -> u64 {
        id.sequence.saturating_sub(self.record(id).map_or(0, |origin| origin.last_ordered))
    }

    /// Records the delivery of an ordered message.
    pub(crate) fn record_ordered(&mut self, id: MessageId) {
        if let Some(origin) = self.record_mut(id) {
            origin.last_ordered = origin.last_ordered.max(id.sequence);
        }
    }

    /// Checks for a gap before the ordered message `id`. If its predecessor `previous` is missing, records the gap and
    /// returns the sequence number just before the gap. Messages that precede the first one seen from the origin do not
    /// count as a gap.
    pub(crate) fn ordered_gap(&mut self, id: MessageId, previous: MessageId) -> Option<u64> {
        let is_known = self.knows(previous);
        let origin = self.record_mut(id)?;
        let last = origin.last_ordered.max(origin.from.saturating_sub(1));
        (previous.sequence > last && !is_known).then(|| {
            let first = if origin.ordered_gap.0 == 0 { last + 1 } else { origin.ordered_gap.0 };
            origin.ordered_gap = (first, previous.sequence);
            last
        })
    }
}
