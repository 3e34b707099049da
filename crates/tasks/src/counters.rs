//! Counters of events.

use core::time::Duration;

/// Counters since the start of the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Tasks that were submitted here.
    pub submitted: u64,
    /// Tasks that started here.
    pub started: u64,
    /// Tasks from here that were done.
    pub done: u64,
    /// Tasks from here that failed each time.
    pub failed: u64,
    /// Tasks from here that disappeared with their last worker.
    pub lost: u64,
    /// Tasks from here that were cancelled.
    pub cancelled: u64,
    /// Tasks from here that waited for too long.
    pub expired: u64,
    /// Tasks that waited again because their worker failed or disappeared.
    pub again: u64,
    /// Tasks that started at another worker while one of theirs was hot.
    pub moved: u64,
    /// Results that came after another one.
    pub second_results: u64,
    /// Copies that this member refused because it was full.
    pub refused: u64,
    /// Messages that this member did not understand, reports that reached no owner, and outcomes that it cannot repeat.
    pub dropped: u64,
    /// The sum of the times of the tasks in [`Self::done`], from submission to result. Their delays do not count.
    pub done_time: Duration,
    /// Number of those tasks that took at most each of [`Self::LIMITS`].
    pub done_within: [u64; 7],
}

impl Counters {
    /// The limits of [`Self::done_within`], in milliseconds.
    pub const LIMITS: [u64; 7] = [10, 100, 1000, 10_000, 60_000, 600_000, 3_600_000];

    pub(crate) fn count_done(&mut self, time: Duration) {
        self.done += 1;
        self.done_time = self.done_time.saturating_add(time);
        for (limit, count) in Self::LIMITS.into_iter().zip(&mut self.done_within) {
            *count += u64::from(time <= Duration::from_millis(limit));
        }
    }
}
