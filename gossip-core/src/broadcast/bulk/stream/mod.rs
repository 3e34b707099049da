//! Near neighbours with a stream lane pass payloads along the tree in frames. A member orders the parts from the
//! neighbour that sent the manifest, which sends them as soon as it has them. That costs far less processor time than a
//! datagram for each part.
//!
//! A tree needs fast uplinks, because a member sends a copy to each child. So a link has to prove its speed. Payloads
//! that are refused, stall, or come too slowly are fetched from partners instead, and the parts that came are kept.
//!
//! `orders` is the receiver's side, and `supply` the sender's.

mod orders;
mod supply;

use core::time::Duration;

pub(super) use self::orders::Orders;
pub(super) use self::supply::Supply;
use crate::config::Config;
use crate::wire::streamed::Status;

/// Maximum number of open orders on a link.
const MAX_ORDERS: usize = 1024;
/// Payloads of a few parts are streamed, not pushed, while the last order is more recent than this.
const STREAMING_FOR: Duration = Duration::from_secs(1);

/// Whether a node orders and supplies payloads. With a limit on its rate it has no fast uplink.
fn streams(config: &Config) -> bool {
    config.transport.stream.is_some() && config.max_bytes_per_second == 0
}

/// Returns the status that a node tells its neighbours.
pub(super) fn greeting(config: &Config) -> Status {
    if streams(config) { Status::Supplies } else { Status::Confirms }
}
