//! The task of a stream lane. It accepts connections, opens requested ones, and owns the tasks of all connections.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use async_channel::{Receiver, Sender};
use futures_core::Stream as _;
use gossip_handle::frame::Preamble;
use gossip_handle::{Handle, logging};

use super::links::{Links, Reservation};
use super::tester::Token;
use super::{End, Received, accept, dial};
use crate::address::{LocalAddr, Scope, canonical};
use crate::runtime::{Listener as _, Runtime, Timer as _};
use crate::task_handle::TaskHandle;

/// Pause after the listener fails to accept a connection.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Data shared by the connections of a node.
pub(super) struct Lane<R> {
    pub(super) runtime: R,
    pub(super) links: Arc<Links>,
    pub(super) handle: Handle<SocketAddr>,
    pub(super) inbound: Sender<Received>,
    pub(super) preamble: Preamble,
    pub(super) max_frame: usize,
    /// Local address for outgoing connections, if the node is bound to a single one.
    pub(super) bound: LocalAddr,
    pub(super) scope: Scope,
    /// `None` if the system's random number generator has failed, which disables connection tests.
    pub(super) token: Option<Token>,
}

impl<R> Lane<R> {
    /// Counts the reason why a connection ended.
    pub(super) fn ended(&self, end: End) {
        let counters = &self.links.counters;
        match end {
            End::Dial => counters.dial_failed.count(),
            End::Handshake => counters.handshake_failed.count(),
            End::FrameLength => counters.closed_frame_length.count(),
            End::FrameTimeout => counters.closed_frame_timeout.count(),
            End::Garbage => counters.closed_garbage.count(),
            End::NotReading => counters.closed_not_reading.count(),
            End::Idle => counters.closed_idle.count(),
            End::Closed => (),
        }
    }
}

/// Runs until the node's task has ended or this task is aborted. Both close all connections. Each listener received
/// from `successors` replaces the current one.
pub(super) async fn run<R: Runtime>(
    lane: Arc<Lane<R>>,
    mut listener: R::Listener,
    successors: Receiver<R::Listener>,
    dials: Receiver<Reservation>,
) {
    let (mut dials, mut connections) = (pin!(dials), Vec::new());
    let mut successors = pin!(successors);
    let mut pause = lane.runtime.timer(Instant::now());
    let mut paused = false;
    loop {
        let next = poll_fn(|cx| {
            if let Poll::Ready(reservation) = dials.as_mut().poll_next(cx) {
                return Poll::Ready(reservation.map(Next::Dial));
            }
            while let Poll::Ready(Some(successor)) = successors.as_mut().poll_next(cx) {
                listener = successor;
            }
            if paused {
                return pause.poll_due(cx).map(|()| Some(Next::Again));
            }
            listener.poll_accept(cx).map(|accepted| Some(Next::Accepted(accepted)))
        });
        let Some(next) = next.await else { return };
        connections.retain(|connection: &TaskHandle| !connection.has_ended());
        match next {
            Next::Dial(reservation) => {
                connections.push(TaskHandle::start(&lane.runtime, dial::run(Arc::clone(&lane), reservation)));
            }
            Next::Accepted(Ok((stream, from))) => {
                lane.links.counters.accepted.count();
                let (pending, accepting) = (lane.links.add_pending(), Arc::clone(&lane));
                connections.push(TaskHandle::start(&lane.runtime, async move {
                    accepting.links.counters.connections.count();
                    accept::run(Arc::clone(&accepting), stream, canonical(from), pending).await;
                    accepting.links.counters.connections.take();
                }));
            }
            // The system cannot accept connections now, usually because of too many open files. They remain in the
            // backlog.
            Next::Accepted(Err(error)) => {
                lane.links.counters.accept_errors.count();
                logging::emit(move || tracing::debug!("cannot accept a connection: {error}"));
                paused = true;
                pause.reset(Instant::now() + ACCEPT_BACKOFF);
            }
            Next::Again => paused = false,
        }
    }
}

/// The next action of a lane.
enum Next<S> {
    Dial(Reservation),
    Accepted(io::Result<(S, SocketAddr)>),
    /// The pause is over.
    Again,
}
