//! The public API for monitoring replication lag.

use core::time::Duration;

use super::MonitorState;
use crate::identity::NodeId;
use crate::kv::Kv;
use crate::membership::{Members, Status};
use crate::peer::Peer;
use crate::time::Instant;

/// Number of keys sampled to estimate the average size of a write.
const SAMPLE: usize = 64;

/// A member's replication lag in the key-value store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of writes that the member is missing. For an unresponsive member, this is an upper bound.
    pub writes: u64,
    /// Approximate size of those writes in bytes, based on the average entry size in the local replica.
    pub bytes: u64,
    /// How long the oldest of those writes has been missing.
    pub time: Duration,
}

/// Convergence of the key-value store, from [`crate::Node::monitor`]. Cheap to create.
///
/// Lag below one `membership.probe_interval` is not reported, because new writes are always in flight. Members running
/// releases that predate this feature do not report their lag.
#[derive(Clone, Copy, Debug)]
pub struct Monitor<'a, P> {
    state: &'a MonitorState,
    members: Members<'a, P>,
    kv: Kv<'a>,
    me: NodeId,
    interval: Duration,
    now: Instant,
}

impl<'a, P: Peer> Monitor<'a, P> {
    pub(crate) fn new(
        state: &'a MonitorState,
        members: Members<'a, P>,
        kv: Kv<'a>,
        me: NodeId,
        interval: Duration,
        now: Instant,
    ) -> Self {
        Self { state, members, kv, me, interval, now }
    }

    /// Iterates over the lagging members, including this node. A failed member is included until it is removed from the
    /// member table or marked as left.
    pub fn lags(&self) -> impl Iterator<Item = (NodeId, Lag)> + use<'a, P> {
        let (kv, mut length) = (self.kv, None);
        let members = self.members.clone();
        let is_member = move |id| members.get(id).is_some_and(|member| member.status != Status::Left);
        self.state.lags(self.now, self.me, self.interval).filter(move |(id, _)| is_member(*id)).map(move |(id, lag)| {
            let length = *length.get_or_insert_with(|| average_length(kv));
            (id, Lag { bytes: lag.writes.saturating_mul(length), ..lag })
        })
    }

    /// Returns a member's lag, or `None` if it is up to date as far as this node knows.
    pub fn lag(&self, member: NodeId) -> Option<Lag> {
        self.lags().find(|(id, _)| *id == member).map(|(_, lag)| lag)
    }

    /// Whether all members have all writes, as far as this node knows.
    pub fn is_converged(&self) -> bool {
        self.lags().next().is_none()
    }

    /// Returns the number of up-to-date members and the total number of members, excluding those that have left.
    pub fn holding(&self) -> (usize, usize) {
        let known = self.members.iter().filter(|member| member.status != Status::Left).count();
        (known.saturating_sub(self.lags().count()), known)
    }

    /// Returns the longest lag of any member, or `None` if all are up to date.
    pub fn oldest(&self) -> Option<Duration> {
        self.lags().map(|(_, lag)| lag.time).max()
    }

    /// Returns how stale local reads may be: the time since this node was last known to be up to date with another
    /// member.
    ///
    /// In a healthy cluster, this stays close to the probe interval. It grows while this node is lagging or isolated.
    /// It does not account for newer writes on the other side of a partition.
    pub fn staleness(&self) -> Duration {
        if self.members.is_only_store() { Duration::ZERO } else { self.now.since(self.state.up_to_date_at) }
    }
}

/// Estimates the average combined size of a key and its value from a sample of the store.
fn average_length(kv: Kv<'_>) -> u64 {
    let (count, bytes) = kv.keys(None, b"").take(SAMPLE).fold((0, 0), |(count, bytes), held| {
        let value = held.entry().map_or(0, |entry| entry.value.len());
        (count + 1, bytes + held.key().len() + value)
    });
    (bytes / usize::max(count, 1)) as u64
}
