//! Failure detection with IPv4 and IPv6 addresses.
//!
//! A response to an unknown address must not be longer than the request, so whether it is sent can depend on the length
//! of an address. The shared `Cluster` has only 8-byte addresses, which is why these tests have their own network.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use gossip_core::internal::wire::membership::{Ping, Probe};
use gossip_core::internal::wire::{ClusterKey, Sender, section_sizes, tag};
use gossip_core::{Config, Identity, Instant, Lane, Node, PacketError, Status, Transmit};

use crate::cluster::lab::packet;
use crate::cluster::{id, is_lost};
use crate::sized;

/// A Unix time in milliseconds, so that identities have their usual length.
const GENERATION: u64 = 1_700_000_000_000;
const TICK: Duration = Duration::from_millis(10);

#[derive(Clone, Copy, Debug)]
enum Family {
    V4,
    V6,
}

impl Family {
    const ALL: [Self; 2] = [Self::V4, Self::V6];

    fn addr(self, host: usize) -> SocketAddr {
        match self {
            Self::V4 => (Ipv4Addr::new(192, 0, 2, host as u8), 7946).into(),
            Self::V6 => (Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, host as u16), 7946).into(),
        }
    }
}

fn identity(index: usize) -> Identity {
    Identity::new(id(index as u64), GENERATION)
}

fn has_section(packet: &[u8], wanted: u8) -> bool {
    section_sizes(packet).any(|(tag, _)| tag == wanted)
}

/// Returns a configuration whose pings carry no fingerprints of other protocols, and so are as short as possible.
fn membership_only() -> Config {
    let mut config = Config::lan();
    config.broadcast.enabled = false;
    config.kv.enabled = false;
    config
}

/// A NAT in front of one node, which accepts packets only from addresses that the node has sent to.
struct Nat {
    node: usize,
    public_addr: SocketAddr,
    contacted: BTreeSet<SocketAddr>,
}

/// Nodes in virtual time. Each packet takes one tick.
struct Network {
    family: Family,
    now: Instant,
    nodes: Vec<Node<SocketAddr>>,
    nat: Option<Nat>,
    /// Whether to drop a packet, given its serial number and the index of its receiver.
    drops: fn(u64, usize, &[u8]) -> bool,
    serial: u64,
}

impl Network {
    fn new(family: Family, count: usize, config: &Config, seed: u8) -> Self {
        let start = |index: usize| {
            let mut rng_seed = [seed; 32];
            rng_seed[0] = index as u8;
            Node::new(identity(index), family.addr(index), config.clone(), rng_seed, Instant::ZERO).unwrap()
        };
        let nodes = (0..count).map(start).collect();
        Self { family, now: Instant::ZERO, nodes, nat: None, drops: |_, _, _| false, serial: u64::from(seed) << 32 }
    }

    /// Joins these nodes through node 0.
    fn join(&mut self, indices: impl Iterator<Item = usize>) {
        for index in indices {
            self.nodes[index].join(self.now, self.family.addr(0)).unwrap();
        }
    }

    /// Runs until `condition` holds or the time is up, and returns whether it held.
    fn run_until(&mut self, seconds: u64, condition: impl Fn(&Self) -> bool) -> bool {
        let end = self.now + Duration::from_secs(seconds);
        while self.now < end && !condition(self) {
            self.step();
        }
        condition(self)
    }

    fn step(&mut self) {
        let mut buf = [0; 1200];
        let mut in_flight = Vec::new();
        for (index, node) in self.nodes.iter_mut().enumerate() {
            if node.poll_timeout().is_some_and(|deadline| deadline <= self.now) {
                node.handle_timeout(self.now);
            }
            while let Some(Transmit { to, len }) = node.poll_transmit(self.now, Lane::Datagram, &mut buf) {
                in_flight.push((index, to, buf[..len].to_vec()));
            }
        }

        self.now += TICK;
        for (sender, to, mut packet) in in_flight {
            self.serial += 1;
            let Some((from, receiver)) = self.route(sender, to) else { continue };
            if !(self.drops)(self.serial, receiver, &packet) {
                _ = self.nodes[receiver].handle_packet(self.now, Lane::Datagram, &from, &mut packet);
            }
        }
    }

    /// Returns a packet's source address as its receiver sees it, and the index of that receiver.
    fn route(&mut self, sender: usize, to: SocketAddr) -> Option<(SocketAddr, usize)> {
        let from = self.family.addr(sender);
        let receiver = (0..self.nodes.len()).find(|index| self.family.addr(*index) == to);
        match &mut self.nat {
            Some(nat) if sender == nat.node => {
                nat.contacted.insert(to);
                Some((nat.public_addr, receiver?))
            }
            Some(nat) if to == nat.public_addr => nat.contacted.contains(&from).then_some((from, nat.node)),
            Some(nat) if receiver == Some(nat.node) => None,
            _ => Some((from, receiver?)),
        }
    }

    fn considers_down(&self, observer: usize, member: usize) -> bool {
        self.nodes[observer].members().get(identity(member).id).is_some_and(|member| member.status == Status::Down)
    }
}

#[test]
fn who_are_you_has_the_full_identity_if_it_fits_and_the_short_name_otherwise() {
    const SHORT_LEN: usize = 11;
    const FULL_LEN: usize = 29;

    for family in Family::ALL {
        for padding in 0..10 {
            let node = &mut Network::new(family, 1, &Config::lan(), 0).nodes[0];
            let mut ping = packet(identity(1), false, |w| {
                let ping = Ping { probe: Probe { number: 1, fingerprint: 1 }, promise: 0 };
                w.section(tag::PING, |w| w.item(&ping)).unwrap();
                w.section(tag::PADDING, |w| w.bytes(&vec![0; padding])).unwrap();
            });
            let result = node.handle_packet(Instant::ZERO, Lane::Datagram, &family.addr(1), &mut ping);
            assert_eq!(result, Err(PacketError::UnknownSender));

            let mut buf = [0; 1200];
            let sent = node.poll_transmit(Instant::ZERO, Lane::Datagram, &mut buf).expect("a response");
            let expected = if ping.len() >= FULL_LEN {
                (FULL_LEN, Some(Sender::Full(identity(0))))
            } else {
                (SHORT_LEN, Some(Sender::Short(ClusterKey::new("").short(identity(0)))))
            };
            let response = &buf[..sent.len];
            assert!(has_section(response, tag::WHO_ARE_YOU));
            assert_eq!((response.len(), Sender::peek(response)), expected, "{family:?}, {} bytes", ping.len());
        }
    }
}

#[test]
fn a_short_who_are_you_from_an_unknown_sender_gets_no_response() {
    for family in Family::ALL {
        let node = &mut Network::new(family, 1, &Config::lan(), 0).nodes[0];
        let mut request = packet(identity(1), false, |w| w.section(tag::WHO_ARE_YOU, |_| Ok(())).unwrap());
        let result = node.handle_packet(Instant::ZERO, Lane::Datagram, &family.addr(1), &mut request);
        assert_eq!(result, Err(PacketError::UnknownSender));
        assert_eq!(node.poll_transmit(Instant::ZERO, Lane::Datagram, &mut [0; 1200]), None);
    }
}

/// Node 0 probes node 1, which never learns of node 0 because all joins are lost.
fn assert_unknown_prober_reaches_no_verdict(config: &Config, drops: fn(u64, usize, &[u8]) -> bool) {
    for family in Family::ALL {
        for seed in 0..sized(5, 40) {
            let mut network = Network::new(family, 2, config, seed);
            network.nodes[0].assume(Instant::ZERO, [(identity(1), family.addr(1))].into_iter());
            network.drops = drops;
            assert!(!network.run_until(30, |network| network.considers_down(0, 1)), "{family:?}, seed {seed}");
        }
    }
}

#[test]
fn a_member_that_does_not_know_its_prober_stays_alive() {
    assert_unknown_prober_reaches_no_verdict(&membership_only(), |_, _, packet| has_section(packet, tag::JOIN));
}

#[test]
fn a_member_that_does_not_know_its_prober_stays_alive_under_packet_loss() {
    assert_unknown_prober_reaches_no_verdict(&Config::lan(), |serial, _, packet| {
        has_section(packet, tag::JOIN) || is_lost(serial, 100)
    });
}

#[test]
fn a_joiner_that_knows_only_its_contact_waits_as_long_as_in_a_large_cluster() {
    const JOINER: usize = 5;

    for family in Family::ALL {
        let mut network = Network::new(family, JOINER + 1, &membership_only(), 0);
        network.join(1..JOINER);
        network.run_until(20, |_| false);
        network.drops = |_, receiver, packet| receiver == JOINER && has_section(packet, tag::TABLE_PAGE);
        network.join([JOINER].into_iter());
        assert!(network.run_until(5, |network| network.nodes[JOINER].members().live() == 2));

        network.drops = |_, receiver, _| receiver == JOINER;
        assert!(!network.run_until(12, |network| network.considers_down(JOINER, 0)), "{family:?}");
        assert!(network.run_until(48, |network| network.considers_down(JOINER, 0)), "{family:?}");
    }
}

/// NAT discovery relies on pings that get no ack, so a short WHO_ARE_YOU must not get in its way.
#[test]
fn a_member_that_moves_behind_nat_is_not_declared_down() {
    const COUNT: usize = 5;

    for family in Family::ALL {
        for seed in 0..sized(2, 20) {
            let mut network = Network::new(family, COUNT, &Config::lan(), seed);
            network.nodes.iter_mut().for_each(|node| node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT));
            network.join(1..COUNT);
            network.run_until(20, |_| false);

            let hidden = COUNT - 1;
            network.nat = Some(Nat { node: hidden, public_addr: family.addr(200), contacted: BTreeSet::new() });
            let has_verdict = |network: &Network| {
                (0..hidden).any(|other| network.considers_down(other, hidden) || network.considers_down(hidden, other))
            };
            assert!(!network.run_until(40, has_verdict), "{family:?}, seed {seed}");
        }
    }
}
