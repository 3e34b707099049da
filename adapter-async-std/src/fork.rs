//! Rejects nodes in a forked child. `async-io` has one reactor for the whole process, and does not restart it there.

use std::sync::OnceLock;
use std::{io, process};

use gossip_udp::BindError;

/// Returns an error if a parent of this process has used the reactor for a node. A new node would hang.
pub(crate) fn check() -> Result<(), BindError> {
    static REACTOR_OWNER: OnceLock<u32> = OnceLock::new();

    if *REACTOR_OWNER.get_or_init(process::id) == process::id() {
        return Ok(());
    }
    let reason = "async-io does not work after `fork`; fork before the first node starts, or use tokio";
    Err(BindError::NoRuntime { source: io::Error::new(io::ErrorKind::Unsupported, reason) })
}
