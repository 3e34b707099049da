//! A node behaves the same wherever its monotonic clock starts, even if each restart sets the clock back to zero.
#![cfg(all(feature = "broadcast", feature = "kv"))]

use std::time::Duration;

use gossip_core::kv::{Scope, WriteOptions};
use gossip_core::{Config, Event, Identity, Instant, Lane, Node, Transmit};

use crate::cluster::id;

const TICK: Duration = Duration::from_millis(20);
const SECOND: Duration = Duration::from_secs(1);
/// A device's uptime, a program that starts soon after boot, and a clock that counts from 1970.
const STARTS: [Instant; 3] = [Instant::ZERO, Instant::from_micros(20_000_000), Instant::from_micros(1 << 51)];

struct Host {
    node: Node<u64>,
    now: Instant,
}

/// A message that a node has delivered.
struct Delivery {
    to: u64,
    /// The time since the network started.
    at: Duration,
    age: Duration,
}

/// Three nodes, each with a clock that starts at `start` whenever the node does.
struct Network {
    start: Instant,
    elapsed: Duration,
    hosts: Vec<Host>,
    packets: Vec<(u64, u64, Vec<u8>)>,
    deliveries: Vec<Delivery>,
}

impl Network {
    fn new(start: Instant) -> Self {
        let mut network =
            Self { start, elapsed: Duration::ZERO, hosts: Vec::new(), packets: Vec::new(), deliveries: Vec::new() };
        network.hosts = (0..3).map(|addr| network.boot(addr)).collect();
        network.run(SECOND * 5);
        network
    }

    fn boot(&self, addr: u64) -> Host {
        let unix_ms = 1_800_000_000_000 + self.elapsed.as_millis() as u64;
        let seed = [addr as u8 ^ self.elapsed.as_secs() as u8; 32];
        let mut node = Node::new(Identity::new(id(addr), unix_ms), addr, Config::lan(), seed, self.start).unwrap();
        node.handle_wall_clock(self.start, unix_ms);
        node.join(self.start, 0).unwrap();
        Host { node, now: self.start }
    }

    fn restart(&mut self, addr: u64) -> &mut Host {
        self.hosts[addr as usize] = self.boot(addr);
        &mut self.hosts[addr as usize]
    }

    fn publish(&mut self, payload: &[u8]) {
        let Host { node, now } = &mut self.hosts[0];
        node.broadcasts_mut(*now).send(b"command", payload).unwrap();
    }

    fn run(&mut self, time: Duration) {
        let end = self.elapsed + time;
        let mut buf = [0; 1200];
        while self.elapsed < end {
            self.elapsed += TICK;
            self.hosts.iter_mut().for_each(|host| host.now += TICK);
            for (from, to, mut packet) in std::mem::take(&mut self.packets) {
                let Host { node, now } = &mut self.hosts[to as usize];
                _ = node.handle_packet(*now, Lane::Datagram, &from, &mut packet);
            }
            for (addr, Host { node, now }) in (0..).zip(&mut self.hosts) {
                node.handle_timeout(*now);
                while let Some(Transmit { to, len }) = node.poll_transmit(*now, Lane::Datagram, &mut buf) {
                    self.packets.push((addr, to, buf[..len].to_vec()));
                }
                while let Some(event) = node.poll_event() {
                    if let Event::Broadcast(message) = event {
                        let age = node.broadcasts().age(message.id).unwrap();
                        self.deliveries.push(Delivery { to: addr, at: self.elapsed, age });
                    }
                }
            }
        }
    }
}

#[test]
fn restarts_neither_revive_a_message_nor_hide_it() {
    let history = Config::lan().broadcast.history;
    for start in STARTS {
        let mut network = Network::new(start);
        let published_at = network.elapsed;
        network.publish(b"reboot");
        for round in 0..7 {
            network.run(SECOND * 50);
            network.restart(1 + round % 2);
        }

        for Delivery { at, age, .. } in &network.deliveries {
            let true_age = *at - published_at;
            assert!(true_age <= history + SECOND * 10, "{start:?}: delivered after {true_age:?}");
            assert!(true_age.abs_diff(*age) < SECOND, "{start:?}: reported as {age:?} after {true_age:?}");
        }
        let replays = network.deliveries.iter().filter(|delivery| delivery.age > SECOND * 45).count();
        assert!(replays >= 2, "{start:?}: only {replays} restarted nodes received the message");
    }
}

#[test]
fn payloads_from_before_the_start_can_be_skipped() {
    for start in STARTS {
        let mut network = Network::new(start);
        network.publish(&[7; 5000]);
        network.run(SECOND * 30);
        network.deliveries.clear();

        let Host { node, now } = network.restart(2);
        node.broadcasts_mut(*now).skip_payloads_before(*now);
        network.run(SECOND * 10);
        assert_eq!(network.deliveries.len(), 0, "{start:?}");

        network.publish(&[8; 5000]);
        network.run(SECOND * 5);
        assert_eq!(network.deliveries.iter().filter(|delivery| delivery.to == 2).count(), 1, "{start:?}");
    }
}

#[test]
fn a_ttl_keeps_counting_down_across_restarts() {
    for start in STARTS {
        let mut network = Network::new(start);
        let Host { node, now } = &mut network.hosts[0];
        let options = WriteOptions { expires: Some(SECOND * 100), ..WriteOptions::default() };
        node.kv_mut(*now).set_with(Scope::Shared, b"lease", b"held", &options).unwrap();
        network.run(SECOND * 40);
        let snapshot = network.hosts[1].node.snapshot().to_vec();
        network.run(SECOND * 30);

        // One node restores an old snapshot, and the other copies the key from its peers.
        let Host { node, now } = network.restart(1);
        node.restore(*now, &snapshot).unwrap();
        network.restart(2);
        let holders = |network: &Network| {
            network.hosts.iter().filter(|host| host.node.kv().get(Scope::Shared, b"lease").is_some()).count()
        };
        network.run(SECOND * 28);
        assert_eq!(holders(&network), 3, "{start:?}");
        network.run(SECOND * 4);
        assert_eq!(holders(&network), 0, "{start:?}");
    }
}
