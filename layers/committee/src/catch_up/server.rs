//! The serving side of catch-up: retains recent decisions and a snapshot of the state for lagging members.

use std::collections::VecDeque;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::Committee;
use crate::heartbeat::HEARTBEAT_INTERVAL;
use crate::links::in_flight::Content;
use crate::links::outbox::TARGET_DATAGRAM_BYTES;
use crate::machine::Machine;
use crate::signing::Faults;
use crate::wire::context::Id;
use crate::wire::decision::Decision;
use crate::wire::message::Message;

use super::feed::Subject;
use super::source::STOP_FEED;
use super::transfer::OutgoingSnapshot;

/// Number of decisions that are always retained for lagging members.
const MIN_RECENT_DECISIONS: usize = 128;
/// Maximum size of the additional decisions that a seat retains while they are smaller than a snapshot.
const MAX_RECENT_BYTES: usize = 32 << 20;
/// Memory overhead of a decision, excluding its batch.
const DECISION_OVERHEAD_BYTES: usize = 256;
/// Largest batch that is guaranteed to fit in a datagram.
const MAX_SMALL_BATCH_BYTES: usize = 900;
/// How many decisions a snapshot may lag when a transfer starts: the minimum, and the snapshot bytes that allow one
/// decision.
const SNAPSHOT_MAX_LAG: (usize, usize) = (64, 16 << 10);
/// Votes that arrive within this time of a decision were already in flight, and need no response.
const LATE_VOTE_GRACE: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub(crate) struct CatchUpServer {
    recent: Recent,
    outgoing: Option<OutgoingSnapshot>,
    /// When this member last responded to a late vote with decisions.
    responded_at: Instant,
}

/// The most recent decisions, oldest first.
#[derive(Debug, Default)]
struct Recent {
    decisions: VecDeque<Decision>,
    bytes: usize,
}

impl CatchUpServer {
    /// Returns the number of retained decisions.
    pub(crate) fn decisions(&self) -> usize {
        self.recent.decisions.len()
    }

    pub(super) fn snapshot_at(&self, height: u64) -> Option<&OutgoingSnapshot> {
        self.outgoing.as_ref().filter(|outgoing| outgoing.height == height)
    }

    /// Discards the retained decisions and the snapshot, because the current state no longer derives from them.
    pub(crate) fn clear_history(&mut self) {
        self.recent = Recent::default();
        self.outgoing = None;
    }
}

impl<M: Machine> Committee<M> {
    /// Retains the decision that was just applied, and evicts those that no member is likely to need.
    pub(crate) fn retain_for_catch_up(&mut self, decision: Decision) {
        let (Some(state), recent) = (&self.state, &mut self.server.recent) else { return };
        recent.bytes += decision.value.bytes().len() + DECISION_OVERHEAD_BYTES;
        recent.decisions.push_back(decision);
        let retained_bytes = if self.log_generation.is_some() { state.machine.size().min(MAX_RECENT_BYTES) } else { 0 };
        // A member that is receiving the snapshot will need the decisions that follow it.
        let needed = self.server.outgoing.as_ref().filter(|outgoing| {
            state.faults == Faults::Lies && self.log_generation.is_some()
                || recent.bytes <= outgoing.len() + MAX_RECENT_BYTES
        });
        let needed = needed.map_or(0, |outgoing| state.now.height.saturating_sub(outgoing.height) as usize);
        while recent.decisions.len() > MIN_RECENT_DECISIONS.max(needed) && recent.bytes > retained_bytes {
            recent.bytes -=
                recent.decisions.pop_front().map_or(0, |old| old.value.bytes().len() + DECISION_OVERHEAD_BYTES);
        }
        self.record_digest();
    }

    /// Takes the snapshot that this member serves and attests to.
    pub(crate) fn take_snapshot(&mut self) {
        // Drop the old snapshot first, so that there are never two in memory.
        self.server.outgoing = None;
        self.server.outgoing =
            self.state.as_ref().map(|state| OutgoingSnapshot::new(state.now.height, state.to_bytes(), state.faults));
    }

    /// Removes idle feeds, and drops the snapshot if it has not been requested recently.
    pub(crate) fn remove_idle_feeds(&mut self, now: Instant) {
        self.feeds.remove_idle(now);
        if self.faults() == Faults::Crashes {
            self.server.outgoing.take_if(|outgoing| now.since(outgoing.used_at) >= 4 * HEARTBEAT_INTERVAL);
        }
    }

    /// Responds to a vote for a decided height. A seat that is merely slow votes late at every height but will receive
    /// the decisions anyway, so responses are rate-limited.
    pub(crate) fn handle_late_vote(&mut self, now: Instant, voter: NodeId, height: u64) {
        let is_far_behind = height + 1 < self.next_height() && now >= self.server.responded_at + LATE_VOTE_GRACE;
        if is_far_behind || now >= self.clock.decided_at() + LATE_VOTE_GRACE {
            self.server.responded_at = now;
            self.send_recent_decisions(now, voter, height);
        }
    }

    /// Handles a request for the decisions starting at `height`.
    pub(crate) fn handle_decision_request(&mut self, now: Instant, from: NodeId, height: u64) {
        if self.state.is_none() {
            return;
        }
        if height == STOP_FEED {
            self.feeds.remove(from);
        } else if height >= self.next_height() || self.recent(height).is_some() {
            self.feed(now, from, Subject::Decisions, height);
        } else {
            self.handle_part_request(now, from, height, 0);
        }
        self.send([from], &Message::At(self.next_height()));
    }

    /// Tells a member that it is behind, and includes one datagram of decisions. Several seats may do this, and the
    /// member requests the rest from one of them.
    pub(crate) fn send_recent_decisions(&mut self, now: Instant, to: NodeId, height: u64) {
        match self.pack_decisions(height..=self.moment().height) {
            Some((decisions, len, _)) if len <= TARGET_DATAGRAM_BYTES => {
                decisions.iter().for_each(|it| self.send([to], it));
            }
            // In Byzantine mode, a member accepts a snapshot only after several seats have offered one.
            None if self.faults() == Faults::Lies => self.handle_part_request(now, to, height, 0),
            _ => {}
        }
        self.send([to], &Message::At(self.next_height()));
    }

    /// Returns the decision at `height`, if it is still retained.
    fn recent(&self, height: u64) -> Option<&Decision> {
        let age = usize::try_from(self.moment().height.checked_sub(height)?).ok()?;
        self.server.recent.decisions.iter().nth_back(age).filter(|_| height > 0)
    }

    /// Packs as many of these decisions as fit in a datagram, or a single large one. Also returns their size and
    /// content.
    pub(super) fn pack_decisions(&self, heights: RangeInclusive<u64>) -> Option<(Vec<Message>, usize, Content)> {
        let first = *heights.start();
        let mut messages = Vec::new();
        let mut bytes = Vec::new();
        let mut len = 0;
        for message in heights.map_while(|height| Some(Message::Decided(height, self.recent(height)?.clone()))) {
            message.write(&mut bytes);
            if bytes.len() > MAX_SMALL_BATCH_BYTES && len > 0 {
                break;
            }
            len = bytes.len();
            messages.push(message);
        }
        let end = first + messages.len() as u64;
        (len > 0).then_some((messages, len, Content::Decisions(first..end)))
    }

    /// Sends parts of the snapshot at `height`, or of the current snapshot if that one is gone.
    pub(crate) fn handle_part_request(&mut self, now: Instant, to: NodeId, height: u64, part: u64) {
        // The first parts may already be in flight, and a newer snapshot would restart the transfer.
        let begun = self
            .feeds
            .snapshot_height_for(to)
            .filter(|begun| *begun > height && self.server.snapshot_at(*begun).is_some());
        let (height, part) = begun.map_or((height, part), |begun| (begun, 0));
        let Some(state) = &self.state else { return };
        let newest = state.now.height;
        if newest < height {
            return self.send([to], &Message::At(self.next_height()));
        }
        // The receiver will need the decisions that follow the snapshot, so they must still be retained.
        let is_usable = |outgoing: &OutgoingSnapshot| {
            let (is_new, kept) = (outgoing.height != height, self.server.recent.decisions.len());
            let limit =
                if is_new { kept.min(SNAPSHOT_MAX_LAG.0.max(outgoing.len() / SNAPSHOT_MAX_LAG.1)) } else { kept };
            outgoing.height >= height && newest.saturating_sub(outgoing.height) <= limit as u64
        };
        if state.faults == Faults::Crashes && !self.server.outgoing.as_ref().is_some_and(is_usable) {
            self.take_snapshot();
        }
        let Some(outgoing) = &mut self.server.outgoing else { return };
        outgoing.used_at = now;
        let part = if outgoing.height == height { part } else { 0 };
        let subject = Subject::State(outgoing.height);
        self.feed(now, to, subject, part);
    }

    /// Confirms a snapshot's hash to a member that asks, if it matches the local snapshot.
    pub(crate) fn handle_attestation_request(&mut self, from: NodeId, height: u64, sum: Id) {
        if self.server.outgoing.as_ref().is_some_and(|outgoing| (outgoing.height, outgoing.sum) == (height, sum)) {
            self.send([from], &Message::Sum { height, sum, asks: false });
        }
    }
}
