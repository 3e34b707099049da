//! Backpressure accounting for one consumer (*reader*) of messages, shared by the node's event queue and the drivers.
//!
//! A reader is *awaited* once it has read its first message, and for as long as it keeps making progress. Publishers
//! slow down for an awaited reader, and its queue accepts in-flight messages even when full. A reader that is not
//! awaited loses the messages that do not fit into its queue.

use core::time::Duration;

use crate::time::Instant;

/// A reader is considered stalled if it neither drains its queue nor reads [`MIN_PROGRESS`] messages within this time.
const READER_TIMEOUT: Duration = Duration::from_secs(20);
/// Number of messages that a reader with a backlog must read within `READER_TIMEOUT` to count as making progress.
const MIN_PROGRESS: usize = 200;
/// Approximate memory overhead per queued message, in bytes.
const OVERHEAD: usize = 128;

/// The backlog of one reader, or the worst backlog among several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Arrears {
    /// Number of unread messages that count towards backpressure.
    pub unread: usize,
    /// Number of messages dropped since the previous report.
    pub dropped: u64,
}

impl Arrears {
    /// Returns the field-wise maximum of two backlogs.
    #[must_use]
    pub fn worst(self, other: Self) -> Self {
        Self { unread: self.unread.max(other.unread), dropped: self.dropped.max(other.dropped) }
    }
}

/// Tracks the size of one reader's queue and the reader's progress.
#[derive(Debug, Default)]
pub struct Unread {
    messages: usize,
    bytes: usize,
    has_begun: bool,

    /// When the current `READER_TIMEOUT` interval started, or `None` if none is running.
    waiting_since: Option<Instant>,
    /// Number of messages read in the current interval.
    read: usize,
    /// After an overflow, the length to which the queue must drain before it accepts messages again. This gives the
    /// reader one long gap instead of many short ones.
    resume_at: Option<usize>,
    dropped: u64,
}

impl Unread {
    /// Decides whether to queue a payload of `len` bytes, and updates the counts. `has_room` indicates that the queue
    /// is below its normal limit. Above that limit, the payload is queued only if the reader is awaited and the queue
    /// holds less than `max_bytes`.
    pub fn admit(&mut self, now: Instant, len: usize, has_room: bool, max_bytes: usize) -> bool {
        let is_awaited = self.is_awaited(now);
        let fits = match self.resume_at {
            Some(length) if self.messages > length => is_awaited && self.bytes < max_bytes / 2,
            _ => has_room || is_awaited && self.bytes < max_bytes,
        };
        if fits {
            self.messages += 1;
            self.bytes += len + OVERHEAD;
            self.waiting_since.get_or_insert(now);
            self.resume_at = None;
        } else if self.has_begun {
            self.resume_at.get_or_insert(self.messages / 2);
            self.dropped += 1;
        }
        fits
    }

    /// Records that the reader has consumed a payload of `len` bytes.
    pub fn on_read(&mut self, len: usize) {
        self.messages = self.messages.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(len + OVERHEAD);
        self.has_begun = true;
        self.read += 1;
        if self.messages == 0 || self.read >= MIN_PROGRESS {
            self.read = 0;
            self.waiting_since = None;
        }
    }

    /// Whether this reader applies backpressure to publishers.
    pub fn is_awaited(&mut self, now: Instant) -> bool {
        let is_stuck = self.messages > 0 && now >= *self.waiting_since.get_or_insert(now) + READER_TIMEOUT;
        self.has_begun && !is_stuck
    }

    /// Number of queued messages.
    pub fn messages(&self) -> usize {
        self.messages
    }

    /// Approximate size of the queued messages in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the reader's backlog in excess of `tolerated` messages, and resets the drop count.
    pub fn take_arrears(&mut self, now: Instant, tolerated: usize) -> Arrears {
        let unread = if self.is_awaited(now) { self.messages.saturating_sub(tolerated) } else { 0 };
        Arrears { unread, dropped: core::mem::take(&mut self.dropped) }
    }
}
