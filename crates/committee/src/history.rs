//! Compares this member's history with that of each member that it hears.
//!
//! Seats that start from old copies of their logs can decide a height a second time. Nothing prevents that. But each
//! datagram has a digest of its sender's history, and members that differ ignore each other from their first contact on.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::{Instant, Node, NodeId, Peer, Status};

use crate::committee::Committee;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::MAX_SEATS;
use crate::wire::message::Message;

/// Number of heights whose digests are kept at least.
const DIGESTS: usize = 4096;
/// The digest that says: our histories differ.
const DIFFERS: u64 = 0;
/// Maximum number of differing members without a seat that are remembered.
const MAX_DIFFERING: usize = 4 * MAX_SEATS;
/// Shortest time between two such answers to one member.
const TELL_AGAIN: Duration = Duration::from_secs(1);
/// Time for which a seat may stay at an old height.
const CATCH_UP_TIME: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct History {
    /// The digests of the last heights, the oldest first.
    digests: VecDeque<u64>,
    /// The height of the last one.
    height: u64,
    differing: BTreeMap<NodeId, Difference>,
    /// The seats whose last message came from an old height.
    behind: BTreeMap<NodeId, Lag>,
}

#[derive(Debug)]
struct Difference {
    since: Instant,
    /// The generation of the member. Another one may have another log.
    generation: Option<u64>,
    tell_at: Instant,
}

#[derive(Debug)]
struct Lag {
    height: u64,
    /// The first and the last message from that height.
    since: Instant,
    heard_at: Instant,
}

impl History {
    fn digest(&self, height: u64) -> Option<u64> {
        let age = usize::try_from(self.height.checked_sub(height)?).ok()?;
        self.digests.iter().rev().nth(age).copied()
    }

    pub(crate) fn differs(&self, member: NodeId) -> bool {
        self.differing.contains_key(&member)
    }

    pub(crate) fn note_difference(&mut self, now: Instant, member: NodeId) {
        self.differing.entry(member).or_insert(Difference { since: now, generation: None, tell_at: now });
    }

    /// Since when members differ from this one, and those members.
    pub(crate) fn differences(&self) -> Option<(Instant, Vec<NodeId>)> {
        let since = self.differing.values().map(|difference| difference.since).min()?;
        Some((since, self.differing.keys().copied().collect()))
    }

    /// Forgets the members that have restarted or are gone. Returns whether one of them differed.
    fn forget_gone<P: Peer>(&mut self, node: &Node<P>) -> bool {
        let running =
            |id: &NodeId| node.members().get(*id).filter(|it| it.status != Status::Left).map(|it| it.generation);
        let before = self.differing.len();
        self.differing
            .retain(|id, difference| running(id).is_some_and(|it| *difference.generation.get_or_insert(it) == it));
        self.behind.retain(|id, _| node.members().get(*id).is_some_and(|member| member.status.is_live()));
        self.differing.len() < before
    }
}

impl<M: Machine> Committee<M> {
    /// Notes the digest of the present state.
    pub(crate) fn note_digest(&mut self) {
        let Some(state) = &self.state else { return };
        let history = &mut self.history;
        if history.height == state.now.height && !history.digests.is_empty() {
            return;
        }
        if history.height + 1 != state.now.height {
            history.digests.clear();
        }
        // A member can be checked if it can be sent the decisions that it lacks.
        while history.digests.len() >= DIGESTS.max(self.helper.decisions() + 1) {
            history.digests.pop_front();
        }
        history.digests.push_back(state.digest());
        history.height = state.now.height;
    }

    /// The end of a datagram to a member, if this one has a state.
    pub(crate) fn digest_for(&self, to: NodeId) -> Option<Message> {
        let digest = if self.history.differs(to) { DIFFERS } else { *self.history.digests.back()? };
        Some(Message::Digest { height: self.history.height, digest })
    }

    /// Compares a member's digest with this one's, if this one has that height.
    pub(crate) fn compare_digest(&mut self, now: Instant, from: NodeId, height: u64, digest: u64) {
        let differs = digest == DIFFERS || self.history.digest(height).is_some_and(|own| own != digest);
        if differs && self.state.is_some() && (self.history.differing.len() < MAX_DIFFERING || self.is_seat(from)) {
            self.revision += u64::from(!self.history.differs(from));
            self.history.note_difference(now, from);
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

    /// Whether the messages of a member have to be ignored. One that differs is told so, because it may be behind and
    /// unable to compare.
    pub(crate) fn ignores(&mut self, now: Instant, from: NodeId) -> bool {
        let Some(difference) = self.history.differing.get_mut(&from) else { return self.is_outvoted() };
        if difference.tell_at <= now {
            difference.tell_at = now + TELL_AGAIN;
            self.outbox.send_without_sync(from, Message::At(self.next_height()));
        }
        true
    }

    /// Whether this member has stopped answering. So many seats differ from it that the others are no quorum. Or it
    /// differs from seats that were chosen after its own.
    pub(crate) fn is_outvoted(&self) -> bool {
        let Some(state) = self.state.as_ref().filter(|_| !self.history.differing.is_empty()) else { return false };
        let agreeing = state.seats.iter().filter(|seat| !self.history.differs(seat.id)).count();
        // A liar could write such a notice.
        let successors = self.later_notice().filter(|_| state.faults == Faults::Crashes);
        let is_successor = |id: &NodeId| self.history.differs(*id) && !self.is_seat(*id);
        agreeing < state.faults.quorum(state.seats.len())
            || successors.is_some_and(|notice| notice.seats.iter().any(is_successor))
    }

    /// The seats that run and do not catch up, and since when.
    pub(crate) fn seats_behind(&self) -> impl Iterator<Item = (NodeId, Instant)> + '_ {
        let is_stuck = |lag: &Lag| lag.heard_at.since(lag.since) >= CATCH_UP_TIME;
        let behind = self.history.behind.iter().filter(move |(id, lag)| is_stuck(lag) && self.is_seat(**id));
        behind.filter(|(id, _)| self.has_vote() && !self.history.differs(**id)).map(|(id, lag)| (*id, lag.since))
    }

    pub(crate) fn review_history<P: Peer>(&mut self, node: &Node<P>) {
        self.revision += u64::from(self.history.forget_gone(node));
    }
}
