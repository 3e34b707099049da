//! State of the agent that requests read and change.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use gossip_adapter_tokio_udp::UdpNode;
use gossip_api::Configuration;
use gossip_core::{Keyring, NodeId, Roster};
use gossip_handle::Handle;
use tokio::sync::Notify;

use super::guard::{Access, Port};
use crate::agent::changes::Changes;
use crate::agent::committee::Committee;
use crate::agent::feed::Feed;
use crate::agent::hooks;
use crate::agent::mail::Mail;
use crate::agent::member::MemberHandle;
use crate::agent::past::Past;
use crate::agent::query::Queries;
use crate::agent::reach::Tests;
use crate::agent::tasks::Desk;
use crate::exit::Failure;

/// The state that requests read and change.
pub(in crate::agent) struct State {
    pub(in crate::agent) name: String,
    pub(in crate::agent) socket: PathBuf,
    pub(super) handle: Handle<SocketAddr>,
    pub(super) me: NodeId,
    pub(super) bound: SocketAddr,
    pub(super) data_dir: Option<PathBuf>,
    pub(in crate::agent) member: MemberHandle,
    pub(super) started: Instant,
    /// Time of the start, counted from the Unix epoch.
    pub(super) started_unix: Duration,
    /// Numbers of reloads of the configuration.
    pub(in crate::agent) reloads: Reloads,
    /// The answer of `/v1/config`.
    pub(super) config: Mutex<Configuration>,
    pub(super) http: Access,
    pub(super) http_addr: Mutex<[Option<SocketAddr>; 2]>,
    pub(in crate::agent) feed: Feed,
    pub(super) past: Arc<Past>,
    pub(in crate::agent) changes: Arc<Changes>,
    pub(in crate::agent) hooks: Arc<hooks::Counts>,
    pub(in crate::agent) mail: Mail,
    pub(in crate::agent) committee: Committee,
    pub(in crate::agent) queries: Arc<Queries>,
    pub(in crate::agent) reach: Arc<Tests>,
    pub(in crate::agent) tasks: Desk,
    pub(super) leave: Notify,
}

/// Paths of the agent's files.
pub(in crate::agent) struct Paths {
    pub(in crate::agent) socket: PathBuf,
    pub(in crate::agent) data_dir: Option<PathBuf>,
}

impl State {
    pub(in crate::agent) fn new(
        node: &UdpNode,
        feed: Feed,
        name: String,
        paths: Paths,
        member: MemberHandle,
        watch_history: usize,
    ) -> Self {
        Self {
            me: node.handle().with(|node, _| node.identity().id),
            handle: node.handle().clone(),
            bound: node.local_addr(),
            mail: Mail::new(node.handle(), paths.data_dir.as_deref()),
            name,
            socket: paths.socket,
            data_dir: paths.data_dir,
            started: Instant::now(),
            started_unix: SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default(),
            reloads: Reloads::default(),
            config: Mutex::default(),
            http: Access::default(),
            http_addr: Mutex::default(),
            past: Arc::clone(feed.past()),
            changes: Changes::spawn(node.handle(), watch_history),
            hooks: Arc::default(),
            queries: Queries::new(member.clone()),
            reach: Tests::new(member.clone()),
            tasks: Desk::new(member.clone()),
            committee: Committee::start(&member, feed.clone()),
            feed,
            member,
            leave: Notify::new(),
        }
    }

    /// Sets this member's metadata, which all members get.
    pub(in crate::agent) fn set_metadata(&self, metadata: &[u8]) -> Result<(), Failure> {
        let set = self.handle.with(|node, now| node.set_metadata(now, metadata));
        set.map_err(|error| Failure::input(format!("cannot set name and tags: {error}")))
    }

    /// Replaces the keys that seal all packets, and returns the former ones.
    pub(in crate::agent) fn set_keyring(&self, keyring: Keyring) -> Option<Keyring> {
        self.handle.with(|node, now| {
            let former = node.keyring().cloned();
            node.set_keyring(now, keyring);
            former
        })
    }

    /// Replaces the list of members that may take part.
    pub(in crate::agent) fn set_roster(&self, roster: Roster) {
        self.handle.with(|node, now| node.set_roster(now, roster));
    }

    /// Sets the configuration in effect, for clients that ask.
    pub(in crate::agent) fn set_config(&self, config: Configuration) {
        *self.config.lock().unwrap_or_else(PoisonError::into_inner) = config;
    }

    pub(super) fn config(&self) -> Configuration {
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
        self.handle.with(|node, _| node.members().get(self.me).map_or(self.bound, |member| *member.addr))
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
