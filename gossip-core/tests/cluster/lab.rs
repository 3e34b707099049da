//! A *lab* is a cluster without latency, whose clock jumps from one deadline to the next. It records all packets, and
//! leaves the events in the nodes. The test can send from any address.

use std::time::Duration;

use gossip_core::internal::wire::{ClusterKey, Writer};
use gossip_core::{Config, Identity, Instant, Lane, Node, PacketError};

use super::{Cluster, id};

/// Maximum number of packets at one moment. More than that means an endless loop.
pub(super) const MAX_BURST: usize = 20_000;

impl Cluster {
    pub fn lab_of(nodes: Vec<(u64, Node<u64>)>) -> Self {
        let mut lab = Self { is_lab: true, ..Self::empty() };
        lab.nodes.extend(nodes);
        lab
    }

    /// Creates nodes 1 to `count`, which all know each other.
    pub fn lab(count: u64, config: &Config) -> Self {
        Self::lab_with(count, config, 0, |_| ())
    }

    /// As [`Self::lab`]. Each node is passed to `prepare` before it joins.
    pub fn lab_with(count: u64, config: &Config, seed: u8, prepare: impl Fn(&mut Node<u64>)) -> Self {
        let mut lab = Self::lab_of(Vec::new());
        for at in 1..=count {
            let me = Identity::new(id(at), 1_700_000_000_000);
            let seed = [at as u8 + seed; 32];
            let mut node = Node::new(me, at, config.clone(), seed, lab.now).expect("a valid configuration");
            node.handle_wall_clock(lab.now, 1_700_000_000_000);
            prepare(&mut node);
            if at > 1 {
                node.join(lab.now, 1).expect("room for a contact");
            }
            lab.nodes.insert(at, node);
        }
        lab.run(10);
        assert!(lab.nodes.values().all(|node| node.members().live() as u64 == count));
        lab
    }

    pub fn identity(&self, at: u64) -> Identity {
        self.nodes[&at].identity()
    }

    /// Gives a node a packet that seems to come from `from`.
    pub fn forge(&mut self, from: u64, to: u64, packet: &[u8]) -> Result<(), PacketError> {
        let now = self.now;
        self.node(to).handle_packet(now, Lane::Datagram, &from, &mut packet.to_vec())
    }

    /// Runs until no packet is left at this moment, and returns their number.
    pub fn settle(&mut self) -> usize {
        self.wake_all();
        self.settle_active()
    }

    fn settle_active(&mut self) -> usize {
        for count in 0..MAX_BURST {
            self.transmit(Duration::ZERO);
            let Some((_, (lane, from, to, packet))) = self.packets.pop_first() else { return count };
            if self.nodes.contains_key(&to) {
                self.heard.push((from, to, packet.clone()));
                self.deliver((lane, from, to, packet));
            } else {
                self.outside.push((to, packet));
            }
        }
        panic!("no end of packets at one moment");
    }

    pub fn run_next_deadline(&mut self) {
        self.wake_all();
        self.jump_to_deadline();
    }

    fn jump_to_deadline(&mut self) {
        self.now = self.due().map_or(self.now, |due| due.max(self.now)) + Duration::from_micros(10);
        self.handle_timeouts();
        self.settle_active();
    }

    fn due(&self) -> Option<Instant> {
        self.schedule.iter().filter_map(|activity| activity.deadline).min()
    }

    pub(super) fn run_deadlines(&mut self, end: Instant) {
        self.settle();
        while self.due().is_some_and(|due| due <= end) {
            self.jump_to_deadline();
        }
        self.now = self.now.max(end);
    }

    /// Runs for some seconds, and returns the number of datagrams sent in them.
    pub fn count_datagrams(&mut self, seconds: u64) -> u64 {
        let before = self.sent;
        self.run(seconds);
        self.sent - before
    }
}

/// A packet with a valid checksum, of the cluster with the empty label.
pub fn packet(sender: Identity, full: bool, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let mut write = Some(write);
    write_packet(sender, full, &mut |writer| write.take().expect("a single call")(writer))
}

/// Not generic, so that it is compiled once for all callers of [`packet`].
fn write_packet(sender: Identity, full: bool, write: &mut dyn FnMut(&mut Writer<'_>)) -> Vec<u8> {
    let key = ClusterKey::new("");
    let mut ids = Vec::new();
    let mut buf = vec![0; 1200];
    let mut writer = Writer::new(&mut buf, &mut ids, &key, sender, full).expect("room for a header");
    write(&mut writer);
    let len = writer.finish(&key);
    buf.truncate(len);
    buf
}

/// Corrects the checksum.
pub fn fix(packet: &mut [u8]) {
    if packet.len() >= 5 {
        let sum = ClusterKey::new("").checksum(packet);
        packet[1..5].copy_from_slice(&sum.to_be_bytes());
    }
}

/// A generator of random numbers (SplitMix64).
pub struct Random(pub u64);

impl Random {
    pub fn number(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub fn bytes(&mut self, len: usize) -> Vec<u8> {
        (0..len).map(|_| self.number() as u8).collect()
    }
}
