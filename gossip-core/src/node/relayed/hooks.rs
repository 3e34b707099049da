//! The node's entry points into the relay layer. A program that creates only minimal nodes does not link that layer.

use core::fmt;

use super::{Detour, Disposition, Received};
use crate::error::PacketError;
use crate::lane::Lane;
use crate::node::{Node, Transmit};
use crate::peer::Peer;
use crate::protocol::Target;
use crate::time::Instant;

type Plan<P> = fn(&mut Node<P>, &mut Target<P>, bool, bool) -> Option<Detour<P>>;
type Divert<P> = fn(&mut Node<P>, Detour<P>, Lane, &[u8]) -> Option<P>;
type PollQueued<P> = fn(&mut Node<P>, Lane, &mut [u8], bool) -> Option<Transmit<P>>;

/// Each field points to the [`Node`] method of the same name.
pub(in crate::node) struct RelayHooks<P: Peer> {
    pub(in crate::node) receive: fn(&mut Node<P>, Instant, &Received<'_, P>) -> Disposition<P>,
    pub(in crate::node) deliver: fn(&mut Node<P>, Instant) -> Result<(), PacketError>,
    pub(in crate::node) settle_relay: fn(&mut Node<P>, Instant),
    pub(in crate::node) handle_relay_timeout: fn(&mut Node<P>, Instant),
    pub(in crate::node) plan: Plan<P>,
    pub(in crate::node) divert: Divert<P>,
    pub(in crate::node) poll_queued: PollQueued<P>,
}

impl<P: Peer> RelayHooks<P> {
    pub(in crate::node) const ALL: &'static Self = &Self {
        receive: Node::receive,
        deliver: Node::deliver,
        settle_relay: Node::settle_relay,
        handle_relay_timeout: Node::handle_relay_timeout,
        plan: Node::plan,
        divert: Node::divert,
        poll_queued: Node::poll_queued,
    };
}

impl<P: Peer> fmt::Debug for RelayHooks<P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RelayHooks")
    }
}
