//! `gossip agent`: one cluster member in a process of its own.

mod address;
mod advertise;
mod api;
mod arrivals;
mod backlog;
mod changes;
mod committee;
mod contact;
mod content;
mod feed;
mod hooks;
#[cfg(all(test, target_os = "linux"))]
mod idle;
mod keyname;
mod line;
mod logs;
mod mail;
mod member;
mod past;
mod query;
mod reach;
mod reload;
mod remind;
mod repeats;
mod settings;
mod setup;
mod stored;
mod tasks;
mod watch;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use gossip_adapter_tokio_udp::UdpNode;
use serde_json::json;
use tokio::task::JoinHandle;

use crate::args::AgentArgs;
use crate::exit::Failure;
use crate::supervisor::{self, Signal, Signals};
use crate::{output, socket};
use api::{Port, State};
use feed::Feed;
use member::Pump;
use past::Past;
use reload::Reloader;
use settings::Settings;
pub(crate) use settings::check as check_file;
pub use settings::in_effect as config_in_effect;
use setup::Setup;

/// Time that a leave may take beyond `membership.leave_timeout`. The adapter's own limit is a little shorter.
const LEAVE_GRACE: Duration = Duration::from_secs(2);

/// Runs a member until a signal, `gossip leave` or a failure ends it.
pub(crate) async fn run(args: AgentArgs, socket: Option<PathBuf>, json: bool) -> Result<(), Failure> {
    let settings = Settings::read(&args)?;
    let log = logs::init(settings.file.agent.log);
    let socket = socket::path(socket);
    let setup = Setup::new(&args, &settings.contacts).await?;
    // These signals are the agent's controls, so they also work after `nohup gossip agent &`.
    let mut signals = Signals::new(&[Signal::SIGTERM, Signal::SIGINT])?;
    let mut hangups = Signals::new(&[Signal::SIGHUP])?;
    // Bind the socket first: an agent that is started twice by mistake fails here, before it disturbs anything.
    let listener = api::Listener::bind(&socket, args.socket_mode)?;
    let http = settings.http.bind(&api::HttpSettings::default()).await?;
    let (node, member, name) = setup.start(&args, &settings)?;

    let past = Arc::new(Past::new(node.handle().clone(), args.data_dir.as_deref())?);
    let mut watching = watch::spawn(node.handle(), Arc::clone(&past));
    let (history, on_history) = (settings.file.agent.watch_history, settings.file.agent.on_event_history);
    let feed = Feed::new(node.handle(), Arc::clone(&past));
    let paths = api::Paths { socket, data_dir: args.data_dir.clone() };
    let state = Arc::new(State::new(&node, feed, name, paths, member, history));
    let mut reloader = Reloader::start(args, Arc::clone(&state), settings, log, http);
    let context = hooks::Context { name: state.name.clone(), socket: state.socket.clone() };
    let handlers = hooks::spawn(state.feed.subscribe(on_history), reloader.hooks(), context, Arc::clone(&state.hooks));
    let context = hooks::Context { name: state.name.clone(), socket: state.socket.clone() };
    let queries = query::Handlers::new(Arc::clone(&state.queries), past, reloader.hooks(), context);
    let server = listener.serve(Arc::clone(&state));
    if let Err(failure) = announce(&state, &node, json) {
        tracing::warn!("the agent is ready, but could not announce it: {}", failure.message);
    }
    if let Err(error) = sd_notify::notify(&[sd_notify::NotifyState::Ready]) {
        tracing::warn!("the agent is ready, but could not tell the service manager at NOTIFY_SOCKET: {error}");
    }
    remind::spawn(node.handle().clone());
    let pump = Pump::spawn(node.handle(), &state, queries, setup.own_address(&node));

    let outcome = loop {
        tokio::select! {
            name = signals.recv() => {
                tracing::info!("received {name}: leaving the cluster");
                break Ok(());
            }
            () = state.left() => {
                tracing::info!("left the cluster on request");
                break Ok(());
            }
            _ = hangups.recv() => reloader.reload().await,
            // This task ends with the node. The node ends by itself only if another live member keeps its name.
            ended = &mut watching => {
                let unknown = |error| Failure::failed(format!("the node stopped unexpectedly: {error}"));
                break Err(ended.unwrap_or_else(unknown));
            }
        }
    };
    tokio::select! {
        () = stop(node, server, reloader, handlers, &state, pump) => outcome,
        name = signals.recv() => Err(Failure::failed(format!("received {name} again: stopped without leaving the cluster"))),
    }
}

/// Prints one line which says that the agent is ready.
fn announce(state: &State, node: &UdpNode, json: bool) -> Result<(), Failure> {
    let identity = node.handle().with(|node, _| node.identity());
    let (name, addr, socket) = (&state.name, state.advertised(), state.socket.display().to_string());
    if json {
        return output::json(&json!({
            "ready": true,
            "name": name,
            "id": identity.id.to_string(),
            "generation": identity.generation,
            "addr": addr.to_string(),
            "bind": node.local_addr().to_string(),
            "socket": socket,
            "http": state.http_addr(Port::Full).map(|addr| addr.to_string()),
            "http_read_only": state.http_addr(Port::ReadOnly).map(|addr| addr.to_string()),
        }));
    }
    let http = state.http_addr(Port::Full).map(|addr| format!(", http://{addr}")).unwrap_or_default();
    let read_only =
        state.http_addr(Port::ReadOnly).map(|addr| format!(", read-only http://{addr}")).unwrap_or_default();
    output::line(&format!("ready: {name} at {addr}, socket {socket}{http}{read_only}"))
}

/// Leaves the cluster, ends handlers and requests, and writes the data folder. Only the writing has no time limit.
async fn stop(
    node: UdpNode,
    server: api::Server,
    reloader: Reloader,
    handlers: JoinHandle<()>,
    state: &State,
    pump: Pump,
) {
    state.tasks.close();
    state.member.hand_over().await;
    let limit = node.handle().with(|node, _| node.config().membership.leave_timeout) + LEAVE_GRACE;
    if tokio::time::timeout(limit, node.shutdown()).await.is_err() {
        tracing::warn!("leaving took longer than {limit:?}: other members will see a failure");
    }
    // Locks are not released from here on, so that their commands get their time to stop.
    state.committee.close();
    // The task of the handlers ends soon after the node, at the latest at their time limit.
    if let Err(error) = handlers.await {
        tracing::error!("the task that runs handlers failed: {error}");
    }
    reloader.stop().await;
    server.stop().await;
    state.mail.save();
    pump.stop().await;
    supervisor::all_ended().await;
}
