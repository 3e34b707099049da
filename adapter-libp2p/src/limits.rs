//! Recognises connections that were denied because of a connection limit.

use std::{error, fmt};

use libp2p_connection_limits::Exceeded;
use libp2p_core::Endpoint;
use libp2p_swarm::ConnectionDenied;

/// The error with which this behaviour denies a connection.
#[derive(Debug)]
pub(crate) enum BudgetExceeded {
    MaxConnections,
    Reserved,
}

impl fmt::Display for BudgetExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::MaxConnections => "gossip's max_connections limit has been reached",
            Self::Reserved => "the remaining slots of the connection limit are reserved for gossip's members",
        })
    }
}

impl error::Error for BudgetExceeded {}

/// A limit of `connection_limits` on established connections.
#[derive(Clone, Copy)]
pub(crate) struct Limit {
    pub(crate) max: usize,
    /// The direction of the connections that count, unless all do.
    pub(crate) direction: Option<Endpoint>,
}

impl Limit {
    pub(crate) fn applies_to(self, endpoint: Endpoint) -> bool {
        self.direction.is_none_or(|direction| direction == endpoint)
    }
}

pub(crate) fn is_limit_error(cause: &ConnectionDenied) -> bool {
    cause.downcast_ref::<BudgetExceeded>().is_some() || cause.downcast_ref::<Exceeded>().is_some()
}

/// Returns the `connection_limits` limit that denied a connection, if closing a connection to another peer would help.
pub(crate) fn swarm_limit(cause: &ConnectionDenied) -> Option<Limit> {
    let exceeded = cause.downcast_ref::<Exceeded>()?;
    // The kind of limit is only exposed in the error message.
    let text = exceeded.to_string();
    let directions = [("incoming", Endpoint::Listener), ("outgoing", Endpoint::Dialer)];
    let direction = directions.into_iter().find_map(|(word, endpoint)| text.contains(word).then_some(endpoint));
    let limit = Limit { max: exceeded.limit() as usize, direction };
    (text.contains("established") && !text.contains("per peer")).then_some(limit)
}

/// Returns the `connection_limits` limit of pending dials, if that is what denied a dial.
pub(crate) fn pending_dial_limit(cause: &ConnectionDenied) -> Option<usize> {
    let exceeded = cause.downcast_ref::<Exceeded>()?;
    exceeded.to_string().contains("pending outgoing").then_some(exceeded.limit() as usize)
}
