//! Private methods for contacts (seed nodes).

use crate::node::Node;
use crate::peer::Peer;

/// Private methods of [`Contacts`](crate::lifecycle::Contacts).
pub trait ContactsExt {
    /// Sets whether this node is a seat (a voting member of the committee). A seat must find restarted contacts before
    /// they bootstrap a second committee. Call `handle_timeout` afterwards.
    fn set_has_seat(&mut self, has_seat: bool);

    /// Returns the contacts that have never responded, excluding this node itself.
    fn silent(&self) -> impl Iterator<Item = &str>;
}

/// Private constructors of [`ContactFault`](crate::lifecycle::ContactFault).
pub trait ContactFaultExt: Sized {
    /// Returns the cluster's refusal of the node's invite, if any. This function exists even without the `access`
    /// feature, so that `gossip-handle` can always call it.
    fn of_invite<P: Peer>(node: &Node<P>) -> Option<Self>;
}
