//! The helper: a member that hands out its last decisions, and a copy of its state.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::BEAT;
use crate::links::versions::Version;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::wire::context::Id;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

use super::transfer::Outgoing;

/// Number of decisions that are always kept for members that are late.
const RECENT: usize = 128;
/// Maximum length of more decisions that a seat keeps, if the state is longer than they are.
const RECENT_BYTES: usize = 32 << 20;
/// Memory that a decision takes besides its batch.
const OVERHEAD: usize = 256;
/// Number of decisions that are sent at a time.
pub(super) const BURST: usize = 16;
/// Maximum number of members that follow one seat.
const MAX_FOLLOWERS: usize = 1024;
/// Length of the longest batch that surely fits a datagram.
const DATAGRAM: usize = 900;
/// Number of decisions by which a copy of the state may be old when a transfer begins: at least, and one for this many bytes.
const STALE: (usize, usize) = (64, 16 << 10);
/// Time after a decision in which votes for it are still in flight, so that they need no answer.
const LATE: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct Helper {
    recent: Recent,
    outgoing: Option<Outgoing>,
    /// Members without a seat that get each decision, and when they asked for it last.
    followers: BTreeMap<NodeId, Instant>,
    /// When this member last answered a late vote with decisions.
    helped_at: Instant,
}

/// The last decisions, the oldest first.
#[derive(Debug, Default)]
struct Recent {
    decisions: VecDeque<Decision>,
    bytes: usize,
}

impl Helper {
    pub(crate) fn followers(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.followers.keys().copied()
    }

    /// Number of decisions that this member can hand out.
    pub(crate) fn decisions(&self) -> usize {
        self.recent.decisions.len()
    }

    pub(crate) fn is_follower(&self, id: NodeId) -> bool {
        self.followers.contains_key(&id)
    }

    pub(crate) fn drop_follower(&mut self, id: NodeId) {
        self.followers.remove(&id);
    }

    /// Drops the decisions and the copy, because the state does not follow from them any more.
    pub(crate) fn forget_history(&mut self) {
        self.recent = Recent::default();
        self.outgoing = None;
    }

    /// Drops all that belongs to a committee that is gone.
    pub(crate) fn abandon(&mut self) {
        self.forget_history();
        self.followers.clear();
    }
}

impl<M: Machine> Committee<M> {
    /// Keeps the decision that was just applied, and forgets those that no member is likely to need.
    pub(crate) fn keep_for_catch_up(&mut self, decision: Decision) {
        let (Some(state), recent) = (&self.state, &mut self.helper.recent) else { return };
        recent.bytes += decision.value.bytes().len() + OVERHEAD;
        recent.decisions.push_back(decision);
        let cheap = if self.log_generation.is_some() { state.machine.size().min(RECENT_BYTES) } else { 0 };
        // A member that receives the state goes on with the decisions after it.
        let needed = self.helper.outgoing.as_ref().filter(|outgoing| {
            state.faults == Faults::Lies && self.log_generation.is_some()
                || recent.bytes <= outgoing.len() + RECENT_BYTES
        });
        let needed = needed.map_or(0, |outgoing| state.now.height.saturating_sub(outgoing.height) as usize);
        while recent.decisions.len() > RECENT.max(needed) && recent.bytes > cheap {
            recent.bytes -= recent.decisions.pop_front().map_or(0, |old| old.value.bytes().len() + OVERHEAD);
        }
        self.note_digest();
    }

    /// Makes the present state the one that this member hands out and vouches for.
    pub(crate) fn copy_state(&mut self) {
        // The old copy goes first, so that there are never two.
        self.helper.outgoing = None;
        self.helper.outgoing =
            self.state.as_ref().map(|state| Outgoing::new(state.now.height, state.to_bytes(), state.faults));
    }

    /// Sends the decision that was just applied to the followers.
    pub(crate) fn tell_followers(&mut self, decision: &Decision) {
        let followers: Vec<NodeId> = self.helper.followers().collect();
        self.send(followers, &Message::Decided(self.moment().height, decision.clone()));
    }

    /// Stops sending decisions to followers that have got a seat. They have each batch from its proposal.
    pub(crate) fn drop_seated_followers(&mut self) {
        for seat in self.seats() {
            self.helper.drop_follower(seat);
        }
    }

    /// Forgets the followers and the copy of the state that nobody has asked for lately.
    pub(crate) fn forget_idle_learners(&mut self, now: Instant) {
        self.helper.followers.retain(|_, asked| now.since(*asked) < 4 * BEAT);
        if self.faults() == Faults::Crashes {
            self.helper.outgoing.take_if(|outgoing| now.since(outgoing.used_at) >= 4 * BEAT);
        }
    }

    /// Answers a vote for a height that is decided. A seat that is only slow votes late at each height, and has the
    /// decisions on their way.
    pub(crate) fn help_late_voter(&mut self, now: Instant, voter: NodeId, height: u64) {
        let is_far_behind = height + 1 < self.next_height() && now >= self.helper.helped_at + LATE;
        if is_far_behind || now >= self.clock.decided_at() + LATE {
            self.helper.helped_at = now;
            self.help(now, voter, height);
        }
    }

    /// Another member needs the decisions from this height on.
    pub(crate) fn needed(&mut self, now: Instant, from: NodeId, height: u64) {
        if self.state.is_none() {
            return;
        }
        let is_known = self.helper.followers.contains_key(&from);
        if !self.seats().contains(&from) && (is_known || self.helper.followers.len() < MAX_FOLLOWERS) {
            self.helper.followers.insert(from, now);
            self.versions.note_follower(from);
        }
        if height < self.next_height() {
            self.help(now, from, height);
        } else {
            self.send([from], &Message::At(self.next_height()));
        }
    }

    /// Sends the decisions from this height on, or the whole state if they are too many.
    pub(crate) fn help(&mut self, now: Instant, to: NodeId, height: u64) {
        let (missing, recent) =
            (usize::try_from(self.next_height() - height).unwrap_or(usize::MAX), &self.helper.recent.decisions);
        let Some(first) = recent.len().checked_sub(missing).filter(|_| height > 0) else {
            return self.part_needed(now, to, height, 0);
        };
        let is_too_long = self.versions.get(to) == Some(Version::OldWithoutLane)
            && recent.get(first).is_some_and(|decision| decision.value.bytes().len() > DATAGRAM);
        if is_too_long {
            return self.part_needed(now, to, height, 0);
        }
        let decisions: Vec<Message> = (height..)
            .zip(recent.range(first..).take(BURST))
            .map(|(height, decision)| Message::Decided(height, decision.clone()))
            .collect();
        decisions.iter().for_each(|decision| self.send([to], decision));
        self.send([to], &Message::At(self.next_height()));
    }

    /// Sends parts of the state at a height, or of the present state if that one is gone.
    pub(crate) fn part_needed(&mut self, now: Instant, to: NodeId, height: u64, part: u64) {
        let Some(state) = &self.state else { return };
        let newest = state.now.height;
        if newest < height {
            return self.send([to], &Message::At(self.next_height()));
        }
        // A member that has the state goes on with the decisions after it, so these must be at hand.
        let is_usable = |outgoing: &Outgoing| {
            let (is_new, kept) = (outgoing.height != height, self.helper.recent.decisions.len());
            let limit = if is_new { kept.min(STALE.0.max(outgoing.len() / STALE.1)) } else { kept };
            outgoing.height >= height && newest.saturating_sub(outgoing.height) <= limit as u64
        };
        if state.faults == Faults::Crashes && !self.helper.outgoing.as_ref().is_some_and(is_usable) {
            self.copy_state();
        }
        let Some(outgoing) = &mut self.helper.outgoing else { return };
        outgoing.used_at = now;
        let part = if outgoing.height == height { part } else { 0 };
        let parts: Vec<Message> = outgoing.parts(part, self.versions.is_new(to)).collect();
        parts.iter().for_each(|part| self.send([to], part));
    }

    /// Answers a member that asks if a state is right.
    pub(crate) fn check_sum(&mut self, from: NodeId, height: u64, sum: Id) {
        if self.helper.outgoing.as_ref().is_some_and(|outgoing| (outgoing.height, outgoing.sum) == (height, sum)) {
            self.send([from], &Message::Sum { height, sum, asks: false });
        }
    }
}
