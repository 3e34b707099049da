//! Starts, kills and restarts the demo's in-process members, and tracks the messages that they deliver.

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use gossip_cli_common::exit::Failure;
use gossip_cli_common::task;
use gossip_core::broadcast::MessageId;
use gossip_core::{Config, Event, Identity, NodeId};
use gossip_handle::Handle;
use gossip_handle::internal::io_hint;
use gossip_mesh::Mesh;
use tokio::sync::watch;

/// All members, running or not.
pub(crate) struct Fleet {
    pub(crate) members: Vec<Member>,
    pub(crate) config: Config,
    /// Incremented with every event of any member, so that phases can wait for changes.
    pub(crate) changed: watch::Receiver<u64>,
    change: watch::Sender<u64>,
    delivered: Arc<Mutex<HashSet<(usize, MessageId)>>>,
    /// Bytes that members sent before they were killed.
    past_bytes: u64,
}

/// Member of the demonstration.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) identity: Identity,
    /// `None` while it is stopped.
    mesh: Option<Mesh>,
}

impl Fleet {
    /// Starts `count` members that do not know each other.
    pub(crate) async fn start(count: usize) -> Result<Self, Failure> {
        let (change, changed) = watch::channel(0);
        // A separate cluster label keeps the demonstration apart from other clusters on this machine.
        let config = Config { cluster: format!("demo-{}", std::process::id()), ..Config::local() };
        let width = count.saturating_sub(1).to_string().len();
        let members = (0..count).map(|index| {
            let name = format!("node-{index:0width$}");
            Member { identity: Identity::new(NodeId::from_name(&name), 0), name, mesh: None }
        });
        let members = members.collect();
        let mut fleet = Self { members, config, changed, change, delivered: Arc::default(), past_bytes: 0 };
        for index in 0..count {
            fleet.launch(index).await?;
        }
        Ok(fleet)
    }

    /// Returns a running member.
    pub(crate) fn mesh(&self, index: usize) -> Result<&Mesh, Failure> {
        let Member { name, mesh, .. } = &self.members[index];
        mesh.as_ref().ok_or_else(|| Failure::failed(format!("{name} is not running")))
    }

    /// Kills a member: its sockets close, and other members are not informed.
    pub(crate) fn kill(&mut self, index: usize) {
        self.past_bytes += self.members[index].mesh.take().map_or(0, |mesh| mesh.handle().stats().bytes_sent);
    }

    /// Restarts a killed member with empty state, and makes it join.
    pub(crate) async fn revive(&mut self, index: usize) -> Result<(), Failure> {
        self.launch(index).await?;
        self.join(index)
    }

    /// Makes a member join through the first one.
    pub(crate) fn join(&self, index: usize) -> Result<(), Failure> {
        let (contact, mesh) = (self.mesh(0)?.local_addr(), self.mesh(index)?);
        let joined = mesh.handle().with(|node, now| node.join(now, contact));
        joined.map_err(|error| Failure::failed(format!("{} cannot join: {error}", mesh.name())))
    }

    /// Returns the running members with their indexes.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Member, &Handle<SocketAddr>)> {
        let members = self.members.iter().enumerate();
        members.filter_map(|(index, member)| Some((index, member, member.mesh.as_ref()?.handle())))
    }

    pub(crate) fn has_delivered(&self, index: usize, message: MessageId) -> bool {
        self.delivered.lock().unwrap_or_else(PoisonError::into_inner).contains(&(index, message))
    }

    /// Returns the bytes of all packets that members have sent so far.
    pub(crate) fn bytes_sent(&self) -> u64 {
        self.past_bytes + self.running().map(|(_, _, handle)| handle.stats().bytes_sent).sum::<u64>()
    }

    async fn launch(&mut self, index: usize) -> Result<(), Failure> {
        let member = &mut self.members[index];
        let started = Mesh::builder(&member.name).bind("127.0.0.1:0").config(self.config.clone()).start().await;
        let mesh = started.map_err(|error| {
            let failure = Failure::failed(format!("cannot start {}: {error}", member.name));
            let source = std::error::Error::source(&error).and_then(|source| source.downcast_ref());
            if source.is_some_and(io_hint::is_out_of_files) {
                return failure.hint("use fewer --nodes, or allow more open files with `ulimit -n`");
            }
            failure
        })?;
        task::spawn(listen(index, mesh.handle().events(), self.change.clone(), Arc::clone(&self.delivered)));
        member.identity = mesh.handle().with(|node, _| node.identity());
        member.mesh = Some(mesh);
        Ok(())
    }
}

async fn listen(
    index: usize,
    mut events: gossip_handle::Events<SocketAddr>,
    change: watch::Sender<u64>,
    delivered: Arc<Mutex<HashSet<(usize, MessageId)>>>,
) {
    while let Some(event) = events.recv().await {
        if let Event::Broadcast(message) = &event {
            delivered.lock().unwrap_or_else(PoisonError::into_inner).insert((index, message.id));
        }
        change.send_modify(|count| *count += 1);
    }
}
