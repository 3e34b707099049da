//! [`Counters`]: the task queue's metrics.

use core::time::Duration;

/// Counters since the member started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Counters {
    /// Tasks submitted on this member.
    pub submitted: u64,
    /// Runs started on this member.
    pub started: u64,
    /// Locally submitted tasks that succeeded.
    pub done: u64,
    /// Locally submitted tasks that failed on every attempt.
    pub failed: u64,
    /// Locally submitted tasks that were lost with their last worker.
    pub lost: u64,
    /// Locally submitted tasks that were cancelled.
    pub cancelled: u64,
    /// Locally submitted tasks that expired while waiting.
    pub expired: u64,
    /// Tasks that were requeued because their run failed or their worker disappeared.
    pub again: u64,
    /// Tasks that started on one worker while another eligible one was paused by CPU load.
    pub moved: u64,
    /// Duplicate results for tasks that had already succeeded.
    pub second_results: u64,
    /// Replicas that this member rejected for lack of memory.
    pub refused: u64,
    /// Messages that could not be decoded, reports that reached no owner, and outcomes that cannot be retransmitted.
    pub dropped: u64,
    /// Total latency of the tasks in [`Self::done`], from submission to result, excluding start delays.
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
