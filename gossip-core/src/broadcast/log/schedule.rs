//! A timer queue for the messages in the history.

use alloc::collections::BinaryHeap;
use core::cmp::Reverse;

use crate::broadcast::message::HistoryIndex;

/// The entries of evicted messages are pruned once the queue is longer than `2 * history length + SLACK`.
const SLACK: usize = 8;

/// Messages ordered by the time at which they are due.
#[derive(Debug, Default)]
pub(crate) struct Schedule<T: Ord>(BinaryHeap<Reverse<(T, HistoryIndex)>>);

impl<T: Copy + Ord> Schedule<T> {
    pub(crate) fn push(&mut self, at: T, index: HistoryIndex) {
        self.0.push(Reverse((at, index)));
    }

    /// Takes the next message that was due before `now`.
    pub(crate) fn pop(&mut self, now: T) -> Option<HistoryIndex> {
        let Reverse((at, _)) = self.0.peek()?;
        if *at < now { self.0.pop().map(|Reverse((_, index))| index) } else { None }
    }

    /// Removes the entries of evicted messages once enough of them have accumulated.
    pub(crate) fn prune(&mut self, front: HistoryIndex, kept: usize) {
        if self.0.len() > 2 * kept + SLACK {
            self.0.retain(|Reverse((_, index))| *index >= front);
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}
