//! Connection tests, which find out whether a member accepts new TCP connections.
//!
//! The lane's own connections cannot show that. They carry frames in both directions, whichever end has opened them,
//! and a stateful firewall keeps them open after its rules have changed. A test therefore opens its own connection,
//! which carries one frame in each direction and does not affect the others.

use std::future::poll_fn;
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::time::Instant;
use std::{fmt, future};

use gossip_handle::frame::{Preamble, encode};

use super::End;
use super::connection::Incoming;
use super::dial::connect;
use super::lane::Lane;
use crate::node::UdpNode;
use crate::runtime::{Runtime, Stream};
use crate::timeout;

/// The random bytes that a node echoes on a test connection. Anyone who does not know them gets no response.
pub(super) type Token = [u8; 16];

type Test = Pin<Box<dyn Future<Output = io::Result<bool>> + Send>>;

/// Tests whether other nodes accept new TCP connections from this one.
#[derive(Clone)]
pub struct ConnectionTester {
    token: Token,
    start: Arc<dyn Fn(SocketAddr, Token) -> Test + Send + Sync>,
}

impl ConnectionTester {
    pub(super) fn new<R: Runtime>(lane: Weak<Lane<R>>, token: Token) -> Self {
        let start = move |peer, token| -> Test {
            match lane.upgrade() {
                Some(lane) => Box::pin(run(lane, peer, token)),
                None => Box::pin(future::ready(Err(io::Error::other("the node has stopped")))),
            }
        };
        Self { token, start: Arc::new(start) }
    }

    /// Returns the tester of a node, or `None` if the node has no stream lane.
    pub fn of(node: &UdpNode) -> Option<Self> {
        node.tester.clone()
    }

    /// Returns the token that other nodes need to test this one.
    pub fn token(&self) -> [u8; 16] {
        self.token
    }

    /// Opens a new connection, and returns whether the node at `peer` has echoed its `token` within the dial and
    /// handshake timeouts.
    ///
    /// # Errors
    /// Returns an error if the test has failed for a local reason, such as the limit on open files.
    pub fn test(&self, peer: SocketAddr, token: [u8; 16]) -> impl Future<Output = io::Result<bool>> + Send + use<> {
        (self.start)(peer, token)
    }
}

impl fmt::Debug for ConnectionTester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionTester").finish_non_exhaustive()
    }
}

async fn run<R: Runtime>(lane: Arc<Lane<R>>, peer: SocketAddr, token: Token) -> io::Result<bool> {
    let options = &lane.links.options;
    let mut timer = lane.runtime.timer(Instant::now() + options.dial_timeout + options.handshake_timeout);
    let test = async {
        let (stream, source) = match connect(&lane, peer).await {
            Ok(connected) => connected,
            Err(error) if is_blocked(&error) => return Ok(false),
            Err(error) => return Err(error),
        };
        // With the member's port in the preamble, the peer would send its frames on this connection.
        let preamble = Preamble { port: source.port() };
        let echo = exchange(Incoming::new(stream, lane.max_frame), preamble, token).await;
        Ok(echo.is_ok_and(|echo| is_token(&echo, token)))
    };
    timeout::until(&mut timer, test).await.unwrap_or(Ok(false))
}

/// Whether a connection attempt has failed because of the network, a firewall or the peer.
fn is_blocked(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused
            | ErrorKind::ConnectionReset
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::PermissionDenied
            | ErrorKind::TimedOut
    )
}

/// Sends the token, and returns the peer's first frame.
async fn exchange<S: Stream>(mut incoming: Incoming<S>, preamble: Preamble, token: Token) -> Result<Vec<u8>, End> {
    send(&mut incoming.stream, preamble, token).await?;
    poll_fn(|cx| incoming.poll_frame(cx)).await
}

/// Writes all that one end sends on a test connection.
pub(super) async fn send(stream: &mut impl Stream, preamble: Preamble, token: Token) -> Result<(), End> {
    let bytes = [&preamble.encode()[..], &encode(&token)].concat();
    let mut rest = &bytes[..];
    while !rest.is_empty() {
        match poll_fn(|cx| stream.poll_write(cx, rest)).await? {
            0 => return Err(End::Closed),
            written => rest = &rest[written..],
        }
    }
    Ok(())
}

/// Compares whole numbers, so that the time taken does not reveal a matching prefix.
pub(super) fn is_token(frame: &[u8], token: Token) -> bool {
    Token::try_from(frame).is_ok_and(|frame| u128::from_ne_bytes(frame) == u128::from_ne_bytes(token))
}
