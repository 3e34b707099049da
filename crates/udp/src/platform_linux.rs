//! Batched sending and reports of undelivered datagrams on Linux.

use std::array;
use std::io::{self, IoSlice, IoSliceMut};
use std::net::SocketAddr;

use quinn_udp::UdpSocketState;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery};
use rustix::net::{
    MMsgHdr, RecvAncillaryBuffer, RecvFlags, SendAncillaryBuffer, SendFlags, SocketAddrAny, recvmsg, sendmmsg, sendto,
};
use socket2::Socket;

use crate::outbox::BATCH;

pub(crate) type State = UdpSocketState;

/// Sets the options of a new socket.
pub(crate) fn prepare(socket: &Socket) -> io::Result<State> {
    UdpSocketState::new(socket.into())
}

/// Maximum number of datagrams in a GSO run.
pub(crate) fn max_run(state: &State) -> usize {
    state.max_gso_segments()
}

/// Always false, because on Linux an error about a peer comes with a report for [`next_unreachable`].
pub(crate) fn is_about_unnamed_peer(_: &io::Error) -> bool {
    false
}

/// Asks the system to report undelivered datagrams to [`next_unreachable`].
pub(crate) fn enable_reports(socket: &Socket, state: &State) -> io::Result<()> {
    state.enable_transport_errors(socket.into())
}

/// Sends as many of `datagrams` as the socket accepts and returns their number. An error concerns the first one.
pub(crate) fn send<'a>(
    socket: &Socket,
    _: &State,
    datagrams: impl Iterator<Item = (SocketAddr, &'a [u8])>,
) -> io::Result<usize> {
    let mut datagrams = datagrams.peekable();
    let Some((to, bytes)) = datagrams.next() else { return Ok(0) };
    if datagrams.peek().is_none() {
        retry_on_intr(|| sendto(socket, bytes, SendFlags::DONTWAIT, &to))?;
        return Ok(1);
    }
    // Arrays avoid allocating for each batch. Unused slots repeat the first datagram and are not sent.
    let (mut batch, mut len) = ([(to, bytes); BATCH], 1);
    for datagram in datagrams.take(BATCH - 1) {
        batch[len] = datagram;
        len += 1;
    }
    let addrs = batch.map(|(to, _)| SocketAddrAny::from(to));
    let contents = batch.map(|(_, bytes)| [IoSlice::new(bytes)]);
    let mut controls: [SendAncillaryBuffer<'_, '_, '_>; BATCH] = array::from_fn(|_| SendAncillaryBuffer::default());
    let mut next = 0;
    let mut messages = controls.each_mut().map(|control| {
        next += 1;
        MMsgHdr::new_with_addr(&addrs[next - 1], &contents[next - 1], control)
    });
    let sent = retry_on_intr(|| sendmmsg(socket, &mut messages[..len], SendFlags::DONTWAIT))?;
    Ok(sent)
}

/// Allows IP fragmentation while `send` runs.
pub(crate) fn with_fragments(socket: &Socket, ipv6: bool, send: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let let_system = |fragment: bool| -> io::Result<()> {
        // Mapped IPv4 addresses follow the IPv4 option.
        let (short, long) = if fragment {
            (Ipv4PathMtuDiscovery::OMIT, Ipv6PathMtuDiscovery::OMIT)
        } else {
            (Ipv4PathMtuDiscovery::PROBE, Ipv6PathMtuDiscovery::PROBE)
        };
        if ipv6 {
            sockopt::set_ipv6_mtu_discover(socket, long)?;
        }
        Ok(sockopt::set_ip_mtu_discover(socket, short)?)
    };
    let sent = let_system(true).and_then(|()| send());
    let_system(false)?;
    sent
}

/// Whether a datagram exceeded the path MTU.
pub(crate) fn is_too_large(error: &io::Error) -> bool {
    Errno::from_io_error(error) == Some(Errno::MSGSIZE)
}

/// The next peer that an ICMP error reports as unreachable, from the socket's error queue (ip(7), `IP_RECVERR`).
pub(crate) fn next_unreachable(socket: &Socket) -> Option<SocketAddr> {
    let mut content = [0; 1];
    let mut nothing = RecvAncillaryBuffer::default();
    let flags = RecvFlags::ERRQUEUE | RecvFlags::DONTWAIT;
    // Only the destination of the datagram matters, so the details of the error are cut off.
    let report = retry_on_intr(|| recvmsg(socket, &mut [IoSliceMut::new(&mut content)], &mut nothing, flags)).ok()?;
    SocketAddr::try_from(report.address?).ok()
}

/// Lets further sockets of the same user bind to this address (socket(7), `SO_REUSEPORT`). The system distributes
/// datagrams by sender.
pub(crate) fn share_port(socket: &Socket) -> io::Result<()> {
    Ok(sockopt::set_socket_reuseport(socket, true)?)
}

/// Whether the system's queue is full, so that the datagram can be sent later. With `IP_RECVERR`, Linux reports this
/// instead of dropping it silently.
pub(crate) fn is_congestion(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOBUFS | Errno::NOMEM))
}

/// Ends a TCP connection whose bytes stay unacknowledged for this long (`TCP_USER_TIMEOUT`, RFC 5482).
pub(crate) fn limit_retransmission(socket: &Socket, millis: u32) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(socket, millis)?)
}
