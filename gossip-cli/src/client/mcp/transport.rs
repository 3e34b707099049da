//! Standard input and output. The transport limits lines, notices the end of the input, and reports what was written.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use rmcp::RoleServer;
use rmcp::model::{ClientNotification, ClientRequest, JsonRpcMessage};
use rmcp::service::{RxJsonRpcMessage, TxJsonRpcMessage};
use rmcp::transport::Transport;
use rmcp::transport::async_rw::AsyncRwTransport;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader, Empty, Stdin, Stdout};
use tokio::task::JoinHandle;

use super::calls::Calls;
use super::lines::{self, Line};
use crate::{output, task};

/// Maximum length of a line from the client, in bytes.
pub(super) const MAX_LINE: usize = 8 << 20;

/// Facts about the input that determine the exit code.
#[derive(Default)]
pub(super) struct Observed {
    /// A line was above the limit, which ends the input.
    pub(super) long_line: AtomicBool,
    /// The client has sent `server/discover`.
    pub(super) discovery: AtomicBool,
}

pub(super) struct Stdio {
    input: BufReader<Stdin>,
    /// The part of the next line that has been read.
    line: Vec<u8>,
    /// Only writes. As a reader, it would drop malformed requests without a response.
    output: AsyncRwTransport<RoleServer, Empty, Stdout>,
    /// Writes the response to the last malformed line.
    rejection: Option<JoinHandle<io::Result<()>>>,
    calls: Arc<Calls>,
    observed: Arc<Observed>,
}

impl Stdio {
    pub(super) fn new(calls: Arc<Calls>, observed: Arc<Observed>) -> Self {
        Self {
            input: BufReader::new(tokio::io::stdin()),
            line: Vec::new(),
            output: AsyncRwTransport::new(tokio::io::empty(), tokio::io::stdout()),
            rejection: None,
            calls,
            observed,
        }
    }

    /// Returns the next well-formed message, or `None` at the end of the input. Cancel safe.
    async fn next_message(&mut self) -> Option<RxJsonRpcMessage<RoleServer>> {
        loop {
            // Wait for the write, so that rejections cannot pile up if the client does not read them.
            if let Some(rejection) = &mut self.rejection {
                let written = rejection.await;
                self.rejection = None;
                written.ok()?.ok()?;
            }
            match lines::parse(&self.next_line().await?) {
                Line::Message(message) => return Some(*message),
                Line::Rejected(error, id) => {
                    self.rejection = Some(task::spawn(self.output.send(JsonRpcMessage::error(error, id))));
                }
                Line::Unreadable(error) => output::warn(&format!("ignoring a line that is not JSON: {error}")),
                Line::Ignored => {}
            }
        }
    }

    /// Returns the next complete line. Cancel safe.
    async fn next_line(&mut self) -> Option<Vec<u8>> {
        let capacity = (MAX_LINE + 1).saturating_sub(self.line.len());
        (&mut self.input).take(capacity as u64).read_until(b'\n', &mut self.line).await.ok()?;
        if self.line.ends_with(b"\n") {
            return Some(std::mem::take(&mut self.line));
        }
        self.observed.long_line.store(self.line.len() > MAX_LINE, Relaxed);
        None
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
        let sending = self.output.send(message);
        async move {
            sending.await?;
            written.map(|written| written.send(()));
            Ok(())
        }
    }

    async fn receive(&mut self) -> Option<RxJsonRpcMessage<RoleServer>> {
        let message = self.next_message().await;
        match &message {
            Some(JsonRpcMessage::Request(request)) => {
                let is_discovery = matches!(request.request, ClientRequest::DiscoverRequest(_));
                self.observed.discovery.fetch_or(is_discovery, Relaxed);
                self.calls.begin(request.id.clone());
            }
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
        self.output.close().await
    }
}
