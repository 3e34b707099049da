//! Congestion control: how this node keeps the queues between itself and its peers short.

pub(crate) mod pacing;
pub(crate) mod uplink;
