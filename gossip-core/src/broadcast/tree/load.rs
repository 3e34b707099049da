//! Load balancing in the broadcast tree.
//!
//! A node under sustained load limits its number of children, so that no uplink carries far more traffic than the
//! others. To shed children, it adds a *penalty* to the distance that it advertises (RFC 8966 §3.5.2 allows arbitrary
//! link costs), and requests a new round in which they can switch parents. Light traffic does not affect the tree.

use core::time::Duration;

use gossip_collections::{SmallVec, sort};

use super::UNIT;
use crate::broadcast::Broadcast;
use crate::broadcast::overlay::slots::MAX_LINKS;
use crate::path::congestion::copy_time::CopyTime;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, earliest};

/// Interval over which relayed messages are counted.
const LOAD_INTERVAL: Duration = Duration::from_millis(50);
/// Number of messages that makes an interval busy.
const BUSY_MESSAGES: u16 = 10;
/// Number of consecutive busy intervals that counts as high load. The burst that results when all members publish one
/// message at the same time is shorter than this, so it does not count.
const BUSY_INTERVALS: u8 = 4;
/// High load ends after this long without a busy interval.
const LOAD_COOLDOWN: Duration = Duration::from_secs(5);
/// Target number of copies of each message that a node sends under high load, provided that other nodes can take over
/// its remaining children.
const COPIES: usize = 3;
/// If more bytes than this are queued for neighbours, a node under load sheds one more child.
const BACKLOG: usize = 128 << 10;
/// Unit of the extra distance that an overloaded node advertises to make children choose another parent. The last child
/// within the limit is penalised by a quarter of a step. The first child over the limit is penalised by two steps, and
/// each later child by one step more.
const PENALTY_STEP: u32 = (20_000 / UNIT) as u32;
/// Delay before an overloaded node first asks the root to rebalance the tree, so that other nodes can detect the load
/// too.
const SEEN_BY_ALL: Duration = Duration::from_millis(20);
/// Initial interval between an overloaded node's requests for the root to rebalance the tree.
const MIN_ROUND_WAIT: Duration = Duration::from_millis(300);
/// Maximum interval between requests to rebalance the tree. The interval doubles with each request.
const MAX_ROUND_WAIT: Duration = Duration::from_secs(8);

/// Recent load of a node.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// Start of the current interval.
    interval_start: Instant,
    /// Number of messages in the current interval.
    count: u16,
    /// Number of messages in the current interval that entered the tree at this node instead of arriving over a link.
    originated: u16,
    /// Number of consecutive busy intervals before the current one.
    busy_intervals: u8,
    /// Whether most messages enter the tree at this node. Such messages are sent over all of its tree links.
    is_origin: bool,
    /// When the current period of high load ends, if there is one.
    until: Option<Instant>,
    pub(crate) uplink: CopyTime,
    /// When to next ask the root to rebalance the tree.
    rebalance_at: Option<Instant>,
    /// The interval between the request at `rebalance_at` and the one after it.
    wait: Duration,
}

/// Extra distance to the root that an overloaded node advertises to a neighbour, so that the neighbour prefers another
/// parent.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Penalty {
    /// The penalty in distance units.
    pub(crate) cost: u32,
    /// The neighbour's rank among this node's children in the last round. A higher rank means a higher penalty.
    rank: Option<u8>,
    /// Whether the neighbour remained a child despite the penalty.
    stays: bool,
}

impl Load {
    /// Counts a relayed message, and returns whether it starts a period of high load. `is_behind` indicates a congested
    /// uplink.
    pub(crate) fn count(&mut self, now: Instant, begins_here: bool, is_behind: bool, neighbours: usize) -> bool {
        self.uplink.count(now);
        if now >= self.interval_start + LOAD_INTERVAL {
            let many = self.count >= BUSY_MESSAGES && now < self.interval_start + LOAD_INTERVAL * 2;
            self.busy_intervals = if many { self.busy_intervals.saturating_add(1) } else { 0 };
            self.is_origin = self.originated > self.count / 2;
            (self.interval_start, self.count, self.originated) = (now, 0, 0);
        }
        self.count = self.count.saturating_add(1);
        self.originated = self.originated.saturating_add(u16::from(begins_here));
        let is_loaded = self.busy_intervals >= BUSY_INTERVALS
            || (is_behind && self.count >= BUSY_MESSAGES)
            || self.uplink.is_saturated(neighbours);
        is_loaded && self.prolong(now)
    }

    /// Handles a saturated uplink, which counts as high load if this node has more tree links than it should serve
    /// under load. Returns whether a new period of high load has started.
    pub(crate) fn on_uplink_full(&mut self, now: Instant, branches: usize) -> bool {
        branches > COPIES + 1 && self.prolong(now)
    }

    /// Starts or extends a period of high load, and returns whether it is new.
    fn prolong(&mut self, now: Instant) -> bool {
        let begins = self.until.replace(now + LOAD_COOLDOWN).is_none();
        if begins {
            (self.rebalance_at, self.wait) = (Some(now + SEEN_BY_ALL), MIN_ROUND_WAIT);
        }
        begins
    }

    pub(crate) fn is_high(&self) -> bool {
        self.until.is_some()
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.until, self.rebalance_at])
    }

    /// Returns the target number of children, or `None` if the load is not high.
    fn max_children(&mut self, now: Instant, has_parent: bool) -> Option<usize> {
        if self.until.take_if(|until| *until <= now).is_some() {
            (self.busy_intervals, self.rebalance_at) = (0, None);
        }
        // A message is sent over every tree link except the one on which it arrived.
        let branches = COPIES + usize::from(!self.is_origin);
        self.until.map(|_| branches - usize::from(has_parent))
    }

    /// Whether to request a rebalancing round now. Requests do not back off while the send queues are too long.
    fn is_rebalance_due(&mut self, now: Instant, is_behind: bool) -> bool {
        if is_behind {
            self.wait = MIN_ROUND_WAIT;
            self.rebalance_at = self.rebalance_at.map(|at| at.min(now + MIN_ROUND_WAIT));
        }
        let due = self.rebalance_at.is_some_and(|at| at <= now);
        if due {
            self.rebalance_at = Some(now + self.wait);
            self.wait = gossip_collections::doubled(self.wait, MAX_ROUND_WAIT);
        }
        due
    }
}

/// Returns the penalty for the child with this rank, given a target of `max_children` children.
fn penalty_for(rank: usize, max_children: usize) -> u32 {
    match (rank + 1).checked_sub(max_children) {
        None => 0,
        Some(0) => PENALTY_STEP / 4,
        Some(above) => PENALTY_STEP * (above as u32 + 1),
    }
}

impl<P: Peer> Broadcast<P> {
    /// Whether the send queues to the neighbours are too long.
    fn is_behind(&self) -> bool {
        self.links.iter().map(|(_, link)| link.outbox.queued_bytes()).sum::<usize>() > BACKLOG
    }

    /// Returns the target number of children under load, reduced by one while the send queues are too long.
    fn max_children(&mut self, now: Instant) -> Option<usize> {
        let max_children = self.tree.load.max_children(now, self.tree.has_parent())?;
        Some(if self.is_behind() { max_children.saturating_sub(1).max(1) } else { max_children })
    }

    /// Asks the root for a new round if this node is overloaded, so that children can choose other parents.
    pub(in crate::broadcast) fn rebalance_children(&mut self, cx: &mut Cx<'_, P>) {
        let Some(max_children) = self.max_children(cx.now) else { return };
        let children = self.links.iter().filter(|(_, link)| link.child).count();
        let is_behind = self.is_behind();
        if self.tree.load.is_rebalance_due(cx.now, is_behind) && children > max_children {
            self.request_round(cx);
        }
    }

    /// Updates the penalties advertised to neighbours under load.
    ///
    /// Penalties change only with a new round. Otherwise every child that joined or left would change the other
    /// children's distances and cause more churn. Within a round, a child could not switch to its preferred parent
    /// anyway.
    ///
    /// A child that stays despite its penalty has no other parent to choose. From then on it is ranked first, so that
    /// the penalties fall on the other children.
    pub(in crate::broadcast) fn update_penalties(&mut self, now: Instant, is_new_round: bool) {
        let Some(max_children) = self.max_children(now) else {
            self.links.iter_mut().for_each(|(_, link)| link.penalty = Penalty::default());
            return;
        };
        if !is_new_round {
            return;
        }
        for (_, link) in self.links.iter_mut().filter(|(_, link)| link.child) {
            link.penalty.stays |= link.penalty.rank.is_some_and(|rank| usize::from(rank) >= max_children);
        }
        let mut children: SmallVec<_, MAX_LINKS> = SmallVec::new();
        for (slot, link) in self.links.iter().filter(|(_, link)| link.child) {
            let Penalty { rank, stays, .. } = link.penalty;
            children.push((!stays, rank.unwrap_or(u8::MAX), link.path.shortest, slot));
        }
        sort(&mut children);
        for (slot, link) in self.links.iter_mut() {
            match children.iter().position(|(.., child)| *child == slot) {
                Some(rank) => {
                    link.penalty =
                        Penalty { cost: penalty_for(rank, max_children), rank: Some(rank as u8), ..link.penalty };
                }
                None => {
                    link.penalty = Penalty { cost: penalty_for(children.len(), max_children), ..Penalty::default() }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::broadcast::harness::Harness;

    const STEP: Duration = Duration::from_millis(5);

    #[test]
    fn short_burst_is_not_high_load() {
        let mut load = Load::default();
        for offset in 0..7 {
            let start = Instant::from_micros(1_000_000 * (offset + 1) + 7_000 * offset);
            assert!((0..300).all(|at| !load.count(start + Duration::from_micros(at * 500), false, false, 0)));
        }
    }

    #[test]
    fn sustained_traffic_is_high_load_until_the_cooldown() {
        let mut load = Load::default();
        let start = Instant::from_micros(1_000_000);
        let begins =
            (0..1000).filter(|at| load.count(start + Duration::from_millis(*at), false, false, 0)).collect::<Vec<_>>();
        assert_eq!(begins, [200]);
        let last = start + Duration::from_millis(999);
        assert_eq!(load.max_children(start + LOAD_COOLDOWN, true), Some(3));
        assert_eq!(load.max_children(last + LOAD_COOLDOWN, true), None);
        assert_eq!(load.poll_timeout(), None);
    }

    #[test]
    fn publisher_counts_its_parent_against_the_child_limit() {
        let mut load = Load::default();
        let start = Instant::from_micros(1_000_000);
        (0..1000).for_each(|at| _ = load.count(start + Duration::from_millis(at), true, false, 0));
        assert_eq!((load.max_children(start, true), load.max_children(start, false)), (Some(2), Some(3)));
    }

    /// Creates a hub with fast links to all other nodes, which also form a ring of slower links.
    fn wheel() -> Harness {
        let mut harness = Harness::new(11);
        let hub = harness.lowest();
        let rim: Vec<_> = (0..11).filter(|at| *at != hub).collect();
        for (position, at) in rim.iter().enumerate() {
            harness.link(hub, *at, Duration::from_millis(4));
            harness.link(*at, rim[(position + 1) % rim.len()], Duration::from_millis(30));
        }
        harness
    }

    fn most_children(harness: &mut Harness) -> usize {
        let children = |at| harness.parts(at).0.links.iter().filter(|(_, link)| link.child).count();
        (0..11).map(children).max().unwrap_or(0)
    }

    /// Runs the harness with each node relaying one message per millisecond.
    fn run_loaded(harness: &mut Harness, time: Duration) {
        let end = harness.now + time;
        while harness.now < end {
            for at in 0..harness.nodes.len() {
                let (broadcast, cx) = harness.parts(at);
                (0..5).for_each(|_| broadcast.tree.dirty |= broadcast.tree.load.count(cx.now, false, false, 0));
            }
            harness.run(STEP, || true);
        }
    }

    #[test]
    fn under_load_children_leave_a_crowded_parent_and_come_back_after_it() {
        let mut harness = wheel();
        harness.run(Duration::from_secs(12), || true);
        assert_eq!(most_children(&mut harness), 10);
        run_loaded(&mut harness, Duration::from_secs(3));
        assert!(most_children(&mut harness) <= 1 + COPIES, "{}", most_children(&mut harness));
        let has_parent = |harness: &mut Harness, at| harness.parts(at).0.tree.has_parent();
        assert_eq!((0..11).filter(|at| has_parent(&mut harness, *at)).count(), 10, "all but the root have a parent");
        harness.run(LOAD_COOLDOWN + Duration::from_secs(1), || true);
        assert_eq!(most_children(&mut harness), 10);
    }

    #[test]
    fn children_without_another_parent_stay() {
        let mut harness = Harness::new(11);
        let hub = harness.lowest();
        (0..11).filter(|at| *at != hub).for_each(|at| harness.link(hub, at, Duration::from_millis(4)));
        harness.run(Duration::from_secs(3), || true);
        run_loaded(&mut harness, Duration::from_secs(5));
        assert_eq!(most_children(&mut harness), 10);
    }
}
