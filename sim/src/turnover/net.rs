//! A simulated network for high churn. It retains no state for nodes that have been removed.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::{Instant, Lane, Node};

use crate::random::{Random, Stream};

const LATENCY: Duration = Duration::from_millis(1);
/// The number of packets that the sockets of a paused host hold. Later ones are lost.
const SOCKET_CAPACITY: usize = 64;

#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) node: Node<u64>,
    /// Packets pass only between hosts on the same side.
    pub(crate) side: usize,
    /// Longer packets to this host are lost.
    pub(crate) max_len: usize,
    pub(crate) received_bytes: usize,
    deadline: Option<Instant>,
}

impl Host {
    pub(crate) fn new(node: Node<u64>) -> Self {
        Self { node, side: 0, max_len: usize::MAX, received_bytes: 0, deadline: None }
    }
}

#[derive(Debug)]
struct Packet {
    arrives_at: Instant,
    from: u64,
    to: u64,
    side: usize,
    /// Whether it has reached the receiver's socket already, so that the network can no longer lose it.
    is_queued: bool,
    lane: Lane,
    bytes: Vec<u8>,
}

/// A host whose process is frozen, with the packets that wait in its sockets.
#[derive(Debug)]
pub(crate) struct Paused {
    pub(crate) host: Box<Host>,
    packets: Vec<Packet>,
}

/// A packet or a timer that a host has handled.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Turn {
    pub(crate) host: u64,
    /// `None` for a timer.
    pub(crate) sender: Option<u64>,
}

#[derive(Debug)]
pub(crate) struct Net {
    pub(crate) now: Instant,
    pub(crate) hosts: BTreeMap<u64, Box<Host>>,
    pub(crate) paused: BTreeMap<u64, Paused>,
    /// The probability that a datagram is lost.
    pub(crate) loss: f64,
    /// The turn since [`Self::run_until`] last checked its condition, if there was one.
    pub(crate) last_turn: Option<Turn>,
    random: Random,
    packets: VecDeque<Packet>,
    buffer: Vec<u8>,
}

impl Net {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            now: Instant::ZERO,
            hosts: BTreeMap::new(),
            paused: BTreeMap::new(),
            loss: 0.0,
            last_turn: None,
            random: Random::new(seed, Stream::Network),
            packets: VecDeque::new(),
            buffer: vec![0; 1 << 17],
        }
    }

    pub(crate) fn host(&mut self, addr: u64) -> &mut Host {
        self.hosts.get_mut(&addr).expect("only running hosts are named")
    }

    pub(crate) fn node(&self, addr: u64) -> &Node<u64> {
        &self.hosts[&addr].node
    }

    pub(crate) fn pause(&mut self, addr: u64) {
        let host = self.hosts.remove(&addr).expect("only running hosts are paused");
        self.paused.insert(addr, Paused { host, packets: Vec::new() });
    }

    /// Resumes a host. It receives its queued packets before any others.
    pub(crate) fn resume(&mut self, addr: u64) {
        let Paused { host, packets } = self.paused.remove(&addr).expect("the host is paused");
        for packet in packets.into_iter().rev() {
            self.packets.push_front(Packet { arrives_at: self.now, is_queued: true, ..packet });
        }
        self.hosts.insert(addr, host);
    }

    /// Runs until a condition holds, for `time` at most. Returns whether it holds.
    pub(crate) fn run_until(&mut self, time: Duration, mut holds: impl FnMut(&Self) -> bool) -> bool {
        let end = self.now + time;
        for addr in self.hosts.keys().copied().collect::<Vec<_>>() {
            self.flush(addr);
        }
        self.last_turn = None;
        while !holds(self) {
            self.last_turn = None;
            let timers = self.hosts.iter().filter_map(|(addr, host)| Some((host.deadline?, *addr)));
            let timer = timers.min().filter(|(at, _)| *at <= end);
            let next = timer.map_or(end, |(at, _)| at).max(self.now);
            if self.packets.front().is_some_and(|packet| packet.arrives_at <= next) {
                self.deliver();
                continue;
            }
            self.now = next;
            let Some((_, addr)) = timer else { return false };
            self.host(addr).node.handle_timeout(next);
            self.last_turn = Some(Turn { host: addr, sender: None });
            self.flush(addr);
        }
        true
    }

    fn deliver(&mut self) {
        let Some(mut packet) = self.packets.pop_front() else { return };
        self.now = packet.arrives_at;
        if !packet.is_queued && packet.lane == Lane::Datagram && self.random.chance(self.loss) {
            return;
        }
        let reaches = |host: &Host| packet.is_queued || host.side == packet.side && packet.bytes.len() <= host.max_len;
        if let Some(paused) = self.paused.get_mut(&packet.to) {
            if reaches(&paused.host) && paused.packets.len() < SOCKET_CAPACITY {
                paused.packets.push(packet);
            }
        } else if let Some(host) = self.hosts.get_mut(&packet.to).filter(|host| reaches(host)) {
            host.received_bytes += packet.bytes.len();
            _ = host.node.handle_packet(self.now, packet.lane, &packet.from, &mut packet.bytes);
            self.last_turn = Some(Turn { host: packet.to, sender: Some(packet.from) });
            self.flush(packet.to);
        }
    }

    fn flush(&mut self, from: u64) {
        let Some(host) = self.hosts.get_mut(&from) else { return };
        for lane in [Lane::Datagram, Lane::Stream] {
            while let Some(sent) = host.node.poll_transmit(self.now, lane, &mut self.buffer) {
                let bytes = self.buffer[..sent.len].to_vec();
                let arrives_at = self.now + LATENCY;
                self.packets.push_back(Packet {
                    arrives_at,
                    from,
                    to: sent.to,
                    side: host.side,
                    is_queued: false,
                    lane,
                    bytes,
                });
            }
        }
        while host.node.poll_event().is_some() {}
        host.deadline = host.node.poll_timeout();
    }
}
