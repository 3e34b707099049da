//! The hosts of a simulated network, and the delivery, delay and loss of their packets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use gossip_core::Lane;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::TICK;
use super::pause::Pause;

const PORT: u16 = 7946;

#[derive(Debug)]
pub(super) struct Links {
    /// Every host that was ever started. Its index determines its address.
    hosts: Vec<Host>,
    /// Pairs of sender and receiver between which all packets are dropped.
    cuts: BTreeSet<(usize, usize)>,
    /// The arrival time of the last frame for each sender and receiver, used to keep frames in order.
    last_frames: BTreeMap<(usize, usize), Instant>,
    pub(super) latency: Duration,
    pub(super) jitter: Duration,
    pub(super) loss: f64,
    pub(super) random: fastrand::Rng,
}

#[derive(Debug)]
pub(super) struct Host {
    pub(super) name: String,
    /// The partition that the host is in. Only hosts in the same partition can reach each other.
    pub(super) side: usize,
    pub(super) inbox: mpsc::UnboundedSender<Packet>,
    pub(super) stop: Arc<Notify>,
    pub(super) pause: Pause,
}

#[derive(Debug)]
pub(super) struct Packet {
    pub(super) arrival: Instant,
    pub(super) from: SocketAddr,
    pub(super) lane: Lane,
    pub(super) bytes: Vec<u8>,
}

impl Links {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            hosts: Vec::new(),
            cuts: BTreeSet::new(),
            last_frames: BTreeMap::new(),
            latency: TICK,
            jitter: Duration::ZERO,
            loss: 0.0,
            random: fastrand::Rng::with_seed(seed),
        }
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.hosts.iter().map(|host| host.name.as_str())
    }

    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.names().position(|other| other == name)
    }

    pub(super) fn index(&self, name: &str) -> usize {
        self.find(name).unwrap_or_else(|| panic!("no member is named {name}"))
    }

    pub(super) fn host(&self, name: &str) -> &Host {
        &self.hosts[self.index(name)]
    }

    /// Adds a host, or replaces a stopped one with the same name. Returns its index, or `None` if it is already
    /// running.
    pub(super) fn add(&mut self, host: Host) -> Option<usize> {
        let Some(index) = self.find(&host.name) else {
            self.hosts.push(host);
            return Some(self.hosts.len() - 1);
        };
        let former = &mut self.hosts[index];
        if !former.inbox.is_closed() {
            return None;
        }
        *former = Host { side: former.side, ..host };
        Some(index)
    }

    pub(super) fn stop(&self, name: &str) {
        if let Some(index) = self.find(name) {
            self.hosts[index].pause.end();
            self.hosts[index].stop.notify_one();
        }
    }

    pub(super) fn partition(&mut self, names: &[&str]) {
        let side = self.hosts.iter().map(|host| host.side + 1).max().unwrap_or(0);
        for name in names {
            let index = self.index(name);
            self.hosts[index].side = side;
        }
    }

    pub(super) fn cut(&mut self, from: &str, to: &str) {
        self.cuts.insert((self.index(from), self.index(to)));
    }

    pub(super) fn heal(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.side = 0);
        self.cuts.clear();
    }

    pub(super) fn send(&mut self, from: usize, to: SocketAddr, lane: Lane, bytes: &[u8]) {
        let is_lost = lane == Lane::Datagram && self.random.f64() < self.loss;
        let Some(to) = (0..self.hosts.len()).find(|index| address(*index) == to) else { return };
        if is_lost || self.hosts[to].side != self.hosts[from].side || self.cuts.contains(&(from, to)) {
            return;
        }

        let mut arrival = Instant::now() + self.latency;
        if !self.jitter.is_zero() {
            arrival += self.jitter.mul_f64(self.random.f64());
        }
        if lane == Lane::Stream {
            let last = self.last_frames.entry((from, to)).or_insert(arrival);
            arrival = arrival.max(*last);
            *last = arrival;
        }
        // A member that has stopped receives nothing.
        _ = self.hosts[to].inbox.send(Packet { arrival, from: address(from), lane, bytes: bytes.into() });
    }
}

pub(super) fn address(index: usize) -> SocketAddr {
    (Ipv4Addr::from_bits(Ipv4Addr::LOCALHOST.to_bits() + index as u32), PORT).into()
}
