//! The inbox on disk. Each write replaces all of it, so a pause follows each write.

use std::time::Duration;

use gossip_core::Instant;

use super::Refusal;
use super::journal::{HUNG, RETRY_PAUSE};
use crate::inbox::{Inbox, Letter};

/// Minimum pause between two writes.
const MIN_PAUSE: Duration = Duration::from_millis(20);
/// The pause after a write, as a multiple of its duration. A long inbox then takes a fifth of the disk's time at most.
const PAUSE_FACTOR: u32 = 4;

/// A write in flight.
#[derive(Debug)]
struct Writing {
    revision: u64,
    began: Instant,
    /// Whether it began after the member was closed.
    is_last: bool,
}

#[derive(Debug, Default)]
pub(crate) struct InboxFile {
    /// The revision of the inbox that the disk has.
    saved: u64,
    writing: Option<Writing>,
    pause_end: Option<Instant>,
    refusal: Option<Refusal>,
    is_closing: bool,
    is_closed: bool,
}

impl InboxFile {
    /// While the inbox refuses messages, it is written again and again. The outcome tells when the disk works again.
    pub(crate) fn is_due(&self, inbox: &Inbox) -> bool {
        let is_needed = inbox.revision() != self.saved || inbox.is_refusing() && !self.is_closing;
        let is_rested = self.pause_end.is_none() || self.is_closing;
        is_needed && is_rested && self.writing.is_none() && !self.is_closed
    }

    pub(crate) fn poll_write(&mut self, now: Instant, inbox: &Inbox) -> Option<Vec<Letter>> {
        if !self.is_due(inbox) {
            return None;
        }
        self.writing = Some(Writing { revision: inbox.revision(), began: now, is_last: self.is_closing });
        Some(inbox.letters())
    }

    pub(crate) fn handle_written(&mut self, now: Instant, result: Result<(), String>, is_disk_full: bool) {
        let Some(writing) = self.writing.take() else { return };
        if result.is_ok() {
            self.saved = writing.revision;
        }
        let shortest = if result.is_err() || is_disk_full { RETRY_PAUSE } else { MIN_PAUSE };
        self.pause_end = Some(now + now.since(writing.began).saturating_mul(PAUSE_FACTOR).max(shortest));
        self.refusal = Refusal::after(self.refusal.take(), now, &result.map(|()| 0));
        self.is_closed = writing.is_last;
    }

    /// Ends all pauses. One more write follows, if the disk lacks a change.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.pause_end = self.pause_end.filter(|end| *end > now);
        if self.hung_at().is_some_and(|at| at <= now) {
            self.refusal = self.writing.as_ref().map(|writing| Refusal::hung(writing.began));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.pause_end.into_iter().chain(self.hung_at()).min()
    }

    fn hung_at(&self) -> Option<Instant> {
        self.writing.as_ref().filter(|_| self.refusal.is_none()).map(|writing| writing.began + HUNG)
    }

    pub(crate) fn refusal(&self) -> Option<&Refusal> {
        self.refusal.as_ref()
    }
}
