//! Tells the node how far the readers of messages lag, so that the senders on other members wait for them.

use std::time::Duration;

use gossip_core::unread::Arrears;
use gossip_core::{Event, Instant, Peer};

use crate::events::Events;
use crate::handle::Handle;
use crate::shared::State;

/// Minimum time between two looks at all queues.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);
/// Time for which the checks go on after the last message. It may still be on its way to an outer queue.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Readers {
    /// Reads the queues to which a subscriber passes the messages on.
    outer: Option<Box<dyn Fn(Instant) -> Arrears + Send>>,
    check_at: Instant,
    /// `None` while no message is unread.
    check_until: Option<Instant>,
}

impl Readers {
    pub(crate) fn keep_checking(&mut self, now: Instant) {
        self.check_until = Some(now + CHECK_PERIOD);
    }
}

impl<P: Peer> State<P> {
    pub(crate) fn check_readers(&mut self, now: Instant) {
        if self.readers.check_until.is_none() || now < self.readers.check_at {
            return;
        }
        self.readers.check_at = now + CHECK_INTERVAL;
        self.readers.check_until.take_if(|until| *until <= now);

        let outer = self.readers.outer.as_ref().map(|read| read(now)).unwrap_or_default();
        let arrears = outer.worst(self.hub.take_arrears(now)).worst(self.topics.take_arrears(now));
        if arrears.unread > 0 {
            self.readers.keep_checking(now);
        }
        self.node.node_mut().broadcasts_mut(now).handle_arrears(arrears);
    }
}

impl<P: Peer> Handle<P> {
    /// Makes senders also wait for the readers of queues outside this crate. The rules of [`Handle::with`] apply to `read`.
    #[doc(hidden)]
    pub fn watch_arrears(&self, read: impl Fn(Instant) -> Arrears + Send + 'static) {
        self.run(|state, _| state.readers.outer = Some(Box::new(read)));
    }

    /// Like [`Handle::events`], without broadcast messages. So its reader never slows a sender down.
    #[doc(hidden)]
    pub fn events_without_messages(&self) -> Events<P> {
        self.run(|state, _| {
            let capacity = state.node.node().config().max_events;
            Events::new(state.hub.subscribe(capacity, |event| !matches!(event, Event::Broadcast(_))))
        })
    }
}
