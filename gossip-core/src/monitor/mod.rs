//! Monitors replication lag in the key-value store: which members are missing writes, and for how long.
//!
//! While there is write activity, probes carry the number of writes that their sender has seen. A member is lagging if
//! its count is still lower than a count that another member reported one probe interval earlier. A lagging member
//! reports its own lag, and the other members gossip the report. A member that has rejected writes is also lagging,
//! whatever its count, because other members may have rejected equally many.
//!
//! An unresponsive member cannot report, so the members that detect its failure report on its behalf. They assume that
//! it is missing all writes since shortly before it went silent. Without writes or reports, monitoring sends nothing.

mod facade;
mod reports;

use core::time::Duration;

use gossip_collections::{BTreeMap, VecDeque};

pub use facade::{Lag, Monitor};

use self::reports::{ByteBudget, Reports};
use crate::event::Event;
use crate::identity::NodeId;
use crate::kv::KvState;
use crate::membership::{Membership, Status};
use crate::peer::Peer;
use crate::protocol::{Cx, Source};
use crate::time::Instant;
use crate::wire::progress::Progress;
use crate::wire::{Writer, tag};

/// Number of probe intervals after a change during which pings and acks carry this node's write count.
const ACTIVE_INTERVALS: u32 = 3;
/// Number of periodic lag checks that may run between a member's failure and the first sign of it on this node.
const DETECTION_CHECKS: usize = 3;
/// Maximum number of entries in [`MonitorState::ahead`].
const MAX_AHEAD: usize = 16;

/// This node's view of replication progress across the cluster.
#[derive(Debug)]
pub(crate) struct MonitorState {
    /// The key-value store's fingerprint when its writes were last counted, and the resulting count.
    seen: (u64, u64),
    /// This node's write count at each of the most recent checks, oldest first.
    former: [u64; DETECTION_CHECKS],
    /// Number of writes that a member is assumed to have seen when it is found to be unresponsive. This value advances
    /// only after [`DETECTION_CHECKS`] consecutive checks without a sign of failure. It stays frozen while failures are
    /// being detected, because detecting every member behind a partition can take many more checks.
    replicated: u64,
    /// Number of consecutive checks without a sign of failure.
    healthy_checks: usize,
    checked: Instant,
    /// The time until which pings and acks carry this node's write count.
    active_until: Instant,
    /// Other members' write counts that are higher than this node's, in ascending order, each with its arrival time.
    ahead: VecDeque<(Instant, u64)>,
    /// Since when this node has been missing writes that it rejected, and their number as of the last check.
    refused: Option<(Instant, u64)>,
    /// When this node was last known to be up to date with another member.
    up_to_date_at: Instant,
    /// The members that are suspected or down, as of the member table's `revision`.
    silent: BTreeMap<NodeId, Silent>,
    revision: u64,
    reports: Reports,
    /// Whether a report has arrived since the last check.
    has_new_report: bool,
    budget: ByteBudget,
    has_diverged: bool,
}

/// A member that is suspected or down.
#[derive(Debug)]
struct Silent {
    /// The earliest time at which this node may report the member as lagging.
    not_before: Instant,
    /// Number of writes that the member is assumed to have seen.
    seen: u64,
    /// When this node first noticed a write that the member may be missing.
    lagging_since: Option<Instant>,
    /// This node reports the member as lagging once its own write count exceeds this value, and then sets the field to
    /// `None`. Earlier writes do not trigger a report, because this node may itself be isolated, and would then spread
    /// false reports when the partition heals.
    report_above: Option<u64>,
}

impl MonitorState {
    pub(crate) fn new(now: Instant) -> Self {
        Self {
            seen: (0, 0),
            former: [0; DETECTION_CHECKS],
            replicated: 0,
            healthy_checks: 0,
            checked: now,
            active_until: now,
            ahead: VecDeque::new(),
            refused: None,
            up_to_date_at: now,
            silent: BTreeMap::new(),
            revision: 0,
            reports: Reports::default(),
            has_new_report: false,
            budget: ByteBudget::default(),
            has_diverged: false,
        }
    }

    /// Counts the writes if the key-value store has changed.
    fn count<P: Peer>(&mut self, cx: &Cx<'_, P>, kv: &KvState<P>) {
        let fingerprint = kv.fingerprint();
        if self.seen.0 != fingerprint {
            if kv.writes_seen() < self.seen.1 {
                // The write count decreased because the store's record of some former writers expired. The other
                // members' counts decrease too, so the counts that they reported earlier are obsolete.
                self.ahead.clear();
            }
            self.seen = (fingerprint, kv.writes_seen());
            self.wake(cx);
            while self.ahead.front().is_some_and(|(_, seen)| *seen <= self.seen.1) {
                self.ahead.pop_front();
            }
        }
    }

    fn count_refused<P: Peer>(&mut self, now: Instant, kv: &KvState<P>) {
        let since = self.refused.map_or(now, |(since, _)| since);
        let writes = kv.refused_writes();
        self.refused = (writes > 0).then_some((since, writes));
    }

    fn wake<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        self.active_until = cx.now + cx.config.membership.probe_interval * ACTIVE_INTERVALS;
    }

    /// Compares the fingerprint (hash) of another member's store with the local one. A match shows that this node is up
    /// to date.
    pub(crate) fn hear_summary<P: Peer>(&mut self, cx: &Cx<'_, P>, kv: &KvState<P>, fingerprint: u64) {
        if fingerprint == kv.fingerprint() {
            self.up_to_date_at = cx.now;
            self.ahead.clear();
        } else {
            self.wake(cx);
        }
    }

    /// Handles a member's write count and the lag reports that it forwards.
    pub(crate) fn handle<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, from: &Source<'_, P>, body: &[u8]) {
        if !cx.config.kv.enabled {
            return;
        }
        let Ok(progress) = Progress::read(body) else {
            cx.stats.kv_malformed += 1;
            return;
        };
        self.count(cx, kv);
        if progress.seen <= self.seen.1 {
            if self.refused.is_none() {
                self.up_to_date_at = cx.now;
            }
        } else if self.ahead.back().is_none_or(|(_, seen)| *seen < progress.seen) {
            if self.ahead.len() == MAX_AHEAD {
                self.ahead.pop_back();
            }
            self.ahead.push_back((cx.now, progress.seen));
        }
        for report in progress.reports.iter() {
            // Also accept reports about this node, so that this node can correct them if they are wrong.
            if let Some(row) = cx.table.find_short(report.member, from.addr) {
                self.has_new_report |= self.reports.merge(cx.now, cx.table.row(row).member.id, &report);
            }
        }
    }

    /// Adds this node's write count and a few lag reports to a ping or an ack.
    pub(crate) fn piggyback_on_probe<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, packet: &mut Writer<'_>) {
        self.count(cx, kv);
        if !cx.config.kv.enabled || cx.now >= self.active_until && !self.reports.has_pending() {
            return;
        }
        let before = packet.len();
        let budget = self.budget.at(cx.now);
        let pending = self.reports.pending(cx, budget);
        if pending.is_empty() && budget < ByteBudget::MAX / 2 {
            return;
        }
        let written = packet.section(tag::PROGRESS, |w| {
            w.varint(self.seen.1)?;
            pending.iter().try_for_each(|(_, report)| w.item(report))
        });
        if written.is_ok() {
            let bytes = packet.len() - before;
            self.budget.spend(cx.now, bytes);
            cx.stats.monitor_bytes += bytes as u64;
            pending.iter().for_each(|(member, _)| self.reports.record_sent(*member));
        }
    }

    /// Checks for lagging members once per probe interval, after new reports, and when this node starts to lag. The
    /// caller polls this method, so the monitor needs no timer of its own.
    pub(crate) fn check_if_due<P: Peer>(&mut self, cx: &mut Cx<'_, P>, kv: &KvState<P>, membership: &Membership<P>) {
        let interval = cx.config.membership.probe_interval;
        let is_behind = !self.has_diverged && self.own_lag(cx.now, interval).is_some();
        let is_due = is_behind || cx.now >= self.checked + interval;
        if !is_due && !self.has_new_report || !cx.config.kv.enabled {
            return;
        }
        self.has_new_report = false;
        if is_due {
            let silent_before = self.silent.len();
            self.count(cx, kv);
            self.count_refused(cx.now, kv);
            self.check_silent(cx);
            self.former.rotate_left(1);
            self.former[DETECTION_CHECKS - 1] = self.seen.1;

            let is_healthy = self.silent.len() <= silent_before && membership.seems_connected(cx, self.checked);
            self.healthy_checks = if is_healthy { self.healthy_checks.saturating_add(1) } else { 0 };
            if self.healthy_checks >= DETECTION_CHECKS {
                self.replicated = self.former[0];
            }
            self.checked = cx.now;

            let lag = self.own_lag(cx.now, interval);
            self.reports.report(cx, lag);
        }
        self.emit_events(cx, interval);
    }

    /// Emits `Diverged` when the first member starts to lag, and `Converged` when all have caught up.
    fn emit_events<P: Peer>(&mut self, cx: &mut Cx<'_, P>, interval: Duration) {
        let lagging = self.lags(cx.now, cx.me.id, interval).count();
        if self.has_diverged != (lagging > 0) {
            self.has_diverged = lagging > 0;
            let known = cx.table.rows().filter(|row| row.status != Status::Left).count();
            cx.events.push(if lagging > 0 { Event::Diverged { lagging, known } } else { Event::Converged { known } });
        }
    }

    /// Reports the unresponsive members that are missing writes.
    fn check_silent<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        if self.revision != cx.table.revision() {
            self.find_silent(cx);
            self.revision = cx.table.revision();
        }
        for (id, silent) in self.silent.iter_mut().filter(|(_, silent)| silent.not_before <= cx.now) {
            if silent.lagging_since.is_none() {
                // Other nodes may have found this member unresponsive long before this node did, so take their lag
                // report into account.
                silent.seen = silent.seen.min(self.seen.1.saturating_sub(self.reports.missing_writes(*id)));
                silent.lagging_since =
                    (silent.seen < self.seen.1).then(|| self.reports.lagging_since(*id).unwrap_or(cx.now));
            }
            if let Some(seen) = silent.report_above.take_if(|seen| *seen < self.seen.1) {
                let lag = Lag { writes: self.seen.1 - seen, bytes: 0, time: Duration::ZERO };
                self.reports.update(cx, *id, Some(lag), false);
            }
        }
    }

    /// Updates the set of unresponsive members, and clears the lag reports of those that have returned.
    fn find_silent<P: Peer>(&mut self, cx: &Cx<'_, P>) {
        let is_silent = |status| matches!(status, Status::Suspect | Status::Down);
        let reports = &mut self.reports;
        let count_before = self.silent.len();
        self.silent.retain(|id, _| {
            let stays = cx.table.find(*id).is_some_and(|row| is_silent(cx.table.row(row).status));
            if !stays {
                reports.update(cx, *id, None, false);
            }
            stays
        });
        // Many members were unresponsive and some have returned, so this node may itself have been isolated. Delay
        // reporting the members that are still unresponsive, because they may already have the writes that this node is
        // now receiving.
        if self.silent.len() < count_before && 2 * count_before >= cx.table.live().len() {
            let not_before = cx.now + cx.config.membership.suspicion.patience;
            self.silent.values_mut().for_each(|silent| silent.not_before = not_before);
        }

        let mut note = |id, status| {
            if is_silent(status) {
                self.silent.entry(id).or_insert(Silent {
                    not_before: cx.now,
                    seen: self.replicated,
                    lagging_since: None,
                    report_above: Some(self.former[0]),
                });
            }
        };
        match cx.table.changed_since(self.revision) {
            Some(changed) => changed.map(|index| cx.table.row(index)).for_each(|row| note(row.member.id, row.status)),
            None => cx.table.rows().for_each(|row| note(row.member.id, row.status)),
        }
    }

    /// Returns this node's lag, if it has been lagging for at least one probe interval.
    fn own_lag(&self, now: Instant, interval: Duration) -> Option<Lag> {
        let ends = self.ahead.front().zip(self.ahead.back());
        let behind = ends.map(|((since, _), (_, most))| (*since, most.saturating_sub(self.seen.1)));
        let (since, writes) = behind.into_iter().chain(self.refused).reduce(|a, b| (a.0.min(b.0), a.1.max(b.1)))?;
        let lag = Lag { writes, bytes: 0, time: now.since(since) };
        (lag.time >= interval).then_some(lag)
    }

    /// Returns the lagging members, including this node.
    fn lags(&self, now: Instant, me: NodeId, interval: Duration) -> impl Iterator<Item = (NodeId, Lag)> + '_ {
        let own = self.own_lag(now, interval).map(|lag| (me, lag));
        let silent = self.silent.iter().filter_map(move |(id, silent)| {
            Some((
                *id,
                Lag {
                    writes: self.seen.1.saturating_sub(silent.seen),
                    bytes: 0,
                    time: now.since(silent.lagging_since?),
                },
            ))
        });
        let was_lagging = self.reports.lags(now).filter(move |(id, _)| *id != me && !self.silent.contains_key(id));
        own.into_iter().chain(silent).chain(was_lagging)
    }
}
