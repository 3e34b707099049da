//! Machines that start, pause and stop bare nodes. A member's number is also its address.

use std::time::Duration;

use gossip_core::internal::NodeJournalExt as _;
use gossip_core::{Config, Identity, Instant, Node, NodeId};

use crate::random::{Random, Stream};
use crate::turnover::net::{Host, Net};

const START_UNIX_MS: u64 = 1_800_000_000_000;

/// The state of a node at the moment when it stopped.
pub(super) struct Disk {
    snapshot: Vec<u8>,
    /// The journal's records with the date of the stop and with the known members.
    journal: [Vec<u8>; 2],
    cluster_id: Option<u64>,
}

pub(super) struct Machine {
    pub(super) name: String,
    pub(super) config: Config,
    pub(super) memory: Option<usize>,
    pub(super) disk: Option<Disk>,
    side: usize,
    paused_at: Option<Instant>,
}

pub(super) struct Cluster {
    pub(super) net: Net,
    pub(super) machines: Vec<Machine>,
    random: Random,
}

impl Cluster {
    /// Creates the machines. None of them runs yet.
    pub(super) fn new(seed: u64, size: usize, config: &Config, memory: Option<usize>) -> Self {
        let machine = |member| Machine {
            name: format!("m{member}"),
            config: config.clone(),
            memory,
            disk: None,
            side: 0,
            paused_at: None,
        };
        Self {
            net: Net::new(seed),
            machines: (0..size).map(machine).collect(),
            random: Random::new(seed, Stream::Members),
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.net.now
    }

    /// The members that run and are not paused.
    pub(super) fn running(&self) -> Vec<usize> {
        self.net.hosts.keys().map(|addr| *addr as usize).collect()
    }

    /// The id of each machine's current member.
    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.machines.iter().map(|machine| NodeId::from_name(&machine.name)).collect()
    }

    pub(super) fn is_paused(&self, member: usize) -> bool {
        self.machines[member].paused_at.is_some()
    }

    pub(super) fn node(&mut self, member: usize) -> &mut Node<u64> {
        &mut self.net.host(member as u64).node
    }

    /// Starts a member from its disk, if it has one.
    pub(super) fn start(&mut self, member: usize) {
        let now = self.now();
        let machine = &mut self.machines[member];
        let unix_ms = START_UNIX_MS + now.as_micros() / 1000;
        let me = Identity::new(NodeId::from_name(&machine.name), unix_ms);
        let config = Config { memory: machine.memory, ..machine.config.clone() };
        let mut node = Node::new(me, member as u64, config, self.random.seed(), now).expect("the settings are valid");
        node.handle_wall_clock(now, unix_ms);

        let mut recovery = node.recover(now);
        let mut cluster_id = None;
        if let Some(disk) = machine.disk.take() {
            recovery.snapshot(&mut std::iter::once(disk.snapshot)).expect("the snapshot opens");
            for record in &disk.journal {
                recovery.record(record).expect("the journal opens");
            }
            cluster_id = disk.cluster_id;
        }
        recovery.finish();
        if let Some(id) = cluster_id {
            node.resume_cluster(id);
        }

        self.connect(member, Box::new(Host::new(node)));
        self.join(member);
    }

    /// Makes all running members the contacts of this one.
    pub(super) fn join(&mut self, member: usize) {
        let now = self.now();
        for contact in self.running().into_iter().filter(|contact| *contact != member) {
            self.node(member).join(now, contact as u64).expect("a running node may join");
        }
    }

    /// Kills a member. Its disk has all its writes.
    pub(super) fn kill(&mut self, member: usize) {
        let mut node = self.net.hosts.remove(&(member as u64)).expect("the member runs").node;
        node.take_changes(self.now());
        let snapshot = node.snapshot().to_vec();
        let journal = [node.take_changes(self.now()), node.member_record(self.now())];
        self.machines[member].disk = Some(Disk { snapshot, journal, cluster_id: node.cluster_id() });
    }

    /// Freezes a member's process. Its clock runs on, and packets to it wait in its sockets.
    pub(super) fn pause(&mut self, member: usize) {
        self.machines[member].paused_at = Some(self.now());
        self.net.pause(member as u64);
    }

    /// Returns the length of the pause.
    pub(super) fn resume(&mut self, member: usize) -> Duration {
        let now = self.now();
        let paused_at = self.machines[member].paused_at.take().expect("the member is paused");
        self.net.resume(member as u64);
        self.node(member).handle_timeout(now);
        now.since(paused_at)
    }

    /// Cuts these members off from the others, and ends any earlier partition.
    pub(super) fn partition(&mut self, far_side: &[usize]) {
        for (member, machine) in self.machines.iter_mut().enumerate() {
            machine.side = usize::from(far_side.contains(&member));
            if let Some(host) = self.net.hosts.get_mut(&(member as u64)) {
                host.side = machine.side;
            } else if let Some(paused) = self.net.paused.get_mut(&(member as u64)) {
                paused.host.side = machine.side;
            }
        }
    }

    fn connect(&mut self, member: usize, mut host: Box<Host>) {
        host.side = self.machines[member].side;
        self.net.hosts.insert(member as u64, host);
    }
}
