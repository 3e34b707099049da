//! Source address selection for a socket that is bound to a wildcard address.
//!
//! A reply must come from the address that the peer sent to (RFC 1122, section 4.1.3.5), or NATs and firewalls drop it.
//! The kernel chooses the source by route alone, which is wrong for a secondary or floating address.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr};

use gossip_core::PacketError;

use crate::routing::{is_local, route_to};

/// Maximum number of peers. A full table is cleared, and each peer's next datagram restores its entry.
const MAX_PEERS: usize = 1 << 14;

/// The local address at which each peer last reached this node.
#[derive(Default)]
pub(crate) struct ReplySources(HashMap<SocketAddr, Source>);

struct Source {
    /// In the socket's address family, so an IPv4 address may be mapped.
    ip: IpAddr,
    differs_from_route: bool,
}

impl ReplySources {
    /// Records a datagram from `peer` to `ip`. A datagram that the node dropped may be spoofed, so it never replaces an
    /// entry.
    pub(crate) fn handle_received(&mut self, peer: SocketAddr, ip: IpAddr, outcome: Result<(), PacketError>) {
        let may_get_reply = matches!(outcome, Err(PacketError::Replayed | PacketError::UnknownSender));
        if outcome.is_ok() || may_get_reply && self.0.len() < MAX_PEERS && !self.0.contains_key(&peer) {
            self.note(peer, ip);
        }
    }

    /// Sets the source address for `peer`. System calls are only made if it has changed.
    pub(crate) fn note(&mut self, peer: SocketAddr, ip: IpAddr) {
        if self.0.get(&peer).is_some_and(|source| source.ip == ip) {
            return;
        }
        if self.0.len() == MAX_PEERS {
            self.0.clear();
        }
        let differs_from_route = route_to(peer).is_ok_and(|routed| routed != ip.to_canonical());
        self.0.insert(peer, Source { ip, differs_from_route });
    }

    /// The source for datagrams to `peer`. `None` leaves the choice to the system.
    pub(crate) fn get(&self, peer: SocketAddr) -> Option<IpAddr> {
        self.0.get(&peer).filter(|source| source.differs_from_route).map(|source| source.ip)
    }

    /// Forgets the source for `peer` if the machine no longer has that address.
    pub(crate) fn forget_if_lost(&mut self, peer: SocketAddr) {
        if self.get(peer).is_some_and(|ip| !is_local((ip.to_canonical(), 0).into()).unwrap_or(false)) {
            self.0.remove(&peer);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

    #[test]
    fn the_last_address_counts_unless_the_system_chooses_it_anyway() {
        let peer = SocketAddr::new(LOOPBACK, 1);
        let second = IpAddr::from([127, 0, 0, 2]);
        let mut sources = ReplySources::default();
        sources.note(peer, second);
        assert_eq!(sources.get(peer), Some(second));
        sources.note(peer, Ipv4Addr::LOCALHOST.to_ipv6_mapped().into());
        assert_eq!(sources.get(peer), None);
    }

    #[test]
    fn a_dropped_datagram_replaces_no_entry() {
        let peer = SocketAddr::new(LOOPBACK, 1);
        let mut sources = ReplySources::default();
        for (host, error) in [(2, PacketError::Unopened), (3, PacketError::Replayed), (4, PacketError::Replayed)] {
            sources.handle_received(peer, [127, 0, 0, host].into(), Err(error));
        }
        assert_eq!(sources.get(peer), Some([127, 0, 0, 3].into()));
    }

    #[test]
    fn the_table_is_bounded() {
        let mut sources = ReplySources::default();
        for port in (1..).take(MAX_PEERS + 1) {
            sources.note(SocketAddr::new(LOOPBACK, port), LOOPBACK);
        }
        assert!(sources.0.len() <= MAX_PEERS);
    }
}
