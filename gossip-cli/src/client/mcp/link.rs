//! Connects an MCP session to its gossip agent.

use std::path::PathBuf;
use std::time::Duration;

use super::super::http::Client;
use crate::exit::Failure;
use crate::socket;

/// Pause between two attempts to reach an agent that has stopped.
pub(super) const RECONNECT: Duration = Duration::from_millis(200);
/// Time in which a cluster finds a member that has started again at the address of the invite.
pub(super) const DISCOVERY_TIME: Duration = Duration::from_secs(75);

/// The way to the gossip agent.
#[derive(Clone)]
pub(super) struct Link {
    /// The socket that the user named, or that of the session's own member.
    pub(super) socket: Option<PathBuf>,
}

impl Link {
    /// Looks for the socket on each call, since the agent may start after the session.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        socket::find(self.socket.clone()).map(Client::new)
    }
}
