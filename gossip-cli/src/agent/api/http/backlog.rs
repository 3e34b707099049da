//! Limits a queue by the size of its items, instead of their number.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use tokio::sync::Notify;

/// Counts the bytes in a queue. A producer waits for [`Self::room`] before it creates an item, so the last item may
/// take the queue past its limit.
pub(crate) struct Backlog {
    max: usize,
    bytes: AtomicUsize,
    drained: Notify,
}

impl Backlog {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, bytes: AtomicUsize::new(0), drained: Notify::new() }
    }

    /// Waits until the queue is below its limit. Cancel safe.
    pub(crate) async fn room(&self) {
        while self.is_full() {
            let drained = self.drained.notified();
            if self.is_full() {
                drained.await;
            }
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.bytes.load(SeqCst) >= self.max
    }

    pub(crate) fn add(&self, len: usize) {
        self.bytes.fetch_add(len, SeqCst);
    }

    pub(crate) fn remove(&self, len: usize) {
        let before = self.bytes.fetch_sub(len, SeqCst);
        if before >= self.max && before - len < self.max {
            self.drained.notify_waiters();
        }
    }
}
