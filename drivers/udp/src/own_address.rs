//! Tracks changes to this machine's IP address, such as those caused by a new DHCP lease.

use std::net::{IpAddr, SocketAddr};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip_core::{Member, Node, Status};
use gossip_handle::{Handle, logging};

use crate::routing::{default_source, is_local, route_to};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of members whose routes are checked.
const MAX_ROUTES: usize = 8;

#[derive(Clone)]
pub(crate) enum Follow {
    Route,
    With(Arc<dyn Fn(IpAddr) -> IpAddr + RefUnwindSafe + Send + Sync>),
}

/// Opens the node's sockets at another address.
pub(crate) type Reopen<S> = Box<dyn Fn(SocketAddr) -> std::io::Result<S> + Send + Sync>;

/// Tracks the bound IP address, or the advertised one if the node is bound to a wildcard address.
pub(crate) struct OwnAddress<S> {
    pub(crate) follow: Follow,
    pub(crate) handle: Handle<SocketAddr>,
    pub(crate) bound: SocketAddr,
    pub(crate) reopen: Reopen<S>,
    /// The tracked address. Behind NAT, the node may advertise its public address instead.
    pub(crate) current: IpAddr,
    /// The first address that the machine lost. The node switches back if it returns, for example when a VPN
    /// reconnects.
    pub(crate) lost: Option<IpAddr>,
    pub(crate) checked_at: Instant,
}

pub(crate) fn advertised(node: &Node<SocketAddr>) -> Option<SocketAddr> {
    node.members().get(node.identity().id).map(|me| *me.addr)
}

impl<S> OwnAddress<S> {
    /// Runs a check if one is due. Returns new sockets if the old ones are no longer usable.
    pub(crate) fn check(&mut self, now: Instant) -> Option<S> {
        if now < self.checked_at + CHECK_INTERVAL {
            return None;
        }
        self.checked_at = now;
        // Behind NAT the node may advertise its router's address, which says nothing about this machine.
        let configured = self.handle.inspect(|node, _| *node.configured_address());
        let is_bound_to_all = self.bound.ip().is_unspecified();
        if is_bound_to_all && configured.ip() != self.current && is_local(configured).unwrap_or(false) {
            // The initial address was a guess, and the route to a contact has corrected it.
            self.current = configured.ip();
        }
        let old = self.current;
        let new = match &self.follow {
            Follow::Route => self.choose_by_route(),
            Follow::With(choose) => choose(old),
        };
        if new == old || new.is_unspecified() || new.is_multicast() {
            return None;
        }

        let mut sockets = None;
        if !is_bound_to_all {
            let addr = SocketAddr::new(new, self.bound.port());
            let warn = |error| logging::emit(move || tracing::warn!("cannot move from {old} to {addr}: {error}"));
            sockets = Some((self.reopen)(addr).map_err(warn).ok()?);
            self.bound = addr;
        }
        logging::emit(move || tracing::info!("the address of this member has changed from {old} to {new}"));
        self.current = new;
        if configured.ip() == old {
            self.handle.with(|node, now| node.set_address(now, SocketAddr::new(new, configured.port())));
        }
        sockets
    }

    /// While the current address still exists, only routes to responsive members are considered. Otherwise any route is
    /// better than none.
    fn choose_by_route(&mut self) -> IpAddr {
        if let Some(returned) = self.lost.take_if(|lost| is_local((*lost, 0).into()).unwrap_or(false)) {
            return returned;
        }
        let current = self.current;
        let is_lost = matches!(is_local((current, 0).into()), Ok(false));
        if is_lost {
            self.lost.get_or_insert(current);
        }

        let peers: Vec<SocketAddr> = self.handle.inspect(|node, _| {
            let others = node.members().iter().skip(1);
            let addresses =
                others.filter_map(|member| responding_at(node, &member).or(is_lost.then_some(*member.addr)));
            addresses.filter(|addr| addr.ip() != current).take(MAX_ROUTES).collect()
        });
        let by_route = choose_source(current, peers.into_iter().filter_map(|peer| route_to(peer).ok()));
        by_route.or_else(|| is_lost.then(|| default_source(self.bound)).flatten()).unwrap_or(current)
    }
}

/// Returns the address at which a member responds to this node, or `None` if it needs a relay.
fn responding_at(node: &Node<SocketAddr>, member: &Member<'_, SocketAddr>) -> Option<SocketAddr> {
    node.members().hearing(member.id)?.round_trip.filter(|_| member.status == Status::Alive)?;
    match node.route(member.id) {
        None => Some(*member.addr),
        Some(route) => route.via.is_none().then(|| route.addr.unwrap_or(*member.addr)),
    }
}

/// Keeps the current address if any route uses it as its source. Only a node on loopback changes its address family.
fn choose_source(current: IpAddr, sources: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    let fits = |source: &IpAddr| source.is_ipv4() == current.is_ipv4() || current.is_loopback();
    let mut usable = sources.filter(|source| !source.is_loopback() && fits(source));
    let first = usable.next()?;
    Some(if first == current || usable.any(|source| source == current) { current } else { first })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_moves_only_if_no_route_has_its_address_and_never_to_loopback() {
        let [old, new, loopback] = [[192, 0, 2, 1], [192, 0, 2, 2], [127, 0, 0, 1]].map(IpAddr::from);
        assert_eq!(choose_source(old, [new, old].into_iter()), Some(old));
        assert_eq!(choose_source(old, [loopback, new].into_iter()), Some(new));
        assert_eq!(choose_source(old, [loopback].into_iter()), None);
    }
}
