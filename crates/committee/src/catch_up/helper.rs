//! The helper: a member that hands out its last decisions, and a copy of its state.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::BEAT;
use crate::links::in_flight::Content;
use crate::links::outbox::TARGET_DATAGRAM_BYTES;
use crate::links::versions::Version;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::wire::context::Id;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

use super::feed::Subject;
use super::source::NOTHING;
use super::transfer::Outgoing;

/// Number of decisions that are always kept for members that are late.
const RECENT: usize = 128;
/// Maximum length of more decisions that a seat keeps, if the state is longer than they are.
const RECENT_BYTES: usize = 32 << 20;
/// Memory that a decision takes besides its batch.
const OVERHEAD: usize = 256;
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
    /// Number of decisions that this member can hand out.
    pub(crate) fn decisions(&self) -> usize {
        self.recent.decisions.len()
    }

    pub(super) fn copy_at(&self, height: u64) -> Option<&Outgoing> {
        self.outgoing.as_ref().filter(|outgoing| outgoing.height == height)
    }

    /// Drops the decisions and the copy, because the state does not follow from them any more.
    pub(crate) fn forget_history(&mut self) {
        self.recent = Recent::default();
        self.outgoing = None;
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

    /// Forgets the followers and the copy of the state that nobody has asked for lately.
    pub(crate) fn forget_idle_learners(&mut self, now: Instant) {
        self.feeds.remove_idle(now);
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
        let takes_long = self.versions.get(from) != Some(Version::OldWithoutLane);
        if height == NOTHING {
            self.feeds.remove(from);
        } else if height >= self.next_height() || self.recent(height).is_some_and(|it| takes_long || is_short(it)) {
            self.feed(now, from, Subject::Decisions, height);
        } else {
            self.part_needed(now, from, height, 0);
        }
        self.send([from], &Message::At(self.next_height()));
    }

    /// Tells a member that it is behind, with a datagram of decisions. Several seats may do so. It asks one for the rest.
    pub(crate) fn help(&mut self, now: Instant, to: NodeId, height: u64) {
        match self.pack_decisions(height..=self.moment().height) {
            Some((decisions, len, _)) if len <= TARGET_DATAGRAM_BYTES => {
                decisions.iter().for_each(|it| self.send([to], it));
            }
            // If seats may lie, a member takes a state only after several of them have offered one.
            None if self.faults() == Faults::Lies => self.part_needed(now, to, height, 0),
            _ => {}
        }
        self.send([to], &Message::At(self.next_height()));
    }

    /// The decision of a height, if it is still kept.
    fn recent(&self, height: u64) -> Option<&Decision> {
        let age = usize::try_from(self.moment().height.checked_sub(height)?).ok()?;
        self.helper.recent.decisions.iter().nth_back(age).filter(|_| height > 0)
    }

    /// The first of these decisions that fit a datagram, or one long decision, with their length and content.
    pub(super) fn pack_decisions(&self, heights: RangeInclusive<u64>) -> Option<(Vec<Message>, usize, Content)> {
        let first = *heights.start();
        let mut messages = Vec::new();
        let mut bytes = Vec::new();
        let mut len = 0;
        for message in heights.map_while(|height| Some(Message::Decided(height, self.recent(height)?.clone()))) {
            message.write(&mut bytes);
            if bytes.len() > DATAGRAM && len > 0 {
                break;
            }
            len = bytes.len();
            messages.push(message);
        }
        let end = first + messages.len() as u64;
        (len > 0).then_some((messages, len, Content::Decisions(first..end)))
    }

    /// Sends parts of the state at a height, or of the present state if that one is gone.
    pub(crate) fn part_needed(&mut self, now: Instant, to: NodeId, height: u64, part: u64) {
        // The first parts may be in flight. A newer copy would begin the transfer anew.
        let begun = self.feeds.state_for(to).filter(|begun| *begun > height && self.helper.copy_at(*begun).is_some());
        let (height, part) = begun.map_or((height, part), |begun| (begun, 0));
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
        let subject = Subject::State(outgoing.height);
        self.feed(now, to, subject, part);
    }

    /// Answers a member that asks if a state is right.
    pub(crate) fn check_sum(&mut self, from: NodeId, height: u64, sum: Id) {
        if self.helper.outgoing.as_ref().is_some_and(|outgoing| (outgoing.height, outgoing.sum) == (height, sum)) {
            self.send([from], &Message::Sum { height, sum, asks: false });
        }
    }
}

fn is_short(decision: &Decision) -> bool {
    decision.value.bytes().len() <= DATAGRAM
}
