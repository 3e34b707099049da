//! Tests with nodes in swarms over TCP, Noise and Yamux on loopback.

mod addresses;
mod cluster;
mod composed;
mod hole_punching;
mod strangers;
pub(crate) mod support;
