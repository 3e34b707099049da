//! Timers that postpone a task's start: its initial delay, and the exponential backoff after a failure.
//!
//! The backoff gives transient causes, such as a database restart, time to clear.

use alloc::collections::BTreeSet;
use core::time::Duration;

use gossip_collections::backoff;
use gossip_core::Instant;

use crate::task::{Permit, State, TaskId};
use crate::tasks::Tasks;

/// The backoff after a task's first failed run. It doubles with each further one.
const INITIAL_RETRY_BACKOFF: Duration = Duration::from_millis(500);
const MAX_RETRY_BACKOFF: Duration = Duration::from_secs(60);

/// When each postponed task may start. A new owner only knows the start delays, so it retries failed tasks without a
/// backoff.
#[derive(Debug, Default)]
pub(crate) struct Retries {
    by_time: BTreeSet<(Instant, TaskId)>,
}

impl Retries {
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        self.by_time.first().map(|(at, _)| *at)
    }
}

impl Tasks {
    /// Returns when a delayed or backed-off task may start. Returns `None` if it is neither, or if another member owns
    /// it.
    pub fn retry_at(&self, id: TaskId) -> Option<Instant> {
        self.store.postponed_until(id).filter(|_| self.store.owns(id.origin))
    }

    /// Stops the timer of a postponed task.
    pub(crate) fn cancel_retry(&mut self, id: TaskId) {
        if let Some(at) = self.store.postponed_until(id) {
            self.store.postpone(id, None);
            self.owner.retries.by_time.remove(&(at, id));
        }
    }

    /// Sets a failed task to waiting, and queues it after an exponential backoff with jitter.
    pub(crate) fn retry(&mut self, id: TaskId) {
        if !self.begin_waiting(id) {
            return;
        }
        let retries = self.store.get(id).map_or(0, |record| record.starts.saturating_sub(1));
        let delay = self.retry_backoff(retries);
        self.enqueue_after(id, delay);
    }

    /// Returns the backoff of a task that has been retried this often.
    pub(super) fn retry_backoff(&mut self, retries: u32) -> Duration {
        let delay = backoff(INITIAL_RETRY_BACKOFF, retries, 16_u8).min(MAX_RETRY_BACKOFF);
        // Jitter keeps tasks that failed together from being retried at the same moment.
        let jitter = delay / 400 * self.random_below(100) as u32;
        delay + jitter
    }

    /// Sets a failed task to waiting, and queues it after the pause that its worker has asked for. The pause is stored
    /// as the task's start delay, so the replicas learn it too.
    pub(crate) fn retry_after(&mut self, id: TaskId, delay: Duration) {
        let now = self.now;
        self.store.change(id, |record| record.extras.lengthen_delay(record.age(now).saturating_add(delay)));
        if self.begin_waiting(id) {
            self.enqueue_after(id, delay);
            self.replicate(id);
        }
    }

    /// Queues a waiting task after a pause, or after its delay if that is longer.
    pub(crate) fn enqueue_after(&mut self, id: TaskId, delay: Duration) {
        let delay = self.store.get(id).map_or(delay, |record| delay.max(record.delay_left(self.now)));
        if delay.is_zero() {
            return self.enqueue(id);
        }
        let at = self.now + delay;
        self.dequeue(id);
        self.store.postpone(id, Some(at));
        self.owner.retries.by_time.insert((at, id));
    }

    /// Queues the tasks whose delay or backoff has elapsed.
    pub(crate) fn handle_retries(&mut self) {
        while let Some((_, id)) = self.owner.retries.by_time.first().copied().filter(|(at, _)| *at <= self.now) {
            self.cancel_retry(id);
            let waits = self.store.get(id).is_some_and(|it| it.state == State::Waiting && it.permit != Permit::Asked);
            if waits && self.store.owns(id.origin) && !self.is_deferred(id) {
                // The wait for a worker is measured from now.
                self.store.restart_wait(id, self.now);
                self.enqueue_after(id, Duration::ZERO);
            }
        }
    }
}
