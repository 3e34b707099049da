//! Backpressure from the local send queues. While they are too long, publishing fails with `Busy`, so that messages are
//! not dropped from a full queue.

use core::time::Duration;

use super::outbox::MAX_WAITING;
use crate::broadcast::{Broadcast, MAX_INTENTS};
use crate::config::Config;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::stats::{BroadcastQueues, QueueUsage};
use crate::wire::broadcast::Class;

/// Minimum retry delay that is suggested to the application.
const MIN_RETRY_AFTER: Duration = Duration::from_millis(10);
/// Maximum retry delay that is suggested to the application.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(1);

impl<P: Peer> Broadcast<P> {
    /// If the queues are too long, returns a retry delay based on the age of the oldest queued message.
    pub(in crate::broadcast) fn is_busy(&self, cx: &Cx<'_, P>, class: Class) -> Option<Duration> {
        let config = &cx.config.broadcast;
        let max_bytes = config.max_unsent_bytes.min(config.history_bytes / 2);
        if self.intents.waiting() > cx.budget.cap(MAX_INTENTS) / 2 {
            return Some(MIN_RETRY_AFTER);
        }
        if self.links.len() == 0 {
            // Without neighbours, messages are not coalesced in a link's send queue, so each queued entry needs at
            // least one packet of its own.
            let packets = max_bytes / cx.config.transport.datagram_mtu;
            return (self.intents.waiting() > packets).then_some(MIN_RETRY_AFTER);
        }

        let outboxes = self.links.iter().map(|(_, link)| &link.outbox);
        let full = outboxes.filter(|outbox| {
            outbox.queued_bytes() > max_bytes || outbox.waiting(class) > cx.budget.cap(MAX_WAITING) / 2
        });
        let waited = full.map(|outbox| {
            let first = Class::ALL.iter().filter_map(|class| outbox.first(*class)).min();
            let since = first.and_then(|index| self.log.history.since(index));
            since.map_or(MIN_RETRY_AFTER, |since| cx.now.since(since))
        });
        waited.max().map(|waited| waited.clamp(MIN_RETRY_AFTER, MAX_RETRY_AFTER))
    }

    pub(crate) fn queues(&self, config: &Config) -> BroadcastQueues {
        BroadcastQueues {
            outbox: QueueUsage { peak: self.outbox_peak, limit: MAX_WAITING },
            intents: self.intents.fill(),
            flights: self.flights.fill(),
            announced: self.lazy.fill(),
            fetched: self.fetches.fill(),
            ordered_bytes: self.order.fill(config.broadcast.ordered_bytes),
            history_bytes: QueueUsage { peak: self.log.history.peak(), limit: config.broadcast.history_bytes },
        }
    }
}
