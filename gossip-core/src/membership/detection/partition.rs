//! Detects network partitions. A node cannot distinguish a partition from many simultaneous crashes, so it reports how
//! many of the known members it can still reach.

use core::time::Duration;

use super::timing;
use crate::event::Event;
use crate::membership::Membership;
use crate::membership::updates::apply::RECENT_FAILURE_WINDOW;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;

/// Minimum number of members that must be missing before a partition is reported, unless this node has lost all its
/// peers. If fewer are missing, they are assumed to have crashed individually, whatever the cluster size. A cluster
/// with fewer members than this never reports a partition.
const MIN_MISSING: usize = 3;
/// A partition is reported when at least one in this many known members is missing. A quarter corresponds to one of
/// four availability zones, and a rack failure or a rolling replacement affects fewer members than that.
const MIN_MISSING_DIVISOR: usize = 4;
/// A partition is reported again when the number of reachable or known members has changed by at least 1/N of the known
/// members, where N is this value.
const MIN_CHANGE_DIVISOR: usize = 8;
/// Maximum delay before a partition is reported if the member counts keep changing, as a multiple of
/// `suspicion.patience`.
const MAX_REPORT_DELAY_FACTOR: u32 = 4;

/// The member counts from which a partition is detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Split {
    /// The number of members that this node can reach, including itself.
    reachable: usize,
    /// The cluster size, including the members that were recently declared down.
    roster: usize,
}

impl Split {
    fn missing(self) -> usize {
        self.roster - self.reachable
    }

    /// Whether this node has lost all its peers. Always false in a two-member cluster, where losing the only peer is
    /// treated as a crash.
    fn is_alone(self) -> bool {
        self.reachable == 1 && self.roster >= MIN_MISSING
    }

    fn starts_partition(self) -> bool {
        self.is_alone() || self.missing() >= MIN_MISSING && self.missing() * MIN_MISSING_DIVISOR >= self.roster
    }

    /// Whether a reported partition persists. The threshold is half of the one for reporting a new partition, so that a
    /// single member cannot toggle the state.
    fn continues_partition(self) -> bool {
        self.is_alone() || self.missing() * 2 >= MIN_MISSING && self.missing() * MIN_MISSING_DIVISOR * 2 >= self.roster
    }

    fn differs(self, reported: Self) -> bool {
        let by = self.reachable.abs_diff(reported.reachable).max(self.roster.abs_diff(reported.roster));
        by > 0 && by * MIN_CHANGE_DIVISOR >= reported.roster
    }
}

/// The latest member counts, and how long they have been stable.
#[derive(Clone, Copy, Debug)]
struct Observation {
    split: Split,
    /// When the counts last changed.
    stable_since: Instant,
    /// When the current burst of changes began.
    changing_since: Instant,
}

/// The partition detector's state and its last report.
#[derive(Debug, Default)]
pub(in crate::membership) struct Partition {
    /// When to evaluate the counts next, or `None` if no partition is suspected.
    next_check_at: Option<Instant>,
    /// When the partition was first suspected.
    since: Instant,
    reported: Option<Split>,
    last_observation: Option<Observation>,
}

impl Partition {
    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next_check_at
    }

    /// Records the current counts. Returns an event once they have been stable for `settle_time`, or have kept changing
    /// for too long.
    fn observe<P>(&mut self, now: Instant, split: Split, settle_time: Duration) -> Option<Event<P>> {
        let observation = match self.last_observation {
            Some(last) if last.split == split => last,
            Some(last) if now.since(last.stable_since) < settle_time => {
                Observation { split, stable_since: now, ..last }
            }
            _ => Observation { split, stable_since: now, changing_since: now },
        };
        self.last_observation = Some(observation);
        let settled = now.since(observation.stable_since) >= settle_time
            || now.since(observation.changing_since) >= settle_time * MAX_REPORT_DELAY_FACTOR;

        let Split { reachable, roster } = split;
        match self.reported {
            None if !split.continues_partition() => *self = Self::default(),
            None if settled && split.starts_partition() => {
                self.reported = Some(split);
                return Some(Event::Partition { reachable, roster });
            }
            Some(_) if settled && !split.continues_partition() => {
                *self = Self::default();
                return Some(Event::Healed { reachable, roster });
            }
            Some(reported) if settled && split.differs(reported) => {
                self.reported = Some(split);
                return Some(Event::Partition { reachable, roster });
            }
            _ => (),
        }
        None
    }
}

impl<P: Peer> Membership<P> {
    /// Starts monitoring for a partition if enough members have failed, or if this node receives no packets.
    pub(in crate::membership) fn suspect_partition(&mut self, cx: &Cx<'_, P>) {
        while self.recent_failures.front().is_some_and(|(at, _)| cx.now.since(*at) > RECENT_FAILURE_WINDOW) {
            self.recent_failures.pop_front();
        }
        let live = cx.table.live().len();
        let split =
            Split { reachable: if self.is_isolated(cx) { 1 } else { live }, roster: live + self.recent_failures.len() };
        if self.partition.next_check_at.is_none() && split.starts_partition() {
            self.partition.since = cx.now;
            self.partition.next_check_at = Some(cx.now + cx.config.membership.probe_interval);
        }
    }

    /// Evaluates a suspected partition once per probe interval, and reports changes.
    pub(in crate::membership) fn watch_partition(&mut self, cx: &mut Cx<'_, P>) {
        if self.partition.next_check_at.is_none_or(|at| at > cx.now) {
            return;
        }
        self.partition.next_check_at = Some(cx.now + cx.config.membership.probe_interval);
        let live = cx.table.live().len();
        let reachable = if self.is_isolated(cx) { 1 } else { cx.table.alive() };
        let begun = self.partition.since.as_micros().saturating_sub(RECENT_FAILURE_WINDOW.as_micros() as u64);
        let roster = live + cx.table.count_down_since(Instant::from_micros(begun));
        let settle_time = cx.config.membership.suspicion.patience;
        if let Some(event) = self.partition.observe(cx.now, Split { reachable, roster }, settle_time) {
            cx.events.push(event);
        }
    }

    /// Whether this node has heard from a member since the given time, and is not retrying a probe of a live member.
    #[cfg(feature = "kv")]
    pub(crate) fn seems_connected(&self, cx: &Cx<'_, P>, since: Instant) -> bool {
        let mut retried = self.checks.iter().filter(|check| check.pings_sent > 1);
        self.last_heard_at >= since && !retried.any(|check| cx.table.row(check.index).status.is_live())
    }

    /// Whether this node has received nothing from any member for so long that it may be isolated.
    pub(in crate::membership) fn is_isolated(&self, cx: &Cx<'_, P>) -> bool {
        cx.now.since(self.last_heard_at) > timing::expected_receive_interval(cx) * 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALM: Duration = Duration::from_secs(2);

    /// Feeds in one observation per second, and returns the resulting events with their times.
    fn reported(splits: &[(usize, usize)]) -> alloc::vec::Vec<(u64, Event<()>)> {
        let mut partition = Partition::default();
        let observe = |(at, (reachable, roster)): (u64, &(usize, usize))| {
            let split = Split { reachable: *reachable, roster: *roster };
            Some((at, partition.observe(Instant::from_micros(at * 1_000_000), split, CALM)?))
        };
        (100..).zip(splits).filter_map(observe).collect()
    }

    fn partition(reachable: usize, roster: usize) -> Event<()> {
        Event::Partition { reachable, roster }
    }

    #[test]
    fn partition_is_reported_when_stable_and_when_healed() {
        let mut splits = alloc::vec![(40, 64), (36, 64)];
        splits.extend([(32, 64); 30]);
        splits.extend([(60, 64), (64, 64), (64, 64), (64, 64), (64, 64)]);
        let healed = Event::Healed { reachable: 64, roster: 64 };
        assert_eq!(reported(&splits), [(104, partition(32, 64)), (135, healed)]);
    }

    #[test]
    fn only_large_changes_are_reported_again() {
        let mut splits = [(32, 64); 20];
        splits[4..12].fill((30, 64));
        splits[12..].fill((20, 64));
        assert_eq!(reported(&splits), [(102, partition(32, 64)), (114, partition(20, 64))]);
    }

    #[test]
    fn churn_does_not_delay_the_report_indefinitely() {
        let splits: alloc::vec::Vec<_> = (0..40).map(|at| (30 + at % 2, 64)).collect();
        assert_eq!(reported(&splits).len(), 1);
    }

    #[test]
    fn partition_requires_a_quarter_of_the_members_or_all_peers() {
        let split = |(reachable, roster)| Split { reachable, roster }.starts_partition();
        assert_eq!([(1, 2), (2, 3), (2, 4), (3, 5), (7, 8), (6, 8)].map(split), [false; 6]);
        assert_eq!([(1, 3), (1, 4), (2, 5), (5, 8), (9, 12), (48, 64), (1, 64)].map(split), [true; 7]);
        assert_eq!([(10, 12), (49, 64), (58, 64), (900, 1000)].map(split), [false; 4]);
    }
}
