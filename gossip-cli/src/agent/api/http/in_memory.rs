//! Serves the API over connections in memory, so that a fuzz target can run the handlers without sockets.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use gossip_mesh::Mesh;
use tokio::io::DuplexStream;
use tokio::sync::{Mutex, mpsc};

use super::guard::Guard;
use super::server::{Accept, Server};
use crate::agent::api::state::State;

/// Serves each connection from `connections` with the rights of the socket's owner, until `stop` completes.
///
/// # Panics
/// Panics if the member has no inbox.
pub async fn serve_in_memory(mesh: &Mesh, connections: mpsc::Receiver<DuplexStream>, stop: impl Future) {
    let server = start(mesh, connections);
    stop.await;
    server.stop().await;
}

fn start(mesh: &Mesh, connections: mpsc::Receiver<DuplexStream>) -> Server {
    // There is no configuration to reload, so nobody receives those requests.
    let (reload_requests, _) = mpsc::channel(1);
    let state = State::new(mesh, PathBuf::new(), None, false, reload_requests).expect("a member with an inbox");
    Server::start(Mutex::new(connections), (), Guard::Owner, Arc::new(state))
}

impl Accept for Mutex<mpsc::Receiver<DuplexStream>> {
    type Stream = DuplexStream;

    async fn accept(&self) -> io::Result<DuplexStream> {
        match self.lock().await.recv().await {
            Some(stream) => Ok(stream),
            None => std::future::pending().await,
        }
    }
}
