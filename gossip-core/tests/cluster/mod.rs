//! The network of all tests: a few nodes on one clock, with a fixed latency or, in a [`lab`], with none.

#![allow(dead_code, unreachable_pub, reason = "each test file uses its part")]

pub mod lab;
pub mod meter;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::{Config, Event, Identity, Instant, Lane, Node, NodeId, Status, Transmit};

use self::meter::{Meter, metered};

const LATENCY: Duration = Duration::from_millis(5);

pub struct Cluster {
    pub now: Instant,
    /// The time that one step takes. Longer steps make long runs cheaper.
    pub tick: Duration,
    pub nodes: BTreeMap<u64, Node<u64>>,
    pub events: BTreeMap<u64, Vec<Event<u64>>>,
    /// Whether all packets between two nodes are lost.
    pub cut: fn(u64, u64) -> bool,
    /// Whether all datagrams from one node to another are lost, while frames arrive.
    pub cut_datagrams: fn(u64, u64) -> bool,
    /// Whether the packet with this number is lost.
    pub lost: fn(u64) -> bool,
    /// Longer datagrams are lost.
    pub mtu: usize,
    /// Nodes that do not run. Packets to them wait in their sockets.
    pub paused: BTreeSet<u64>,
    /// Nodes whose events the test polls itself.
    pub unpolled: BTreeSet<u64>,
    /// The copies of the datagram with this number that arrive, each with its delay in milliseconds.
    pub copies: fn(u64) -> &'static [u64],
    /// Whether frames to this node are lost.
    pub lost_frame: fn(u64) -> bool,
    /// The frames sent: sender, receiver, length.
    pub frames: Vec<(u64, u64, usize)>,
    /// Number of datagrams sent to each address.
    pub sent_to: BTreeMap<u64, u64>,
    /// Whether a packet with this lane, sender and receiver arrives in `outside` instead.
    pub diverted: fn(Lane, u64, u64, &[u8]) -> bool,
    /// Diverted packets, and in a lab those to addresses without a node: receiver, packet.
    pub outside: Vec<(u64, Vec<u8>)>,
    /// In a lab, the packets that reached a node: sender, receiver, packet.
    pub heard: Vec<(u64, u64, Vec<u8>)>,
    /// Number of packets for which their receiver returned an error.
    pub rejected: u64,
    /// The nodes whose allocations are counted: for timers, for packets and in [`Self::with`].
    pub meters: BTreeMap<u64, Meter>,
    is_lab: bool,
    /// Packets on their way, by arrival time and then in the order of sending.
    packets: BTreeMap<(Instant, u64), Carried>,
    carried: u64,
    buf: Vec<u8>,
    sent: u64,
    /// Bytes of datagrams, by sender and receiver.
    pub bytes: BTreeMap<(u64, u64), u64>,
}

/// Lane, sender, receiver, and the packet.
type Carried = (Lane, u64, u64, Vec<u8>);

pub fn id(at: u64) -> NodeId {
    NodeId::from_name(&format!("n{at}"))
}

impl Cluster {
    /// Starts nodes 1 to `count`, of which the others join through node 1, and runs until all know all.
    pub fn joined(count: u64, config: &Config) -> Self {
        let mut cluster = Self::empty();
        for at in 1..=count {
            cluster.start(at, 1, config.clone());
            if at > 1 {
                cluster.node(at).join(Instant::ZERO, 1).unwrap();
            }
        }
        cluster.until(20, "all know all", |cluster| {
            cluster.nodes.values().all(|node| node.members().live() as u64 == count)
        });
        cluster
    }

    pub fn empty() -> Self {
        Self {
            now: Instant::ZERO,
            tick: Duration::from_millis(1),
            nodes: BTreeMap::new(),
            events: BTreeMap::new(),
            cut: |_, _| false,
            cut_datagrams: |_, _| false,
            lost: |_| false,
            mtu: usize::MAX,
            paused: BTreeSet::new(),
            unpolled: BTreeSet::new(),
            copies: |_| &[0],
            lost_frame: |_| false,
            frames: Vec::new(),
            sent_to: BTreeMap::new(),
            diverted: |_, _, _, _| false,
            outside: Vec::new(),
            heard: Vec::new(),
            rejected: 0,
            meters: BTreeMap::new(),
            is_lab: false,
            packets: BTreeMap::new(),
            carried: 0,
            buf: vec![0; 70_000],
            sent: 0,
            bytes: BTreeMap::new(),
        }
    }

    pub fn start(&mut self, at: u64, generation: u64, config: Config) {
        let mut seed = [at as u8; 32];
        seed[0] = generation as u8;
        let mut node = Node::new(Identity::new(id(at), generation), at, config, seed, self.now).unwrap();
        node.handle_wall_clock(self.now, 1_700_000_000_000);
        self.nodes.insert(at, node);
    }

    /// Whether all nodes have seen and hold the same keys.
    #[cfg(feature = "kv")]
    pub fn is_same(&self) -> bool {
        let mut fingerprints = self.nodes.values().map(|node| node.kv().fingerprint());
        let first = fingerprints.next();
        fingerprints.all(|fingerprint| Some(fingerprint) == first)
    }

    /// Stops a node without notice.
    pub fn crash(&mut self, at: u64) {
        self.nodes.remove(&at);
    }

    pub fn node(&mut self, at: u64) -> &mut Node<u64> {
        self.nodes.get_mut(&at).unwrap()
    }

    /// Calls a node with the current time.
    pub fn with<T>(&mut self, at: u64, call: impl FnOnce(&mut Node<u64>, Instant) -> T) -> T {
        metered(self.meters.get_mut(&at), || call(self.nodes.get_mut(&at).unwrap(), self.now))
    }

    pub fn status(&self, of: u64, at: u64) -> Option<Status> {
        self.nodes[&at].members().get(id(of)).map(|member| member.status)
    }

    /// Number of datagrams sent.
    pub fn datagrams(&self) -> u64 {
        self.sent
    }

    /// Runs until a condition holds, and fails if that takes more than `seconds`.
    pub fn until(&mut self, seconds: u64, what: &str, holds: impl Fn(&Self) -> bool) {
        let end = self.now + Duration::from_secs(seconds);
        while !holds(self) {
            assert!(self.now < end, "not within {seconds} s: {what}");
            self.step();
        }
    }

    pub fn run(&mut self, seconds: u64) {
        self.run_for(Duration::from_secs(seconds));
    }

    pub fn run_for(&mut self, time: Duration) {
        let end = self.now + time;
        if self.is_lab {
            return self.run_deadlines(end);
        }
        while self.now < end {
            self.step();
        }
    }

    /// Runs for one tick.
    pub fn step(&mut self) {
        self.send_due();
        self.advance();
    }

    /// Handles the timers that are due, and puts the nodes' packets on their way.
    pub fn send_due(&mut self) {
        self.handle_timeouts();
        self.transmit(LATENCY);
    }

    /// Moves the clock by one tick, delivers the packets that have arrived, and collects events.
    pub fn advance(&mut self) {
        self.now = self.now + self.tick;
        let mut waiting = BTreeMap::new();
        while let Some(first) = self.packets.first_entry().filter(|first| first.key().0 <= self.now) {
            let (_, _, to, _) = first.get();
            if self.paused.contains(to) {
                waiting.insert(*first.key(), first.remove());
            } else {
                let packet = first.remove();
                self.deliver(packet);
            }
        }
        self.packets.append(&mut waiting);

        for (at, node) in self.nodes.iter_mut().filter(|(at, _)| !self.unpolled.contains(at)) {
            let events = self.events.entry(*at).or_default();
            events.extend(std::iter::from_fn(|| node.poll_event()));
        }
    }

    fn handle_timeouts(&mut self) {
        for (at, node) in &mut self.nodes {
            if node.poll_timeout().is_some_and(|deadline| deadline <= self.now) && !self.paused.contains(at) {
                metered(self.meters.get_mut(at), || node.handle_timeout(self.now));
            }
        }
    }

    fn transmit(&mut self, latency: Duration) {
        let buf = &mut self.buf;
        for (at, node) in self.nodes.iter_mut().filter(|(at, _)| !self.paused.contains(at)) {
            let mut poll =
                |lane, buf: &mut [u8]| metered(self.meters.get_mut(at), || node.poll_transmit(self.now, lane, buf));
            while let Some(Transmit { to, len }) = poll(Lane::Datagram, buf) {
                self.sent += 1;
                assert!(!self.is_lab || self.packets.len() < lab::MAX_BURST, "no end of packets from node {at}");
                *self.sent_to.entry(to).or_default() += 1;
                *self.bytes.entry((*at, to)).or_default() += len as u64;
                if !(self.cut)(*at, to) && !(self.cut_datagrams)(*at, to) && !(self.lost)(self.sent) && len <= self.mtu
                {
                    for late in (self.copies)(self.sent) {
                        let when = self.now + latency + Duration::from_millis(*late);
                        self.carried += 1;
                        let packet = (Lane::Datagram, *at, to, buf[..len].to_vec());
                        self.packets.insert((when, self.carried), packet);
                    }
                }
            }
            while let Some(Transmit { to, len }) = poll(Lane::Stream, buf) {
                self.frames.push((*at, to, len));
                if !(self.cut)(*at, to) && !(self.lost_frame)(to) {
                    self.carried += 1;
                    let packet = (Lane::Stream, *at, to, buf[..len].to_vec());
                    self.packets.insert((self.now + latency, self.carried), packet);
                }
            }
        }
    }

    fn deliver(&mut self, (lane, from, to, mut packet): Carried) {
        if (self.diverted)(lane, from, to, &packet) {
            self.outside.push((to, packet));
        } else if self.nodes.contains_key(&to) {
            let result = self.with(to, |node, now| node.handle_packet(now, lane, &from, &mut packet));
            self.rejected += u64::from(result.is_err());
        }
    }
}

/// Whether a packet is lost, at a rate of `permille` in a thousand. Mixing the number makes losses independent.
pub fn is_lost(number: u64, permille: u64) -> bool {
    let mixed = (number + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let mixed = (mixed ^ (mixed >> 32)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed >> 40) % 1000 < permille
}
