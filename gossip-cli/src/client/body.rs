//! The body of a response from the agent, and its lines.
//!
//! The reader of a body also drives its connection. A separate task would cost two task switches for each chunk, and
//! would hide whether more input has arrived.

use std::future::poll_fn;
use std::os::fd::OwnedFd;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use http_body_util::Full;
use hyper::body::{Bytes, Frame, Incoming};
use hyper::client::conn::http1;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::net::UnixStream;

use super::http::{MAX_ANSWER, parse, too_long};
use crate::exit::Failure;

/// Sends a request, and waits for the head of its response.
pub(super) async fn request(stream: UnixStream, request: Request<Full<Bytes>>) -> hyper::Result<Response<Body>> {
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    let mut connection = Connection(Some(Box::pin(connection)));
    let mut response = pin!(sender.send_request(request));
    let response = poll_fn(|cx| connection.poll_with(cx, |cx| response.as_mut().poll(cx))).await?;
    Ok(response.map(|incoming| Body { incoming, connection }))
}

type Driver = http1::Connection<TokioIo<UnixStream>, Full<Bytes>>;

/// A connection, until it has ended.
struct Connection(Option<Pin<Box<Driver>>>);

impl Connection {
    /// Polls something that the connection delivers. Errors of the connection also appear there.
    fn poll_with<T>(&mut self, cx: &mut Context<'_>, mut poll: impl FnMut(&mut Context<'_>) -> Poll<T>) -> Poll<T> {
        if let Poll::Ready(value) = poll(cx) {
            return Poll::Ready(value);
        }
        self.0.take_if(|driver| driver.as_mut().poll(cx).is_ready());
        poll(cx)
    }
}

/// The body of a response. Dropping it closes the connection.
pub(super) struct Body {
    incoming: Incoming,
    connection: Connection,
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let Self { incoming, connection } = self.get_mut();
        connection.poll_with(cx, |cx| Pin::new(&mut *incoming).poll_frame(cx))
    }
}

/// Answer that arrives line by line.
pub(super) struct Lines {
    /// `None` after its end.
    body: Option<Body>,
    buffer: Vec<u8>,
    /// Number of bytes at the start of the buffer that were already returned.
    read: usize,
    /// The next line does not end before this index of the buffer.
    searched: usize,
    /// A duplicate of the socket of a POST request, for [`crate::supervisor::hold`].
    pub(super) connection: Option<OwnedFd>,
}

impl Lines {
    pub(super) fn new(body: Body, connection: Option<OwnedFd>) -> Self {
        Self { body: Some(body), buffer: Vec::new(), read: 0, searched: 0, connection }
    }

    /// Returns the next line, or `None` after the agent has ended the answer. Cancel safe.
    pub(super) async fn next(&mut self) -> Result<Option<Value>, Failure> {
        self.line().await?.map(parse).transpose()
    }

    pub(super) async fn line(&mut self) -> Result<Option<&[u8]>, Failure> {
        let Some(end) = poll_fn(|cx| self.poll_line_end(cx)).await? else { return Ok(None) };
        let start = std::mem::replace(&mut self.read, end + 1);
        self.searched = self.read;
        Ok(Some(&self.buffer[start..end]))
    }

    /// Whether a whole line has arrived. This never waits.
    pub(super) async fn has_line(&mut self) -> bool {
        poll_fn(|cx| Poll::Ready(matches!(self.poll_line_end(cx), Poll::Ready(Ok(Some(_)))))).await
    }

    /// Reads until the buffer has a whole line, and returns the index of its end.
    fn poll_line_end(&mut self, cx: &mut Context<'_>) -> Poll<Result<Option<usize>, Failure>> {
        loop {
            if let Some(offset) = memchr::memchr(b'\n', &self.buffer[self.searched..]) {
                self.searched += offset;
                return Poll::Ready(Ok(Some(self.searched)));
            }
            self.buffer.drain(..std::mem::take(&mut self.read));
            self.searched = self.buffer.len();
            if self.searched > MAX_ANSWER {
                return Poll::Ready(Err(too_long()));
            }

            let Some(body) = &mut self.body else { return Poll::Ready(Ok(None)) };
            match ready!(hyper::body::Body::poll_frame(Pin::new(body), cx)) {
                Some(Ok(frame)) => self.buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
                // An agent that is killed breaks the connection, one that stops ends the answer. Either way it is gone.
                Some(Err(_)) | None => self.body = None,
            }
        }
    }
}
