//! Adapts the size of batches to the bandwidth between the seats.

use std::time::Duration;

use arc_malachitebft_core_types::Round;
use gossip_core::Instant;

use crate::committee::Committee;
use crate::machine::Machine;
use crate::wire::decision::Decision;

/// Maximum length of a large batch. With its votes it fits a frame of 64 KiB.
pub(crate) const LARGE_BATCH: usize = 60 << 10;
/// Initial size of large batches.
const INITIAL_LARGE_BATCH: usize = 8 << 10;
/// Size below which large batches do not shrink.
const MIN_LARGE_BATCH: usize = 512;
/// Time for which batches do not grow after a round has failed.
const GROWTH_BACKOFF: Duration = Duration::from_secs(5);

/// The target size of large batches. It doubles while batches are full and succeed.
#[derive(Debug)]
pub(crate) struct BatchSize {
    batch: usize,
    grow_at: Instant,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self { batch: INITIAL_LARGE_BATCH, grow_at: Instant::ZERO }
    }
}

impl BatchSize {
    /// Adapts the size of large batches to the outcome of a height.
    pub(crate) fn decided(&mut self, now: Instant, decision: &Decision) {
        if decision.round > Round::ZERO {
            self.batch = (self.batch / 4).max(MIN_LARGE_BATCH);
            self.grow_at = now + GROWTH_BACKOFF;
        } else if now >= self.grow_at && decision.value.bytes().len() > self.batch / 2 {
            self.batch = (2 * self.batch).min(LARGE_BATCH);
        }
    }
}

impl<M: Machine> Committee<M> {
    /// Returns the target size of a batch in the first round.
    pub(crate) fn target_batch_len(&self) -> usize {
        let Some(state) = &self.state else { return 0 };
        self.batch_size.batch.max(state.faults.target_batch_len(state.seats.len()))
    }
}
