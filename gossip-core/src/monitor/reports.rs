//! Stores and gossips reports of replication lag, within a bandwidth budget.

use core::time::Duration;

use gossip_collections::{BTreeMap, SmallVec};

use super::Lag;
use crate::identity::NodeId;
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::{Instant, Throttle, millis};
use crate::wire::progress::Lagging;

/// Number of times that each member forwards a report.
const TRANSMISSIONS: u8 = 4;
/// A member that is still lagging repeats its report after this many probe intervals.
const REPEAT: u32 = 10;
/// A report expires if it is not renewed within this many repeat intervals.
const LIFETIME_REPEATS: u32 = 3;
/// Approximate length of a report in bytes.
const LENGTH: usize = 14;
/// Maximum number of reports in a packet.
const MAX_REPORTS: usize = 8;

/// The latest report for each member that has lagged recently.
#[derive(Debug, Default)]
pub(super) struct Reports {
    of: BTreeMap<NodeId, Report>,
    /// Number of reports that still need to be forwarded.
    pending: usize,
}

#[derive(Debug)]
struct Report {
    at: u64,
    lag: Lag,
    heard: Instant,
    /// Remaining number of transmissions.
    transmissions_left: u8,
}

impl Reports {
    /// Stores a report if it is the newest for its member, and returns whether it was.
    pub(super) fn merge(&mut self, now: Instant, member: NodeId, report: &Lagging) -> bool {
        let is_new = self.of.get(&member).is_none_or(|known| known.at < report.at);
        if is_new {
            let lag = Lag { writes: report.writes, bytes: 0, time: Duration::from_millis(report.millis) };
            self.set(member, Report { at: report.at, lag, heard: now, transmissions_left: TRANSMISSIONS });
        }
        is_new
    }

    fn set(&mut self, member: NodeId, report: Report) {
        let former = self.of.insert(member, report);
        self.pending += usize::from(former.is_none_or(|former| former.transmissions_left == 0));
    }

    /// Reports the start, continuation or end of this node's own lag, and removes expired reports.
    pub(super) fn report<P: Peer>(&mut self, cx: &Cx<'_, P>, lag: Option<Lag>) {
        let repeat = cx.config.membership.probe_interval * REPEAT;
        self.of.retain(|_, report| report.heard + repeat * LIFETIME_REPEATS > cx.now);
        self.pending = self.of.values().filter(|report| report.transmissions_left > 0).count();
        let is_old = self.of.get(&cx.me.id).is_some_and(|last| last.heard + repeat <= cx.now);
        self.update(cx, cx.me.id, lag, is_old);
    }

    /// Reports that a member has started or stopped lagging. Ongoing lag is reported again only if `is_old` is set,
    /// which means that the previous report is due to be repeated.
    pub(super) fn update<P: Peer>(&mut self, cx: &Cx<'_, P>, member: NodeId, lag: Option<Lag>, is_old: bool) {
        let last = self.of.get(&member);
        let was_lagging = last.is_some_and(|last| last.lag.writes > 0);
        if was_lagging != lag.is_some() || was_lagging && is_old {
            let at = last.map_or(0, |last| last.at.saturating_add(1)).max(cx.unix_ms() / 1000);
            let lag = lag.unwrap_or_default();
            self.set(member, Report { at, lag, heard: cx.now, transmissions_left: TRANSMISSIONS });
        }
    }

    pub(super) fn has_pending(&self) -> bool {
        self.pending > 0
    }

    /// Returns the next reports to forward, each with the member that it describes. Their total size is at most about
    /// `budget` bytes.
    pub(super) fn pending<P: Peer>(&self, cx: &Cx<'_, P>, budget: usize) -> SmallVec<(NodeId, Lagging), 2> {
        let count = if self.pending == 0 { 0 } else { (budget / LENGTH).min(MAX_REPORTS) };
        let pending = self.of.iter().filter(|(_, report)| report.transmissions_left > 0).filter_map(|(id, report)| {
            let member = cx.hashes.short(cx.table.row(cx.table.find(*id)?).member);
            let millis = report.time(cx.now).as_millis() as u64;
            Some((*id, Lagging { member, at: report.at, writes: report.lag.writes, millis }))
        });
        pending.take(count).collect()
    }

    pub(super) fn record_sent(&mut self, member: NodeId) {
        if let Some(report) = self.of.get_mut(&member) {
            report.transmissions_left -= 1;
            self.pending -= usize::from(report.transmissions_left == 0);
        }
    }

    /// Number of writes that a member is missing, according to its last report.
    pub(super) fn missing_writes(&self, member: NodeId) -> u64 {
        self.of.get(&member).map_or(0, |report| report.lag.writes)
    }

    /// Returns the arrival time of a member's latest report, or `None` if there is no report or it shows no lag.
    pub(super) fn lagging_since(&self, member: NodeId) -> Option<Instant> {
        self.of.get(&member).filter(|report| report.lag.writes > 0).map(|report| report.heard)
    }

    /// Returns the members whose latest reports show lag.
    pub(super) fn lags(&self, now: Instant) -> impl Iterator<Item = (NodeId, Lag)> + '_ {
        let lagging = self.of.iter().filter(|(_, report)| report.lag.writes > 0);
        lagging.map(move |(id, report)| (*id, Lag { time: report.time(now), ..report.lag }))
    }
}

impl Report {
    fn time(&self, now: Instant) -> Duration {
        self.lag.time.saturating_add(now.since(self.heard))
    }
}

/// A token bucket that limits monitoring traffic.
#[derive(Debug, Default)]
pub(super) struct ByteBudget(Throttle);

impl ByteBudget {
    /// Refill time per byte.
    const BYTE: Duration = Duration::from_millis(125);
    /// Bucket capacity in bytes. Half of it is reserved for lag reports.
    pub(super) const MAX: usize = 240;

    /// Returns the number of bytes that may be sent now.
    pub(super) fn at(&self, now: Instant) -> usize {
        let spent = millis(self.0.debt(now)).div_ceil(millis(Self::BYTE));
        Self::MAX.saturating_sub(spent as usize)
    }

    pub(super) fn spend(&mut self, now: Instant, bytes: usize) {
        let taken = bytes.min(self.at(now));
        self.0.spend(now, Self::BYTE * taken as u32);
    }
}
