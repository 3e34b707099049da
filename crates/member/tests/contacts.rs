//! Contacts are resolved, asked and reported.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Config, Event, Identity, Instant, Keyring, Lane, Node, NodeId};
use gossip_member::{ContactFault, Contacts};

/// Nodes that hear each other at once. The contacts belong to node 1.
struct World {
    now: Instant,
    nodes: BTreeMap<u64, Node<u64>>,
    contacts: Contacts<u64>,
    names: BTreeMap<&'static str, Vec<u64>>,
    lookups: usize,
    /// Number of packets from node 1 to addresses without a node.
    unheard: usize,
}

impl World {
    fn new(names: &[(&'static str, &[u64])], running: &[u64]) -> Self {
        let now = Instant::from_micros(7_000_000_000);
        let contacts = Contacts::new(names.iter().map(|(name, _)| name.to_string()).collect(), now);
        let names = names.iter().filter(|(_, all)| !all.is_empty()).map(|(name, all)| (*name, all.to_vec())).collect();
        let mut world = Self { now, nodes: BTreeMap::new(), contacts, names, lookups: 0, unheard: 0 };
        running.iter().for_each(|at| world.start(*at));
        world
    }

    fn start(&mut self, at: u64) {
        let me = Identity::new(NodeId::from_name(&format!("{at} {:?}", self.now)), 1);
        self.nodes.insert(at, Node::new(me, at, Config::lan(), [at as u8; 32], self.now).unwrap());
    }

    /// Starts a cluster of two.
    fn start_pair(&mut self, first: u64, second: u64) {
        self.start(first);
        self.start(second);
        self.nodes.get_mut(&second).unwrap().join(self.now, first).unwrap();
    }

    fn run(&mut self, seconds: u64) {
        for _ in 0..seconds * 50 {
            self.now = self.now + Duration::from_millis(20);
            self.drive_contacts();
            while self.carry() {}
        }
    }

    fn drive_contacts(&mut self) {
        let (node, now) = (self.nodes.get_mut(&1).unwrap(), self.now);
        while let Some(event) = node.poll_event() {
            self.contacts.handle_event(node, now, &event);
        }
        if self.contacts.poll_timeout().is_some_and(|at| at <= now) {
            self.contacts.handle_timeout(node, now);
        }
        while let Some(name) = self.contacts.poll_lookup() {
            self.lookups += 1;
            let found = self.names.get(name.as_str()).cloned().ok_or_else(|| "no such name".to_string());
            self.contacts.handle_resolved(node, now, &name, found);
        }
    }

    fn carry(&mut self) -> bool {
        let (mut packets, mut buf) = (Vec::new(), [0; 1500]);
        for (from, node) in &mut self.nodes {
            if node.poll_timeout().is_some_and(|at| at <= self.now) {
                node.handle_timeout(self.now);
            }
            while let Some(sent) = node.poll_transmit(self.now, Lane::Datagram, &mut buf) {
                packets.push((*from, sent.to, buf[..sent.len].to_vec()));
            }
        }
        for (from, to, packet) in &mut packets {
            match self.nodes.get_mut(to) {
                Some(node) => _ = node.handle_packet(self.now, Lane::Datagram, from, packet),
                None => self.unheard += usize::from(*from == 1),
            }
        }
        !packets.is_empty()
    }

    fn live(&self) -> usize {
        self.nodes[&1].members().live()
    }

    fn troubles(&self) -> Vec<(String, ContactFault, bool)> {
        let troubles = self.contacts.troubles(&self.nodes[&1], self.now);
        troubles.into_iter().map(|trouble| (trouble.name, trouble.reason, trouble.alone)).collect()
    }
}

#[test]
fn a_name_that_appears_late_is_joined_and_then_needs_no_timer() {
    let mut world = World::new(&[("seed", &[]), ("me", &[1])], &[1, 2]);
    world.run(20);
    assert_eq!(world.troubles(), [("seed".into(), ContactFault::Unresolved("no such name".into()), true)]);
    assert!(world.lookups <= 14, "{} look-ups", world.lookups);
    world.names.insert("seed", vec![1, 2]);
    world.run(31);
    assert_eq!((world.live(), world.troubles(), world.contacts.poll_timeout()), (2, vec![], None));
}

#[test]
fn a_dead_seed_differs_from_finding_nobody_and_is_joined_when_it_appears() {
    let mut world = World::new(&[("a", &[2]), ("b", &[3])], &[1]);
    world.run(5);
    assert_eq!(world.troubles(), []);
    world.run(6);
    assert_eq!(world.troubles(), ["a", "b"].map(|name| (name.into(), ContactFault::Silent, true)));
    world.start(2);
    world.run(30);
    assert_eq!(world.troubles(), [("b".into(), ContactFault::Silent, false)]);
    world.start_pair(3, 4);
    world.run(10);
    assert_eq!((world.live(), world.troubles()), (4, vec![]));
}

#[test]
fn a_dead_seed_is_asked_less_and_less_and_a_removed_one_never() {
    let mut world = World::new(&[("a", &[2]), ("b", &[3])], &[1, 2]);
    world.run(300);
    world.unheard = 0;
    world.run(100);
    assert!((2..=6).contains(&world.unheard), "{}", world.unheard);
    world.contacts.set(world.now, vec!["a".into()]);
    world.unheard = 0;
    world.run(60);
    assert_eq!((world.unheard, world.troubles()), (0, vec![]));
}

#[test]
fn a_contact_that_left_is_asked_rarely_and_a_stranger_at_its_address_is_not_merged() {
    let mut world = World::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    world.run(5);
    world.nodes.get_mut(&3).unwrap().leave(world.now);
    world.run(10);
    world.nodes.remove(&3);
    world.run(300);
    world.unheard = 0;
    world.run(100);
    assert!((2..=6).contains(&world.unheard), "{}", world.unheard);
    world.start_pair(3, 4);
    world.run(60);
    assert_eq!((world.live(), world.troubles()), (2, vec![]));
}

#[test]
fn a_name_whose_members_were_all_replaced_is_followed_if_they_have_the_keyring() {
    let encrypt = |world: &mut World, members: &[u64]| {
        for at in members {
            world.nodes.get_mut(at).unwrap().set_keyring(world.now, Keyring::parse(&Keyring::line(&[1; 32])).unwrap());
        }
    };
    let mut world = World::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    encrypt(&mut world, &[1, 2, 3]);
    world.run(5);
    world.nodes.remove(&3);
    world.start_pair(8, 9);
    encrypt(&mut world, &[8, 9]);
    world.names.insert("b", vec![8]);
    world.run(40);
    assert_eq!(world.live(), 4);
}

#[test]
fn a_name_that_moves_to_another_cluster_does_not_merge_it() {
    let mut world = World::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    world.run(5);
    world.nodes.remove(&3);
    world.start_pair(8, 9);
    world.names.insert("b", vec![8]);
    world.run(40);
    assert_eq!(world.live(), 2);
    let mut events = std::iter::from_fn(|| world.nodes.get_mut(&8).unwrap().poll_event());
    assert!(events.any(|event| matches!(event, Event::Stranger { .. })), "it was asked");
}

#[test]
fn silence_of_a_contact_with_another_keyring_names_the_keyring() {
    let mut world = World::new(&[("a", &[2])], &[1, 2]);
    for (at, node) in &mut world.nodes {
        node.set_keyring(world.now, Keyring::parse(&Keyring::line(&[*at as u8; 32])).unwrap());
    }
    world.run(11);
    assert_eq!(world.troubles(), [("a".into(), ContactFault::SilentSealed, true)]);
    world.nodes.get_mut(&2).unwrap().join(world.now, 1).unwrap();
    world.run(1);
    assert_eq!(world.troubles(), [("a".into(), ContactFault::ForeignKey, true)]);
}

#[test]
fn a_contact_that_is_the_outer_address_of_the_member_is_not_missed() {
    let mut world = World::new(&[("me", &[100]), ("other", &[101])], &[1]);
    world.run(11);
    world.contacts.handle_event(&world.nodes[&1], world.now, &Event::SeenAt { observed: 100, advertised: 1 });
    assert_eq!(world.troubles(), [("other".into(), ContactFault::Silent, true)]);
}
