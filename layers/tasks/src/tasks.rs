//! [`Tasks`], the state machine of one member for the distributed task queue.
//!
//! A member plays up to three roles: [owner](crate::owner), [replica](crate::replica) and [worker](crate::worker).
//! [`crate::task`] defines the terms that they share.
//!
//! Commands and events first only change the state. A *flush* then assigns tasks to workers and sends the messages.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use core::hash::Hasher as _;
use core::num::NonZeroU32;
use core::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Identity, Instant, Node, NodeId, Peer};
use siphasher::sip::SipHasher13;

use crate::cluster::Cluster;
use crate::config::TasksConfig;
use crate::counters::Counters;
use crate::joining::Joining;
use crate::links::handshake::Handshakes;
use crate::links::lanes::Lanes;
use crate::links::outbox::Outbox;
use crate::links::transfer::Transfers;
use crate::lookup::Lookups;
use crate::news::News;
use crate::owner::Owner;
use crate::replica::Replica;
use crate::store::Store;
use crate::task::{Record, TaskId};
use crate::trust::Trust;
use crate::worker::Worker;

/// The direct-message port on which members exchange the messages of the task protocol.
pub(crate) const PORT: u8 = gossip_core::reserved::port::TASKS;
/// The key in the key-value store under which each worker advertises its skills and its number of slots.
pub(crate) const ADVERT_KEY: &[u8] = gossip_core::reserved::key::WORK;

/// The tasks that a member submits, stores and runs: see the [crate documentation](crate).
#[derive(Debug)]
pub struct Tasks {
    pub(crate) config: TasksConfig,
    /// The id and the generation of the local member.
    pub(crate) me: Identity,
    /// The time that the driver passed with the latest call.
    pub(crate) now: Instant,
    /// The total time for which the machine has been suspended, as `NodeExt::slept` reported it in the latest call.
    pub(crate) slept: Duration,
    /// The live members, their advertised skills, and the keepers for each origin.
    pub(crate) cluster: Cluster,
    /// The records of all tasks that this member owns or has a copy of.
    pub(crate) store: Store,

    // The state of the three roles. The fields of each are private to its module.
    pub(crate) owner: Owner,
    pub(crate) replica: Replica,
    pub(crate) worker: Worker,

    /// The reputation score of each worker.
    pub(crate) trust: Trust,
    /// Outgoing messages that are queued or not yet acknowledged.
    pub(crate) outbox: Outbox,
    /// The handshakes that tell whether a peer speaks the task protocol, and which version.
    pub(crate) handshakes: Handshakes,
    /// Pending queries for tasks that other members store.
    pub(crate) lookups: Lookups,
    /// Whether this member is still joining its cluster. Submissions and queries then wait for a few seconds.
    pub(crate) joining: Joining,
    /// Events that the application has not polled yet.
    pub(crate) news: VecDeque<News>,
    pub(crate) counters: Counters,
    /// The maximum message length for each peer: that of a datagram, or that of a stream frame.
    pub(crate) lanes: Lanes,
    /// Messages that are too long for one packet, and are being sent or received in fragments.
    pub(crate) transfers: Transfers,
    /// Whether the flush is deferred to the next timeout, instead of following each command and event.
    is_flush_deferred: bool,
    /// When the deferred flush is due: the time of the first change since the last flush.
    pub(crate) flush_at: Option<Instant>,
    /// The earliest timer, as computed by the last flush.
    pub(crate) deadline: Option<Instant>,
    /// When the age of this member's advert is checked next.
    pub(crate) advert_check_at: Option<Instant>,
    /// The earliest time at which the state of former members is dropped again.
    pub(crate) sweep_at: Instant,
    /// How many random numbers have been drawn. [`Self::random_below`] hashes this counter.
    random_draw_count: u64,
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
            handshakes: Handshakes::default(),
            lookups: Lookups::default(),
            joining: Joining::Done,
            news: VecDeque::new(),
            counters: Counters::default(),
            lanes: Lanes::new(node),
            transfers: Transfers::default(),
            is_flush_deferred: false,
            flush_at: None,
            deadline: None,
            advert_check_at: None,
            sweep_at: Instant::ZERO,
            random_draw_count: 0,
            config,
        };
        tasks.read_members(node);
        tasks
    }

    /// Batches outgoing messages from now on.
    ///
    /// A command or event then sends nothing, and only makes the layer's timeout due. The timeout assigns tasks to
    /// workers and sends the messages. All changes in one iteration of the driver's loop thus share their packets.
    pub fn flush_once_a_turn(&mut self) {
        self.is_flush_deferred = true;
    }

    /// Divides the retention times of ended tasks by `factor`, so that a short simulation reaches them. Call it before
    /// the first task.
    pub fn shorten_horizons(&mut self, factor: NonZeroU32) {
        self.store.retention_divisor = factor.get();
    }

    /// Maximum length of an input or a result, in bytes.
    pub fn max_payload(&self) -> usize {
        self.config.max_payload.min(self.max_body_len())
    }

    /// Replaces the weights by which this member compares workers: see [`TasksConfig::weights`].
    pub fn set_weights(&mut self, weights: [u16; 4]) {
        self.config.weights = weights;
    }

    /// Returns the next event for the application.
    pub fn poll_news(&mut self) -> Option<News> {
        self.news.pop_front()
    }

    /// Returns this member's record of a task, if it is in memory.
    pub fn get(&self, id: TaskId) -> Option<&Record> {
        self.store.get(id).or_else(|| self.store.archive.unwritten(id))
    }

    /// Returns all tasks that this member owns or has a copy of.
    pub fn iter(&self) -> impl Iterator<Item = (TaskId, &Record)> {
        self.store.iter()
    }

    /// Returns the members that store the tasks submitted at `origin`. The first of them is the owner.
    pub fn keepers(&mut self, origin: NodeId) -> Arc<[Identity]> {
        self.cluster.replica_set(origin)
    }

    /// Returns the memory that tasks use at this member, in bytes.
    pub fn bytes(&self) -> usize {
        self.store.bytes() + self.store.receipts.bytes + self.bytes_in_transit()
    }

    /// Returns the statistics since this state machine was created.
    pub fn counters(&self) -> &Counters {
        &self.counters
    }

    /// Advances the clock, runs `command`, and then flushes or schedules a flush.
    pub(crate) fn run_command<P: Peer, R>(
        &mut self,
        node: &mut Node<P>,
        now: Instant,
        command: impl FnOnce(&mut Self) -> R,
    ) -> R {
        self.advance(node, now);
        let result = command(self);
        self.flush_soon(node);
        result
    }

    /// Flushes now, or at the next timeout if flushes are deferred.
    pub(crate) fn flush_soon<P: Peer>(&mut self, node: &mut Node<P>) {
        if self.is_flush_deferred {
            self.flush_at.get_or_insert(self.now);
        } else {
            self.flush(node);
        }
    }

    /// Returns a pseudo-random number in `0..bound`. The sequence depends only on this member's identity. `bound` must
    /// not be zero.
    pub(crate) fn random_below(&mut self, bound: usize) -> usize {
        ((u128::from(self.random()) * bound as u128) >> 64) as usize
    }

    pub(crate) fn random(&mut self) -> u64 {
        self.random_draw_count += 1;
        let mut hasher = SipHasher13::new_with_keys(self.me.generation, self.random_draw_count);
        hasher.write(self.me.id.as_bytes());
        hasher.finish()
    }
}
