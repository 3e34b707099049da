//! The UDP socket and its batched system calls.

use std::io::{self, IoSliceMut};
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};
use std::task::{Context, Poll};

use gossip_handle::logging;
use quinn_udp::{RecvMeta, Transmit, UdpSockRef};
use socket2::{Domain, Protocol, SockRef, Type};

use crate::address::{Scope, canonical, mapped};
use crate::outbox::Unsent;
use crate::platform;
use crate::runtime::Datagrams;

/// Maximum number of connections that the system queues for the listener.
const BACKLOG: i32 = 1024;
/// Maximum number of unread bytes that the system keeps for a connection.
const RECEIVE_BUFFER: usize = 256 << 10;

pub(crate) struct Socket<D> {
    io: D,
    state: platform::State,
    /// Whether the socket is of the IPv6 family, which needs mapped IPv4 addresses.
    ipv6: bool,
    has_all_addresses: bool,
    scope: Scope,
}

impl<D: Datagrams> Socket<D> {
    /// Opens a socket at `addr`. With `shares_port`, others may use the port too. `[::]` accepts IPv4, too.
    pub(crate) fn open(
        addr: SocketAddr,
        scope: Scope,
        buffer: usize,
        shares_port: bool,
        take_over: impl FnOnce(UdpSocket) -> io::Result<D>,
    ) -> io::Result<Self> {
        let socket = socket2::Socket::new(Domain::for_address(addr), Type::DGRAM, Some(Protocol::UDP))?;
        if addr.is_ipv6() {
            socket.set_only_v6(!addr.ip().is_unspecified())?;
        }
        if shares_port {
            platform::share_port(&socket)?;
        }
        socket.bind(&scope.apply(addr).into())?;
        Self::adopt(socket, addr, scope, buffer, take_over)
    }

    /// Adopts a socket that is already bound to `addr`.
    pub(crate) fn adopt(
        socket: socket2::Socket,
        addr: SocketAddr,
        scope: Scope,
        buffer: usize,
        take_over: impl FnOnce(UdpSocket) -> io::Result<D>,
    ) -> io::Result<Self> {
        // The system may silently cap the size, or reject it.
        for refused in [socket.set_recv_buffer_size(buffer), socket.set_send_buffer_size(buffer)] {
            if let Err(error) = refused {
                logging::emit(move || tracing::debug!(buffer, "cannot set the socket's buffer size: {error}"));
            }
        }
        socket.set_nonblocking(true)?;
        let state = platform::prepare(&socket)?;
        if let Err(error) = platform::enable_reports(&socket, &state) {
            logging::emit(move || tracing::debug!("cannot enable reports of undelivered datagrams: {error}"));
        }
        let io = take_over(socket.into())?;
        Ok(Self { io, state, ipv6: addr.is_ipv6(), has_all_addresses: addr.ip().is_unspecified(), scope })
    }

    pub(crate) fn has_all_addresses(&self) -> bool {
        self.has_all_addresses
    }

    /// Allows additional sockets to bind this port, which was exclusive until now.
    pub(crate) fn share_port(&self) -> io::Result<()> {
        platform::share_port(&self.io.socket())
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        let local = self.io.socket().local_addr()?.as_socket();
        local.map(canonical).ok_or_else(|| io::ErrorKind::AddrNotAvailable.into())
    }

    pub(crate) fn poll_readable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.io.poll_readable(cx)
    }

    /// Waits until the system reports an undelivered datagram.
    pub(crate) async fn reported(&self) {
        self.io.reported().await;
    }

    /// Fills `buffers` with single or coalesced datagrams, and `metas` with their lengths and senders.
    pub(crate) fn receive(&self, buffers: &mut [IoSliceMut<'_>], metas: &mut [RecvMeta]) -> io::Result<usize> {
        let socket: SockRef<'_> = self.io.socket();
        let full_batch = buffers.len().min(quinn_udp::BATCH_SIZE);
        self.io.try_receive_batch(full_batch, || self.state.recv(UdpSockRef::from(&*socket), buffers, metas))
    }

    /// Sends at least one of the queued datagrams and returns how many were sent. An error refers to the first one.
    ///
    /// This does not check readiness first, because some runtimes consider a socket permanently writable after an error
    /// report.
    pub(crate) fn send(&self, waiting: Unsent<'_>) -> io::Result<usize> {
        // A batch cannot specify source addresses.
        if let Some((to, source @ Some(_), bytes)) = waiting.iter().next() {
            return self.send_one(to, source, bytes).map(|()| 1);
        }
        let batch = waiting.iter().take_while(|(_, source, _)| source.is_none());
        platform::send(&self.io.socket(), &self.state, batch.map(|(to, _, bytes)| (self.destination(to), bytes)))
    }

    /// Maximum number of datagrams in a run. It drops to 1 once the kernel has rejected GSO.
    pub(crate) fn max_run(&self) -> usize {
        platform::max_run(&self.state)
    }

    /// Sends `contents` as datagrams of `len` bytes.
    pub(crate) fn send_run(
        &self,
        to: SocketAddr,
        src_ip: Option<IpAddr>,
        contents: &[u8],
        len: usize,
    ) -> io::Result<()> {
        let segment_size = Some(len);
        let transmit = Transmit { destination: self.destination(to), ecn: None, contents, segment_size, src_ip };
        self.state.try_send(UdpSockRef::from(&*self.io.socket()), &transmit)
    }

    /// Sends one datagram that exceeds the path MTU, using IP fragmentation.
    pub(crate) fn send_in_fragments(&self, to: SocketAddr, source: Option<IpAddr>, bytes: &[u8]) -> io::Result<()> {
        let socket = self.io.socket();
        platform::with_fragments(&socket, self.ipv6, || match to {
            SocketAddr::V4(_) => self.send_one(to, source, bytes),
            SocketAddr::V6(_) => platform::send_fragmentable_ipv6(&socket, self.destination(to), source, bytes),
        })
    }

    fn send_one(&self, to: SocketAddr, src_ip: Option<IpAddr>, contents: &[u8]) -> io::Result<()> {
        let transmit = Transmit { destination: self.destination(to), ecn: None, contents, segment_size: None, src_ip };
        self.state.try_send(UdpSockRef::from(&*self.io.socket()), &transmit)
    }

    fn destination(&self, to: SocketAddr) -> SocketAddr {
        if self.ipv6 { self.scope.apply(mapped(to)) } else { to }
    }

    /// The next peer to which the system could not deliver, if it reports one.
    pub(crate) fn next_unreachable(&self) -> Option<SocketAddr> {
        let socket = self.io.socket();
        let report = || platform::next_unreachable(&socket).ok_or_else(|| io::ErrorKind::WouldBlock.into());
        self.io.try_report(report).ok().map(canonical)
    }
}

/// Makes a connection fail quickly during a partition. TCP backs off exponentially, so a connection that survives a
/// partition stays silent for about as long again, whereas a new one works immediately.
pub(crate) fn limit_retransmission(socket: &socket2::Socket) {
    const MAX_UNACKNOWLEDGED_MS: u32 = 5000;
    if let Err(error) = platform::limit_retransmission(socket, MAX_UNACKNOWLEDGED_MS) {
        logging::emit(move || tracing::debug!("cannot limit TCP retransmissions: {error}"));
    }
}

/// Opens a TCP listener at the address of a UDP socket.
pub(crate) fn listen(addr: SocketAddr, scope: Scope) -> io::Result<TcpListener> {
    let socket = socket2::Socket::new(Domain::for_address(addr), Type::STREAM, Some(Protocol::TCP))?;
    if addr.is_ipv6() {
        socket.set_only_v6(!addr.ip().is_unspecified())?;
    }
    // Connections left over from an earlier run must not block the port. On other systems, this option would let two
    // processes listen at the same address.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    prepare_listener(&socket)?;
    socket.bind(&scope.apply(addr).into())?;
    socket.listen(BACKLOG)?;
    Ok(socket.into())
}

/// Adopts a TCP listener, which must use the same port as the UDP socket.
pub(crate) fn adopt_listener(listener: TcpListener, port: u16) -> io::Result<TcpListener> {
    let addr = listener.local_addr()?;
    if addr.port() != port {
        let problem = format!("the listener is bound to {addr}, but must use the same port as the UDP socket");
        return Err(io::Error::new(io::ErrorKind::InvalidInput, problem));
    }
    prepare_listener(&SockRef::from(&listener))?;
    Ok(listener)
}

fn prepare_listener(socket: &socket2::Socket) -> io::Result<()> {
    // Connections inherit both limits.
    limit_retransmission(socket);
    if let Err(error) = socket.set_recv_buffer_size(RECEIVE_BUFFER) {
        logging::emit(move || tracing::debug!("cannot set the TCP buffer size: {error}"));
    }
    socket.set_nonblocking(true)
}
