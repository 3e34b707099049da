//! Tells the node how far the readers of messages lag, so that the senders on other members wait for them.

use std::time::Duration;

use gossip_core::Instant;
use gossip_core::unread::Arrears;

/// Minimum time between two looks at all queues.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Time for which the checks go on after the last message. It may still be on its way to an outer queue.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Readers {
    /// Reads the queues to which a subscriber passes the messages on.
    pub(crate) outer: Option<Box<dyn Fn(Instant) -> Arrears + Send>>,
    check_at: Instant,
    /// `None` while no message is unread.
    check_until: Option<Instant>,
}

impl Readers {
    pub(crate) fn keep_checking(&mut self, now: Instant) {
        self.check_until = Some(now + CHECK_PERIOD);
    }

    /// Returns the worst arrears if a check is due. `inner` reads the queues of this crate.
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
