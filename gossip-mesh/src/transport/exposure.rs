//! Keeps a member without a key on loopback, unless the application has opted out.

use std::net::SocketAddr;

use gossip_udp::BindError;
use gossip_udp::exposure::require_loopback;

use super::Start;
use crate::error::{Error, Result};

impl Start {
    /// Checks that the member may use these addresses. Call it before you open a socket, unless your transport itself
    /// decides who may connect.
    ///
    /// # Errors
    /// Returns an error if an address is not a loopback address, and the member has no key and is not
    /// [insecure](crate::Builder::insecure).
    pub fn check_exposure(&self, bind: SocketAddr, advertise: Option<SocketAddr>) -> Result<()> {
        match require_loopback(bind, advertise) {
            Err(BindError::KeyNeeded { addr }) if self.is_confined_to_loopback() => Err(key_needed(addr)),
            _ => Ok(()),
        }
    }

    /// Whether the member has neither a key nor permission to run without one.
    pub(crate) fn is_confined_to_loopback(&self) -> bool {
        !self.is_encrypted() && !self.plan().is_insecure
    }
}

fn key_needed(addr: SocketAddr) -> Error {
    let feature = if cfg!(feature = "encryption") { "" } else { "enable the `encryption` feature and " };
    Error::invalid(format!(
        "refusing to use {addr} without a key, because anyone who can reach it could read and change all data"
    ))
    .hint(format!(
        "{feature}give every member the same 32 random bytes with \
         `.keyring(gossip_mesh::secrets::Keyring::from_keys([Some(&key)])?)`, or the same file from `gossip keygen FILE` \
         with `.keyring_file(FILE)`; on a trusted network, `.insecure()` runs without encryption"
    ))
}
