//! The rule that a node without a key stays on loopback, unless the application has opted out.

use std::net::SocketAddr;

use crate::error::BindError;

/// Checks the addresses of a node that has no key. An advertised address counts too, because a proxy or port forwarding
/// may expose a loopback socket there.
///
/// # Errors
/// Returns [`BindError::KeyNeeded`] if other machines may reach either address.
pub fn require_loopback(bind: SocketAddr, advertise: Option<SocketAddr>) -> Result<(), BindError> {
    let exposed = [bind].into_iter().chain(advertise).find(|addr| !addr.ip().to_canonical().is_loopback());
    exposed.map_or(Ok(()), |addr| Err(BindError::KeyNeeded { addr }))
}
