//! Batched sending and reports of undelivered datagrams on Linux.

use std::array;
use std::ffi::{c_int, c_long};
use std::io::{self, IoSlice, IoSliceMut};
use std::net::{IpAddr, SocketAddr};

use quinn_udp::UdpSocketState;
use rustix::io::{Errno, retry_on_intr};
use rustix::net::sockopt::{self, Ipv4PathMtuDiscovery, Ipv6PathMtuDiscovery};
use rustix::net::{
    MMsgHdr, RecvAncillaryBuffer, RecvFlags, SendAncillaryBuffer, SendFlags, SocketAddrAny, recvmsg, sendmmsg, sendto,
};
use socket2::{MsgHdr, Socket};

use crate::outbox::BATCH;

// These values are the same on all architectures (`linux/in.h` and `linux/in6.h`).
const IPPROTO_IPV6: c_int = 41;
const IPV6_PKTINFO: c_int = 50;
const IPV6_DONTFRAG: c_int = 62;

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

/// Sends an IPv6 datagram with `IPV6_DONTFRAG` disabled (RFC 3542, section 11.2). quinn-udp enables that option on the
/// socket, where it overrides [`with_fragments`], and neither rustix nor socket2 can clear it.
pub(crate) fn send_fragmentable_ipv6(
    socket: &Socket,
    to: SocketAddr,
    source: Option<IpAddr>,
    bytes: &[u8],
) -> io::Result<()> {
    let control = fragmentable_control(size_of::<c_long>(), source);
    let (to, contents) = (to.into(), [IoSlice::new(bytes)]);
    socket.sendmsg(&MsgHdr::new().with_addr(&to).with_buffers(&contents).with_control(&control), 0).map(drop)
}

/// Encodes the control messages for [`send_fragmentable_ipv6`]. `word` is the size of a C `long` in bytes.
fn fragmentable_control(word: usize, source: Option<IpAddr>) -> Vec<u8> {
    let mut control = Vec::new();
    push_control(&mut control, word, IPV6_DONTFRAG, &c_int::to_ne_bytes(0));
    if let Some(IpAddr::V6(source)) = source {
        // An `in6_pktinfo` has the address, followed by an interface index. Zero selects the interface by route.
        let info = [&source.octets()[..], &c_int::to_ne_bytes(0)].concat();
        push_control(&mut control, word, IPV6_PKTINFO, &info);
    }
    control
}

/// Appends a `cmsghdr` and its data (cmsg(3)). The length field takes one word, and each message is padded to a whole
/// number of words.
fn push_control(control: &mut Vec<u8>, word: usize, kind: c_int, data: &[u8]) {
    let len = word + 2 * size_of::<c_int>() + data.len();
    if word == size_of::<u32>() {
        control.extend((len as u32).to_ne_bytes());
    } else {
        control.extend((len as u64).to_ne_bytes());
    }
    control.extend(IPPROTO_IPV6.to_ne_bytes());
    control.extend(kind.to_ne_bytes());
    control.extend(data);
    control.resize(control.len().next_multiple_of(word), 0);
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

/// Whether the system's queue is full, or a filter has dropped the datagram. With `IP_RECVERR`, Linux reports this
/// instead of dropping it silently.
pub(crate) fn is_congestion(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOBUFS | Errno::NOMEM))
}

/// Ends a TCP connection whose bytes stay unacknowledged for this long (`TCP_USER_TIMEOUT`, RFC 5482).
pub(crate) fn limit_retransmission(socket: &Socket, millis: u32) -> io::Result<()> {
    Ok(sockopt::set_tcp_user_timeout(socket, millis)?)
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv6Addr, UdpSocket};
    use std::time::Duration;

    use super::*;

    /// The expected values are those of `CMSG_LEN` and `CMSG_SPACE` on i686 and x86-64.
    #[test]
    #[cfg(target_endian = "little")]
    fn control_messages_have_the_layout_of_32_bit_and_64_bit_kernels() {
        let words = |word| {
            let control = fragmentable_control(word, Some(Ipv6Addr::from([1; 16]).into()));
            control.chunks(4).map(|it| u32::from_le_bytes(it.try_into().unwrap())).collect::<Vec<_>>()
        };
        let address = [0x0101_0101; 4];
        assert_eq!(words(4), [&[16, 41, 62, 0][..], &[32, 41, 50], &address, &[0]].concat());
        assert_eq!(words(8), [&[20, 0, 41, 62, 0, 0][..], &[36, 0, 41, 50], &address, &[0, 0]].concat());
    }

    #[test]
    fn an_ipv6_datagram_that_exceeds_the_mtu_is_sent_in_fragments() {
        let Ok(receiver) = UdpSocket::bind("[::1]:0") else {
            eprintln!("skipped: this machine has no IPv6");
            return;
        };
        receiver.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        let to = receiver.local_addr().unwrap();
        let socket = Socket::from(UdpSocket::bind("[::1]:0").unwrap());
        prepare(&socket).unwrap();

        // With its headers, this exceeds the MTU of the loopback interface.
        let mut bytes = vec![7; 65_500];
        for source in [None, Some(to.ip())] {
            with_fragments(&socket, true, || send_fragmentable_ipv6(&socket, to, source, &bytes)).unwrap();
            assert_eq!(receiver.recv(&mut bytes).unwrap(), bytes.len());
        }
    }
}
