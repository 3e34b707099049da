//! Orders messages for a subscriber that requested history. After a join, past messages arrive in any order, so they
//! are buffered until the history is complete, and then delivered oldest first.

use std::collections::HashSet;
use std::time::Duration;

use gossip_core::Instant;
use gossip_core::broadcast::MessageId;

/// The history counts as complete once no old message has come for this time.
const HISTORY_IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time after joining, or after a request for old payloads, for which messages are kept back.
const MAX_HOLD_TIME: Duration = Duration::from_secs(10);

/// The waiting messages.
#[derive(Debug)]
pub(crate) struct Backlog<T> {
    waiting: Vec<T>,
    due: Option<Instant>,
    /// Old messages whose payloads are being fetched.
    missing: HashSet<MessageId>,
}

impl<T> Backlog<T> {
    pub(crate) fn new() -> Self {
        Self { waiting: Vec::new(), due: None, missing: HashSet::new() }
    }

    /// Holds these messages and all further ones back, until the missing ones have come.
    pub(crate) fn await_missing(&mut self, now: Instant, missing: HashSet<MessageId>, messages: Vec<T>) {
        self.waiting.extend(messages);
        self.missing = missing;
        self.due = Some(now + MAX_HOLD_TIME);
    }

    pub(crate) fn note_arrival(&mut self, id: MessageId) {
        self.missing.remove(&id);
    }

    /// Stops waiting for a message that the reader does not want.
    pub(crate) fn skip(&mut self, now: Instant, id: MessageId) {
        if self.missing.remove(&id) && self.missing.is_empty() {
            self.due = Some(now);
        }
    }

    /// Holds a message back while the history is still arriving, and returns it otherwise. `joined` is when this member
    /// joined the cluster. `is_old` says that the message belongs to the history, and is not new to the application.
    pub(crate) fn take(&mut self, now: Instant, joined: Option<Instant>, is_old: bool, message: T) -> Option<T> {
        let Some(joined) = joined.filter(|joined| now < *joined + MAX_HOLD_TIME && self.missing.is_empty()) else {
            if self.due.is_none() {
                return Some(message);
            }
            if self.missing.is_empty() {
                self.due = Some(now);
            }
            self.waiting.push(message);
            return None;
        };
        if self.due.is_none() && now >= joined + HISTORY_IDLE_TIMEOUT && !is_old {
            return Some(message);
        }
        if is_old || self.due.is_none() {
            self.due = Some((joined + MAX_HOLD_TIME).min(now + HISTORY_IDLE_TIMEOUT));
        }
        self.waiting.push(message);
        None
    }

    /// The time at which the waiting messages are to be reported.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.due
    }

    /// Removes and returns all waiting messages if their time has come.
    pub(crate) fn take_due(&mut self, now: Instant) -> Vec<T> {
        if self.due.take_if(|due| *due <= now).is_none() {
            return Vec::new();
        }
        self.missing.clear();
        std::mem::take(&mut self.waiting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_wait_for_older_ones_after_joining_and_not_for_ever() {
        let (mut backlog, joined) = (Backlog::new(), Some(Instant::ZERO));
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut keeps = |number, now, is_old| backlog.take(at(now), joined, is_old, number).is_none();
        assert!(keeps(3, 0, false) && keeps(1, 1, true) && keeps(2, 1, true) && keeps(4, 2, false));
        assert_eq!((backlog.due(), backlog.take_due(at(2))), (Some(at(1) + HISTORY_IDLE_TIMEOUT), vec![]));
        assert_eq!(backlog.take_due(at(3)), [3, 1, 2, 4]);
        assert_eq!(backlog.take(at(3), joined, false, 5), Some(5));
        assert_eq!(backlog.take(at(10), joined, true, 9), Some(9));
        assert_eq!(backlog.take(at(3), None, true, 5), Some(5), "alone there is no history to come");
    }
}
