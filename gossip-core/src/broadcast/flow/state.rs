//! A node's flow control state, as both a publisher and a receiver.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::{BTreeMap, VecDeque};

use super::follower::{Follower, Laggard, Missed};
use super::window::Window;
use crate::broadcast::message::MessageId;
use crate::config::Config;
use crate::identity::NodeId;
use crate::time::{Instant, earliest};
use crate::unread::Arrears;

/// How full the window may get, in percent, before urgent and internal messages are rejected. The value exceeds 100 so
/// that these messages can still be published when ordinary messages have filled the window.
const RESERVE_PERCENT: u64 = 125;
/// Percentage of the window that the publisher may use while the subscribers on some member have several windows' worth
/// of unread messages.
const OVERLOADED_PERCENT: u64 = 6;
/// Retry delay for a publisher whose window is full.
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// Minimum interval between checks of all members' progress.
pub(super) const REVIEW_INTERVAL: Duration = Duration::from_millis(2);

#[derive(Debug, Default)]
pub(crate) struct Flow {
    /// This node's generation when it published the messages in the window.
    pub(super) generation: u64,
    pub(super) window: Window,
    pub(super) followers: BTreeMap<NodeId, Follower>,
    /// Whether the subscribers on some member have several windows' worth of unread messages. Members that this node
    /// has stopped waiting for do not count.
    pub(super) is_overloaded: bool,
    pub(in crate::broadcast) review_at: Option<Instant>,
    pub(super) repairs: Vec<Repair>,
    pub(in crate::broadcast) readers: Readers,
    /// Whether a flow control section has been seen in the packet being processed. Only the first one is handled.
    pub(super) is_in_packet: bool,
}

impl Flow {
    /// Returns how long the publisher should wait before retrying, or `None` if the window has space.
    pub(in crate::broadcast) fn retry_after(&self, config: &Config, may_use_reserve: bool) -> Option<Duration> {
        let usual = if self.is_overloaded { OVERLOADED_PERCENT } else { 100 };
        let percent = if may_use_reserve { RESERVE_PERCENT } else { usual };
        self.window.after(0).fills(config, percent).then_some(RETRY_AFTER)
    }

    /// Whether a message published by this node is still in the window.
    pub(in crate::broadcast) fn holds(&self, id: MessageId) -> bool {
        id.sequence > self.window.released
    }

    pub(in crate::broadcast) fn laggards(&self, now: Instant) -> impl Iterator<Item = Laggard> {
        self.followers.iter().filter_map(move |(id, follower)| follower.as_laggard(now, *id))
    }

    pub(super) fn review_soon(&mut self, now: Instant) {
        self.review_at = earliest([self.review_at, Some(now + REVIEW_INTERVAL)]);
    }
}

/// A retransmission of the messages that a report requested.
#[derive(Debug)]
pub(super) struct Repair {
    pub(super) member: NodeId,
    /// The sequence number up to which the member had received all messages.
    pub(super) received: u64,
    pub(super) unsent: VecDeque<u64>,
    pub(super) packets: usize,
    pub(super) until: Instant,
}

/// The backlog and losses of this node's *readers*, the local consumers of received messages.
#[derive(Debug, Default)]
pub(crate) struct Readers {
    /// Number of unread messages in the node's event queue.
    pub(super) unread_in_node: usize,
    /// Number of unread messages in the driver's queues.
    pub(super) unread_in_driver: usize,
    /// Total number of messages that local subscribers have missed.
    pub(super) dropped: u64,
    pub(crate) missed: Missed,
}

impl Readers {
    pub(super) fn record_node_backlog(&mut self, now: Instant, arrears: Arrears) {
        self.unread_in_node = arrears.unread;
        self.count_dropped(now, arrears.dropped);
    }

    pub(crate) fn record_driver_backlog(&mut self, now: Instant, arrears: Arrears) {
        self.unread_in_driver = arrears.unread;
        self.count_dropped(now, arrears.dropped);
    }

    pub(super) fn count_dropped(&mut self, now: Instant, count: u64) {
        self.dropped = self.dropped.saturating_add(count);
        self.missed.add(now, count);
    }
}
