//! Serves the connections of any listener, each in a task of its own.

use std::convert::Infallible;
use std::future::Future;
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use gossip_mesh::internal::MeshExt as _;
use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue, IF_NONE_MATCH, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::task::{JoinHandle, JoinSet};

use super::admission::Shortage;
use super::cork::Cork;
use super::exchange::{Answered, Exchange};
use super::guard::{CARD, Guard};
use super::limiter::{Slot, overloaded};
use super::repoll::repoll;
use super::route::respond;
use super::timeout_stream::TimeoutStream;
use super::token::challenges;
use crate::agent::api::state::State;
use crate::agent::api::status::card;
use crate::task::{self, Work};

/// Maximum time for answers in flight once the agent stops.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);
/// Maximum time for a client to send the head of a request, and for a connection to wait for its next request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for the first request of a connection that takes a reserved slot.
const RESERVED_SLOT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout for writing the 503 response to an evicted connection.
const EVICTION_WRITE_TIMEOUT: Duration = Duration::from_millis(20);

/// A source of connections.
pub(crate) trait Accept: Send + Sync + 'static {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send + 'static;

    fn accept(&self) -> impl Future<Output = io::Result<Self::Stream>> + Send;
}

/// The task that serves a listener.
pub(in crate::agent) struct Server {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Server {
    /// Starts serving clients. `leftover` is dropped as soon as no more connections are accepted.
    pub(crate) fn start(listener: impl Accept, leftover: impl Send + 'static, guard: Guard, state: Arc<State>) -> Self {
        let (stop, stopped) = watch::channel(false);
        Self { stop, task: task::spawn(accept(listener, leftover, guard, state, stopped)) }
    }

    /// Accepts no more connections, and lets answers in flight finish for a moment.
    pub(in crate::agent) async fn stop(self) {
        self.stop.send_replace(true);
        if let Err(error) = self.task.await {
            tracing::error!("a listener task failed: {error}");
        }
    }
}

async fn accept(
    listener: impl Accept,
    leftover: impl Send,
    guard: Guard,
    state: Arc<State>,
    mut stopped: watch::Receiver<bool>,
) {
    let mut connections = JoinSet::new();
    let gauge = state.mesh.add_limit(guard.connection_limit());
    loop {
        gauge.set(connections.len().min(guard.max_waits()));
        tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(stream) => {
                    let slot = tokio::select! {
                        slot = state.limiter.acquire(guard) => Arc::new(slot),
                        _ = stopped.changed() => break,
                    };
                    while connections.try_join_next().is_some() {}
                    let is_reserved = connections.len() >= guard.max_waits();
                    let serving = serve(stream, guard, slot, is_reserved, Arc::clone(&state), stopped.clone());
                    let served: Work<()> = Box::pin(serving);
                    connections.spawn(served);
                }
                Err(error) => {
                    // Most likely there are no file descriptors left. Connections that end free some.
                    tracing::warn!("cannot accept a connection: {error}");
                    state.limiter.evict_stalled(guard).await;
                }
            },
            Some(_) = connections.join_next() => {}
            _ = stopped.changed() => break,
        }
    }
    drop(listener);
    drop(leftover);
    let finished = async { while connections.join_next().await.is_some() {} };
    // Streams have ended with the node. A client that still reads an answer after this time is cut off.
    let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, finished).await;
}

/// Serves a connection until it ends, or is evicted.
async fn serve(
    mut stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    guard: Guard,
    slot: Arc<Slot>,
    is_reserved: bool,
    state: Arc<State>,
    stopped: watch::Receiver<bool>,
) {
    let exchange = Arc::new(Exchange::new(Arc::clone(&slot)));
    let stays_silent = async {
        tokio::time::sleep(RESERVED_SLOT_TIMEOUT).await;
        !exchange.has_had_request()
    };
    let requests =
        answer_requests(&mut stream, guard, Arc::clone(&slot), Arc::clone(&exchange), Arc::clone(&state), stopped);
    let may_be_asking = tokio::select! {
        biased;
        () = requests => return,
        () = slot.evicted() => exchange.is_flushed(),
        true = stays_silent, if is_reserved => false,
    };

    state.http.refuse_connection();
    if may_be_asking {
        // Tell a client whose request is in flight that it can retry.
        let body = overloaded(Shortage::Connections).body().to_string();
        let head = "HTTP/1.1 503 Service Unavailable\r\ncontent-type: application/json\r\nconnection: close";
        let answer = format!("{head}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        _ = tokio::time::timeout(EVICTION_WRITE_TIMEOUT, stream.write_all(answer.as_bytes())).await;
    }
}

async fn answer_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send,
    guard: Guard,
    slot: Arc<Slot>,
    exchange: Arc<Exchange>,
    state: Arc<State>,
    mut stopped: watch::Receiver<bool>,
) {
    let stream = Cork::new(TimeoutStream::new(stream, Arc::clone(&exchange), guard.write_timeout()));
    let service = service_fn(move |request| {
        let state = Arc::clone(&state);
        let exchange = Arc::clone(&exchange);
        let slot = Arc::clone(&slot);
        exchange.begin();
        async move {
            let card = (request.uri().path() == CARD).then(|| request.headers().get(IF_NONE_MATCH).cloned());
            let challenges = challenges(request.headers());
            let mut answer = respond(Arc::clone(&state), guard, request, &exchange, &slot).await;
            if let Some(known) = card {
                card::allow_caching(&mut answer, known.as_ref());
            }
            if answer.status() == StatusCode::UNAUTHORIZED {
                let challenges = challenges.iter().map(|it| (WWW_AUTHENTICATE, HeaderValue::from_static(it)));
                answer.headers_mut().extend(challenges);
                answer.headers_mut().extend(socket_header(&state, guard));
            }
            Ok::<_, Infallible>(answer.map(|body| Answered::new(body, exchange)))
        }
    });
    let mut builder = http1::Builder::new();
    builder.timer(TokioTimer::new()).header_read_timeout(HEADER_TIMEOUT);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(&stream), service));
    let result = tokio::select! {
        result = stream.run(repoll(connection.as_mut())) => result,
        _ = stopped.changed() => {
            connection.as_mut().graceful_shutdown();
            stream.run(connection).await
        }
    };
    if let Err(error) = result.and_then(|served| served.map_err(io::Error::other)) {
        tracing::debug!("a client's connection ended: {error}");
    }
}

/// Names the agent's socket to a local client that lacks the generated token. Its owner can ask there for the token's file.
fn socket_header(state: &State, guard: Guard) -> Option<(HeaderName, HeaderValue)> {
    if guard != Guard::Loopback || state.http_token_file().is_none() {
        return None;
    }
    let socket = std::path::absolute(&state.socket).ok()?;
    Some((HeaderName::from_static("gossip-socket"), HeaderValue::from_bytes(socket.as_os_str().as_bytes()).ok()?))
}
