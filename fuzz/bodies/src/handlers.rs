//! Fuzz target for the agent's HTTP handlers. They run on one member in virtual time, without sockets or DNS.

use std::time::Duration;

use gossip_api::current::ROUTES;
use gossip_mesh::testing::Network;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream, duplex};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::steps;

const MAX_REQUESTS: usize = 8;
/// The capacity of a connection in each direction. It exceeds the longest request.
const BUFFER: usize = 1 << 16;
/// Time after which the next request begins. The earlier one stays open, as a stream or a blocked call does.
const WAIT: Duration = Duration::from_millis(50);
/// A request has this byte in place of the latest task id, which a fuzzer cannot guess. It is not valid in UTF-8.
const TASK_ID: u8 = 0xfd;

/// Takes each step as a request: the number of a route, and then a JSON body or a query.
///
/// # Panics
/// If the member panics, a request ends without a response, an error response has no message, or the agent no longer
/// responds to a health check.
pub fn handlers(bytes: &[u8]) {
    Network::check(1, async |network| {
        let mesh = network.member("a").inbox().start().await?;
        mesh.ready().await?;
        let (listener, connections) = mpsc::channel(1);
        let mut client = Client { listener, open: Vec::new(), task_id: Vec::new() };
        let requests = async move {
            for step in steps::split(bytes).take(MAX_REQUESTS) {
                client.request_route(step).await;
            }
            let health = client.request(b"GET /livez HTTP/1.1\r\n\r\n").await;
            assert!(!health.is_empty(), "the agent no longer responds");
        };
        gossip_cli::serve_in_memory(&mesh, connections, requests).await;
        Ok(())
    });
}

struct Client {
    listener: mpsc::Sender<DuplexStream>,
    open: Vec<DuplexStream>,
    task_id: Vec<u8>,
}

impl Client {
    async fn request_route(&mut self, step: &[u8]) {
        let Some((route, text)) = step.split_first().and_then(|(at, text)| Some((ROUTES.get(usize::from(*at))?, text)))
        else {
            return;
        };
        let text = text.split(|byte| *byte == TASK_ID).collect::<Vec<_>>().join(&self.task_id[..]);
        let (query, body) = if text.starts_with(b"{") { (&[][..], &text[..]) } else { (&text[..], &[][..]) };
        let query: String = query.iter().map(|byte| escape(*byte)).collect();
        let head =
            format!("{} {}?{query} HTTP/1.1\r\ncontent-length: {}\r\n\r\n", route.method, route.path, body.len());

        let response = self.request(&[head.as_bytes(), body].concat()).await;
        let is_error = response.starts_with("HTTP/1.1 4") || response.starts_with("HTTP/1.1 5");
        assert!(!is_error || response.contains(r#""error":"#), "{head}{response}");
        if let Some((id, _)) = response.split_once(r#""task":""#).and_then(|(_, rest)| rest.split_once('"')) {
            self.task_id = id.into();
        }
    }

    /// Sends a request over a new connection, and returns as much of the response as arrives without a pause.
    async fn request(&mut self, bytes: &[u8]) -> String {
        let (mut stream, theirs) = duplex(BUFFER);
        self.listener.send(theirs).await.expect("the server is running");
        stream.write_all(bytes).await.expect("the connection is open");

        let mut response = Vec::with_capacity(BUFFER);
        if let Ok(read) = timeout(WAIT, stream.read_buf(&mut response)).await {
            assert!(read.is_ok_and(|len| len > 0), "no response to {}", String::from_utf8_lossy(bytes));
        }
        self.open.push(stream);
        String::from_utf8_lossy(&response).into_owned()
    }
}

/// Percent-encodes a byte unless a URL may contain it.
fn escape(byte: u8) -> String {
    if byte.is_ascii_alphanumeric() || b"%&+,-./:=_".contains(&byte) {
        char::from(byte).into()
    } else {
        format!("%{byte:02x}")
    }
}
