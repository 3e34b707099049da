//! Tracks which seats have confirmed that they can vote, and when to query the others again.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

/// The reserved read query id that identifies a census. It has the roll call bit set.
pub(crate) const CENSUS: (u64, u64) = (0, 3 << 47);
/// Sentinel height: the responder does not have its seat's log.
pub(crate) const NO_VOTE: u64 = u64::MAX - 1;
/// Sentinel height: the responder's disk is failing.
pub(crate) const FAILING_DISK: u64 = u64::MAX - 2;
/// Sentinel height: the responder can vote.
pub(crate) const VOTING: u64 = u64::MAX - 3;
/// Sentinel height: the responder is halted by a second committee. It is sent in addition to [`VOTING`].
pub(crate) const HALTED: u64 = u64::MAX - 4;

/// Delay before the first query. It doubles after each query, up to the maximum.
const INITIAL_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(64);
/// How long a seat must report that it cannot vote before its vote counts as lost. A majority usually gives it a new
/// seat sooner.
const VOTE_LOSS_DELAY: Duration = Duration::from_secs(1);
/// Time after which a report of a failing disk expires, unless it is repeated.
const DISK_REPORT_TTL: Duration = Duration::from_secs(5);
/// Maximum number of members that are tracked as having a failing disk.
const MAX_FAILING_DISKS: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Census {
    seats: BTreeMap<NodeId, Entry>,
    /// The height of the last reconfiguration.
    changed: u64,
    /// The members with a failing disk, and when each report expires.
    failing_disks: BTreeMap<NodeId, Instant>,
}

/// What is known about one generation of a seat.
#[derive(Debug)]
struct Entry {
    generation: u64,
    vote: Vote,
    query_at: Instant,
    backoff: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Vote {
    Unknown,
    /// The seat has its log. Holds the time of its last response, if it had to be queried.
    Present(Option<Instant>),
    DeniedSince(Instant),
    Lost,
}

impl Entry {
    fn new(now: Instant, generation: u64, vote: Vote) -> Self {
        Self { generation, vote, query_at: now + INITIAL_BACKOFF, backoff: INITIAL_BACKOFF }
    }

    fn is_unconfirmed(&self) -> bool {
        !matches!(self.vote, Vote::Present(_))
    }
}

impl Census {
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let queries = self.seats.values().filter(|entry| entry.is_unconfirmed()).map(|entry| entry.query_at);
        queries.chain(self.failing_disks.values().copied()).min()
    }

    /// Removes former seats and expired reports. A reconfiguration may have restored lost votes.
    pub(super) fn prune(&mut self, now: Instant, seats: &[NodeId], changed: u64) {
        let has_changed = std::mem::replace(&mut self.changed, changed) != changed;
        self.seats.retain(|id, entry| seats.contains(id) && !(has_changed && entry.is_unconfirmed()));
        self.failing_disks.retain(|_, until| *until > now);
    }

    /// Records a seat's current generation, and whether its log was created in that generation.
    pub(super) fn record_generation(&mut self, now: Instant, id: NodeId, generation: u64, began_log: bool) {
        if self.seats.get(&id).is_none_or(|entry| entry.generation != generation || began_log && entry.is_unconfirmed())
        {
            let vote = if began_log { Vote::Present(None) } else { Vote::Unknown };
            self.seats.insert(id, Entry::new(now, generation, vote));
        }
    }

    /// Returns a seat that is due to be queried, and schedules its next query.
    pub(super) fn take_due(&mut self, now: Instant) -> Option<NodeId> {
        let (id, entry) = self.seats.iter_mut().find(|(_, entry)| entry.is_unconfirmed() && entry.query_at <= now)?;
        entry.backoff = (2 * entry.backoff).min(MAX_BACKOFF);
        entry.query_at = now + entry.backoff;
        Some(*id)
    }

    pub(super) fn record_vote(&mut self, now: Instant, id: NodeId, has_vote: bool) {
        let Some(entry) = self.seats.get_mut(&id) else { return };
        match entry.vote {
            _ if has_vote => entry.vote = Vote::Present(Some(now)),
            Vote::Unknown | Vote::Present(_) => *entry = Entry::new(now, entry.generation, Vote::DeniedSince(now)),
            Vote::DeniedSince(since) if now.since(since) >= VOTE_LOSS_DELAY => entry.vote = Vote::Lost,
            Vote::DeniedSince(_) | Vote::Lost => {}
        }
    }

    pub(super) fn record_disk_status(&mut self, now: Instant, id: NodeId, is_failing: bool) {
        self.failing_disks.remove(&id);
        if is_failing && self.failing_disks.len() < MAX_FAILING_DISKS {
            self.failing_disks.insert(id, now + DISK_REPORT_TTL);
        }
    }

    pub(super) fn has_lost_vote(&self, id: NodeId) -> bool {
        self.seats.get(&id).is_some_and(|entry| entry.vote == Vote::Lost)
    }

    pub(super) fn has_failing_disk(&self, id: NodeId) -> bool {
        self.failing_disks.contains_key(&id)
    }

    pub(super) fn has_confirmed_vote(&self, id: NodeId, since: Instant) -> bool {
        self.seats.get(&id).is_some_and(|entry| matches!(entry.vote, Vote::Present(Some(at)) if at >= since))
    }
}
