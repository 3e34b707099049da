//! Load in the metric of the tree. A node that relays much for a while wants few children, so that no uplink carries
//! many times what others do. It advertises longer distances to all others (a link's cost may be anything, RFC 8966
//! §3.5.2), and asks for a new round, in which children are free to leave. Load does not change the tree while little
//! is sent.

use core::time::Duration;

use gossip_collections::{SmallVec, sort};

use super::UNIT;
use crate::broadcast::Broadcast;
use crate::broadcast::overlay::slots::MAX_LINKS;
use crate::path::congestion::copy_time::Uplink;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, earliest};

/// Length of a span in which relayed messages are counted.
const LOAD_INTERVAL: Duration = Duration::from_millis(50);
/// Number of messages that make a span busy.
const BUSY_MESSAGES: u16 = 10;
/// Number of busy spans in a row that make a load. If all members broadcast at once, that is over sooner.
const BUSY_INTERVALS: u8 = 4;
/// Time without a busy span after which the load is over.
const LOAD_COOLDOWN: Duration = Duration::from_secs(5);
/// Number of copies of each message that a node under load sends, if others can carry the rest.
const COPIES: usize = 3;
/// Number of bytes queued for neighbours from which a node under load sends one copy less.
const BACKLOG: usize = 128 << 10;
/// Step of the extra distance from one unwanted child to the next. The last wanted child gets a quarter of it.
const BURDEN: u32 = (20_000 / UNIT) as u32;
/// Time until other nodes see the load as well.
const SEEN_BY_ALL: Duration = Duration::from_millis(20);
/// First and longest time between requests for a round in which children may leave.
const MIN_ROUND_WAIT: Duration = Duration::from_millis(300);
const MAX_ROUND_WAIT: Duration = Duration::from_secs(8);

/// Recent load of a node.
#[derive(Debug, Default)]
pub(crate) struct Load {
    /// Start of the current span, its number of messages, and the number of those that came over no link.
    span: Instant,
    count: u16,
    begun: u16,
    /// Number of busy spans in a row before the current one.
    spans: u8,
    /// Whether most messages came over no link, so that they go out along all branches.
    is_origin: bool,
    /// End of the load, if there is one.
    until: Option<Instant>,
    pub(crate) uplink: Uplink,
    /// When to ask for the next round, and how long to wait after that.
    shift_at: Option<Instant>,
    wait: Duration,
}

/// Extra distance that is advertised to a neighbour.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Burden {
    /// In units of the distance.
    pub(crate) way: u32,
    /// Rank among the children in the last round.
    rank: Option<u8>,
    /// Whether the neighbour stayed a child although it was not wanted.
    stays: bool,
}

impl Load {
    /// Counts a relayed message, and returns whether a load begins with it. `is_behind`: the uplink cannot keep up.
    pub(crate) fn count(&mut self, now: Instant, begins_here: bool, is_behind: bool, neighbours: usize) -> bool {
        self.uplink.count(now);
        if now >= self.span + LOAD_INTERVAL {
            let many = self.count >= BUSY_MESSAGES && now < self.span + LOAD_INTERVAL * 2;
            self.spans = if many { self.spans.saturating_add(1) } else { 0 };
            self.is_origin = self.begun > self.count / 2;
            (self.span, self.count, self.begun) = (now, 0, 0);
        }
        self.count = self.count.saturating_add(1);
        self.begun = self.begun.saturating_add(u16::from(begins_here));
        let is_much = self.spans >= BUSY_INTERVALS
            || (is_behind && self.count >= BUSY_MESSAGES)
            || self.uplink.is_tight(neighbours);
        is_much && self.prolong(now)
    }

    /// Notes that the uplink is full. Returns whether a load begins, which it does if there are branches to give away.
    pub(crate) fn on_uplink_full(&mut self, now: Instant, branches: usize) -> bool {
        branches > COPIES + 1 && self.prolong(now)
    }

    /// Makes the load last for a while from now. Returns whether it begins.
    fn prolong(&mut self, now: Instant) -> bool {
        let begins = self.until.replace(now + LOAD_COOLDOWN).is_none();
        if begins {
            (self.shift_at, self.wait) = (Some(now + SEEN_BY_ALL), MIN_ROUND_WAIT);
        }
        begins
    }

    pub(crate) fn is_high(&self) -> bool {
        self.until.is_some()
    }

    #[cfg_attr(feature = "fast", inline)]
    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        earliest([self.until, self.shift_at])
    }

    /// Returns how many children are wanted, or `None` without a load.
    fn room(&mut self, now: Instant, has_parent: bool) -> Option<usize> {
        if self.until.take_if(|until| *until <= now).is_some() {
            (self.spans, self.shift_at) = (0, None);
        }
        // A message goes out along all branches except the one that it came by.
        let branches = COPIES + usize::from(!self.is_origin);
        self.until.map(|_| branches - usize::from(has_parent))
    }

    /// Whether to ask for a round now. The node asks often while too much is queued.
    fn is_shift_due(&mut self, now: Instant, is_behind: bool) -> bool {
        if is_behind {
            self.wait = MIN_ROUND_WAIT;
            self.shift_at = self.shift_at.map(|at| at.min(now + MIN_ROUND_WAIT));
        }
        let due = self.shift_at.is_some_and(|at| at <= now);
        if due {
            self.shift_at = Some(now + self.wait);
            self.wait = gossip_collections::doubled(self.wait, MAX_ROUND_WAIT);
        }
        due
    }
}

/// Returns the extra distance for the child of a rank, if `room` children are wanted.
fn way_of(rank: usize, room: usize) -> u32 {
    match (rank + 1).checked_sub(room) {
        None => 0,
        Some(0) => BURDEN / 4,
        Some(above) => BURDEN * (above as u32 + 1),
    }
}

impl<P: Peer> Broadcast<P> {
    /// Whether too much is queued for neighbours.
    fn is_behind(&self) -> bool {
        self.links.iter().map(|(_, link)| link.outbox.weight()).sum::<usize>() > BACKLOG
    }

    /// Returns how many children are wanted under load: one less while too much is queued.
    fn room(&mut self, now: Instant) -> Option<usize> {
        let room = self.tree.load.room(now, self.tree.has_parent())?;
        Some(if self.is_behind() { room.saturating_sub(1).max(1) } else { room })
    }

    /// Asks the root for a new round if this node is overloaded, so that children can choose other parents.
    pub(in crate::broadcast) fn shift_children(&mut self, cx: &mut Cx<'_, P>) {
        let Some(room) = self.room(cx.now) else { return };
        let children = self.links.iter().filter(|(_, link)| link.child).count();
        let is_behind = self.is_behind();
        if self.tree.load.is_shift_due(cx.now, is_behind) && children > room {
            self.hurry(cx);
        }
    }

    /// Sets the extra distance that is advertised to neighbours under load. It changes only with a new round. Otherwise
    /// each child that comes or goes would change the distance for all others and move more of them, and within a round
    /// a child could not leave for the parent that it prefers. A child that stays in spite of the extra distance has no
    /// other parent, so from then on this node prefers it to others.
    pub(in crate::broadcast) fn burden_children(&mut self, now: Instant, is_new_round: bool) {
        let Some(room) = self.room(now) else {
            self.links.iter_mut().for_each(|(_, link)| link.burden = Burden::default());
            return;
        };
        if !is_new_round {
            return;
        }
        for (_, link) in self.links.iter_mut().filter(|(_, link)| link.child) {
            link.burden.stays |= link.burden.rank.is_some_and(|rank| usize::from(rank) >= room);
        }
        let mut children: SmallVec<[_; MAX_LINKS]> = SmallVec::new();
        for (slot, link) in self.links.iter().filter(|(_, link)| link.child) {
            let Burden { rank, stays, .. } = link.burden;
            children.push((!stays, rank.unwrap_or(u8::MAX), link.path.shortest, slot));
        }
        sort(&mut children);
        for (slot, link) in self.links.iter_mut() {
            match children.iter().position(|(.., child)| *child == slot) {
                Some(rank) => {
                    link.burden = Burden { way: way_of(rank, room), rank: Some(rank as u8), ..link.burden };
                }
                None => link.burden = Burden { way: way_of(children.len(), room), ..Burden::default() },
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;
    use crate::broadcast::lab::Lab;

    const STEP: Duration = Duration::from_millis(5);

    #[test]
    fn all_that_broadcast_at_once_are_no_load() {
        let mut load = Load::default();
        for offset in 0..7 {
            let start = Instant::from_micros(1_000_000 * (offset + 1) + 7_000 * offset);
            assert!((0..300).all(|at| !load.count(start + Duration::from_micros(at * 500), false, false, 0)));
        }
    }

    #[test]
    fn what_lasts_is_a_load_until_it_is_over() {
        let mut load = Load::default();
        let start = Instant::from_micros(1_000_000);
        let begins =
            (0..1000).filter(|at| load.count(start + Duration::from_millis(*at), false, false, 0)).collect::<Vec<_>>();
        assert_eq!(begins, [200]);
        let last = start + Duration::from_millis(999);
        assert_eq!(load.room(start + LOAD_COOLDOWN, true), Some(3));
        assert_eq!(load.room(last + LOAD_COOLDOWN, true), None);
        assert_eq!(load.poll_timeout(), None);
    }

    #[test]
    fn the_sender_wants_a_child_less_since_its_messages_go_to_the_parent_as_well() {
        let mut load = Load::default();
        let start = Instant::from_micros(1_000_000);
        (0..1000).for_each(|at| _ = load.count(start + Duration::from_millis(at), true, false, 0));
        assert_eq!((load.room(start, true), load.room(start, false)), (Some(2), Some(3)));
    }

    /// Creates a hub that is near to all other nodes, which also form a circle of longer links.
    fn wheel() -> Lab {
        let mut lab = Lab::new(11);
        let hub = lab.lowest();
        let rim: Vec<_> = (0..11).filter(|at| *at != hub).collect();
        for (place, at) in rim.iter().enumerate() {
            lab.link(hub, *at, Duration::from_millis(4));
            lab.link(*at, rim[(place + 1) % rim.len()], Duration::from_millis(30));
        }
        lab
    }

    fn most_children(lab: &mut Lab) -> usize {
        let children = |at| lab.parts(at).0.links.iter().filter(|(_, link)| link.child).count();
        (0..11).map(children).max().unwrap_or(0)
    }

    /// Lets each node relay a message per millisecond.
    fn run_loaded(lab: &mut Lab, time: Duration) {
        let end = lab.now + time;
        while lab.now < end {
            for at in 0..lab.nodes.len() {
                let (broadcast, cx) = lab.parts(at);
                (0..5).for_each(|_| broadcast.tree.dirty |= broadcast.tree.load.count(cx.now, false, false, 0));
            }
            lab.run(STEP, || true);
        }
    }

    #[test]
    fn under_load_children_leave_a_crowded_parent_and_come_back_after_it() {
        let mut lab = wheel();
        lab.run(Duration::from_secs(12), || true);
        assert_eq!(most_children(&mut lab), 10);
        run_loaded(&mut lab, Duration::from_secs(3));
        assert!(most_children(&mut lab) <= 1 + COPIES, "{}", most_children(&mut lab));
        let has_way = |lab: &mut Lab, at| lab.parts(at).0.tree.has_parent();
        assert_eq!((0..11).filter(|at| has_way(&mut lab, *at)).count(), 10, "all but the root have a parent");
        lab.run(LOAD_COOLDOWN + Duration::from_secs(1), || true);
        assert_eq!(most_children(&mut lab), 10);
    }

    #[test]
    fn children_without_another_parent_stay() {
        let mut lab = Lab::new(11);
        let hub = lab.lowest();
        (0..11).filter(|at| *at != hub).for_each(|at| lab.link(hub, at, Duration::from_millis(4)));
        lab.run(Duration::from_secs(3), || true);
        run_loaded(&mut lab, Duration::from_secs(5));
        assert_eq!(most_children(&mut lab), 10);
    }
}
