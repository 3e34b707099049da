//! Tracks task handlers that cannot be cancelled. If a handler's thread outlives its attempt, it keeps its slot, which
//! reduces the worker's concurrency until it returns.

use std::sync::{Arc, Mutex};

use crate::lock;

/// The slots of one worker.
pub(super) struct Slots {
    total: u16,
    /// Number of threads whose run is over.
    stuck: Mutex<u16>,
    offer: Box<dyn Fn(u16) + Send + Sync>,
}

impl Slots {
    /// `offer` gets the number of usable slots after each change.
    pub(super) fn new(total: u16, offer: impl Fn(u16) + Send + Sync + 'static) -> Arc<Self> {
        Arc::new(Self { total, stuck: Mutex::new(0), offer: Box::new(offer) })
    }

    fn add_stuck(&self, change: i16) {
        let mut stuck = lock(&self.stuck);
        *stuck = stuck.saturating_add_signed(change);
        (self.offer)(self.total.saturating_sub(*stuck));
    }
}

/// The state of one run, which its task and its thread share.
pub(super) struct Lifetime {
    stage: Mutex<Stage>,
    slots: Arc<Slots>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    WithoutThread,
    OnThread,
    /// The run is over, and its thread is not.
    Stuck,
    Over,
}

/// Ends the run when it is dropped.
pub(super) struct RunGuard(pub(super) Arc<Lifetime>);

/// Notes that the thread has returned when it is dropped.
pub(super) struct ThreadGuard(Arc<Lifetime>);

impl Lifetime {
    pub(super) fn begin(slots: &Arc<Slots>) -> RunGuard {
        RunGuard(Arc::new(Self { stage: Mutex::new(Stage::WithoutThread), slots: Arc::clone(slots) }))
    }

    pub(super) fn is_over(&self) -> bool {
        matches!(*lock(&self.stage), Stage::Stuck | Stage::Over)
    }

    /// `None` if the run is over already.
    pub(super) fn enter_thread(self: &Arc<Self>) -> Option<ThreadGuard> {
        let mut stage = lock(&self.stage);
        if *stage == Stage::Over {
            return None;
        }
        *stage = Stage::OnThread;
        Some(ThreadGuard(Arc::clone(self)))
    }
}

impl Drop for RunGuard {
    fn drop(&mut self) {
        let mut stage = lock(&self.0.stage);
        *stage = if *stage == Stage::OnThread { Stage::Stuck } else { Stage::Over };
        if *stage == Stage::Stuck {
            info!(
                "a task attempt has ended, but its blocking handler is still running; the worker has one fewer slot \
                 until the handler returns"
            );
            self.0.slots.add_stuck(1);
        }
    }
}

impl Drop for ThreadGuard {
    fn drop(&mut self) {
        let mut stage = lock(&self.0.stage);
        if *stage == Stage::Stuck {
            self.0.slots.add_stuck(-1);
        }
        *stage = if *stage == Stage::Stuck { Stage::Over } else { Stage::WithoutThread };
    }
}
