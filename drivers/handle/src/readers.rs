//! Reports the lag of message subscribers to the node, which applies backpressure to senders on other members.

use std::time::Duration;

use gossip_core::Instant;
use gossip_core::internal::unread::Arrears;

/// Minimum interval between scans of all queues.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// How long checks continue after the last message, which may not have reached an external queue yet.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Readers {
    /// Returns the lag of external queues to which a subscriber forwards messages.
    pub(crate) outer: Option<Box<dyn Fn(Instant) -> Arrears + Send>>,
    check_at: Instant,
    /// `None` while there are no unread messages.
    check_until: Option<Instant>,
}

impl Readers {
    pub(crate) fn keep_checking(&mut self, now: Instant) {
        self.check_until = Some(now + CHECK_PERIOD);
    }

    /// Returns the greatest lag if a check is due. `inner` returns that of this crate's queues.
    pub(crate) fn check(&mut self, now: Instant, inner: impl FnOnce() -> Arrears) -> Option<Arrears> {
        if self.check_until.is_none() || now < self.check_at {
            return None;
        }
        self.check_at = now + CHECK_INTERVAL;
        self.check_until.take_if(|until| *until <= now);

        let arrears = self.outer.as_ref().map(|read| read(now)).unwrap_or_default().worst(inner());
        if arrears.unread > 0 {
            self.keep_checking(now);
        }
        Some(arrears)
    }
}
