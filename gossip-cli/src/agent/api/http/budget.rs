//! Memory budgets for large request bodies and responses.
//!
//! Transfers share a budget's capacity. One transfer at a time may exceed it, by holding the *overdraft*. That
//! guarantees progress when the capacity is taken up by incomplete bodies, or when a transfer is larger than all of it.
//! A budget therefore limits memory to its capacity plus one transfer, and rejects nothing.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore};

/// Bodies and responses up to this length need no budget, so they never wait.
pub(crate) const SMALL: usize = 128 << 10;
/// Interval at which a stalled transfer checks whether it blocks others.
pub(super) const CONTENTION_CHECK_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) struct Budget {
    capacity: usize,
    /// One permit for each unused byte.
    unused: Arc<Semaphore>,
    overdraft: Arc<Mutex<()>>,
    waiting: AtomicUsize,
}

impl Budget {
    /// With a capacity of zero, transfers run one at a time.
    pub(crate) fn new(capacity: usize) -> Arc<Self> {
        let unused = Arc::new(Semaphore::new(capacity));
        Arc::new(Self { capacity, unused, overdraft: Arc::default(), waiting: AtomicUsize::new(0) })
    }

    /// Returns an empty reservation.
    pub(crate) fn reservation(self: &Arc<Self>) -> Reservation {
        Reservation { budget: Arc::clone(self), bytes: None, overdraft: None }
    }

    /// Whether any transfer is waiting for this budget.
    pub(crate) fn is_contended(&self) -> bool {
        self.waiting.load(Relaxed) > 0
    }
}

/// The part of a budget that one transfer holds. It is released on drop.
pub(crate) struct Reservation {
    budget: Arc<Budget>,
    bytes: Option<OwnedSemaphorePermit>,
    overdraft: Option<OwnedMutexGuard<()>>,
}

impl Reservation {
    pub(crate) fn budget(&self) -> &Arc<Budget> {
        &self.budget
    }

    /// Whether this transfer holds memory that another one is waiting for.
    pub(crate) fn blocks_others(&self) -> bool {
        (self.bytes.is_some() || self.overdraft.is_some()) && self.budget.is_contended()
    }

    /// Extends the reservation to `len` bytes if that is possible without waiting.
    pub(crate) fn try_grow_to(&mut self, len: usize) -> bool {
        if self.overdraft.is_some() {
            return true;
        }
        let acquire = |missing| Arc::clone(&self.budget.unused).try_acquire_many_owned(missing).ok();
        if let Some(bytes) = self.missing(len).and_then(acquire) {
            self.add(bytes);
        } else if let Ok(overdraft) = Arc::clone(&self.budget.overdraft).try_lock_owned() {
            self.overdraw(overdraft);
        } else {
            return false;
        }
        true
    }

    /// Extends the reservation to `len` bytes. Transfers that have to wait are served in order. Cancel safe.
    pub(crate) async fn grow_to(&mut self, len: usize) {
        if self.try_grow_to(len) {
            return;
        }
        let budget = Arc::clone(&self.budget);
        let _waiter = Waiter::new(&budget.waiting);
        let missing = self.missing(len);
        let acquire = async { Arc::clone(&budget.unused).acquire_many_owned(missing?).await.ok() };
        tokio::select! {
            biased;
            Some(bytes) = acquire => self.add(bytes),
            overdraft = Arc::clone(&budget.overdraft).lock_owned() => self.overdraw(overdraft),
        }
    }

    /// Returns the number of bytes to add for a total of `len`, or `None` if that total exceeds the capacity.
    fn missing(&self, len: usize) -> Option<u32> {
        let held = self.bytes.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        u32::try_from(len.saturating_sub(held)).ok().filter(|_| len <= self.budget.capacity)
    }

    fn add(&mut self, bytes: OwnedSemaphorePermit) {
        match &mut self.bytes {
            Some(held) => held.merge(bytes),
            None => self.bytes = Some(bytes),
        }
    }

    /// The overdraft covers the whole transfer, so its bytes go back to the others.
    fn overdraw(&mut self, overdraft: OwnedMutexGuard<()>) {
        self.overdraft = Some(overdraft);
        self.bytes = None;
    }
}

/// Counts a transfer as waiting until it is dropped.
struct Waiter<'a>(&'a AtomicUsize);

impl<'a> Waiter<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for Waiter<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use tokio::task::JoinSet;
    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[tokio::test(start_paused = true)]
    async fn growing_transfers_all_finish_within_the_capacity_plus_one_transfer() {
        let budget = Budget::new(100);
        let used = Arc::new(AtomicUsize::new(0));
        let mut transfers = JoinSet::new();
        for steps in (1..=15).cycle().take(60) {
            let mut reservation = budget.reservation();
            let used = Arc::clone(&used);
            transfers.spawn(async move {
                for step in 1..=steps {
                    reservation.grow_to(10 * step).await;
                    assert!(used.fetch_add(10, Relaxed) + 10 <= 100 + 150);
                    sleep(SECOND).await;
                }
                used.fetch_sub(10 * steps, Relaxed);
            });
        }
        timeout(1000 * SECOND, transfers.join_all()).await.expect("no deadlock");
        assert_eq!((budget.unused.available_permits(), budget.is_contended()), (100, false));
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_holder_blocks_others_and_only_while_they_wait() {
        let budget = Budget::new(0);
        let [mut holder, mut waiter, empty] = [(); 3].map(|()| budget.reservation());
        holder.grow_to(1).await;
        assert!(!holder.blocks_others());

        let check = async {
            sleep(SECOND).await;
            assert!(holder.blocks_others() && !empty.blocks_others());
        };
        let (waited, ()) = tokio::join!(timeout(2 * SECOND, waiter.grow_to(1)), check);
        assert!(waited.is_err() && !holder.blocks_others());

        drop(holder);
        assert!(waiter.try_grow_to(1));
    }
}
