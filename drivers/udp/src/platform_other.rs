//! Systems without `sendmmsg` and without an error queue.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, UdpSocket};

use gossip_handle::logging;
use quinn_udp::{RecvMeta, Transmit, UdpSockRef, UdpSocketState};
use socket2::Socket;

/// `ENOBUFS` of the BSDs and macOS, and Windows' `WSAENOBUFS`.
const NO_BUFFERS: i32 = if cfg!(windows) { 10_055 } else { 55 };

/// The system calls that a socket uses to send and receive.
pub(crate) enum State {
    Quinn(UdpSocketState),
    /// `send_to` and `recv_from` on a copy of the socket. The system chooses the source address of each datagram.
    Plain(UdpSocket),
}

impl State {
    fn plain(socket: &Socket) -> io::Result<Self> {
        let copy = socket.try_clone()?;
        copy.set_nonblocking(true)?;
        Ok(Self::Plain(copy.into()))
    }

    /// Receives at least one datagram, and returns the number of filled buffers.
    pub(crate) fn recv(
        &self,
        socket: UdpSockRef<'_>,
        buffers: &mut [IoSliceMut<'_>],
        metas: &mut [RecvMeta],
    ) -> io::Result<usize> {
        match self {
            Self::Quinn(state) => state.recv(socket, buffers, metas),
            Self::Plain(copy) => {
                let mut meta = RecvMeta::default();
                (meta.len, meta.addr) = copy.recv_from(&mut buffers[0])?;
                meta.stride = meta.len;
                metas[0] = meta;
                Ok(1)
            }
        }
    }

    /// Sends one datagram.
    pub(crate) fn try_send(&self, socket: UdpSockRef<'_>, transmit: &Transmit<'_>) -> io::Result<()> {
        match self {
            Self::Quinn(state) => state.try_send(socket, transmit),
            Self::Plain(copy) => copy.send_to(transmit.contents, transmit.destination).map(drop),
        }
    }
}

/// Sets the options of a new socket. Falls back to plain calls if an option is unsupported, as under Wine.
pub(crate) fn prepare(socket: &Socket) -> io::Result<State> {
    UdpSocketState::new(socket.into()).map(State::Quinn).or_else(|error| {
        logging::emit(move || tracing::info!("cannot set the UDP socket options; continuing without them: {error}"));
        State::plain(socket)
    })
}

/// Datagrams are sent one by one.
pub(crate) fn max_run(_: &State) -> usize {
    1
}

/// Whether a receive error only means that an earlier datagram was not delivered. Windows reports a closed port as a
/// connection reset, and an expired hop limit as `WSAENETRESET`.
pub(crate) fn is_about_unnamed_peer(error: &io::Error) -> bool {
    const WSAENETRESET: i32 = 10_052;
    error.kind() == io::ErrorKind::ConnectionReset || error.raw_os_error() == Some(WSAENETRESET)
}

/// Does nothing, because unread reports would fill the socket's receive buffer.
pub(crate) fn enable_reports(_: &Socket, _: &State) -> io::Result<()> {
    Ok(())
}

/// Sends the first of `datagrams`.
pub(crate) fn send<'a>(
    socket: &Socket,
    state: &State,
    mut datagrams: impl Iterator<Item = (SocketAddr, &'a [u8])>,
) -> io::Result<usize> {
    let Some((destination, contents)) = datagrams.next() else { return Ok(0) };
    let transmit = Transmit { destination, ecn: None, contents, segment_size: None, src_ip: None };
    state.try_send(socket.into(), &transmit).map(|()| 1)
}

/// These systems do not report undelivered datagrams.
pub(crate) fn next_unreachable(_: &Socket) -> Option<SocketAddr> {
    None
}

/// Whether the system's queue is full, so that the datagram can be sent later.
pub(crate) fn is_congestion(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::OutOfMemory || error.raw_os_error() == Some(NO_BUFFERS)
}

/// Whether a datagram exceeded the path MTU.
pub(crate) fn is_too_large(error: &io::Error) -> bool {
    /// `EMSGSIZE` of the BSDs and macOS, and Windows' `WSAEMSGSIZE`.
    const TOO_LARGE: i32 = if cfg!(windows) { 10_040 } else { 40 };
    error.raw_os_error() == Some(TOO_LARGE)
}

/// Unsupported: only Linux can allow fragments for a single datagram.
pub(crate) fn with_fragments(_: &Socket, _: bool, _: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported, like [`with_fragments`].
pub(crate) fn send_fragmentable_ipv6(_: &Socket, _: SocketAddr, _: Option<IpAddr>, _: &[u8]) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported: on other systems, either the last socket receives all datagrams or the option does not exist.
pub(crate) fn share_port(_: &Socket) -> io::Result<()> {
    Err(io::Error::new(
        io::ErrorKind::Unsupported,
        "sharing a port between sockets is only supported on Linux: set `shards` to 1",
    ))
}

/// Unsupported: connections retransmit for as long as the system chooses.
pub(crate) fn limit_retransmission(_: &Socket, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn plain_calls_carry_a_datagram_and_name_its_sender() {
        let udp = UdpSocket::bind("127.0.0.1:0").unwrap();
        let addr = udp.local_addr().unwrap();
        let socket = Socket::from(udp);
        let state = State::plain(&socket).unwrap();
        let mut buffer = [0; 16];
        let mut metas = [RecvMeta::default()];
        let mut receive = || state.recv((&socket).into(), &mut [IoSliceMut::new(&mut buffer)], &mut metas);
        assert_eq!(receive().unwrap_err().kind(), io::ErrorKind::WouldBlock);

        let State::Plain(copy) = &state else { unreachable!() };
        copy.set_nonblocking(false).unwrap();
        copy.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
        send(&socket, &state, [(addr, &b"ping"[..])].into_iter()).unwrap();
        assert_eq!(receive().unwrap(), 1);
        assert_eq!(&buffer[..metas[0].len], b"ping");
        assert_eq!((metas[0].addr, metas[0].stride), (addr, 4));
    }

    #[test]
    fn a_dead_peer_is_no_fault_of_the_socket() {
        assert!(is_about_unnamed_peer(&io::ErrorKind::ConnectionReset.into()));
        assert!(!is_about_unnamed_peer(&io::ErrorKind::NetworkDown.into()));
    }
}
