//! Members of the demonstration, and the messages that they have delivered.

use std::collections::HashSet;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};

use gossip_adapter_tokio_udp::{Options, UdpNode};
use gossip_core::broadcast::MessageId;
use gossip_core::{Config, Event, Identity, NodeId};
use gossip_handle::Handle;
use tokio::sync::watch;

use gossip_cli_common::exit::Failure;
use gossip_cli_common::task;

/// All members, running or not.
pub(crate) struct Fleet {
    pub(crate) members: Vec<Member>,
    config: Config,
    /// Incremented with every event of any member, so that phases can wait for changes.
    pub(crate) changed: watch::Receiver<u64>,
    change: watch::Sender<u64>,
    delivered: Arc<Mutex<HashSet<(usize, MessageId)>>>,
    /// Bytes that members sent before they were killed.
    past_bytes: u64,
}

/// Member of the demonstration. Without a node it is stopped.
pub(crate) struct Member {
    pub(crate) name: String,
    pub(crate) identity: Identity,
    node: Option<UdpNode>,
}

impl Member {
    /// Returns the handle of the member's node if it runs.
    pub(crate) fn handle(&self) -> Option<&Handle<SocketAddr>> {
        self.node.as_ref().map(UdpNode::handle)
    }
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
            Member { identity: Identity::new(NodeId::from_name(&name), 1), name, node: None }
        });
        let members = members.collect();
        let mut fleet = Self { members, config, changed, change, delivered: Arc::default(), past_bytes: 0 };
        for index in 0..count {
            fleet.launch(index).await?;
        }
        Ok(fleet)
    }

    /// Kills a member: its socket closes, and other members are not informed.
    pub(crate) async fn kill(&mut self, index: usize) {
        if let Some(node) = self.members[index].node.take() {
            self.past_bytes += node.handle().stats().bytes_sent;
            node.abort().await;
        }
    }

    /// Restarts a killed member with empty state and under its next generation.
    pub(crate) async fn revive(&mut self, index: usize) -> Result<(), Failure> {
        self.members[index].identity.generation += 1;
        self.launch(index).await
    }

    /// Makes a member join through another one.
    pub(crate) fn join(&self, index: usize, through: usize) -> Result<(), Failure> {
        let contact = self.members[through].node.as_ref().map(UdpNode::local_addr);
        let (Some(contact), Some(handle)) = (contact, self.members[index].handle()) else {
            return Err(Failure::failed(format!("{} is not running", self.members[index].name)));
        };
        let name = &self.members[index].name;
        handle
            .with(|node, now| node.join(now, contact))
            .map_err(|error| Failure::failed(format!("{name} cannot join: {error}")))
    }

    /// Returns the running members with their indexes.
    pub(crate) fn running(&self) -> impl Iterator<Item = (usize, &Member, &Handle<SocketAddr>)> {
        self.members.iter().enumerate().filter_map(|(index, member)| Some((index, member, member.handle()?)))
    }

    pub(crate) fn has_delivered(&self, index: usize, message: MessageId) -> bool {
        self.delivered.lock().unwrap_or_else(PoisonError::into_inner).contains(&(index, message))
    }

    /// Returns the UDP payload that all members have sent so far, in bytes.
    pub(crate) fn bytes_sent(&self) -> u64 {
        self.past_bytes + self.running().map(|(_, _, handle)| handle.stats().bytes_sent).sum::<u64>()
    }

    async fn launch(&mut self, index: usize) -> Result<(), Failure> {
        let member = &mut self.members[index];
        let metadata = member.name.clone().into_bytes();
        let options = Options::new(member.identity, self.config.clone());
        let failed = |error: &dyn std::fmt::Display| Failure::failed(format!("cannot start {}: {error}", member.name));
        let node = gossip_adapter_tokio_udp::bind((Ipv4Addr::LOCALHOST, 0).into(), options)
            .await
            .map_err(|error| failed(&error).hint("use fewer --nodes, or allow more open files with `ulimit -n`"))?;
        node.handle().with(|node, now| node.set_metadata(now, &metadata)).map_err(|error| failed(&error))?;
        task::spawn(listen(index, node.handle().clone(), self.change.clone(), Arc::clone(&self.delivered)));
        member.node = Some(node);
        Ok(())
    }
}

async fn listen(
    index: usize,
    handle: Handle<SocketAddr>,
    change: watch::Sender<u64>,
    delivered: Arc<Mutex<HashSet<(usize, MessageId)>>>,
) {
    let mut events = handle.events();
    while let Some(event) = events.recv().await {
        if let Event::Broadcast(message) = &event {
            delivered.lock().unwrap_or_else(PoisonError::into_inner).insert((index, message.id));
        }
        change.send_modify(|count| *count += 1);
    }
}
