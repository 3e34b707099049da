//! Measurements and state of the network paths to other members.
//!
//! All protocols share this module, and it depends on none of them. Each protocol reports its observations here, and
//! consults the resulting state before sending. Layers above the node call `Node::link` and `Node::stream_health`.
//!
//! | Module | Tracks | Stored |
//! |---|---|---|
//! | `round_trip` | the smoothed round-trip time (RTT) to a member | in the member table |
//! | `stream` | whether frames reach a member | in the member table, after the first observation |
//! | `link` | throughput to and from a member, and hence transfer times | in the member table |
//! | `size` | whether the path to a peer has a small MTU | in [`Paths`], for affected peers only |
//! | `route` | the address or relay that reaches a member | by the relay layer, for the members that need one |
//! | `typical` | the default RTT for unmeasured members | in [`Paths`] |
//! | `lag` | recovery from a period in which this node read all packets late | in [`Paths`] |
//! | `turns` | whether the driver has stalled, or is always slow | in [`Paths`] |
//! | `connectivity` | whether this node needs relays or cannot use datagrams | in [`Paths`] |
//! | `congestion` | the queues between this node and its peers | by the sender that each estimator limits |
//!
//! A healthy path needs only its RTT estimate, which takes six bytes. This matters with ten thousand members.

pub(crate) mod congestion;
pub(crate) mod connectivity;
pub(crate) mod lag;
#[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
pub(crate) mod link;
pub(crate) mod round_trip;
pub(crate) mod route;
pub(crate) mod size;
mod stream;
mod turns;
mod typical;

use core::time::Duration;

pub(crate) use round_trip::RoundTrip;
pub(crate) use stream::Stream;
#[cfg(feature = "direct")]
pub use stream::StreamHealth;

use crate::peer::Peer;

/// State shared by all of a node's paths.
#[derive(Debug)]
pub(crate) struct Paths<P> {
    pub(crate) typical: typical::Typical,
    pub(crate) own_delay: OwnDelay,
    pub(crate) sizes: size::PacketSizes<P>,
    pub(crate) connectivity: connectivity::Connectivity,
}

impl<P: Peer> Paths<P> {
    pub(crate) fn new(probe_timeout: Duration) -> Self {
        Self {
            typical: typical::Typical::new(probe_timeout),
            own_delay: OwnDelay::default(),
            sizes: size::PacketSizes::new(),
            connectivity: connectivity::Connectivity::default(),
        }
    }
}

/// Local delays that affect every path: late timers, late reads and late sends.
#[derive(Debug, Default)]
pub(crate) struct OwnDelay {
    pub(crate) turns: turns::Turns,
    pub(crate) lag: lag::Lag,
    /// Whether urgent packets were still queued after the driver's last poll, which means that the transport is the
    /// bottleneck.
    pub(crate) is_backlogged: bool,
}
