//! Systems without `sendmmsg` and without an error queue.

use std::io;
use std::net::SocketAddr;

use quinn_udp::{Transmit, UdpSocketState};
use socket2::Socket;

/// `ENOBUFS` of the BSDs and macOS, and Windows' `WSAENOBUFS`.
const NO_BUFFERS: i32 = if cfg!(windows) { 10_055 } else { 55 };

/// Does nothing: reports that nobody reads would fill the socket's receive buffer.
pub(crate) fn enable_reports(_: &Socket, _: &UdpSocketState) -> io::Result<()> {
    Ok(())
}

/// Sends the first of `datagrams`.
pub(crate) fn send<'a>(
    socket: &Socket,
    state: &UdpSocketState,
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

/// Whether a datagram is longer than the path allows.
pub(crate) fn is_too_large(error: &io::Error) -> bool {
    /// `EMSGSIZE` of the BSDs and macOS, and Windows' `WSAEMSGSIZE`.
    const TOO_LARGE: i32 = if cfg!(windows) { 10_040 } else { 40 };
    error.raw_os_error() == Some(TOO_LARGE)
}

/// Unsupported: only Linux can allow fragments for a single datagram.
pub(crate) fn with_fragments(_: &Socket, _: bool, _: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Unsupported: elsewhere the last socket gets all datagrams, or the option does not exist.
pub(crate) fn share_port(_: &Socket) -> io::Result<()> {
    Err(io::Error::new(io::ErrorKind::Unsupported, "only Linux lets several sockets share a port: set `shards` to 1"))
}

/// Unsupported: connections retransmit for as long as the system chooses.
pub(crate) fn limit_retransmission(_: &Socket, _: u32) -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}
