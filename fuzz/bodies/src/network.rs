//! A simulated network with datagrams and streams. A fuzz input can cut a link, and drop or corrupt packets in flight.

use std::collections::VecDeque;
use std::time::Duration;

use gossip_core::internal::wire::{ClusterKey, Writer};
use gossip_core::{Config, Identity, Instant, Lane, Node, NodeId};

use crate::input::Input;

/// The moment at which each network begins. It is also the Unix time.
pub(crate) const START: Instant = Instant::from_micros(1 << 50);
/// Time that each packet takes.
pub(crate) const DELAY: Duration = Duration::from_millis(1);
/// Maximum length of a frame.
const FRAME: usize = 1 << 16;
/// Maximum number of turns at one moment. More than that means an endless loop.
const MAX_TURNS: usize = 10_000;

/// A node with whatever runs above it. Its address is its place in the network.
pub(crate) trait Host {
    fn node(&mut self) -> &mut Node<u64>;

    fn deadline(&self) -> Option<Instant>;

    /// Handles the timers that are due, and all events.
    fn turn(&mut self, now: Instant);
}

struct Packet {
    arrival: Instant,
    from: usize,
    to: usize,
    lane: Lane,
    bytes: Vec<u8>,
}

pub(crate) struct Network<H> {
    pub(crate) hosts: Vec<H>,
    pub(crate) now: Instant,
    /// This host neither sends nor receives.
    pub(crate) isolated: Option<usize>,
    /// Whether the input has made a packet get lost.
    pub(crate) has_lost: bool,
    packets: VecDeque<Packet>,
    buffer: Vec<u8>,
}

/// The preset for a LAN, with a stream lane.
pub(crate) fn config() -> Config {
    let mut config = Config::lan();
    config.transport.stream = Some(FRAME);
    config
}

/// A node that joins the first host, unless it is that one.
pub(crate) fn node(at: usize, config: Config) -> Node<u64> {
    let mut node = Node::new(identity(at), at as u64, config, [at as u8; 32], START).expect("a valid configuration");
    node.handle_wall_clock(START, START.as_micros() / 1000);
    if at > 0 {
        node.join(START, 0).expect("room for a contact");
    }
    node
}

/// The next generation of a node of [`node`], which has forgotten everything.
pub(crate) fn restarted(former: &Node<u64>, now: Instant) -> Node<u64> {
    let Identity { id, generation } = former.identity();
    let at = u64::from(id.as_bytes()[0] - 1);
    let me = Identity::new(id, generation + 1);
    let mut node =
        Node::new(me, at, former.config().clone(), [generation as u8; 32], now).expect("it was valid before");
    node.handle_wall_clock(now, now.as_micros() / 1000);
    node.join(now, u64::from(at == 0)).expect("room for a contact");
    node
}

pub(crate) fn identity(at: usize) -> Identity {
    Identity::new(NodeId::from_bytes([at as u8 + 1; 16]), 1)
}

impl<H: Host> Network<H> {
    pub(crate) fn new(hosts: Vec<H>) -> Self {
        Self { hosts, now: START, isolated: None, has_lost: false, packets: VecDeque::new(), buffer: vec![0; FRAME] }
    }

    /// Lets the input wait, isolate a host, end the isolation, or lose a packet.
    pub(crate) fn disturb(&mut self, input: &mut Input<'_>) {
        match input.below(8) {
            0 => self.isolated = Some(input.below(self.hosts.len())),
            1 => self.isolated = None,
            2 => self.has_lost |= self.packets.remove(input.below(8)).is_some(),
            3..6 => self.run(DELAY * u32::from(input.byte() % 32)),
            _ => self.run(DELAY * 16 * u32::from(input.byte())),
        }
    }

    /// Overwrites some bytes of a packet on its way, and gives it a valid checksum.
    #[cfg(feature = "layers")]
    pub(crate) fn change_packet(&mut self, input: &mut Input<'_>) {
        let Some(Packet { bytes, .. }) = self.packets.get_mut(input.below(4)) else { return };
        let place = bytes.iter_mut().skip(input.below(256));
        place.zip(input.bytes(16)).for_each(|(old, new)| *old = *new);
        crate::fix_checksum(&ClusterKey::new(""), bytes);
    }

    /// Sends a packet with any sections in the name of a host.
    pub(crate) fn forge(&mut self, from: usize, to: usize, lane: Lane, write: impl FnOnce(&mut Writer<'_>)) {
        let key = ClusterKey::new("");
        let sender = self.hosts[from].node().identity();
        let mut ids = Vec::new();
        let mut writer = Writer::new(&mut self.buffer, &mut ids, &key, sender, false).expect("room for a header");
        writer.take_frames();
        write(&mut writer);
        let len = writer.finish(&key);
        self.packets.push_back(Packet {
            arrival: self.now + DELAY,
            from,
            to,
            lane,
            bytes: self.buffer[..len].to_vec(),
        });
    }

    pub(crate) fn in_flight(&self) -> impl Iterator<Item = &[u8]> {
        self.packets.iter().map(|packet| &packet.bytes[..])
    }

    pub(crate) fn run(&mut self, time: Duration) {
        self.run_until(time, |_| false);
    }

    /// Runs until `is_done` returns true. Returns false on timeout.
    pub(crate) fn run_until(&mut self, time: Duration, is_done: impl Fn(&[H]) -> bool) -> bool {
        let end = self.now + time;
        (0..self.hosts.len()).for_each(|at| self.settle(at));
        while !is_done(&self.hosts) {
            if self.now >= end {
                return false;
            }
            let arrival = self.packets.front().map(|packet| packet.arrival);
            let next = self.hosts.iter().filter_map(H::deadline).chain(arrival).fold(end, Instant::min);
            self.now = self.now.max(next);
            self.deliver();
            for at in 0..self.hosts.len() {
                if self.is_due(at) {
                    self.settle(at);
                }
            }
        }
        true
    }

    fn deliver(&mut self) {
        while self.packets.front().is_some_and(|packet| packet.arrival <= self.now) {
            let Some(Packet { from, to, lane, mut bytes, .. }) = self.packets.pop_front() else { return };
            if to < self.hosts.len() && self.isolated.is_none_or(|host| host != from && host != to) {
                _ = self.hosts[to].node().handle_packet(self.now, lane, &(from as u64), &mut bytes);
                self.settle(to);
            } else {
                self.has_lost = true;
            }
        }
    }

    fn is_due(&self, at: usize) -> bool {
        self.hosts[at].deadline().is_some_and(|due| due <= self.now)
    }

    /// Lets a host do all that is due at this moment.
    fn settle(&mut self, at: usize) {
        for _ in 0..MAX_TURNS {
            self.hosts[at].turn(self.now);
            self.transmit(at);
            if !self.is_due(at) {
                return;
            }
        }
        panic!("host {at} never comes to rest");
    }

    fn transmit(&mut self, from: usize) {
        let arrival = self.now + DELAY;
        for lane in [Lane::Datagram, Lane::Stream] {
            while let Some(sent) = self.hosts[from].node().poll_transmit(self.now, lane, &mut self.buffer) {
                let bytes = self.buffer[..sent.len].to_vec();
                self.packets.push_back(Packet { arrival, from, to: sent.to as usize, lane, bytes });
                assert!(self.packets.len() < MAX_TURNS, "host {from} sends without end");
            }
        }
    }
}
