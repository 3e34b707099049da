//! Tracks which of one publisher's messages have been received, are missing, or are still in the history.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::num::NonZeroU64;
use core::time::Duration;

use crate::identity::{Identity, NodeId};
use crate::time::Instant;
use crate::window::{MAX_SEQUENCE_GAP, Window};
use crate::wire::broadcast::Announcement;

/// Maximum time to delay a gap report while the gap may still grow.
const MAX_REPORT_DELAY: Duration = Duration::from_secs(20);

/// A range of lost messages that has not been reported yet. During a burst, each new message may extend it.
#[derive(Debug)]
struct Loss {
    since: Instant,
    first: u64,
    last: u64,
    count: u64,
}

/// This node's progress through the origin's flow control window.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The origin retains the messages after this sequence number.
    pub(crate) released: u64,
    /// When the origin's last progress query arrived.
    pub(crate) asked_at: Instant,
    /// All retained messages up to this sequence number have been received.
    pub(crate) received: u64,
    /// When the message that follows `received` was first found to be missing.
    pub(crate) stalled_since: Option<Instant>,
    /// Missing messages up to this sequence number are overdue, and are requested from the origin.
    pub(crate) repair_through: u64,
}

/// The progress of one pass through a publisher's missing messages, which are requested in ascending order.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// The last sequence number requested.
    pub(super) through: u64,
    /// When the last request times out. The next pass cannot start earlier.
    pub(super) answered_by: Instant,
}

/// Messages received from one generation of an origin.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) generation: u64,
    window: Window,
    /// When a message from the origin last arrived.
    pub(crate) heard: Instant,
    /// When this node last requested any of the origin's messages.
    pub(crate) asked: Option<Instant>,
    /// The first missing message that the request did not cover.
    pub(crate) unrequested: Option<NonZeroU64>,
    pub(super) pass: Pass,
    /// The flow control progress, or `None` until the origin sends its first progress query.
    pub(crate) progress: Option<Box<Progress>>,
    loss: Option<Box<Loss>>,
    /// Lowest sequence number that may still be in the history.
    pub(crate) first_held: u64,
    /// Highest sequence number whose message is old enough to be listed in an anti-entropy digest.
    pub(crate) last_aged: u64,
    /// Number of messages in the history.
    pub(crate) held: usize,
    /// The first sequence number seen, or 0 if there is none. Earlier messages do not count as missed.
    pub(crate) from: u64,
    /// The last sequence number in the digest from which this node first learned of the origin. Messages up to this
    /// number are catch-up traffic rather than live traffic.
    pub(crate) history: u64,
    /// Sequence number of the last ordered message delivered.
    pub(crate) last_ordered: u64,
    /// The sequence range that covers all gaps reported for ordered messages.
    pub(crate) ordered_gap: (u64, u64),
    /// Lowest sequence number received, used to estimate where the expected range starts. Set to 0 once the start is
    /// known.
    lowest: u64,
    /// When the message numbered `lowest` arrived. Set only if it arrived late, which suggests that this node missed
    /// earlier messages while it was a member.
    late_start: Option<Instant>,
    /// The sequence number up to which the origin has evicted its messages, and when this node learned of the eviction.
    dropped: Option<(u64, Instant)>,
    /// Highest sequence number received.
    pub(crate) top: u64,
    /// The highest sequence number that was given up without being received.
    last_lost: u64,
    /// When a hole in the sequence was first detected, and the highest sequence number that the hole may cover.
    hole: Option<(Instant, u64)>,
    /// Whether any message from this generation was for the application rather than the key-value store.
    pub(super) has_application_messages: bool,
    /// The records of the origin's earlier generations, oldest first. Empty unless this record is for the latest
    /// generation.
    pub(super) former: Vec<Origin>,
    /// No new record is created for a generation below this one, because its messages may already have been delivered.
    pub(super) first_open_generation: u64,
}

impl Origin {
    pub(crate) fn new(generation: u64, now: Instant) -> Self {
        Self {
            generation,
            window: Window::new(MAX_SEQUENCE_GAP),
            heard: now,
            asked: None,
            unrequested: None,
            pass: Pass::default(),
            progress: None,
            loss: None,
            first_held: u64::MAX,
            last_aged: 0,
            held: 0,
            from: 0,
            history: 0,
            last_ordered: 0,
            ordered_gap: (0, 0),
            lowest: u64::MAX,
            late_start: None,
            dropped: None,
            top: 0,
            last_lost: 0,
            hole: None,
            has_application_messages: false,
            former: Vec::new(),
            first_open_generation: 0,
        }
    }

    /// Returns the record for `generation`, which is either `self` or one of the records in `former`.
    pub(super) fn record(&self, generation: u64) -> Option<&Self> {
        if self.generation == generation {
            return Some(self);
        }
        self.former.iter().find(|record| record.generation == generation)
    }

    pub(super) fn record_mut(&mut self, generation: u64) -> Option<&mut Self> {
        if self.generation == generation {
            return Some(self);
        }
        self.former.iter_mut().find(|record| record.generation == generation)
    }

    /// Returns the records of all generations, oldest first.
    pub(super) fn records(&self) -> impl Iterator<Item = &Self> {
        self.former.iter().chain([self])
    }

    /// Permanently drops the record of one of the publisher's earlier generations. Returns the range of messages still
    /// missing from it, like [`Self::declare_lost`].
    pub(super) fn close(&mut self, mut former: Self) -> Option<(u64, u64, u64)> {
        self.first_open_generation = self.first_open_generation.max(former.generation.saturating_add(1));
        if let Some(numbers) = former.declare_lost(former.top) {
            former.add_loss(former.heard, numbers);
        }
        former.loss.map(|loss| (loss.first, loss.last, loss.count))
    }

    /// Adds a lost range to the next gap report.
    pub(super) fn add_loss(&mut self, now: Instant, (first, last, count): (u64, u64, u64)) {
        let loss = self.loss.get_or_insert_with(|| Box::new(Loss { since: now, first, last, count: 0 }));
        loss.first = loss.first.min(first);
        loss.last = loss.last.max(last);
        loss.count = loss.count.saturating_add(count);
    }

    pub(super) fn has_loss(&self) -> bool {
        self.loss.is_some()
    }

    /// Takes the lost range to report. If the message after the range is missing too, the range is likely to grow, so
    /// it is held back for up to `MAX_REPORT_DELAY`.
    pub(super) fn take_loss(&mut self, now: Instant) -> Option<(u64, u64, u64)> {
        let floor = self.floor();
        let loss = self
            .loss
            .take_if(|loss| loss.last != floor || floor >= self.top || now >= loss.since + MAX_REPORT_DELAY)?;
        Some((loss.first, loss.last, loss.count))
    }

    /// Records that this node should have received all messages from `first` onwards, even if it discovered the origin
    /// later.
    pub(crate) fn expect_from(&mut self, now: Instant, first: u64) {
        self.begin(first);
        if first < self.from.min(self.lowest) {
            let last = self.floor().min(self.from.min(self.lowest) - 1);
            if first <= last {
                self.add_loss(now, (first, last, last - first + 1));
            }
            self.from = first;
        }
        // The start of the expected range is now known, so stop estimating it.
        self.late_start = None;
        self.lowest = 0;
    }

    /// Pins the start of the expected range to `first`, so that only missing messages from `first` onwards count as
    /// holes.
    pub(super) fn watch_from(&mut self, first: u64) {
        self.from = first;
        self.late_start = None;
        self.lowest = 0;
    }

    /// Returns the sequence range in which every message is either received or tracked as a hole.
    pub(super) fn received_range(&self) -> Option<(u64, u64)> {
        let low = if self.lowest == 0 { self.from } else { self.from.min(self.lowest) };
        (1..=self.top).contains(&low).then_some((low, self.top))
    }

    /// Extends gap detection to the holes above `after`. Returns whether it did not cover all of them yet.
    ///
    /// Gap detection starts at the first message that arrived, but older messages may be pulled later. Call this as
    /// soon as the holes between those are known to be losses, because declaring a later message lost erases them.
    pub(super) fn watch_holes_after(&mut self, after: u64) -> bool {
        if self.lowest == 0 {
            return false;
        }
        let first = self.missing(self.lowest.max(after.saturating_add(1)), self.from.saturating_sub(1)).next();
        self.from = first.unwrap_or(self.from);
        first.is_some()
    }

    /// Returns the first missing sequence number above `after` that has not been reported as lost yet. Only holes
    /// between received messages are considered.
    #[cfg(feature = "kv")]
    pub(super) fn first_unreported(&self, after: u64) -> Option<u64> {
        let first = after.saturating_add(1);
        let given_up = self.loss.as_ref().filter(|loss| loss.last >= first).map(|loss| loss.first.max(first));
        given_up.or_else(|| self.missing(self.received_range()?.0.max(first), self.top).next())
    }

    /// Returns the last sequence number of the contiguous run of received messages that follows `after`.
    pub(super) fn complete_through(&self, after: u64) -> u64 {
        if after < self.last_lost {
            return after;
        }
        self.missing(after.saturating_add(1), self.top).next().map_or(self.top, |missing| missing - 1).max(after)
    }

    /// Whether the record has no message in the history, no former generation and no loss to report.
    pub(super) fn is_unused(&self) -> bool {
        self.held == 0 && self.former.is_empty() && !self.has_loss()
    }

    /// Whether the history has messages of this generation that are old enough to be listed in a digest.
    pub(super) fn has_messages_to_announce(&self) -> bool {
        self.held > 0 && self.first_held <= self.last_aged
    }

    /// Returns this generation's entry for an anti-entropy digest: the range of sequence numbers that this node can
    /// supply.
    pub(super) fn announcement(&self, id: NodeId) -> Announcement {
        Announcement { origin: Identity::new(id, self.generation), first: self.first_held, last: self.last_aged }
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.window.contains(sequence)
    }

    /// Sets the first sequence number seen, unless it is already set.
    pub(crate) fn begin(&mut self, first: u64) {
        if self.from == 0 {
            self.from = first;
        }
    }

    /// Returns the sequence number up to which every message has been received or declared lost.
    pub(crate) fn floor(&self) -> u64 {
        self.window.floor()
    }

    /// Checks for missing messages before `sequence`. Those missing for longer than `timeout` are declared lost and
    /// returned as `(first, last, count)`.
    pub(crate) fn look_for_holes(&mut self, now: Instant, sequence: u64, timeout: Duration) -> Option<(u64, u64, u64)> {
        let first = self.from.max(self.floor().saturating_add(1));
        let hole = self.hole.filter(|(_, last)| *last >= first);
        self.hole = hole.or_else(|| (sequence > first).then_some((now, sequence - 1)));
        let (since, last) = self.hole?;
        if now <= since + timeout {
            return None;
        }
        self.hole = None;
        self.declare_lost(last)
    }

    /// Records the arrival of a message. Returns true if the lowest-numbered message so far arrived late, in which case
    /// this node may have missed earlier messages while it was a member.
    pub(crate) fn record_arrival(&mut self, now: Instant, sequence: u64, late: bool) -> bool {
        if sequence < self.lowest {
            (self.lowest, self.late_start) = (sequence, (late && sequence > 1).then_some(now));
        }
        self.late_start.is_some()
    }

    /// Records the first sequence number that the origin still holds.
    pub(crate) fn record_first_retained(&mut self, now: Instant, first: u64) {
        let last = first.saturating_sub(1).min(self.top);
        if self.missing(self.from, last).next().is_some() {
            self.dropped.get_or_insert((last, now));
        }
    }

    /// Declares messages lost if the origin has evicted them and no member has offered any for `timeout`.
    ///
    /// `overflows` indicates that the history is full or nearly full. If so, and if the lowest-numbered message arrived
    /// late, all earlier messages are declared lost, because they were probably evicted before this node could see
    /// them.
    pub(crate) fn declare_evicted_lost(
        &mut self,
        now: Instant,
        timeout: Duration,
        overflows: bool,
    ) -> Option<(u64, u64, u64)> {
        let asked = self.asked.unwrap_or(Instant::ZERO);
        let is_over = |since: Instant| now >= asked.max(since) + timeout;
        if self.late_start.take_if(|since| is_over(*since)).is_some() && overflows {
            // Any holes between the lowest message and the first one that arrived are losses too.
            self.from = self.lowest;
            let last = core::mem::take(&mut self.lowest) - 1;
            return Some((1, last, last));
        }
        let (last, _) = self.dropped.take_if(|(_, since)| is_over(*since))?;
        self.declare_lost(last)
    }

    /// Whether any message below the highest sequence number may be missing.
    pub(crate) fn has_holes(&self) -> bool {
        self.has_loss() || self.late_start.is_some() || self.missing(self.from, self.top).next().is_some()
    }

    /// Whether to ask the publisher which messages it still holds. This is the case if a hole was detected no later
    /// than `before`, and the publisher is not known to have evicted the missing messages.
    pub(crate) fn needs_digest(&self, before: Instant) -> bool {
        self.dropped.is_none() && self.hole.is_some_and(|(since, _)| since <= before)
    }

    /// Declares the missing messages up to `last` lost, and returns them as `(first, last, count)`.
    pub(crate) fn declare_lost(&mut self, last: u64) -> Option<(u64, u64, u64)> {
        let mut missing = self.window.missing(self.from, last);
        let first = missing.next()?;
        let (last, count) = missing.fold((first, 1), |(_, count), at| (at, count + 1));
        _ = self.window.give_up(last);
        self.last_lost = self.last_lost.max(last);
        Some((first, last, count))
    }

    pub(super) fn set_span(&mut self, span: u64) {
        self.window.span = span;
    }

    /// Records a sequence number. Returns how many missing messages fell out of the window as a result.
    pub(crate) fn insert(&mut self, sequence: u64) -> u64 {
        self.top = self.top.max(sequence);
        let overrun = self.window.insert(sequence);
        if overrun > 0 {
            self.last_lost = self.last_lost.max(sequence.saturating_sub(self.window.span));
        }
        overrun
    }

    /// Returns the sequence numbers from `first` to `last` that are missing and can still be received, in ascending
    /// order.
    pub(crate) fn missing(&self, first: u64, last: u64) -> impl Iterator<Item = u64> + '_ {
        self.window.missing(first, last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_message_ends_a_run_of_received_ones() {
        let mut origin = Origin::new(1, Instant::ZERO);
        origin.begin(1);
        for sequence in [1, 4, 5] {
            origin.insert(sequence);
        }
        assert_eq!(origin.declare_lost(5), Some((2, 3, 2)));
        assert_eq!([1, 3].map(|after| origin.complete_through(after)), [1, 5]);
    }
}
