//! This node's paths to other members. These rules are below all protocols, and depend on none.
//! The protocols report what they observe, and ask before they send. The layers above the node ask
//! `Node::link` and `Node::stream_health`.
//!
//! | module | knows | kept |
//! |---|---|---|
//! | `round_trip` | the smoothed round trip to a member | for each member, in the member table |
//! | `stream` | whether frames reach a member | there too, once a protocol has reported on it |
//! | `link` | the rates to and from a member, and so the time for any transfer | there too |
//! | `size` | whether datagrams to a peer must be short | in [`Paths`], for the few such peers |
//! | `route` | the address or relay that reaches a member | by the relay layer, for the members that need one |
//! | `typical` | the round trip to members that were not measured | in [`Paths`] |
//! | `lag` | the end of a time in which this node read all packets late | in [`Paths`] |
//! | `turns` | whether the driver has stalled, or is always slow | in [`Paths`] |
//! | `connectivity` | whether this node needs relays, or lacks datagrams | in [`Paths`] |
//! | `congestion` | the queues between this node and its peers | by the sender that each estimator limits |
//!
//! A path without trouble thus costs six bytes, which matters at ten thousand members.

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

/// The state that the paths of a node have in common.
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

/// The delays that this node adds to every path: in running its timers, in reading, and in sending.
#[derive(Debug, Default)]
pub(crate) struct OwnDelay {
    pub(crate) turns: turns::Turns,
    pub(crate) lag: lag::Lag,
    /// Whether the driver has left urgent packets behind when it last took one. The transport is then the bottleneck.
    pub(crate) is_backlogged: bool,
}
