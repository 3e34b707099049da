//! A simulated cluster with obstacles, and the means to look at its routes.

use std::ops::Range;
use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::{
    Config, Event, Identity, Instant, KeyPair, Keyring, Layer, MemberChange, Node, NodeId, Roster, Route, Stats, Status,
};
use gossip_sim::lab::{Filter, Lab, Nat, NatKind};

use crate::size;

pub(super) const PORT: u8 = 7;
pub(super) const STRICT: Nat = Nat { kind: NatKind::Strict, expires: Duration::from_secs(30) };
pub(super) const FRIENDLY: Nat = Nat { kind: NatKind::KeepsPorts, ..STRICT };
pub(super) const CLOUD: Nat = Nat { kind: NatKind::OneToOne, ..STRICT };
pub(super) const FIREWALL: Nat = Nat { kind: NatKind::Firewall, ..STRICT };
pub(super) const TCP_ONLY: Filter = Filter::TcpOnly { sends_udp: false };

/// Records the arrivals of messages, and the members that are declared down.
#[derive(Default)]
pub(super) struct Log {
    messages: Vec<(Instant, Vec<u8>)>,
    down: Vec<NodeId>,
}

impl Layer<u64> for Log {
    fn port(&self) -> u8 {
        PORT
    }

    fn handle_event(&mut self, _: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        match event {
            Event::Direct(message) => self.messages.push((now, message.data.to_vec())),
            Event::Members(changes) => {
                self.down.extend(changes.iter().filter(|it| it.change == MemberChange::Down).map(|it| it.id));
            }
            _ => (),
        }
        true
    }

    fn handle_timeout(&mut self, _: &mut Node<u64>, _: Instant) {}

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn has_news(&self) -> bool {
        false
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Keys {
    None,
    Ring,
    Pairs,
}

/// One kind of keys, or all in the long form.
pub(super) fn kinds(short: Keys) -> Vec<Keys> {
    size(vec![short], vec![Keys::None, Keys::Ring, Keys::Pairs])
}

pub(super) struct World {
    pub(super) lab: Lab<Log>,
    keys: Keys,
    starts: u64,
}

fn key_pair(member: usize) -> KeyPair {
    KeyPair::new(&[member as u8; 32])
}

pub(super) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

impl World {
    /// Prepares the network by `obstacles`, then starts members that join through the first, and lets them settle.
    pub(super) fn new(seed: u64, count: usize, keys: Keys, obstacles: impl FnOnce(&mut Lab<Log>)) -> Self {
        let mut lab = Lab::new(seed);
        lab.place_members();
        if keys == Keys::Pairs {
            lab.ids = |member| key_pair(member).id();
        }
        obstacles(&mut lab);
        let mut world = Self { lab, keys, starts: 0 };
        for member in 0..count {
            world.start(member, Some(0).filter(|_| member > 0));
            world.lab.run(Duration::from_millis(20));
        }
        world.until(60, "all know all", World::all_alive);
        world.run(5);
        world
    }

    pub(super) fn start(&mut self, member: usize, contacts: impl IntoIterator<Item = usize>) {
        let mut config = Config::lan();
        config.transport.stream = Some(TransportConfig::FRAME);
        self.starts += 1;
        self.lab.start(member, self.starts, config, None, |_| Log::default());
        let keys = self.keys;
        let contacts: Vec<u64> = contacts.into_iter().map(|contact| self.lab.outer_address(contact)).collect();
        self.lab.with(member, |_, node, now| {
            node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
            if keys != Keys::None {
                node.set_keyring(now, Keyring::parse(&Keyring::line(&[1; 32])).unwrap());
            }
            if keys == Keys::Pairs {
                node.set_key_pair(now, key_pair(member), Roster::default()).unwrap();
            }
            contacts.into_iter().for_each(|contact| node.join(now, contact).unwrap());
        });
    }

    pub(super) fn run(&mut self, seconds: u64) {
        self.lab.run(secs(seconds));
    }

    /// Runs until a condition holds, and returns the time that this took.
    #[track_caller]
    pub(super) fn until(&mut self, seconds: u64, what: &str, mut holds: impl FnMut(&mut Self) -> bool) -> Duration {
        let start = self.lab.now();
        while !holds(self) {
            assert!(self.lab.now().since(start) < secs(seconds), "not within {seconds} s: {what} ({:?})", self.keys);
            self.lab.run(Duration::from_millis(100));
        }
        self.lab.now().since(start)
    }

    pub(super) fn each<R>(&mut self, read: impl Fn(&Log, &Node<u64>) -> R) -> Vec<R> {
        let running = self.lab.running();
        running.into_iter().filter_map(|member| self.lab.with(member, |log, node, _| read(log, node))).collect()
    }

    /// Whether all running members see each other alive, in their present generations.
    pub(super) fn all_alive(&mut self) -> bool {
        let all = self.each(|_, node| node.identity());
        let sees_all = |_: &Log, node: &Node<u64>| {
            let alive = node.members().iter().filter(|it| it.status == Status::Alive);
            alive.map(|it| Identity::new(it.id, it.generation)).filter(|it| all.contains(it)).count() == all.len()
        };
        !self.each(sees_all).contains(&false)
    }

    pub(super) fn sum(&mut self, counter: fn(&Stats) -> u64) -> u64 {
        self.each(|_, node| counter(node.stats())).into_iter().sum()
    }

    /// Number of times that a running member was reported down.
    pub(super) fn false_verdicts(&mut self) -> usize {
        let ids: Vec<NodeId> = self.lab.running().into_iter().map(|member| self.lab.id(member)).collect();
        self.each(|log, _| log.down.iter().filter(|id| ids.contains(id)).count()).into_iter().sum()
    }

    pub(super) fn route(&mut self, from: usize, to: usize) -> Option<Route<u64>> {
        let id = self.lab.id(to);
        self.lab.with(from, |_, node, _| node.route(id)).unwrap()
    }

    pub(super) fn via(&mut self, from: usize, to: usize) -> Option<usize> {
        self.route(from, to)?.via.map(|id| self.number(id))
    }

    pub(super) fn relays(&mut self, of: usize) -> Vec<usize> {
        self.route(of, of).map_or(Vec::new(), |route| route.relays.iter().map(|id| self.number(*id)).collect())
    }

    pub(super) fn number(&self, id: NodeId) -> usize {
        (0..256).find(|member| self.lab.id(*member) == id).unwrap()
    }

    /// Sends a message, and returns the time until it arrives, if it does within the time of a direct message.
    pub(super) fn try_send(&mut self, from: usize, to: usize, len: usize) -> Option<Duration> {
        let (id, start) = (self.lab.id(to), self.lab.now());
        let data: Vec<u8> = start.as_micros().to_le_bytes().into_iter().cycle().take(len).collect();
        self.lab.with(from, |_, node, now| node.send_to(now, id, PORT, &data).ok()).unwrap()?;
        (0..100).find_map(|_| {
            self.lab.run(Duration::from_millis(50));
            let arrival = |log: &Log| log.messages.iter().find(|(_, it)| *it == data).map(|(at, _)| at.since(start));
            self.lab.with(to, |log, _, _| arrival(log)).unwrap()
        })
    }

    #[track_caller]
    pub(super) fn send(&mut self, from: usize, to: usize, len: usize) -> Duration {
        let (took, route) = (self.try_send(from, to, len), self.route(from, to));
        assert!(took.is_some(), "{len} bytes from {from} to {to} ({:?}): {route:?}", self.keys);
        took.unwrap()
    }

    /// Sends a short message, a full datagram and a full frame in both directions.
    #[track_caller]
    pub(super) fn exchange(&mut self, a: usize, b: usize) {
        let datagram = self.lab.with(a, |_, node, _| node.directs().max_len()).unwrap();
        for len in [10, datagram, TransportConfig::FRAME - 100] {
            self.send(a, b, len);
            self.send(b, a, len);
        }
    }

    /// Crashes a member, and returns the time until all know.
    #[track_caller]
    pub(super) fn crash(&mut self, member: usize) -> Duration {
        let id = self.lab.id(member);
        self.lab.crash(member);
        let is_down = |node: &Node<u64>| node.members().get(id).is_some_and(|it| it.status == Status::Down);
        self.until(10, "the crash is known", |world| !world.each(|_, node| is_down(node)).contains(&false))
    }

    /// Bytes that these members send in two idle minutes.
    pub(super) fn idle_bytes(&mut self, members: Range<usize>) -> u64 {
        let sent = |world: &Self| members.clone().map(|member| world.lab.bytes(member)).sum::<u64>();
        let before = sent(self);
        self.run(120);
        sent(self) - before
    }
}

pub(super) fn behind(members: Range<usize>, nat: Nat) -> impl FnOnce(&mut Lab<Log>) {
    move |lab| members.for_each(|member| lab.set_nat(&[member], Some(nat)))
}
