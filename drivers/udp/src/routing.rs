//! Queries the system's routing table by connecting a UDP socket, which sends no packets.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Any non-zero port works for `connect`.
const DISCARD_PORT: u16 = 9;
/// Addresses for documentation (RFC 5737, RFC 3849), used to find the default routes. Nothing is ever sent there.
const DOCUMENTATION_ADDRS: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)), 9),
];

/// Returns the local address that the system chooses for packets to `peer`.
///
/// # Errors
/// If there is no route, or no socket can be opened.
pub fn route_to(peer: SocketAddr) -> io::Result<IpAddr> {
    let any: IpAddr = if peer.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let socket = UdpSocket::bind((any, 0))?;
    socket.connect(peer)?;
    Ok(socket.local_addr()?.ip())
}

/// Returns the local address of a default route that a socket at `bind` can use.
pub fn default_source(bind: SocketAddr) -> Option<IpAddr> {
    let fits = |addr: &SocketAddr| addr.is_ipv4() == bind.is_ipv4() || bind.ip() == Ipv6Addr::UNSPECIFIED;
    DOCUMENTATION_ADDRS.into_iter().filter(fits).find_map(|addr| route_to(addr).ok())
}

/// Returns whether this machine has the IP address of `addr` now.
///
/// # Errors
/// If the system does not tell, for example because no socket can be opened.
pub fn is_local(mut addr: SocketAddr) -> io::Result<bool> {
    addr.set_port(0);
    // A successful bind proves nothing, because `ip_nonlocal_bind` (ip(7)) allows binding any address.
    let outcome = UdpSocket::bind(addr).and_then(|socket| {
        addr.set_port(DISCARD_PORT);
        match addr.ip() {
            ip if ip.is_unspecified() => Ok(true),
            // IPv4 has no route from a non-local address.
            IpAddr::V4(_) => socket.connect(addr).map(|()| true),
            // IPv6 prefers the destination itself as the source (RFC 6724, section 5, rule 1).
            ip @ IpAddr::V6(_) => route_to(addr).map(|source| source == ip),
        }
    });
    outcome.or_else(|error| match error.kind() {
        ErrorKind::AddrNotAvailable | ErrorKind::NetworkUnreachable | ErrorKind::HostUnreachable => Ok(false),
        _ => Err(error),
    })
}
