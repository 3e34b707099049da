//! Outbound connections.

use std::io;
use std::net::{SocketAddr, TcpStream};
use std::sync::Arc;
use std::time::Instant;

use gossip_handle::logging;
use socket2::{Domain, Protocol, Socket, Type};

use super::connection::{Connection, Incoming};
use super::lane::Lane;
use super::links::Reservation;
use super::{End, Received};
use crate::runtime::Runtime;
use crate::socket::limit_retransmission;
use crate::timeout;

/// Opens the reserved connection and carries frames over it.
pub(super) async fn run<R: Runtime>(lane: Arc<Lane<R>>, reservation: Reservation) {
    let peer = reservation.peer;
    let mut timer = lane.runtime.timer(Instant::now() + lane.links.options.dial_timeout);
    let end = match timeout::until(&mut timer, connect(&lane, peer)).await {
        Some(Ok((stream, source))) => {
            lane.links.counters.dialed.count();
            lane.links.counters.connections.count();
            let greeting = Some(lane.links.options.handshake_timeout);
            let incoming = Incoming::new(stream, lane.max_frame);
            let end = Connection::new(incoming, timer, &lane, &reservation, greeting).ending_with(source).run().await;
            lane.links.counters.connections.take();
            end
        }
        Some(Err(error)) => {
            logging::emit(move || tracing::debug!(%peer, "cannot connect: {error}"));
            End::Dial
        }
        None => End::Dial,
    };
    // Send the hint before releasing the reservation, so that the node switches to datagrams instead of queueing frames
    // that cannot be sent.
    if end.is_failure() {
        _ = lane.inbound.send(Received::NoStream(peer)).await;
    }
    drop(reservation);
    lane.ended(end);
}

/// Connects from the bound address, if there is one, because the peer identifies this node by the source address. Also
/// returns the local address.
pub(super) async fn connect<R: Runtime>(lane: &Lane<R>, peer: SocketAddr) -> io::Result<(R::Stream, SocketAddr)> {
    let to = lane.scope.apply(peer);
    let socket = Socket::new(Domain::for_address(to), Type::STREAM, Some(Protocol::TCP))?;
    socket.set_nonblocking(true)?;
    socket.set_tcp_nodelay(true)?;
    limit_retransmission(&socket);
    let ip = lane.bound.get().ip();
    if !ip.is_unspecified() && ip.is_ipv4() == to.is_ipv4() {
        socket.bind(&lane.scope.apply(SocketAddr::new(ip, 0)).into())?;
    }
    let twin = TcpStream::from(socket.try_clone()?);
    Ok((lane.runtime.connect(socket, to).await?, twin.local_addr()?))
}
