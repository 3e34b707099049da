//! A node that knows all members of a cluster and has no updates left to send.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::internal::wire::membership::{Claim, Ping, Probe, Record, Section as Membership};
use gossip_core::internal::wire::{ClusterKey, Packet, Section, Writer, kv, tag};
use gossip_core::{Config, Instant, Lane, Node, Transmit};

use crate::{addr, identity, scattered};

/// Length of the section with a network coordinate, in bytes.
const COORDINATE: usize = 10;

/// A packet and its sender's address.
#[derive(Clone, Debug)]
pub struct Sent {
    /// The observed address.
    pub from: SocketAddr,
    /// The bytes.
    pub bytes: Vec<u8>,
}

/// One real node in a cluster of simulated members. The node itself is member 0.
#[derive(Debug)]
pub struct Known {
    /// The node.
    pub node: Node<SocketAddr>,
    /// The node's current time.
    pub now: Instant,
    size: usize,
    key: ClusterKey,
    /// Fingerprint of the node's member table, taken from its answer to a ping.
    fingerprint: u32,
    buf: Vec<u8>,
}

impl Known {
    /// Creates a node that knows `size` members, itself included, and has no updates about them left to send.
    ///
    /// # Panics
    /// If the node does not accept the other members.
    pub fn new(size: usize) -> Self {
        let config = Config::lan();
        let key = ClusterKey::new(&config.cluster);
        let buf = vec![0; config.transport.datagram_mtu];
        let now = Instant::ZERO;
        let node = Node::new(identity(0), addr(0), config, [7; 32], now).expect("the preset is valid");
        let mut known = Self { node, now, size, key, fingerprint: 0, buf };
        // A node accepts members only from a contact that it asked to join through.
        known.node.join(now, addr(1)).expect("a node takes contacts");
        let mut next = 1;
        while next < size {
            let (mut packet, told) = known.updates_from(1, next..size);
            known.handle(&mut packet);
            next += told;
        }
        assert_eq!(known.node.members().live(), size);
        known.fingerprint = known.ask_fingerprint();
        known.settle();
        known
    }

    /// Sends pings until the answers carry no updates and the node knows that every member knows it.
    fn settle(&mut self) {
        while self.node.poll_event().is_some() {}
        for from in 1..self.size {
            let mut ping = self.ping(from);
            self.handle(&mut ping);
            self.answer();
        }
        // An answer may also carry the node's coordinate.
        let longest = self.ping(1).bytes.len() + COORDINATE;
        loop {
            let mut ping = self.ping(1);
            self.handle(&mut ping);
            if self.answer() <= longest {
                return;
            }
        }
    }

    /// Passes a packet to the node.
    ///
    /// # Panics
    /// If the node refuses it.
    pub fn handle(&mut self, packet: &mut Sent) {
        let handled = self.node.handle_packet(self.now, Lane::Datagram, &packet.from, &mut packet.bytes);
        handled.expect("the packet is one that a member would send");
    }

    /// Polls until the node has nothing to send, and returns the length of the longest packet.
    pub fn answer(&mut self) -> usize {
        let mut longest = 0;
        while let Some(Transmit { len, .. }) = self.node.poll_transmit(self.now, Lane::Datagram, &mut self.buf) {
            longest = longest.max(len);
        }
        longest
    }

    /// Passes a packet to the node, polls one packet, and returns its length.
    pub fn reply(&mut self, packet: &mut Sent) -> Option<usize> {
        self.handle(packet);
        self.poll().map(|sent| sent.len)
    }

    /// Does the work of a driver for one packet: passes it to the node, takes all packets to send, and reads the timer.
    pub fn turn(&mut self, packet: &mut Sent) -> (usize, Option<Instant>) {
        self.handle(packet);
        (self.answer(), self.node.poll_timeout())
    }

    /// Advances the clock to the node's next deadline.
    pub fn to_next_deadline(&mut self) {
        self.now = self.node.poll_timeout().map_or(self.now, |due| due.max(self.now));
        self.node.handle_timeout(self.now);
    }

    /// Advances the clock.
    pub fn pass(&mut self, time: Duration) {
        self.now += time;
        self.node.handle_timeout(self.now);
    }

    /// Writes the node's next packet into the internal buffer; [`Self::copy`] returns it.
    pub fn poll(&mut self) -> Option<Transmit<SocketAddr>> {
        self.node.poll_transmit(self.now, Lane::Datagram, &mut self.buf)
    }

    /// Returns the packet that was polled last.
    pub fn copy(&self, sent: &Transmit<SocketAddr>) -> Vec<u8> {
        self.buf[..sent.len].to_vec()
    }

    /// Returns a ping of a member whose table and map are equal to the node's, as in a steady cluster.
    pub fn ping(&self, from: usize) -> Sent {
        let probe = Probe { number: from as u32, fingerprint: self.fingerprint };
        self.steady(from, Membership::Ping(Ping { probe, promise: 0 }))
    }

    /// Returns the answer of the member at `to` to a packet of the node, if that is a ping.
    pub fn ack(&self, to: SocketAddr, packet: &[u8]) -> Option<Sent> {
        let from = (1..self.size).find(|at| addr(*at) == to)?;
        let number = self.sections(packet).find_map(|section| match section {
            Section::Membership(Membership::Ping(ping)) => Some(ping.probe.number),
            _ => None,
        })?;
        let probe = Probe { number, fingerprint: self.fingerprint };
        Some(self.steady(from, Membership::Ack(probe)))
    }

    /// Returns a packet with as many records of known members as fit, and their number.
    pub fn known_updates(&self) -> (Sent, usize) {
        self.updates(scattered(self.size - 1).map(|at| at + 1).take(64 * self.size))
    }

    /// Returns a packet from some member with as many records of `members` as fit, and their number.
    pub fn updates(&self, members: impl Iterator<Item = usize>) -> (Sent, usize) {
        self.updates_from(1 + scattered(self.size - 1).next().unwrap_or(0), members)
    }

    fn updates_from(&self, from: usize, mut members: impl Iterator<Item = usize>) -> (Sent, usize) {
        let (mut told, mut seen) = (0, Vec::new());
        let sent = self.write(from, true, |packet| {
            told = packet.list(tag::UPDATES, |w| {
                let Some(at) = members.find(|at| !seen.contains(at)) else { return Ok(false) };
                seen.push(at);
                w.item(&record(at)).map(|()| true)
            });
        });
        (sent, told)
    }

    /// Returns a packet from member `from` with the sections that `write` adds.
    pub fn write(&self, from: usize, full: bool, write: impl FnOnce(&mut Writer<'_>)) -> Sent {
        Sent { from: addr(from), bytes: packet(&self.key, from, full, write) }
    }

    /// Returns a packet with a probe or an answer, and the map's fingerprint with it.
    fn steady(&self, from: usize, section: Membership<'_, SocketAddr>) -> Sent {
        let summary = kv::Section::Summary(self.node.kv().fingerprint());
        self.write(from, false, |packet| {
            _ = Section::Membership(section).write(packet);
            _ = Section::<SocketAddr>::Kv(summary).write(packet);
        })
    }

    fn ask_fingerprint(&mut self) -> u32 {
        let probe = Membership::Ping(Ping { probe: Probe { number: 0, fingerprint: 0 }, promise: 0 });
        let mut ping = self.write(1, true, |packet| _ = Section::<SocketAddr>::Membership(probe).write(packet));
        self.handle(&mut ping);
        let mut found = None;
        while let Some(sent) = self.poll() {
            let ack = self.sections(&self.buf[..sent.len]).find_map(|section| match section {
                Section::Membership(Membership::Ack(probe)) => Some(probe.fingerprint),
                _ => None,
            });
            found = found.or(ack);
        }
        found.expect("a ping is answered")
    }

    /// Returns the sections of a packet that a member sent.
    ///
    /// # Panics
    /// If `bytes` is not a packet.
    pub fn sections<'a>(&self, bytes: &'a [u8]) -> impl Iterator<Item = Section<'a, SocketAddr>> + use<'a> {
        let packet = Packet::decode::<SocketAddr>(&self.key, bytes).expect("a node writes whole packets");
        packet.sections(identity(0).id)
    }
}

/// Returns the record of a live member.
pub fn record(at: usize) -> Record<SocketAddr> {
    Record { member: identity(at), incarnation: 0, claim: Claim::Alive, addr: addr(at), profile: 0 }
}

/// Returns a packet from member `from` of the cluster `key` with the sections that `write` adds. `full` puts the
/// sender's whole identity into the header instead of its short form.
///
/// # Panics
/// If a datagram has no room for a header.
pub fn packet(key: &ClusterKey, from: usize, full: bool, write: impl FnOnce(&mut Writer<'_>)) -> Vec<u8> {
    let (mut bytes, mut ids) = (vec![0; Config::lan().transport.datagram_mtu], Vec::new());
    let mut packet = Writer::new(&mut bytes, &mut ids, key, identity(from), full).expect("a packet holds its header");
    write(&mut packet);
    let len = packet.finish(key);
    bytes.truncate(len);
    bytes
}
