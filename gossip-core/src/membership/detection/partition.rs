//! Detection of a split network. A node cannot tell members that crashed together from members that it is cut off from,
//! so it reports how many members it still reaches, and out of how many.

use core::time::Duration;

use crate::event::Event;
use crate::membership::Membership;
use crate::membership::updates::apply::ROSTER_MEMORY;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Minimum number of missing members, unless this node lost all others. Fewer count as single crashes, in a cluster of
/// any size. It is also the minimum size of a cluster that can split.
const MIN_MISSING: usize = 3;
/// The missing members must be at least this part of the known members: a quarter, such as one availability zone of
/// four. A rack is less, and so is the loss while a cluster replaces its members step by step.
const SHARE: usize = 4;
/// A split is reported again when an eighth of the known members came or went.
const CHANGE: usize = 8;
/// Maximum delay of a report while members keep coming and going, as a multiple of `suspicion.patience`.
const MAX_REPORT_DELAY: u32 = 4;

/// Number of reachable members, and number of known members: the live members and those that were declared down since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Split {
    reachable: usize,
    roster: usize,
}

impl Split {
    fn gone(self) -> usize {
        self.roster - self.reachable
    }

    /// Whether this node lost all others. In a cluster of two that counts as a crash.
    fn is_alone(self) -> bool {
        self.reachable == 1 && self.roster >= MIN_MISSING
    }

    fn begins(self) -> bool {
        self.is_alone() || self.gone() >= MIN_MISSING && self.gone() * SHARE >= self.roster
    }

    /// Whether the split goes on. The threshold is half of that in `begins`, so that one member does not toggle it.
    fn lasts(self) -> bool {
        self.is_alone() || self.gone() * 2 >= MIN_MISSING && self.gone() * SHARE * 2 >= self.roster
    }

    fn differs(self, told: Self) -> bool {
        let by = self.reachable.abs_diff(told.reachable).max(self.roster.abs_diff(told.roster));
        by > 0 && by * CHANGE >= told.roster
    }
}

/// Present state of the detection, and the last report.
#[derive(Debug, Default)]
pub(in crate::membership) struct Partition {
    /// When the next look is due, while there seems to be a split.
    at: Option<Instant>,
    /// When the split seemed to begin.
    since: Instant,
    told: Option<Split>,
    /// The last observation, since when it has been the same, and since when observations have kept changing.
    seen: Option<(Split, Instant, Instant)>,
}

impl Partition {
    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.at
    }

    /// Takes the present observation. Returns the event to report, once the observation has been the same for `calm`.
    fn look<P>(&mut self, now: Instant, split: Split, calm: Duration) -> Option<Event<P>> {
        let (since, restless) = match self.seen {
            Some((seen, since, restless)) if seen == split => (since, restless),
            Some((_, since, restless)) if now.since(since) < calm => (now, restless),
            _ => (now, now),
        };
        self.seen = Some((split, since, restless));
        let settled = now.since(since) >= calm || now.since(restless) >= calm * MAX_REPORT_DELAY;
        let Split { reachable, roster } = split;
        match self.told {
            None if !split.lasts() => *self = Self::default(),
            None if settled && split.begins() => {
                self.told = Some(split);
                return Some(Event::Partition { reachable, roster });
            }
            Some(_) if settled && !split.lasts() => {
                *self = Self::default();
                return Some(Event::Healed { reachable, roster });
            }
            Some(told) if settled && split.differs(told) => {
                self.told = Some(split);
                return Some(Event::Partition { reachable, roster });
            }
            _ => (),
        }
        None
    }
}

impl<P: Peer> Membership<P> {
    /// Begins to watch for a split if enough members went down, or if this node hears nobody.
    pub(in crate::membership) fn suspect_partition(&mut self, cx: &Cx<'_, P>) {
        let live = cx.table.live().len();
        let left = Split { reachable: if self.is_deaf(cx) { 1 } else { live }, roster: live + self.falls.len() };
        if self.partition.at.is_none() && left.begins() {
            self.partition.since = cx.now;
            self.partition.at = Some(cx.now + cx.config.membership.probe_interval);
        }
    }

    /// Checks once per period whether this node is on one side of a split, and reports changes.
    pub(in crate::membership) fn watch_partition(&mut self, cx: &mut Cx<'_, P>) {
        if self.partition.at.is_none_or(|at| at > cx.now) {
            return;
        }
        self.partition.at = Some(cx.now + cx.config.membership.probe_interval);
        let live = cx.table.live().len();
        // Suspects count as unreachable: a node that would have to declare too many members down leaves them suspected.
        let reachable = if self.is_deaf(cx) { 1 } else { live - self.checks.suspects().min(live - 1) };
        let begun = self.partition.since.as_micros().saturating_sub(ROSTER_MEMORY.as_micros() as u64);
        let roster = live + cx.table.fallen_since(Instant::from_micros(begun));
        let calm = cx.config.membership.suspicion.patience;
        if let Some(news) = self.partition.look(cx.now, Split { reachable, roster }, calm) {
            cx.events.push(news);
        }
    }

    /// Whether this node has heard nobody for so long that it may be cut off itself.
    pub(in crate::membership) fn is_deaf(&self, cx: &Cx<'_, P>) -> bool {
        cx.now.since(self.heard) > cx.config.membership.suspicion.patience * 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: Duration = Duration::from_secs(2);

    /// Returns the events for these splits, one observation per second, with the second of each event.
    fn told(splits: &[(usize, usize)]) -> alloc::vec::Vec<(u64, Event<()>)> {
        let mut partition = Partition::default();
        let look = |(at, (reachable, roster)): (u64, &(usize, usize))| {
            let split = Split { reachable: *reachable, roster: *roster };
            Some((at, partition.look(Instant::from_micros(at * 1_000_000), split, CALM)?))
        };
        (100..).zip(splits).filter_map(look).collect()
    }

    fn partition(reachable: usize, roster: usize) -> Event<()> {
        Event::Partition { reachable, roster }
    }

    #[test]
    fn a_split_is_told_once_it_has_come_to_rest_and_again_when_it_has_healed() {
        let mut splits = alloc::vec![(40, 64), (36, 64)];
        splits.extend([(32, 64); 30]);
        splits.extend([(60, 64), (64, 64), (64, 64), (64, 64), (64, 64)]);
        let healed = Event::Healed { reachable: 64, roster: 64 };
        assert_eq!(told(&splits), [(104, partition(32, 64)), (135, healed)]);
    }

    #[test]
    fn a_split_that_changes_much_is_told_again_and_one_that_changes_a_little_is_not() {
        let mut splits = [(32, 64); 20];
        splits[4..12].fill((30, 64));
        splits[12..].fill((20, 64));
        assert_eq!(told(&splits), [(102, partition(32, 64)), (114, partition(20, 64))]);
    }

    #[test]
    fn members_that_come_and_go_do_not_put_off_the_report_for_ever() {
        let splits: alloc::vec::Vec<_> = (0..40).map(|at| (30 + at % 2, 64)).collect();
        assert_eq!(told(&splits).len(), 1);
    }

    #[test]
    fn a_crash_or_two_are_no_split_but_to_lose_all_others_is() {
        let split = |(reachable, roster)| Split { reachable, roster }.begins();
        assert_eq!([(1, 2), (2, 3), (2, 4), (3, 5), (7, 8), (6, 8)].map(split), [false; 6]);
        assert_eq!([(1, 3), (1, 4), (2, 5), (5, 8), (9, 12), (48, 64), (1, 64)].map(split), [true; 7]);
        assert_eq!([(10, 12), (49, 64), (58, 64), (900, 1000)].map(split), [false; 4]);
    }
}
