//! Recognises connections that were denied by `connection_limits`.

use libp2p_connection_limits::Exceeded;
use libp2p_core::Endpoint;
use libp2p_swarm::ConnectionDenied;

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
    cause.downcast_ref::<Exceeded>().is_some()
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
