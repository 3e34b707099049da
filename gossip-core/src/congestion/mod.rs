//! Congestion control: how this node keeps the queues between itself and its peers short.

#[cfg(feature = "broadcast")]
pub(crate) mod copy_time;
#[cfg(feature = "broadcast")]
pub(crate) mod fetch_window;
pub(crate) mod pacing;
#[cfg(feature = "broadcast")]
pub(crate) mod send_window;
pub(crate) mod uplink;
