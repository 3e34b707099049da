//! The progress of a roll call, which probes the whole member table after a mass failure.

use crate::time::Instant;

#[derive(Debug, Default)]
pub(in crate::membership) struct RollCall {
    /// When the next step is due, or `None` if no roll call is running.
    pub(super) next_step_at: Option<Instant>,
    pub(super) next_row: usize,
    pub(super) rows_left: usize,
    pub(super) answers: u8,
    /// When the last roll call ended. Only failures after this time can trigger another.
    pub(super) ended_at: Instant,
}

impl RollCall {
    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next_step_at
    }

    pub(in crate::membership) fn count_answer(&mut self) {
        self.answers = self.answers.saturating_add(1);
    }
}
