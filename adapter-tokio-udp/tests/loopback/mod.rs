//! Tests with real nodes on loopback sockets.

mod cluster;
mod connection_tests;
mod copies;
mod exposure;
mod interface;
mod lifetimes;
mod network;
mod options;
mod refusals;
#[cfg(target_os = "linux")]
mod shards;
mod stream_lane;
mod streams;
pub(crate) mod support;
mod upgrade;
