//! The simulated cluster of this workspace's tests. It is not part of the stable interface.
//!
//! A [`World`] is a [`Lab`] whose members are whole [`gossip_member::Member`]s. It adds generations, disks, broken
//! links, alarms and recorded events. A test starts members, and implements [`Application`] to act on their outputs.
//!
//! ```
//! use gossip_sim::internal::world::{Application, World};
//! use std::time::Duration;
//!
//! let mut world = World::new(1);
//! world.start(0, world.settings(0), None);
//! world.start(1, world.settings(1), Some(0));
//! world.wait(Duration::from_secs(5), |world| world.with_member(0, |_, node, _| node.members().live()) == 2);
//! ```
//!
//! A test that needs a layer which no member has runs it above plain nodes, by [`World::start_layer`].

mod application;
mod driver;
mod member;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::time::Duration;

pub use application::Application;
use gossip_core::{Config, Identity, Layer, Node};
use member::Machines;
pub use member::{EventFilter, LogWrites, Recorded, WholeMember};

use crate::lab::Lab;

/// Set in the number of each alarm that belongs to a member. Alarms without it come from [`Lab::after`].
const MEMBER_ALARM: u64 = 1 << 63;

/// A simulated cluster. `A` is the type of the test's alarms, and `L` the layer above each node.
///
/// It dereferences to its [`Lab`], which has the clock, the random numbers, and latency, loss and NAT.
pub struct World<A = (), L = WholeMember> {
    lab: Lab<L>,
    /// The generation of each member's last start.
    generations: BTreeMap<usize, u64>,
    /// The pending alarms and their members, by number.
    alarms: BTreeMap<u64, (usize, A)>,
    next_alarm: u64,
    links: BrokenLinks,
    machines: Machines,
}

#[derive(Clone, Default)]
struct BrokenLinks {
    /// Pairs of a sender and a receiver that it does not reach.
    cut: BTreeSet<(usize, usize)>,
    /// The members on the far side of a partition.
    far_side: BTreeSet<usize>,
}

impl<A, L: Layer<u64>> World<A, L> {
    /// Creates a cluster without members. The same seed and calls give the same run.
    pub fn new(seed: u64) -> Self {
        Self {
            lab: Lab::new(seed),
            generations: BTreeMap::new(),
            alarms: BTreeMap::new(),
            next_alarm: MEMBER_ALARM,
            links: BrokenLinks::default(),
            machines: Machines::new(seed),
        }
    }

    /// Starts the next generation of a plain node with one layer. A running generation crashes first.
    pub fn start_layer(
        &mut self,
        member: usize,
        config: Config,
        contact: Option<usize>,
        layer: impl FnOnce(&Node<u64>) -> L,
    ) {
        self.crash(member);
        let generation = self.generation(member) + 1;
        self.generations.insert(member, generation);
        self.lab.start(member, generation, config, contact, layer);
    }

    /// Kills a member, and cancels its alarms. Its disk stays. Returns whether it was running.
    pub fn crash(&mut self, member: usize) -> bool {
        self.alarms.retain(|_, (owner, _)| *owner != member);
        self.lab.crash(member).is_some()
    }

    /// Whether a member has started, and has neither crashed nor stopped since.
    pub fn is_running(&self, member: usize) -> bool {
        self.lab.running().contains(&member)
    }

    /// The running member with the lowest number, other than this one.
    pub fn first_other(&self, member: usize) -> Option<usize> {
        self.lab.running().into_iter().find(|other| *other != member)
    }

    /// Number of members that have ever started.
    pub fn size(&self) -> usize {
        self.generations.len()
    }

    /// The generation of a member's last start, or 0 before the first one.
    pub fn generation(&self, member: usize) -> u64 {
        self.generations.get(&member).copied().unwrap_or(0)
    }

    /// The id and the generation of a member's last start.
    pub fn identity(&self, member: usize) -> Identity {
        Identity::new(self.lab.id(member), self.generation(member))
    }

    /// Has [`Application::handle_alarm`] called after this time, unless the member crashes or stops before.
    pub fn set_alarm(&mut self, member: usize, delay: Duration, alarm: A) {
        self.alarms.insert(self.next_alarm, (member, alarm));
        self.lab.after(delay, self.next_alarm);
        self.next_alarm += 1;
    }

    /// Cuts links, each in one direction: from the first member of a pair to the second one.
    pub fn cut(&mut self, links: impl IntoIterator<Item = (usize, usize)>) {
        self.links.cut.extend(links);
        self.apply_links();
    }

    /// Moves members to the far side of a partition. All members on that side reach each other, and nobody else.
    pub fn split_off(&mut self, members: impl IntoIterator<Item = usize>) {
        self.links.far_side.extend(members);
        self.apply_links();
    }

    /// Whether [`World::split_off`] has made a partition that is not healed.
    pub fn is_split(&self) -> bool {
        !self.links.far_side.is_empty()
    }

    /// Repairs all links. Loss and latency stay.
    pub fn heal(&mut self) {
        self.links = BrokenLinks::default();
        self.apply_links();
    }

    /// Replaces the network's `reaches`, also one that the test has set.
    fn apply_links(&mut self) {
        let BrokenLinks { cut, far_side } = self.links.clone();
        self.lab.network.reaches =
            Box::new(move |from, to| !cut.contains(&(from, to)) && far_side.contains(&from) == far_side.contains(&to));
    }
}

impl<A, L> Deref for World<A, L> {
    type Target = Lab<L>;

    fn deref(&self) -> &Lab<L> {
        &self.lab
    }
}

impl<A, L> DerefMut for World<A, L> {
    fn deref_mut(&mut self) -> &mut Lab<L> {
        &mut self.lab
    }
}
