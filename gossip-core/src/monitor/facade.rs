//! Convergence as the application sees it.

use core::time::Duration;

use super::MonitorState;
use crate::identity::NodeId;
use crate::kv::Kv;
use crate::membership::{Members, Status};
use crate::peer::Peer;
use crate::time::Instant;

/// Number of keys whose length is measured.
const SAMPLE: usize = 64;

/// The writes of the key-value store that a member lacks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lag {
    /// Number of writes that the member lacks. For a member that is silent it is the highest possible number.
    pub writes: u64,
    /// Approximate length of these writes in bytes, by the average of the keys in this node's map.
    pub bytes: u64,
    /// For how long it has lacked the first of them.
    pub time: Duration,
}

/// Convergence of the key-value store, from [`crate::Node::monitor`]. Cheap to create.
///
/// Lags below one `membership.probe_interval` are not shown, since new writes are always on their way. Members of
/// releases before this one do not report their lag.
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

    /// Iterates over the members that lack writes, this node included. A member that failed counts until it is forgotten
    /// or marked as left.
    pub fn lags(&self) -> impl Iterator<Item = (NodeId, Lag)> + use<'a, P> {
        let (kv, mut length) = (self.kv, None);
        let members = self.members.clone();
        let is_member = move |id| members.get(id).is_some_and(|member| member.status != Status::Left);
        self.state.lags(self.now, self.me, self.interval).filter(move |(id, _)| is_member(*id)).map(move |(id, lag)| {
            let length = *length.get_or_insert_with(|| average_length(kv));
            (id, Lag { bytes: lag.writes.saturating_mul(length), ..lag })
        })
    }

    /// Returns what a member lacks. None: nothing, as far as this node knows.
    pub fn lag(&self, member: NodeId) -> Option<Lag> {
        self.lags().find(|(id, _)| *id == member).map(|(_, lag)| lag)
    }

    /// Whether all members have all writes, as far as this node knows.
    pub fn is_converged(&self) -> bool {
        self.lags().next().is_none()
    }

    /// Number of members that have all writes, and number of all members. Members that left do not count.
    pub fn holding(&self) -> (usize, usize) {
        let known = self.members.iter().filter(|member| member.status != Status::Left).count();
        (known.saturating_sub(self.lags().count()), known)
    }

    /// Returns for how long the oldest write has been missing somewhere. None: no member lacks a write.
    pub fn oldest(&self) -> Option<Duration> {
        self.lags().map(|(_, lag)| lag.time).max()
    }

    /// Returns the maximum age of the state that this node reads, by the last member that had nothing newer. In a healthy
    /// cluster it stays near the probe interval. It grows while this node lacks writes or hears nobody. Members
    /// that are down here may have newer writes, on the other side of a partition.
    pub fn staleness(&self) -> Duration {
        if self.members.len() == 1 { Duration::ZERO } else { self.now.since(self.state.level) }
    }
}

/// The average length of key and value, of some keys of the key-value store.
fn average_length(kv: Kv<'_>) -> u64 {
    let (count, bytes) = kv.keys(None, b"").take(SAMPLE).fold((0, 0), |(count, bytes), held| {
        let value = held.entry().map_or(0, |entry| entry.value.len());
        (count + 1, bytes + held.key().len() + value)
    });
    (bytes / usize::max(count, 1)) as u64
}
