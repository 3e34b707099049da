//! Decides how long senders wait for one reader of messages. The node's event queue and those of drivers share the rule.
//!
//! A reader is *awaited* from its first message on, for as long as it keeps reading. Its queue then takes the messages
//! that are in flight even if it is full, and their senders slow down. Any other reader misses what does not fit.

use core::time::Duration;

use crate::time::Instant;

/// A reader is stuck if it neither empties its queue nor reads [`MIN_PROGRESS`] messages in this time.
const READER_TIMEOUT: Duration = Duration::from_secs(20);
const MIN_PROGRESS: usize = 200;
/// Approximate size of a queued message besides its payload.
const OVERHEAD: usize = 128;

/// How far one reader is behind, or the slowest of several.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Arrears {
    /// Number of messages that senders should wait for.
    pub unread: usize,
    /// Number of messages that were dropped since the last look.
    pub dropped: u64,
}

impl Arrears {
    /// Combines the arrears of two readers.
    #[must_use]
    pub fn worst(self, other: Self) -> Self {
        Self { unread: self.unread.max(other.unread), dropped: self.dropped.max(other.dropped) }
    }
}

/// The account of the messages in one reader's queue.
#[derive(Debug, Default)]
pub struct Unread {
    messages: usize,
    bytes: usize,
    has_begun: bool,

    /// Since when the reader's next progress is due, and the number of messages that it has read towards it.
    waiting_since: Option<Instant>,
    read: usize,
    /// After a loss, the length to which the queue has to shrink. So the reader gets one long gap, and not many short ones.
    resume_at: Option<usize>,
    dropped: u64,
}

impl Unread {
    /// Returns whether to queue a payload of `len` bytes, and counts it. `has_room` says whether the queue is below its
    /// usual limit.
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

    /// Notes that the reader has taken a payload of `len` bytes.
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

    /// Whether senders wait for this reader.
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

    /// Returns how far the reader is behind, not counting `tolerated` messages.
    pub fn take_arrears(&mut self, now: Instant, tolerated: usize) -> Arrears {
        let unread = if self.is_awaited(now) { self.messages.saturating_sub(tolerated) } else { 0 };
        Arrears { unread, dropped: core::mem::take(&mut self.dropped) }
    }
}
