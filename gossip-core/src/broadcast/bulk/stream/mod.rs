//! Streams large payloads along the tree between neighbours with a low RTT. Streaming uses far less CPU than sending
//! one datagram per part.
//!
//! A member sends an *order*, a request for a range of parts, to the neighbour that sent it the manifest. That
//! neighbour responds on the stream lane with *spans* of consecutive parts as soon as it has them.
//!
//! Each member uploads a copy to every child, so streaming is used only on links that prove fast enough. If a transfer
//! is rejected, stalls or is too slow, the remaining parts are downloaded from partners instead.
//!
//! `orders` is the receiver's side, and `supply` the sender's.

mod orders;
mod supply;

use core::time::Duration;

pub(super) use self::orders::Orders;
pub(super) use self::supply::Supply;
use crate::config::Config;
use crate::wire::streamed::Status;

/// Maximum number of outstanding *orders* (requests to stream a range of parts) on a link.
const MAX_ORDERS: usize = 1024;
/// After a stream request on a link, even small payloads are streamed over that link for this long, instead of being
/// pushed as datagrams.
const STREAMING_FOR: Duration = Duration::from_secs(1);

/// Whether this node streams payloads. Streaming is disabled if `max_bytes_per_second` is set, because a rate limit
/// implies that the uplink is too slow.
fn streams(config: &Config) -> bool {
    config.transport.stream.is_some() && config.max_bytes_per_second == 0
}

/// Returns the status that tells neighbours whether this node can stream payloads, or only confirms their receipt.
pub(super) fn capability(config: &Config) -> Status {
    if streams(config) { Status::Supplies } else { Status::Confirms }
}
