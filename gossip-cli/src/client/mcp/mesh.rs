//! The state of a session.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::{GetReadiness, Json, Request};
use rmcp::handler::server::router::tool::ToolRouter;
use tokio::sync::Mutex;

use super::super::committee::held_lock::HeldLock;
use super::super::http::Client;
use super::super::reply::Reply;
use super::backlog::Backlog;
use super::calls::Calls;
use super::mail::Mail;
use super::proposals::Proposals;
use super::skills::Skills;
use super::submitted::Submitted;
use super::work::Taken;
use crate::exit::{Failure, Kind};
use crate::socket;

/// Pause between two attempts to reach an agent that has stopped.
pub(super) const RECONNECT: Duration = Duration::from_millis(200);

/// The cluster as the AI agent sees it, through a gossip agent.
pub(super) struct Mesh {
    pub(super) link: Link,
    pub(super) agent: Agent,
    pub(super) calls: Arc<Calls>,
    pub(super) mail: Mail,
    /// The events for `wait` that are neither messages nor tasks.
    pub(super) notices: Backlog,
    pub(super) submitted: Arc<Submitted>,
    pub(super) proposals: Arc<Proposals>,
    pub(super) skills: Skills,
    /// The tasks that the AI agent works on.
    pub(super) taken: Arc<Mutex<HashMap<String, Taken>>>,
    /// The locks that the AI agent has taken, by name.
    pub(super) locks: Arc<Mutex<HashMap<String, HeldLock>>>,
    pub(super) tools: ToolRouter<Self>,
}

/// The session's relation to its gossip agent.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Agent {
    /// The session has started it.
    Own,
    /// An operator runs it.
    Shared,
}

/// The way to the gossip agent.
#[derive(Clone)]
pub(super) struct Link {
    /// The socket that the user named, or that of the session's own member.
    socket: Option<PathBuf>,
}

impl Link {
    /// Looks for the socket on each call, since the agent may start after the session.
    pub(super) fn client(&self) -> Result<Client, Failure> {
        socket::find(self.socket.clone()).map(Client::new)
    }
}

impl Mesh {
    pub(super) fn new(socket: Option<PathBuf>, agent: Agent, tools: ToolRouter<Self>) -> Self {
        let link = Link { socket };
        let notices = Backlog::default();
        Self {
            calls: Arc::default(),
            mail: Mail::default(),
            submitted: Arc::new(Submitted::new(link.clone(), notices.clone())),
            proposals: Arc::new(Proposals::new(link.clone(), notices.clone())),
            skills: Skills::new(link.clone()),
            taken: Arc::default(),
            locks: Arc::default(),
            link,
            agent,
            notices,
            tools,
        }
    }

    pub(super) fn client(&self) -> Result<Client, Failure> {
        self.link.client()
    }

    pub(super) async fn request<R: Request<Answer: Json>>(&self, request: &R) -> Result<Reply<R::Answer>, Failure> {
        self.client()?.call(request).await
    }

    /// A sentence for answers that may be empty only because the member has not joined its cluster.
    pub(super) async fn readiness_note(&self) -> String {
        match self.request(&GetReadiness).await {
            Err(failure) if failure.kind == Kind::NotReady => format!(" Warning: {}.", failure.message),
            _ => String::new(),
        }
    }
}
