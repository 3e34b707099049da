//! Private methods for broadcast messages.

use crate::broadcast::MessageId;
use crate::config::Config;
use crate::time::Instant;
use crate::unread::Arrears;

/// Private methods of [`Broadcasts`](crate::broadcast::Broadcasts).
pub trait BroadcastsExt {
    /// Whether a message is in the history and was published before `time`, which may be the epoch.
    fn was_sent_before(&self, id: MessageId, time: Instant) -> bool;

    /// Whether the flow control window is full, so that sends fail until other members confirm earlier messages.
    fn awaits_members(&self, config: &Config) -> bool;
}

/// Private methods of [`BroadcastsMut`](crate::broadcast::BroadcastsMut).
pub trait BroadcastsMutExt {
    /// Sets the function that extracts a zone from the metadata of members that do not set `membership.zone`.
    fn set_zone_reader(&mut self, reader: fn(&[u8]) -> Option<alloc::string::String>);

    /// Reports the backlog in the driver's own subscriber queues, so that the node can apply backpressure to
    /// publishers.
    fn handle_arrears(&mut self, arrears: Arrears);
}
