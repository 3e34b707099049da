//! A test cluster of full members behind NAT, firewalls and cut links, with helpers to inspect their routes.

use std::ops::Range;
use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::{
    Event, Identity, Instant, KeyPair, Keyring, MemberChange, Node, NodeId, Roster, Route, Stats, Status,
};
use gossip_sim::internal::world::{Application, WholeMember, World};
use gossip_sim::lab::{Filter, Nat, NatKind};

use crate::size;

pub(super) const PORT: u8 = 7;
pub(super) const STRICT: Nat = Nat { kind: NatKind::Strict, expires: Duration::from_secs(30) };
pub(super) const FRIENDLY: Nat = Nat { kind: NatKind::KeepsPorts, ..STRICT };
pub(super) const CLOUD: Nat = Nat { kind: NatKind::OneToOne, ..STRICT };
pub(super) const FIREWALL: Nat = Nat { kind: NatKind::Firewall, ..STRICT };
pub(super) const TCP_ONLY: Filter = Filter::TcpOnly { sends_udp: false };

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

pub(super) struct Cluster {
    pub(super) world: World,
    keys: Keys,
    starts: u64,
}

fn key_pair(member: usize) -> KeyPair {
    KeyPair::new(&[member as u8; 32])
}

pub(super) fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

impl Cluster {
    /// Prepares the network by `obstacles`, then starts members that join through the first, and lets them settle.
    pub(super) fn new(seed: u64, count: usize, keys: Keys, obstacles: impl FnOnce(&mut World)) -> Self {
        let mut world = World::new(seed);
        world.record_events(|event| matches!(event, Event::Direct(_) | Event::Members(_)));
        world.place_members();
        if keys == Keys::Pairs {
            world.ids = |member| key_pair(member).id();
        }
        obstacles(&mut world);
        let mut cluster = Self { world, keys, starts: 0 };
        for member in 0..count {
            cluster.start(member, (member > 0).then_some(0));
            cluster.run(Duration::from_millis(20));
        }
        cluster.until(60, "all know all", Cluster::all_alive);
        cluster.run(secs(5));
        cluster
    }

    pub(super) fn start(&mut self, member: usize, contacts: impl IntoIterator<Item = usize>) {
        self.starts += 1;
        let mut settings = self.world.settings(member);
        settings.generation = self.starts;
        settings.config.transport.stream = Some(TransportConfig::FRAME);
        settings.keyring = (self.keys != Keys::None).then(|| Keyring::parse(&Keyring::line(&[1; 32])).unwrap());
        settings.signing = (self.keys == Keys::Pairs).then(|| (key_pair(member), Roster::default()));
        self.world.start(member, settings, contacts);
        self.world.with_member(member, |_, node, _| node.set_inbox_room(PORT, usize::MAX));
    }

    /// Runs until a condition holds, and returns the time that this took.
    #[track_caller]
    pub(super) fn until(&mut self, seconds: u64, what: &str, holds: impl FnMut(&mut Self) -> bool) -> Duration {
        let took = self.try_wait(secs(seconds), holds);
        assert!(took.is_some(), "not within {seconds} s: {what} ({:?})", self.keys);
        took.unwrap()
    }

    pub(super) fn each<R>(&mut self, read: impl Fn(&WholeMember, &Node<u64>) -> R) -> Vec<R> {
        let running = self.world.running();
        running.into_iter().filter_map(|member| self.world.with(member, |layer, node, _| read(layer, node))).collect()
    }

    /// Whether all running members see each other alive, in their present generations.
    pub(super) fn all_alive(&mut self) -> bool {
        let all = self.each(|_, node| node.identity());
        let sees_all = |_: &WholeMember, node: &Node<u64>| {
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
        let ids: Vec<NodeId> = self.world.running().into_iter().map(|member| self.world.id(member)).collect();
        self.each(|layer, _| declared_down(layer).filter(|id| ids.contains(id)).count()).into_iter().sum()
    }

    pub(super) fn route(&mut self, from: usize, to: usize) -> Option<Route<u64>> {
        let id = self.world.id(to);
        self.world.with(from, |_, node, _| node.route(id)).unwrap()
    }

    pub(super) fn via(&mut self, from: usize, to: usize) -> Option<usize> {
        self.route(from, to)?.via.map(|id| self.number(id))
    }

    pub(super) fn relays(&mut self, of: usize) -> Vec<usize> {
        self.route(of, of).map_or(Vec::new(), |route| route.relays.iter().map(|id| self.number(*id)).collect())
    }

    pub(super) fn number(&self, id: NodeId) -> usize {
        (0..256).find(|member| self.world.id(*member) == id).unwrap()
    }

    /// Sends a message, and returns the time until it arrives, if it does within the time of a direct message.
    pub(super) fn try_send(&mut self, from: usize, to: usize, len: usize) -> Option<Duration> {
        let id = self.world.id(to);
        let start = self.world.now();
        let data: Vec<u8> = start.as_micros().to_le_bytes().into_iter().cycle().take(len).collect();
        self.world.with(from, |_, node, now| node.send_to(now, id, PORT, &data).ok()).unwrap()?;
        (0..100).find_map(|_| {
            self.run(Duration::from_millis(50));
            self.world.with(to, |layer, _, _| arrival(layer, &data)).unwrap().map(|at| at.since(start))
        })
    }

    #[track_caller]
    pub(super) fn send(&mut self, from: usize, to: usize, len: usize) -> Duration {
        let took = self.try_send(from, to, len);
        let route = self.route(from, to);
        assert!(took.is_some(), "{len} bytes from {from} to {to} ({:?}): {route:?}", self.keys);
        took.unwrap()
    }

    /// Sends a short message, a full datagram and a full frame in both directions.
    #[track_caller]
    pub(super) fn exchange(&mut self, a: usize, b: usize) {
        let datagram = self.world.with(a, |_, node, _| node.directs().max_len()).unwrap();
        for len in [10, datagram, TransportConfig::FRAME - 100] {
            self.send(a, b, len);
            self.send(b, a, len);
        }
    }

    /// Crashes a member, and returns the time until all know.
    #[track_caller]
    pub(super) fn crash(&mut self, member: usize) -> Duration {
        let id = self.world.id(member);
        self.world.crash(member);
        let is_down = |node: &Node<u64>| node.members().get(id).is_some_and(|it| it.status == Status::Down);
        self.until(10, "the crash is known", |cluster| !cluster.each(|_, node| is_down(node)).contains(&false))
    }

    /// Bytes that these members send in two idle minutes.
    pub(super) fn idle_bytes(&mut self, members: Range<usize>) -> u64 {
        let sent = |cluster: &Self| members.clone().map(|member| cluster.world.bytes(member)).sum::<u64>();
        let before = sent(self);
        self.run(secs(120));
        sent(self) - before
    }
}

impl Application for Cluster {
    const WAIT_STEP: Duration = Duration::from_millis(100);

    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        self.world.record_outputs(member);
    }
}

/// The members that this one has declared down, once for each time.
fn declared_down(member: &WholeMember) -> impl Iterator<Item = NodeId> {
    let batches = member.events().iter().filter_map(|(_, event)| match event {
        Event::Members(changes) => Some(changes),
        _ => None,
    });
    batches.flat_map(|changes| changes.iter()).filter(|it| it.change == MemberChange::Down).map(|it| it.id)
}

/// The time at which a direct message with this content has reached a member.
fn arrival(member: &WholeMember, data: &[u8]) -> Option<Instant> {
    let is_message = |event: &Event<u64>| matches!(event, Event::Direct(message) if *message.data == *data);
    member.events().iter().find(|(_, event)| is_message(event)).map(|(at, _)| *at)
}

pub(super) fn behind(members: Range<usize>, nat: Nat) -> impl FnOnce(&mut World) {
    move |world| members.for_each(|member| world.set_nat(&[member], Some(nat)))
}
