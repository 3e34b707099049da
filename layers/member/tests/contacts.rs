//! Resolving and retrying contacts (seed nodes), and reporting their failures.
//!
//! The members are plain nodes with [`Contacts`], because a full member does not expose its contacts' errors or timer.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use gossip_core::{Config, Event, Instant, Keyring, Layer, Node, NodeId};
use gossip_member::{ContactFault, Contacts};
use gossip_sim::internal::world::{Application, World};

const S: Duration = Duration::from_secs(1);

struct ContactLayer {
    contacts: Contacts<u64>,
    /// Whether a member of another cluster has called.
    has_met_foreign_member: bool,
}

impl Layer<u64> for ContactLayer {
    fn port(&self) -> u8 {
        0
    }

    fn handle_event(&mut self, node: &mut Node<u64>, now: Instant, event: &Event<u64>) -> bool {
        self.contacts.handle_event(node, now, event);
        self.has_met_foreign_member |= matches!(event, Event::Stranger { .. });
        true
    }

    fn handle_timeout(&mut self, node: &mut Node<u64>, now: Instant) {
        self.contacts.handle_timeout(node, now);
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.contacts.poll_timeout()
    }

    fn has_news(&self) -> bool {
        self.contacts.has_lookups()
    }
}

/// Nodes that hear each other at once. Only node 1 has contacts.
struct Cluster {
    world: World<(), ContactLayer>,
    /// The addresses that the name server knows.
    names: BTreeMap<&'static str, Vec<u64>>,
    lookups: usize,
}

impl Cluster {
    fn new(names: &[(&'static str, &[u64])], running: &[usize]) -> Self {
        let known = names.iter().filter(|(_, all)| !all.is_empty()).map(|(name, all)| (*name, all.to_vec())).collect();
        let mut cluster = Self { world: World::new(1), names: known, lookups: 0 };
        cluster.world.network.latency = (Duration::ZERO, Duration::ZERO);
        // A member's clock may have any origin.
        cluster.run(7000 * S);
        running.iter().for_each(|at| cluster.start(*at, None));
        let names = names.iter().map(|(name, _)| name.to_string()).collect();
        cluster.with(1, |contacts, _, now| contacts.set(now, names));
        cluster
    }

    fn start(&mut self, at: usize, contact: Option<usize>) {
        let contacts = Contacts::new(Vec::new(), self.world.now());
        self.world
            .start_layer(at, Config::lan(), contact, |_| ContactLayer { contacts, has_met_foreign_member: false });
    }

    /// Starts another cluster of two. Its ids are new, even at an address that a member had before.
    fn start_pair(&mut self, first: usize, second: usize) {
        self.world.ids = |at| NodeId::from_name(&format!("foreign {at}"));
        self.start(first, None);
        self.start(second, Some(first));
    }

    fn with<R>(&mut self, at: usize, f: impl FnOnce(&mut Contacts<u64>, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with(at, |layer, node, now| f(&mut layer.contacts, node, now)).expect("the node runs")
    }

    fn set_key(&mut self, at: usize, key: u8) {
        self.with(at, |_, node, now| node.set_keyring(now, Keyring::parse(&Keyring::line(&[key; 32])).unwrap()));
    }

    /// Runs for some time, and returns the number of packets from node 1 to addresses without a node.
    fn unheard_within(&mut self, time: Duration) -> usize {
        let unheard = Rc::new(Cell::new(0));
        let counter = Rc::clone(&unheard);
        let running = self.world.running();
        self.world.network.reaches = Box::new(move |from, to| {
            counter.set(counter.get() + usize::from(from == 1 && !running.contains(&to)));
            true
        });
        self.run(time);
        unheard.get()
    }

    fn live(&mut self) -> usize {
        self.with(1, |_, node, _| node.members().live())
    }

    fn troubles(&mut self) -> Vec<(String, ContactFault, bool)> {
        let troubles = self.with(1, |contacts, node, now| contacts.troubles(node, now));
        troubles.into_iter().map(|trouble| (trouble.name, trouble.reason, trouble.alone)).collect()
    }
}

impl Application<(), ContactLayer> for Cluster {
    fn world(&mut self) -> &mut World<(), ContactLayer> {
        &mut self.world
    }

    fn handle_news(&mut self, at: usize) {
        while let Some(name) = self.with(at, |contacts, _, _| contacts.poll_lookup()) {
            self.lookups += 1;
            let found = self.names.get(name.as_str()).cloned().ok_or_else(|| "no such name".to_string());
            self.with(at, |contacts, node, now| contacts.handle_resolved(node, now, &name, found));
        }
    }
}

#[test]
fn a_name_that_appears_late_is_joined_and_then_still_resolved() {
    let mut cluster = Cluster::new(&[("seed", &[]), ("me", &[1])], &[1, 2]);
    cluster.run(20 * S);
    assert_eq!(cluster.troubles(), [("seed".into(), ContactFault::Unresolved("no such name".into()), true)]);
    assert!(cluster.lookups <= 14, "{} look-ups", cluster.lookups);
    cluster.names.insert("seed", vec![1, 2]);
    cluster.run(31 * S);
    assert_eq!((cluster.live(), cluster.troubles()), (2, vec![]));

    let before = cluster.lookups;
    cluster.run(120 * S);
    assert!((1..=8).contains(&(cluster.lookups - before)), "{} lookups", cluster.lookups - before);
}

#[test]
fn a_literal_address_needs_no_timer_once_it_is_a_member() {
    let mut cluster = Cluster::new(&[("192.0.2.2:7946", &[2])], &[1, 2]);
    cluster.run(5 * S);
    let timeout = cluster.with(1, |contacts, _, _| contacts.poll_timeout());
    assert_eq!((cluster.live(), timeout), (2, None));
}

#[test]
fn a_dead_seed_differs_from_finding_nobody_and_is_joined_when_it_appears() {
    let mut cluster = Cluster::new(&[("a", &[2]), ("b", &[3])], &[1]);
    cluster.run(5 * S);
    assert_eq!(cluster.troubles(), []);
    cluster.run(6 * S);
    assert_eq!(cluster.troubles(), ["a", "b"].map(|name| (name.into(), ContactFault::Silent, true)));
    cluster.start(2, None);
    cluster.run(30 * S);
    assert_eq!(cluster.troubles(), [("b".into(), ContactFault::Silent, false)]);
    cluster.start_pair(3, 4);
    cluster.run(10 * S);
    assert_eq!((cluster.live(), cluster.troubles()), (4, vec![]));
}

#[test]
fn a_dead_seed_is_asked_less_and_less_and_a_removed_one_never() {
    let mut cluster = Cluster::new(&[("a", &[2]), ("b", &[3])], &[1, 2]);
    cluster.run(300 * S);
    let unheard = cluster.unheard_within(100 * S);
    assert!((2..=6).contains(&unheard), "{}", unheard);
    cluster.with(1, |contacts, _, now| contacts.set(now, vec!["a".into()]));
    let unheard = cluster.unheard_within(60 * S);
    assert_eq!((unheard, cluster.troubles()), (0, vec![]));
}

#[test]
fn a_contact_that_left_is_asked_rarely_and_a_stranger_at_its_address_is_not_merged() {
    let mut cluster = Cluster::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    cluster.run(5 * S);
    cluster.with(3, |_, node, now| node.leave(now));
    cluster.run(10 * S);
    cluster.world.crash(3);
    cluster.run(300 * S);
    let unheard = cluster.unheard_within(100 * S);
    assert!((2..=6).contains(&unheard), "{}", unheard);
    cluster.start_pair(3, 4);
    cluster.run(60 * S);
    assert_eq!((cluster.live(), cluster.troubles()), (2, vec![]));
}

#[test]
fn a_name_whose_members_were_all_replaced_is_followed_if_they_have_the_keyring() {
    let mut cluster = Cluster::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    [1, 2, 3].into_iter().for_each(|at| cluster.set_key(at, 1));
    cluster.run(5 * S);
    cluster.world.crash(3);
    cluster.start_pair(8, 9);
    [8, 9].into_iter().for_each(|at| cluster.set_key(at, 1));
    cluster.names.insert("b", vec![8]);
    cluster.run(40 * S);
    assert_eq!(cluster.live(), 4);
}

#[test]
fn a_name_that_moves_to_another_cluster_does_not_merge_it() {
    let mut cluster = Cluster::new(&[("a", &[2]), ("b", &[3])], &[1, 2, 3]);
    cluster.run(5 * S);
    cluster.world.crash(3);
    cluster.start_pair(8, 9);
    cluster.names.insert("b", vec![8]);
    cluster.run(40 * S);
    assert_eq!(cluster.live(), 2);
    assert!(cluster.world.with(8, |layer, _, _| layer.has_met_foreign_member).unwrap(), "it was asked");
}

#[test]
fn silence_of_a_contact_with_another_keyring_names_the_keyring() {
    let mut cluster = Cluster::new(&[("a", &[2])], &[1, 2]);
    cluster.set_key(1, 1);
    cluster.set_key(2, 2);
    cluster.run(11 * S);
    assert_eq!(cluster.troubles(), [("a".into(), ContactFault::SilentSealed, true)]);
    cluster.with(2, |_, node, now| node.join(now, 1)).unwrap();
    cluster.run(S);
    assert_eq!(cluster.troubles(), [("a".into(), ContactFault::ForeignKey, true)]);
}

#[test]
fn a_contact_that_is_the_outer_address_of_the_member_is_not_missed() {
    let mut cluster = Cluster::new(&[("me", &[100]), ("other", &[101])], &[1]);
    cluster.run(11 * S);
    let seen = Event::SeenAt { observed: 100, advertised: 1 };
    cluster.with(1, |contacts, node, now| contacts.handle_event(node, now, &seen));
    assert_eq!(cluster.troubles(), [("other".into(), ContactFault::Silent, true)]);
}
