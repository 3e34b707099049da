//! State of the agent that requests read and change.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_api::current::{Configuration, Reloaded};
use gossip_core::NodeId;
use gossip_handle::Handle;
use gossip_mesh::Mesh;
use gossip_mesh::committee::Committee;
use gossip_mesh::inbox::Inbox;
use gossip_mesh::internal::tasks::{MeshTasksExt as _, Queue};
use gossip_mesh::internal::{ChangeLog, MeshKeysExt as _};
use tokio::sync::{Notify, mpsc, oneshot};

use super::committee::queues::Queues;
use super::http::guard::{Access, Port};
use super::http::limiter::ConnectionLimiter;
use super::keys::listing::WholeLists;
use super::keys::shared_lines::SharedLines;
use super::lists::Lists;
use super::result_streams::ResultStreams;
use super::uploads::Uploads;
use crate::agent::committee::Reporter;
use crate::agent::feed::Feed;
use crate::agent::hooks;
use crate::agent::questions::Questions;
use crate::agent::report::Recorder;
use crate::agent::workloads::WorkloadCache;
use crate::exit::Failure;
use crate::mesh_error;

/// A client's reload request, as the channel on which to send the result.
type ReloadRequest = oneshot::Sender<Result<Reloaded, Failure>>;

/// The state that requests read and change.
pub(in crate::agent) struct State {
    pub(in crate::agent) name: String,
    pub(in crate::agent) socket: PathBuf,
    pub(super) handle: Handle<SocketAddr>,
    pub(super) me: NodeId,
    pub(super) bound: SocketAddr,
    pub(in crate::agent) data_dir: Option<PathBuf>,
    /// Whether the agent encrypts with its user's generated key for loopback.
    pub(super) uses_local_key: bool,
    pub(in crate::agent) mesh: Mesh,
    pub(super) started: Instant,
    /// Time of the start, counted from the Unix epoch.
    pub(super) started_unix: Duration,
    /// Numbers of reloads of the configuration.
    pub(in crate::agent) reloads: Reloads,
    /// The answer of `/v1/config`.
    pub(super) config: Mutex<Configuration>,
    pub(super) http: Access,
    pub(super) limiter: Arc<ConnectionLimiter>,
    pub(super) results: ResultStreams,
    pub(super) http_addr: Mutex<[Option<SocketAddr>; 2]>,
    pub(in crate::agent) feed: Feed,
    pub(in crate::agent) changes: Arc<ChangeLog<SocketAddr>>,
    pub(in crate::agent) hooks: Arc<hooks::Counts>,
    pub(super) inbox: Inbox,
    /// Held by the client that reads the inbox.
    pub(super) inbox_reader: Arc<tokio::sync::Mutex<()>>,
    pub(in crate::agent) committee: Committee,
    pub(in crate::agent) reporter: Reporter,
    /// The outcomes of the handlers of queries.
    pub(in crate::agent) queries: Arc<hooks::Counts>,
    pub(super) questions: Questions,
    pub(in crate::agent) tasks: Queue,
    pub(in crate::agent) recorder: Recorder,
    pub(super) workloads: WorkloadCache,
    pub(super) uploads: Uploads,
    pub(super) lists: Lists,
    pub(super) whole_key_lists: WholeLists,
    pub(super) watch_lines: SharedLines,
    pub(super) lock_queues: Arc<Queues>,
    pub(super) leave: Notify,
    pub(super) reload_requests: mpsc::Sender<ReloadRequest>,
}

impl State {
    pub(in crate::agent) fn new(
        mesh: &Mesh,
        socket: PathBuf,
        data_dir: Option<PathBuf>,
        uses_local_key: bool,
        reload_requests: mpsc::Sender<ReloadRequest>,
    ) -> Result<Self, Failure> {
        let feed = Feed::new(mesh);
        Ok(Self {
            me: mesh.id(),
            handle: mesh.handle().clone(),
            bound: mesh.local_addr(),
            inbox: mesh.inbox().map_err(mesh_error::failure)?,
            inbox_reader: Arc::default(),
            recorder: Recorder::new(mesh, data_dir.as_deref()),
            name: mesh.name().into(),
            socket,
            data_dir,
            uses_local_key,
            started: Instant::now(),
            started_unix: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            reloads: Reloads::default(),
            config: Mutex::default(),
            http: Access::default(),
            limiter: Arc::new(ConnectionLimiter::new(mesh)),
            results: ResultStreams::new(),
            http_addr: Mutex::default(),
            changes: Arc::clone(mesh.change_log()),
            hooks: Arc::default(),
            queries: Arc::default(),
            questions: Questions::default(),
            tasks: mesh.task_queue(),
            workloads: WorkloadCache::default(),
            uploads: Uploads::default(),
            lists: Lists::default(),
            whole_key_lists: WholeLists::default(),
            watch_lines: SharedLines::default(),
            lock_queues: Arc::default(),
            committee: mesh.committee(),
            reporter: Reporter::new(mesh.committee(), feed.clone()),
            feed,
            mesh: mesh.clone(),
            leave: Notify::new(),
            reload_requests,
        })
    }

    /// Sets the configuration in effect, for clients that ask.
    pub(in crate::agent) fn set_config(&self, config: Configuration) {
        *self.config.lock().unwrap_or_else(PoisonError::into_inner) = config;
    }

    pub(in crate::agent) fn config(&self) -> Configuration {
        self.config.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Sets the address of an HTTP port, for clients that ask.
    pub(super) fn set_http_addr(&self, port: Port, addr: Option<SocketAddr>) {
        self.http_addr.lock().unwrap_or_else(PoisonError::into_inner)[port as usize] = addr;
    }

    /// The address of an HTTP port, if it is open.
    pub(in crate::agent) fn http_addr(&self, port: Port) -> Option<SocketAddr> {
        self.http_addr.lock().unwrap_or_else(PoisonError::into_inner)[port as usize]
    }

    /// The file with the HTTP token, if the agent has generated one.
    pub(in crate::agent) fn http_token_file(&self) -> Option<String> {
        self.http.generated_token_file().map(|file| file.display().to_string())
    }

    /// The prefix of all revisions of this run of the agent.
    pub(super) fn run(&self) -> String {
        format!("{}-{}", &self.me.to_string()[..8], self.started_unix.as_millis())
    }

    /// Waits until a client asks to leave.
    pub(in crate::agent) async fn left(&self) {
        self.leave.notified().await;
    }

    /// The address at which others reach this member.
    pub(in crate::agent) fn advertised(&self) -> SocketAddr {
        self.handle.inspect(|node, _| node.members().get(self.me).map_or(self.bound, |member| *member.addr))
    }
}

/// Numbers of reloads of the configuration that succeeded and failed.
#[derive(Debug, Default)]
pub(in crate::agent) struct Reloads {
    pub(super) succeeded: AtomicU64,
    pub(super) failed: AtomicU64,
}

impl Reloads {
    pub(in crate::agent) fn count(&self, succeeded: bool) {
        let counter = if succeeded { &self.succeeded } else { &self.failed };
        counter.fetch_add(1, Relaxed);
    }
}
