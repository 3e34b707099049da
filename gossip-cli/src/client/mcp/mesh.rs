//! The state of a session.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;

use gossip_api::{Json, Request};
use rmcp::handler::server::router::tool::ToolRouter;
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use super::super::committee::held_lock::HeldLock;
use super::super::http::Client;
use super::super::reply::Reply;
use super::calls::Calls;
use super::mail::Mail;
use crate::exit::Failure;
use crate::socket;

/// The cluster as the AI agent sees it, through the local gossip agent.
pub(super) struct Mesh {
    /// The socket that the user named.
    socket: Option<PathBuf>,
    pub(super) calls: Arc<Calls>,
    pub(super) mail: Mail,
    /// The tasks that the AI agent works on.
    pub(super) taken: Arc<Mutex<HashMap<String, Taken>>>,
    /// The locks that the AI agent has taken, by name.
    pub(super) locks: Arc<Mutex<HashMap<String, HeldLock>>>,
    pub(super) tools: ToolRouter<Self>,
}

/// A task that the AI agent works on.
pub(super) struct Taken {
    /// Holds the reservation. The agent gives the task to another worker when this ends.
    pub(super) holder: JoinHandle<()>,
    /// Maximum length of the result, in bytes.
    pub(super) max_result: usize,
}

impl Mesh {
    pub(super) fn new(socket: Option<PathBuf>, tools: ToolRouter<Self>) -> Self {
        Self {
            socket,
            calls: Arc::default(),
            mail: Mail::default(),
            taken: Arc::default(),
            locks: Arc::default(),
            tools,
        }
    }

    /// Looks for the socket on each call, since the agent may start after the session.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        socket::find(self.socket.clone()).map(Client::new)
    }

    pub(super) async fn request<R: Request<Answer: Json>>(&self, request: &R) -> Result<Reply<R::Answer>, Failure> {
        self.client()?.call(request).await
    }
}
