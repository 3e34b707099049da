//! Recognises connections that were denied because of a connection limit.

use std::{error, fmt};

use libp2p_connection_limits::Exceeded;
use libp2p_swarm::ConnectionDenied;

/// The error with which this behaviour denies a connection.
#[derive(Debug)]
pub(crate) struct BudgetExceeded;

impl fmt::Display for BudgetExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("gossip's max_connections limit has been reached")
    }
}

impl error::Error for BudgetExceeded {}

pub(crate) fn is_limit_error(cause: &ConnectionDenied) -> bool {
    cause.downcast_ref::<BudgetExceeded>().is_some() || cause.downcast_ref::<Exceeded>().is_some()
}

/// Returns the `connection_limits` limit that denied a connection, if closing a connection to another peer would help.
pub(crate) fn swarm_limit(cause: &ConnectionDenied) -> Option<usize> {
    let exceeded = cause.downcast_ref::<Exceeded>()?;
    // The kind of limit is only exposed in the error message.
    let text = exceeded.to_string();
    (text.contains("established") && !text.contains("per peer")).then_some(exceeded.limit() as usize)
}

/// Returns the `connection_limits` limit of pending dials, if that is what denied a dial.
pub(crate) fn pending_dial_limit(cause: &ConnectionDenied) -> Option<usize> {
    let exceeded = cause.downcast_ref::<Exceeded>()?;
    exceeded.to_string().contains("pending outgoing").then_some(exceeded.limit() as usize)
}
