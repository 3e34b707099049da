//! A timer queue for the messages in the history.

use alloc::collections::BinaryHeap;
use core::cmp::Reverse;

use crate::broadcast::message::MessagePlace;
use crate::time::Instant;

/// Number of entries allowed beyond twice the length of the history.
const SLACK: usize = 8;

/// Messages ordered by the time at which they are due.
#[derive(Debug, Default)]
pub(crate) struct Schedule(BinaryHeap<Reverse<(Instant, MessagePlace)>>);

impl Schedule {
    pub(crate) fn push(&mut self, at: Instant, place: MessagePlace) {
        self.0.push(Reverse((at, place)));
    }

    /// Takes the next message that was due before `now`.
    pub(crate) fn pop(&mut self, now: Instant) -> Option<MessagePlace> {
        let Reverse((at, _)) = self.0.peek()?;
        if *at < now { self.0.pop().map(|Reverse((_, place))| place) } else { None }
    }

    /// Removes the entries of evicted messages once enough of them have accumulated.
    pub(crate) fn shed(&mut self, front: MessagePlace, kept: usize) {
        if self.0.len() > 2 * kept + SLACK {
            self.0.retain(|Reverse((_, place))| *place >= front);
        }
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }
}
