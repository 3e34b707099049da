//! Follows the address of this machine, as after a new DHCP lease.

use std::net::{IpAddr, SocketAddr};
use std::panic::RefUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use gossip_core::{Node, Status};
use gossip_handle::Handle;

use crate::routing::{default_source, is_local, route_to};

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of members whose routes are read.
const MAX_ROUTES: usize = 8;

#[derive(Clone)]
pub(crate) enum Follow {
    Route,
    With(Arc<dyn Fn(IpAddr) -> IpAddr + RefUnwindSafe + Send + Sync>),
}

/// Opens the node's sockets at another address.
pub(crate) type Reopen<S> = Box<dyn Fn(SocketAddr) -> std::io::Result<S> + Send + Sync>;

/// Follows the bound IP address, or the advertised one if the node is bound to all.
pub(crate) struct OwnAddress<S> {
    pub(crate) follow: Follow,
    pub(crate) handle: Handle<SocketAddr>,
    pub(crate) bound: SocketAddr,
    pub(crate) reopen: Reopen<S>,
    /// The last address that was chosen here. Any other one is the application's choice.
    pub(crate) chosen: Option<IpAddr>,
    /// The application's choice. The node returns to it, as when a VPN is up again.
    pub(crate) home: Option<IpAddr>,
    pub(crate) checked_at: Instant,
}

pub(crate) fn advertised(node: &Node<SocketAddr>) -> Option<SocketAddr> {
    node.members().get(node.identity().id).map(|me| *me.addr)
}

impl<S> OwnAddress<S> {
    /// Runs a check if one is due. Returns new sockets if the old ones are of no use any more.
    pub(crate) fn check(&mut self, now: Instant) -> Option<S> {
        if now < self.checked_at + CHECK_INTERVAL {
            return None;
        }
        self.checked_at = now;
        let advertised = self.handle.inspect(|node, _| advertised(node))?;
        let is_bound_to_all = self.bound.ip().is_unspecified();
        let old = if is_bound_to_all { advertised.ip() } else { self.bound.ip() };
        let new = match &self.follow {
            Follow::Route => self.choose_by_route(old),
            Follow::With(choose) => choose(old),
        };
        if new == old || new.is_unspecified() || new.is_multicast() {
            return None;
        }

        let mut sockets = None;
        if !is_bound_to_all {
            let addr = SocketAddr::new(new, self.bound.port());
            let warn = |error| tracing::warn!("cannot move from {old} to {addr}: {error}");
            sockets = Some((self.reopen)(addr).map_err(warn).ok()?);
            self.bound = addr;
        }
        tracing::info!("the address of this member has changed from {old} to {new}");
        self.chosen = Some(new);
        if advertised.ip() == old {
            self.handle.with(|node, now| node.set_address(now, SocketAddr::new(new, advertised.port())));
        }
        sockets
    }

    fn choose_by_route(&mut self, present: IpAddr) -> IpAddr {
        if self.chosen != Some(present) {
            self.home = Some(present);
        }
        // A system that does not tell has not lost the address.
        if let Some(home) = self.home.filter(|home| is_local((*home, 0).into()).unwrap_or(*home == present)) {
            return home;
        }

        let peers: Vec<SocketAddr> = self.handle.inspect(|node, _| {
            let others = node.members().iter().skip(1).filter(|member| member.status != Status::Left);
            others
                .map(|member| *member.addr)
                .filter(|addr| addr.is_ipv4() == present.is_ipv4())
                .take(MAX_ROUTES)
                .collect()
        });
        let routes = peers.into_iter().filter_map(|peer| route_to(peer).ok());
        choose_source(present, routes).or_else(|| default_source(self.bound)).unwrap_or(present)
    }
}

/// Keeps the present address if any route has it as its source.
fn choose_source(present: IpAddr, sources: impl Iterator<Item = IpAddr>) -> Option<IpAddr> {
    sources.filter(|source| !source.is_loopback()).min_by_key(|source| *source != present)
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
