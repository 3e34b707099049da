//! Inbound connections.

use std::future::poll_fn;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Instant;

use super::connection::{Connection, Incoming};
use super::lane::Lane;
use super::links::{Pending, Reservation};
use super::{End, Received, tester};
use crate::runtime::{Runtime, Timer};
use crate::timeout;

/// Waits for the preamble. If it identifies a live member, or the node accepts the first frame, the connection is kept
/// and carries further frames. A [connection test](tester) is answered and closed.
pub(super) async fn run<R: Runtime>(lane: Arc<Lane<R>>, stream: R::Stream, from: SocketAddr, pending: Pending) {
    let mut timer = lane.runtime.timer(Instant::now() + lane.links.options.handshake_timeout);
    let mut incoming = Incoming::new(stream, lane.max_frame);
    let Some(preamble) = poll_handshake(&pending, &mut timer, |cx| incoming.poll_preamble(cx)).await else { return };
    let Ok(preamble) = preamble else { return lane.ended(End::Handshake) };

    let member = SocketAddr::new(from.ip(), preamble.port);
    let reservation = if lane.handle.is_live_at(&member) {
        drop(pending);
        lane.links.accept(member)
    } else {
        let Some(first) = poll_handshake(&pending, &mut timer, |cx| incoming.poll_frame(cx)).await else { return };
        if let Some(token) =
            lane.token.filter(|token| first.as_ref().is_ok_and(|frame| tester::is_token(frame, *token)))
        {
            timeout::until(&mut timer, tester::send(&mut incoming.stream, lane.preamble, token)).await;
            return;
        }
        drop(pending);
        admit_guest(&lane, from, first.ok()).await
    };
    let Some(reservation) = reservation else { return };
    let peer = reservation.peer;
    let end = Connection::new(incoming, timer, &lane, &reservation, None).run().await;
    drop(reservation);
    if end.is_failure() {
        _ = lane.inbound.send(Received::NoStream(peer)).await;
    }
    lane.ended(end);
}

/// Waits for `poll` until the handshake times out. Returns `None` if the connection is evicted, which the evicting side
/// counts.
async fn poll_handshake<T>(
    pending: &Pending,
    timer: &mut impl Timer,
    mut poll: impl FnMut(&mut Context<'_>) -> Poll<Result<T, End>>,
) -> Option<Result<T, End>> {
    poll_fn(|cx| {
        if pending.poll_evicted(cx).is_ready() {
            return Poll::Ready(None);
        }
        if let Poll::Ready(item) = poll(cx) {
            return Poll::Ready(Some(item));
        }
        timer.poll_due(cx).map(|()| Some(Err(End::Handshake)))
    })
    .await
}

/// Passes the first frame of a *guest* (a joining node, or a member behind NAT) to the node. Several guests may share
/// an IP address and the port in their preambles, so each is identified by its connection's address. Nothing is sent to
/// a guest until the node has accepted it.
async fn admit_guest<R: Runtime>(lane: &Lane<R>, from: SocketAddr, first: Option<Vec<u8>>) -> Option<Reservation> {
    if let Some(packet) = first {
        // The response to the frame is queued in this reservation.
        let reservation = lane.links.accept_guest(from)?;
        let (verdict, is_taken) = async_channel::bounded(1);
        lane.inbound.send(Received::Guest { from, packet, verdict }).await.ok()?;
        if is_taken.recv().await == Ok(true) {
            return Some(reservation);
        }
    }
    lane.links.counters.refused_stranger.count();
    None
}
