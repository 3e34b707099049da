//! Standard input and output. The transport limits lines, notices the end of the input, and reports what was written.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll, ready};

use rmcp::RoleServer;
use rmcp::model::{ClientNotification, JsonRpcMessage};
use rmcp::service::{RxJsonRpcMessage, TxJsonRpcMessage};
use rmcp::transport::Transport;
use rmcp::transport::async_rw::AsyncRwTransport;
use tokio::io::{AsyncRead, ReadBuf, Stdin, Stdout};

use super::calls::Calls;

/// Maximum length of a line from the client, in bytes.
pub(super) const MAX_LINE: usize = 8 << 20;

pub(super) struct Stdio {
    lines: AsyncRwTransport<RoleServer, Limited, Stdout>,
    calls: Arc<Calls>,
}

impl Stdio {
    /// A line above the limit ends the input, and sets `too_long`.
    pub(super) fn new(calls: Arc<Calls>, too_long: Arc<AtomicBool>) -> Self {
        let input = Limited { stdin: tokio::io::stdin(), line: 0, too_long };
        Self { lines: AsyncRwTransport::new(input, tokio::io::stdout()), calls }
    }
}

impl Transport<RoleServer> for Stdio {
    type Error = io::Error;

    fn send(&mut self, message: TxJsonRpcMessage<RoleServer>) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let written = match &message {
            JsonRpcMessage::Response(response) => self.calls.answer(&response.id),
            JsonRpcMessage::Error(error) => error.id.as_ref().and_then(|id| self.calls.answer(id)),
            _ => None,
        };
        let sending = self.lines.send(message);
        async move {
            sending.await?;
            written.map(|written| written.send(()));
            Ok(())
        }
    }

    async fn receive(&mut self) -> Option<RxJsonRpcMessage<RoleServer>> {
        let message = self.lines.receive().await;
        match &message {
            Some(JsonRpcMessage::Request(request)) => self.calls.begin(request.id.clone()),
            Some(JsonRpcMessage::Notification(news)) => {
                if let ClientNotification::CancelledNotification(cancelled) = &news.notification {
                    cancelled.params.request_id.iter().for_each(|id| self.calls.cancel(id));
                }
            }
            Some(_) => {}
            None => self.calls.end(),
        }
        message
    }

    async fn close(&mut self) -> io::Result<()> {
        self.lines.close().await
    }
}

/// Standard input, which fails at a line above the limit.
struct Limited {
    stdin: Stdin,
    /// Length of the last line so far.
    line: usize,
    too_long: Arc<AtomicBool>,
}

impl AsyncRead for Limited {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        ready!(Pin::new(&mut self.stdin).poll_read(cx, buf))?;
        for byte in &buf.filled()[before..] {
            self.line = if *byte == b'\n' { 0 } else { self.line + 1 };
            if self.line > MAX_LINE {
                self.too_long.store(true, Relaxed);
                buf.set_filled(before);
                return Poll::Ready(Err(io::ErrorKind::InvalidData.into()));
            }
        }
        Poll::Ready(Ok(()))
    }
}
