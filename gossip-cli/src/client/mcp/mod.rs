//! `gossip mcp`: gives the cluster to an AI agent as tools of the Model Context Protocol, over standard input and output.

mod answer;
mod arguments;
mod backlog;
mod calls;
mod catalogue;
mod decide;
mod hints;
mod inbox;
mod lines;
mod link;
mod locks;
mod mail;
mod member;
mod mesh;
mod name;
mod parts;
mod proposals;
mod reads;
mod reasons;
mod results;
mod resume;
mod rotation;
mod skills;
mod store;
mod submit;
mod submitted;
mod tools;
mod transport;
mod wait;
mod work;
mod writes;

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use rmcp::handler::server::tool::ToolCallContext;
use rmcp::model::{
    CallToolRequestParams, CallToolResponse, Implementation, ProgressNotificationParam, ServerCapabilities,
    ServerConfig,
};
use rmcp::service::{RequestContext, ServerInitializeError};
use rmcp::{ErrorData, RoleServer, ServerHandler, ServiceExt as _, tool_handler};
use tokio::time::{Instant, sleep, timeout};

use crate::args::McpArgs;
use crate::exit::Failure;
use crate::supervisor::{Signal, Signals};
use member::OwnMember;
use mesh::{Agent, Mesh};
use store::Store;
use transport::{MAX_LINE, Observed, Stdio};

/// Maximum duration of a call. Clients usually give up after 60 seconds.
const MAX_CALL: Duration = Duration::from_secs(55);
/// Interval of progress notifications.
const PROGRESS: Duration = Duration::from_secs(2);
/// Maximum time for each step after the end of the session: to acknowledge the last answers, and to release locks.
const CLOSING_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves the protocol until the client closes standard input.
pub(super) async fn serve(socket: Option<PathBuf>, args: &McpArgs) -> Result<(), Failure> {
    let tools = catalogue::chosen(args)?;
    if !member::is_wanted(args, socket.as_deref()) {
        return converse(Arc::new(Mesh::new(socket, Agent::Shared, &Store::default(), tools)), args).await;
    }

    let mut signals = Signals::unless_ignored(&[Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP])?;
    let mut member = OwnMember::start(args).await?;
    let mesh = Arc::new(Mesh::new(Some(member.socket().into()), Agent::Own, &member.store(), tools));
    let outcome = tokio::select! {
        outcome = converse(Arc::clone(&mesh), args) => outcome,
        _ = signals.recv() => Ok(()),
        failure = member.ended() => return Err(failure),
    };

    // A member that stops would wait for its tasks, and keep its locks until their leases are over.
    mesh.give_up_tasks().await;
    _ = timeout(CLOSING_TIMEOUT, mesh.release_locks()).await;
    member.stop().await;
    outcome
}

/// Answers the client until its input ends.
async fn converse(mesh: Arc<Mesh>, args: &McpArgs) -> Result<(), Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::failed(format!("the MCP client ended the session: {error}"));
    if mesh.tools.has_route("receive_messages") || mesh.tools.has_route("wait") {
        mesh.mail.collect(mesh.link.clone(), args.topic.clone()).await;
    }

    mesh.submitted.start().await;

    // tokio's standard input and output panic if they cannot start a thread.
    if !crate::task::has_spare_thread() {
        return Err(crate::task::thread_limit());
    }

    let calls = Arc::clone(&mesh.calls);
    let observed = Arc::<Observed>::default();
    let outcome = match mesh.serve(Stdio::new(Arc::clone(&calls), Arc::clone(&observed))).await {
        Ok(session) => session.waiting().await.map(drop).map_err(|error| failed(&error)),
        // A client may start the server only to discover its capabilities.
        Err(ServerInitializeError::ConnectionClosed(_)) if observed.discovery.load(Relaxed) => Ok(()),
        Err(error) => Err(failed(&error)
            .hint("this command is meant to be started by an AI agent: see `gossip help mcp` for how to configure it")),
    };

    _ = timeout(CLOSING_TIMEOUT, calls.settle()).await;
    if observed.long_line.load(Relaxed) {
        return Err(Failure::input(format!("a line on standard input is longer than the limit of {MAX_LINE} bytes"))
            .hint("an MCP client must send one JSON-RPC message per line"));
    }
    outcome
}

#[tool_handler(router = self.tools)]
impl ServerHandler for Mesh {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
            .with_server_info(Implementation::new("gossip", env!("CARGO_PKG_VERSION")))
            .with_instructions(catalogue::instructions(&self.tools))
    }

    /// Runs a tool until it ends, is cancelled or is out of time.
    async fn call_tool(
        &self,
        mut request: CallToolRequestParams,
        context: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        if let (Some(tool), Some(given)) = (self.tools.get(&request.name), &mut request.arguments) {
            arguments::normalise(given, tool);
            if let Err(failure) = arguments::check_types(given, tool) {
                return Ok(answer::refusal(failure).into());
            }
        }
        let calls = Arc::clone(&self.calls);
        let call = async {
            // Earlier answers take effect first, also if this call is cancelled.
            _ = crate::task::spawn(async move { calls.settle().await }).await;
            self.tools.call(ToolCallContext::new(self, request, context.clone())).await
        };
        let failure = tokio::select! {
            biased;
            () = context.ct.cancelled() => Failure::failed("the call was cancelled"),
            result = call => return result,
            never = report_progress(&context) => match never {},
            () = sleep(MAX_CALL) => Failure::failed(format!("the agent did not answer within {MAX_CALL:?}"))
                .hint("the call may still take effect"),
        };
        Ok(answer::refusal(failure).into())
    }
}

/// Reports the seconds since the start of the call, if the client has asked for progress. Never ends.
async fn report_progress(context: &RequestContext<RoleServer>) -> Infallible {
    let start = Instant::now();
    while let Some(token) = context.meta.get_progress_token() {
        sleep(PROGRESS).await;
        let progress = ProgressNotificationParam::new(token, start.elapsed().as_secs() as f64).with_message("waiting");
        // The answer fails in the same way if the client is gone.
        _ = context.peer.notify_progress(progress).await;
    }
    std::future::pending().await
}
