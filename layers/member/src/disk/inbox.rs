//! Decides when the *inbox*, the direct messages that the application has not consumed yet, is written to disk.
//!
//! Each write replaces the whole file, so a pause follows it to limit disk load. A message from another member cuts the
//! pause short, because the sender retransmits until it is persisted.

use std::time::Duration;

use gossip_core::Instant;

use super::WriteFailure;
use super::journal::{WRITE_RETRY_DELAY, WRITE_TIMEOUT};
use crate::inbox::{Inbox, InboxMessage};

/// Minimum pause between two writes of the inbox.
const MIN_WRITE_INTERVAL: Duration = Duration::from_millis(20);
/// The pause after a write, as a multiple of its duration. This limits a consumer to a fifth of the disk's time.
const PAUSE_PER_WRITE_TIME: u32 = 4;

/// A write of the inbox that the driver has not finished.
#[derive(Debug)]
struct WriteInFlight {
    /// The revision of the inbox that is being written. Each change of the inbox makes a new revision.
    revision: u64,
    /// Number of messages that had arrived by then.
    arrived: u64,
    started_at: Instant,
    /// Whether the write began while the member was stopping. No further write follows it.
    is_final: bool,
}

/// Schedules the writes of the inbox file, and tracks their results.
#[derive(Debug, Default)]
pub(crate) struct InboxFile {
    /// The revision of the inbox that the disk has.
    saved_revision: u64,
    /// Number of messages that had arrived by that revision. `acknowledged` counts those already acknowledged.
    saved: u64,
    acknowledged: u64,
    in_flight: Option<WriteInFlight>,
    paused_until: Option<Instant>,
    /// Why the last write failed or timed out. `None` if it succeeded.
    failure: Option<WriteFailure>,
    /// Whether the member is stopping.
    is_closing: bool,
    is_final_write_done: bool,
}

impl InboxFile {
    /// Whether the inbox should be written now.
    ///
    /// While the inbox rejects new messages, it is rewritten even without a change, to detect when the disk recovers.
    pub(crate) fn is_due(&self, inbox: &Inbox) -> bool {
        let is_needed = inbox.revision() != self.saved_revision || (inbox.is_refusing() && !self.is_closing);
        let is_awaited = inbox.remote_revision() > self.saved_revision && self.failure.is_none();
        let is_pause_over = self.paused_until.is_none() || self.is_closing || is_awaited;
        is_needed && is_pause_over && self.in_flight.is_none() && !self.is_final_write_done
    }

    /// Starts a write if one is due, and returns the messages to store.
    pub(crate) fn poll_write(&mut self, now: Instant, inbox: &Inbox) -> Option<Vec<InboxMessage>> {
        if !self.is_due(inbox) {
            return None;
        }
        self.in_flight = Some(WriteInFlight {
            revision: inbox.revision(),
            arrived: inbox.arrived(),
            started_at: now,
            is_final: self.is_closing,
        });
        Some(inbox.letters())
    }

    /// Handles the result of the write in flight, and starts the pause. The pause is longer while the disk is failing
    /// or full.
    pub(crate) fn handle_written(
        &mut self,
        now: Instant,
        result: Result<(), String>,
        out_of_space: Option<&WriteFailure>,
    ) {
        let Some(write) = self.in_flight.take() else { return };
        if result.is_ok() {
            self.saved_revision = write.revision;
            self.saved = write.arrived;
        }
        let min_pause = if result.is_err() || out_of_space.is_some() { WRITE_RETRY_DELAY } else { MIN_WRITE_INTERVAL };
        self.paused_until = Some(now + now.since(write.started_at).saturating_mul(PAUSE_PER_WRITE_TIME).max(min_pause));
        self.failure = WriteFailure::after_write(self.failure.take(), now, result);
        self.is_final_write_done = write.is_final;
    }

    pub(crate) fn has_newly_saved(&self) -> bool {
        self.saved > self.acknowledged
    }

    /// Returns the number of messages that were saved since the last call. The caller acknowledges them.
    pub(crate) fn take_newly_saved(&mut self) -> usize {
        (self.saved - std::mem::replace(&mut self.acknowledged, self.saved)) as usize
    }

    /// Whether a sender waits for a write that has not failed.
    pub(crate) fn has_pending_acks(&self, inbox: &Inbox) -> bool {
        inbox.arrived() > self.acknowledged && self.failure.is_none()
    }

    /// Cancels the pause because the member is stopping. One more write follows if the inbox has unsaved changes.
    pub(crate) fn close(&mut self) {
        self.is_closing = true;
    }

    pub(crate) fn handle_timeout(&mut self, now: Instant) {
        self.paused_until = self.paused_until.filter(|end| *end > now);
        if self.write_deadline().is_some_and(|at| at <= now) {
            self.failure = self.in_flight.as_ref().map(|write| WriteFailure::timed_out(write.started_at));
        }
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.paused_until.into_iter().chain(self.write_deadline()).min()
    }

    /// Returns when the write in flight times out, or `None` if there is none or a failure is already recorded.
    fn write_deadline(&self) -> Option<Instant> {
        self.in_flight.as_ref().filter(|_| self.failure.is_none()).map(|write| write.started_at + WRITE_TIMEOUT)
    }

    pub(crate) fn failure(&self) -> Option<&WriteFailure> {
        self.failure.as_ref()
    }
}
