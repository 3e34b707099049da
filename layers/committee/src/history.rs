//! Detects forks by comparing this member's history of decisions with that of every member it hears from.
//!
//! Seats that start from old copies of their logs can decide a height a second time, and nothing can prevent that. Each
//! datagram therefore carries a digest of its sender's history, and diverged members ignore each other from their first
//! contact.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::MAX_SEATS;
use crate::wire::message::Message;

/// Minimum number of heights whose digests are retained.
const MIN_DIGESTS: usize = 4096;
/// Sentinel digest: the sender's history has diverged from the receiver's.
const DIVERGED: u64 = 0;
/// Maximum number of diverged non-voting members that are tracked.
const MAX_DIVERGED: usize = 4 * MAX_SEATS;
/// Minimum interval between two divergence notifications to one member.
const NOTIFY_INTERVAL: Duration = Duration::from_secs(1);
/// Time after which a seat that stays at an old height counts as stuck.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The digests of the most recent heights, oldest first.
    digests: VecDeque<u64>,
    /// The height of the newest digest.
    height: u64,
    diverged: BTreeMap<NodeId, Divergence>,
    /// The seats whose last message came from an old height.
    behind: BTreeMap<NodeId, Lag>,
}

#[derive(Debug)]
struct Divergence {
    since: Instant,
    /// The member's generation. After a restart it may have a different log.
    generation: Option<u64>,
    notify_at: Instant,
}

#[derive(Debug)]
struct Lag {
    height: u64,
    /// When the first message from that height arrived. `heard_at` is the time of the latest.
    since: Instant,
    heard_at: Instant,
}

impl History {
    fn digest(&self, height: u64) -> Option<u64> {
        let age = usize::try_from(self.height.checked_sub(height)?).ok()?;
        self.digests.iter().rev().nth(age).copied()
    }

    pub(crate) fn has_diverged(&self, member: NodeId) -> bool {
        self.diverged.contains_key(&member)
    }

    pub(crate) fn record_divergence(&mut self, now: Instant, member: NodeId) {
        self.diverged.entry(member).or_insert(Divergence { since: now, generation: None, notify_at: now });
    }

    /// Returns when a fork was first detected, and the diverged members.
    pub(crate) fn divergences(&self) -> Option<(Instant, Vec<NodeId>)> {
        let since = self.diverged.values().map(|divergence| divergence.since).min()?;
        Some((since, self.diverged.keys().copied().collect()))
    }

    /// Removes members that have restarted or left. Returns whether any of them had diverged.
    fn remove_departed<P: Peer>(&mut self, node: &Node<P>) -> bool {
        let running =
            |id: &NodeId| node.members().get(*id).filter(|it| it.status != Status::Left).map(|it| it.generation);
        let before = self.diverged.len();
        self.diverged
            .retain(|id, divergence| running(id).is_some_and(|it| *divergence.generation.get_or_insert(it) == it));
        self.behind.retain(|id, _| node.members().get(*id).is_some_and(|member| member.status.is_live()));
        self.diverged.len() < before
    }
}

impl<M: Machine> Committee<M> {
    /// Records the digest of the current state.
    pub(crate) fn record_digest(&mut self) {
        let Some(state) = &self.state else { return };
        let history = &mut self.history;
        if history.height == state.now.height && !history.digests.is_empty() {
            return;
        }
        if history.height + 1 != state.now.height {
            history.digests.clear();
        }
        // Keep a digest for every height from which a member could catch up using retained decisions.
        while history.digests.len() >= MIN_DIGESTS.max(self.server.decisions() + 1) {
            history.digests.pop_front();
        }
        history.digests.push_back(state.digest());
        history.height = state.now.height;
    }

    /// Returns the digest to append to a datagram for `to`, if this member has a state.
    pub(crate) fn digest_for(&self, to: NodeId) -> Option<Message> {
        let digest = if self.history.has_diverged(to) { DIVERGED } else { *self.history.digests.back()? };
        Some(Message::Digest { height: self.history.height, digest })
    }

    /// Compares a member's digest with the local one for the same height, if it is retained.
    pub(crate) fn compare_digest(&mut self, now: Instant, from: NodeId, height: u64, digest: u64) {
        let has_diverged = digest == DIVERGED || self.history.digest(height).is_some_and(|own| own != digest);
        if has_diverged && self.state.is_some() && (self.history.diverged.len() < MAX_DIVERGED || self.is_seat(from)) {
            self.revision += u64::from(!self.history.has_diverged(from));
            self.history.record_divergence(now, from);
        }
        if height >= self.history.height || !self.is_seat(from) {
            self.history.behind.remove(&from);
            return;
        }
        let new = || Lag { height, since: now, heard_at: now };
        let lag = self.history.behind.entry(from).or_insert_with(new);
        *lag = if lag.height == height { Lag { heard_at: now, ..*lag } } else { new() };
    }

    fn is_seat(&self, member: NodeId) -> bool {
        self.state.as_ref().is_some_and(|state| state.seats.iter().any(|seat| seat.id == member))
    }

    /// Returns whether to ignore a member's messages. A diverged member is notified, because it may be too far behind
    /// to detect the fork itself.
    pub(crate) fn ignores(&mut self, now: Instant, from: NodeId) -> bool {
        let Some(divergence) = self.history.diverged.get_mut(&from) else { return self.is_outvoted() };
        if divergence.notify_at <= now {
            divergence.notify_at = now + NOTIFY_INTERVAL;
            self.outbox.send_without_sync(from, Message::At(self.next_height()));
        }
        true
    }

    /// Returns whether this member has stopped serving because of a fork: either the seats that agree with it are not a
    /// quorum, or it has diverged from seats of a newer configuration.
    pub(crate) fn is_outvoted(&self) -> bool {
        let Some(state) = self.state.as_ref().filter(|_| !self.history.diverged.is_empty()) else { return false };
        let agreeing = state.seats.iter().filter(|seat| !self.history.has_diverged(seat.id)).count();
        // In Byzantine mode, a faulty member could forge such a notice.
        let successors = self.newer_notice().filter(|_| state.faults == Faults::Crashes);
        let is_successor = |id: &NodeId| self.history.has_diverged(*id) && !self.is_seat(*id);
        agreeing < state.faults.quorum(state.seats.len())
            || successors.is_some_and(|notice| notice.seats.iter().any(is_successor))
    }

    /// Returns the seats that are running but not catching up, and since when.
    pub(crate) fn seats_behind(&self) -> impl Iterator<Item = (NodeId, Instant)> + '_ {
        let is_stuck = |lag: &Lag| lag.heard_at.since(lag.since) >= CATCH_UP_TIMEOUT;
        let behind = self.history.behind.iter().filter(move |(id, lag)| is_stuck(lag) && self.is_seat(**id));
        behind.filter(|(id, _)| self.has_vote() && !self.history.has_diverged(**id)).map(|(id, lag)| (*id, lag.since))
    }

    pub(crate) fn review_history<P: Peer>(&mut self, node: &Node<P>) {
        self.revision += u64::from(self.history.remove_departed(node));
    }
}
