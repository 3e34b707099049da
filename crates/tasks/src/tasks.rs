//! The tasks of one member: its roles, and the state that they share.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::hash::Hasher as _;
use core::num::NonZeroU32;
use core::time::Duration;

use gossip_core::{Identity, Instant, Node, NodeId, Peer};
use siphasher::sip::SipHasher13;

use crate::cluster::Cluster;
use crate::config::TasksConfig;
use crate::counters::Counters;
use crate::joining::Joining;
use crate::links::greeting::Greetings;
use crate::links::lanes::Lanes;
use crate::links::long::Transfers;
use crate::links::outbox::Outbox;
use crate::lookup::Lookups;
use crate::news::News;
use crate::owner::Owner;
use crate::replica::Replica;
use crate::store::Store;
use crate::task::{Record, TaskId};
use crate::trust::Trust;
use crate::worker::Worker;

/// Port of the messages.
pub(crate) const PORT: u8 = gossip_core::reserved::port::TASKS;
/// Key of a worker's advert, in its own scope.
pub(crate) const ADVERT: &[u8] = gossip_core::reserved::key::WORK;

/// The tasks that a member submits, keeps and runs: see the [crate documentation](crate).
#[derive(Debug)]
pub struct Tasks {
    pub(crate) config: TasksConfig,
    pub(crate) me: Identity,
    pub(crate) now: Instant,
    /// The value of [`Node::slept`] at that time.
    pub(crate) slept: Duration,
    pub(crate) cluster: Cluster,
    pub(crate) store: Store,

    // The roles. Only its own module sees the fields of each.
    pub(crate) owner: Owner,
    pub(crate) replica: Replica,
    pub(crate) worker: Worker,

    pub(crate) trust: Trust,
    pub(crate) outbox: Outbox,
    pub(crate) greetings: Greetings,
    pub(crate) lookups: Lookups,
    pub(crate) joining: Joining,
    pub(crate) news: VecDeque<News>,
    pub(crate) counters: Counters,
    pub(crate) lanes: Lanes,
    pub(crate) transfers: Transfers,
    /// Whether messages wait for the next timeout: see [`Self::flush_once_a_turn`].
    defers: bool,
    /// The time of the first change since the last flush.
    pub(crate) flush_at: Option<Instant>,
    /// The next deadline, as of the last change.
    pub(crate) deadline: Option<Instant>,
    draws: u64,
}

impl Tasks {
    /// Creates the tasks of a node. The node may have been running for some time.
    pub fn new<P: Peer>(node: &Node<P>, config: TasksConfig) -> Self {
        let me = node.identity();
        let mut tasks = Self {
            me,
            now: Instant::ZERO,
            slept: node.slept(),
            cluster: Cluster::new(me.id),
            store: Store::new(config.max_bytes),
            owner: Owner::default(),
            replica: Replica::default(),
            worker: Worker::default(),
            trust: Trust::new(me.id),
            outbox: Outbox::default(),
            greetings: Greetings::default(),
            lookups: Lookups::default(),
            joining: Joining::Done,
            news: VecDeque::new(),
            counters: Counters::default(),
            lanes: Lanes::new(node),
            transfers: Transfers::default(),
            defers: false,
            flush_at: None,
            deadline: None,
            draws: 0,
            config,
        };
        tasks.read_members(node);
        tasks
    }

    /// From now on commands and events only make the layer's timeout due, and that matches tasks with workers and sends the
    /// messages. So all changes of one turn of the driver share their messages.
    pub fn flush_once_a_turn(&mut self) {
        self.defers = true;
    }

    /// Divides the times for which tasks are remembered, so that a short simulation meets them. Call it before the
    /// first task.
    pub fn shorten_horizons(&mut self, factor: NonZeroU32) {
        self.store.haste = factor.get();
    }

    /// Maximum length of an input or a result, in bytes.
    pub fn max_payload(&self) -> usize {
        self.config.max_payload.min(self.longest_body())
    }

    /// Changes [`TasksConfig::weights`].
    pub fn set_weights(&mut self, weights: [u16; 4]) {
        self.config.weights = weights;
    }

    /// The next news for the application.
    pub fn poll_news(&mut self) -> Option<News> {
        self.news.pop_front()
    }

    /// Everything that this member knows of a task.
    pub fn get(&self, id: TaskId) -> Option<&Record> {
        self.store.get(id)
    }

    /// The tasks that this member keeps.
    pub fn iter(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.store.iter()
    }

    /// The members that keep the tasks from an origin. The first of them is the owner.
    pub fn keepers(&mut self, origin: NodeId) -> Arc<[Identity]> {
        self.cluster.replica_set(origin)
    }

    /// Memory that the tasks take here, in bytes.
    pub fn bytes(&self) -> usize {
        self.store.bytes() + self.bytes_in_transit()
    }

    /// Counters since the start.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Does something, and then everything that follows from it.
    pub(crate) fn act<P: Peer, R>(&mut self, node: &mut Node<P>, now: Instant, f: impl FnOnce(&mut Self) -> R) -> R {
        self.advance(node, now);
        let result = f(self);
        self.flush_soon(node);
        result
    }

    pub(crate) fn flush_soon<P: Peer>(&mut self, node: &mut Node<P>) {
        if self.defers { _ = self.flush_at.get_or_insert(self.now) } else { self.flush(node) }
    }

    /// Returns a number below `bound`, which is not zero.
    pub(crate) fn draw(&mut self, bound: usize) -> usize {
        self.draws += 1;
        let mut hasher = SipHasher13::new_with_keys(self.me.generation, self.draws);
        hasher.write(self.me.id.as_bytes());
        ((u128::from(hasher.finish()) * bound as u128) >> 64) as usize
    }
}
