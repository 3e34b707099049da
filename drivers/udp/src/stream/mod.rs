//! The stream lane: large frames over TCP, at the port number of the datagrams.
//!
//! ```text
//!  node's task ── send ──► Link (queue) ──► Connection ──► peer
//!       ▲                    Lane: accepts, dials            │
//!       └──────── Received ◄── one bounded channel ◄─────────┘
//! ```
//!
//! The node's task never waits for a connection, and no connection waits for another. Frames that do not fit into a
//! queue are dropped and counted. The protocols repair that in the same way as lost datagrams.

mod accept;
mod address_check;
mod connection;
mod dial;
mod lane;
mod limits;
mod link;
mod links;
mod options;
mod tester;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use async_channel::{Receiver, Sender};
use futures_core::Stream as _;
use gossip_core::PacketError;
use gossip_handle::frame::{Preamble, encode};
use gossip_handle::{Handle, TransportCounters, Turn};

use self::lane::Lane;
use self::link::Link;
use self::links::{LimitReached, Links, Reservation};
pub use self::options::StreamOptions;
pub use self::tester::ConnectionTester;
use crate::address::{LocalAddr, Scope};
use crate::runtime::Runtime;
use crate::task_handle::TaskHandle;

/// Maximum number of frames queued for the node. At the limit, reading from their senders pauses.
const MAX_RECEIVED: usize = 16;
/// Maximum number of frames taken from the node in one turn.
const FRAMES_PER_TURN: usize = 8;

/// Messages from the connections to the node.
#[derive(Debug)]
enum Received {
    /// A received frame.
    Frame { from: SocketAddr, packet: Vec<u8>, link: Arc<Link> },
    /// The first frame from an address that does not belong to a member. The node decides whether to keep the
    /// connection.
    Guest { from: SocketAddr, packet: Vec<u8>, verdict: Sender<bool> },
    /// A peer that cannot be reached over TCP.
    NoStream(SocketAddr),
}

/// The reason why a connection ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum End {
    Dial,
    Handshake,
    FrameLength,
    FrameTimeout,
    Garbage,
    NotReading,
    Idle,
    Closed,
}

impl End {
    /// Whether further frames to the peer would fail, too.
    fn is_failure(self) -> bool {
        self != Self::Idle
    }
}

/// Parameters of a stream lane.
pub(crate) struct Setup {
    pub(crate) options: StreamOptions,
    pub(crate) max_frame: usize,
    /// Address of the socket. Others reach the node at `advertised`.
    pub(crate) bound: LocalAddr,
    pub(crate) advertised: SocketAddr,
    pub(crate) scope: Scope,
}

/// The node's side of its stream lane.
pub(crate) struct Streams {
    links: Arc<Links>,
    dials: Sender<Reservation>,
    received: Pin<Box<Receiver<Received>>>,
    waiting: Vec<Received>,
    max_frame: usize,
    pub(crate) tester: Option<ConnectionTester>,
}

impl Streams {
    /// Starts to accept connections at `listener`. Dropping the returned [`TaskHandle`] ends the lane's task.
    pub(crate) fn start<R: Runtime>(
        runtime: &R,
        setup: Setup,
        listener: R::Listener,
        successors: Receiver<R::Listener>,
        handle: Handle<SocketAddr>,
        counters: Arc<TransportCounters>,
    ) -> (Self, TaskHandle) {
        let (inbound, received) = async_channel::bounded(MAX_RECEIVED);
        let (dials, requests) = async_channel::unbounded();
        let links = Arc::new(Links::new(setup.options.clamped(), counters));
        let mut token = [0; _];
        let token = getrandom::fill(&mut token).is_ok().then_some(token);
        let lane = Arc::new(Lane {
            runtime: runtime.clone(),
            links: Arc::clone(&links),
            handle,
            inbound,
            preamble: Preamble { port: setup.advertised.port() },
            max_frame: setup.max_frame,
            bound: setup.bound,
            scope: setup.scope,
            token,
        });
        let tester = token.map(|token| ConnectionTester::new(Arc::downgrade(&lane), token));
        let task = TaskHandle::start(runtime, lane::run(lane, listener, successors, requests));
        let received = Box::pin(received);
        (Self { links, dials, received, waiting: Vec::new(), max_frame: setup.max_frame, tester }, task)
    }

    /// Ready when something has been received. It is buffered until [`Streams::drain`] is called.
    pub(crate) fn poll_received(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while self.waiting.len() < MAX_RECEIVED {
            match self.received.as_mut().poll_next(cx) {
                Poll::Ready(Some(received)) => self.waiting.push(received),
                // None means that the lane's task is gone.
                Poll::Ready(None) | Poll::Pending => break,
            }
        }
        if self.waiting.is_empty() { Poll::Pending } else { Poll::Ready(()) }
    }

    /// Whether [`Streams::poll_received`] found something that is still waiting.
    pub(crate) fn has_received(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Passes everything received to the node.
    pub(crate) fn drain(&mut self, turn: &mut Turn<'_, SocketAddr>) {
        for received in self.waiting.drain(..) {
            match received {
                Received::Frame { from, mut packet, link } => {
                    let handled = turn.handle_frame(&from, &mut packet);
                    // TCP does not corrupt data, so the peer is not a member of this cluster.
                    if let Err(PacketError::Checksum | PacketError::Version(_) | PacketError::Malformed(_)) = handled {
                        link.refuse();
                    }
                }
                Received::Guest { from, mut packet, verdict } => {
                    _ = verdict.try_send(turn.handle_frame(&from, &mut packet).is_ok() && turn.is_guest(&from));
                }
                Received::NoStream(peer) => turn.handle_no_stream(&peer),
            }
        }
    }

    /// Maximum length of a frame.
    pub(crate) fn max_frame(&self) -> usize {
        self.max_frame
    }

    /// Takes frames from the node, built in `scratch`, and queues them. Returns whether the node may have more.
    pub(crate) fn fill(&mut self, turn: &mut Turn<'_, SocketAddr>, scratch: &mut [u8]) -> bool {
        let scratch = &mut scratch[..self.max_frame];
        for _ in 0..FRAMES_PER_TURN {
            let Some(transmit) = turn.next_frame(scratch) else { return false };
            let frame = encode(&scratch[..transmit.len]);
            match self.links.send(transmit.to, frame) {
                // The channel is unbounded, but `max_dialed` limits the reservations.
                Ok(Some(reservation)) => _ = self.dials.try_send(reservation),
                Ok(None) => (),
                Err(LimitReached) => turn.handle_no_stream(&transmit.to),
            }
        }
        true
    }
}
