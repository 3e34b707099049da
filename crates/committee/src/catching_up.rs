//! Members that are late, and those that help them.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::{BEAT, Committee, Item, News};
use crate::context::Id;
use crate::history::Recent;
use crate::machine::Machine;
use crate::message::Message;
use crate::signing::Faults;
use crate::state::State;
use crate::transfer::Outgoing;
use crate::versions::Version;

/// Number of decisions that are sent at a time.
const BURST: usize = 16;
/// Maximum number of members that follow one seat.
const MAX_FOLLOWERS: usize = 1024;
/// Shortest time between two requests for what is missing.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Length of the longest batch that surely fits a datagram.
const DATAGRAM: usize = 900;
/// Number of decisions by which a copy of the state may be old when a transfer begins: at least, and one for this many bytes.
const STALE: (usize, usize) = (64, 16 << 10);

/// A state that this member has received, and the seats that vouch for it.
pub(crate) struct Unproven {
    height: u64,
    state: Vec<u8>,
    sum: Id,
    vouchers: BTreeSet<NodeId>,
}

/// Decisions that another member has. They are usually on their way, and are asked for if they do not come.
pub(crate) struct Gap {
    known_by: NodeId,
    /// The height after them.
    end: u64,
    pub(crate) ask_at: Instant,
}

impl<M: Machine> Committee<M> {
    /// The number of parts that have come of a state that is on its way to this member.
    pub fn parts_received(&self) -> u64 {
        self.incoming.as_ref().map_or(0, |incoming| incoming.missing)
    }

    /// Notes that another member is at a later height. The next decision may need this member's vote.
    pub(crate) fn note_gap(&mut self, now: Instant, known_by: NodeId, end: u64) {
        self.gap.get_or_insert(Gap { known_by, end, ask_at: now + ASK_AGAIN });
    }

    /// Sends a heartbeat, and asks for what is missing. A member with a seat tells one other seat where it is. Others
    /// turn to one seat as long as it answers.
    pub(crate) fn beat(&mut self, now: Instant) {
        self.followers.retain(|_, asked| now.since(*asked) < 4 * BEAT);
        self.versions.unsure = self.versions.unsure.saturating_sub(1);
        self.versions.has_old_follower =
            self.versions.unsure > 0 || self.followers.keys().any(|id| self.versions.is_old(*id));
        self.versions.refused.take_if(|(.., asked)| now.since(*asked) >= 4 * BEAT);
        if self.faults() == Faults::Crashes {
            self.outgoing.take_if(|outgoing| now.since(outgoing.used_at) >= 4 * BEAT);
        }
        self.claim_seat(now);
        self.watch_rival(now);
        if self.consensus.is_some() {
            // All members of the cluster may have restarted with an empty map.
            self.announce();
        }
        self.drop_outdated();
        let mut others = self.sources();
        if self.is_outdated() {
            self.beat_at = now + BEAT / 4;
            return self.send(others, &self.missing());
        }
        if self.consensus.is_none() && others.iter().any(|id| !self.down.contains(id)) {
            others.retain(|id| !self.down.contains(id));
        }
        if others.is_empty() {
            if self.consensus.is_none() {
                // There is nobody to ask. News of a committee wake this member.
                self.beat_at = Instant::FAR_FUTURE;
            }
            return;
        }
        if self.consensus.is_some() {
            self.turn += 1;
            self.send([others[self.turn % others.len()]], &Message::At(self.next()));
            return;
        }
        let is_wanted = self.wanted().contains(&self.me) || self.born.is_some();
        // A state that nobody keeps current would hide a later list of seats, which may name this member.
        let is_idle = self.own.is_empty() && self.reads.len() == 0;
        if !is_wanted && !self.follows && is_idle && self.later_notice().is_none() {
            self.is_dormant = self.state.is_some();
            self.beat_at = Instant::FAR_FUTURE;
            return;
        }
        // The seat that was asked may have restarted, and lack the state too.
        let is_unanswered = self.state.is_none() && self.incoming.is_none() && now.since(self.heard_at) >= BEAT / 4;
        if is_unanswered || now.since(self.heard_at) > 2 * BEAT || self.is_late(now) {
            self.turn += 1;
            self.incoming = None;
        }
        if self.state.is_none() || self.is_dormant {
            self.beat_at = now + BEAT / 4;
        }
        self.send([others[self.turn % others.len()]], &self.missing());
    }

    /// The request for what this member needs next.
    fn missing(&self) -> Message {
        match &self.incoming {
            Some(incoming) => Message::NeedPart { height: incoming.height, part: incoming.missing },
            None => Message::Need(self.next()),
        }
    }

    /// Asks a member for decisions that it seems to know.
    pub(crate) fn need(&mut self, now: Instant, from: NodeId) {
        if self.incoming.is_none() && now >= self.needed_at + ASK_AGAIN {
            self.ask_for_decisions(now, from);
        }
    }

    fn ask_for_decisions(&mut self, now: Instant, from: NodeId) {
        (self.needed_at, self.needed_from) = (now, self.next());
        self.send([from], &Message::Need(self.next()));
    }

    /// Asks for more decisions as soon as the last ones have come, so that it gains on a busy committee.
    pub(crate) fn catch_up(&mut self, now: Instant) {
        let next = self.next();
        self.gap.take_if(|gap| gap.end <= next);
        if let Some(gap) = self.gap.take_if(|gap| gap.ask_at <= now) {
            self.need(now, gap.known_by);
        }
        self.ahead.take_if(|(_, height)| *height <= next);
        if let Some((from, _)) =
            self.ahead.filter(|_| self.incoming.is_none() && next >= self.needed_from + BURST as u64)
        {
            self.ask_for_decisions(now, from);
        }
    }

    /// Another member is at this height.
    pub(crate) fn at(&mut self, now: Instant, from: NodeId, height: u64) {
        self.heard_at = now;
        if std::mem::take(&mut self.is_dormant) && !self.own.is_empty() {
            self.ask(now);
        }
        if self.incoming.as_ref().is_some_and(|incoming| incoming.height >= height) {
            // The member that is to send the state lacks it itself.
            self.incoming = None;
            self.turn += 1;
        } else if height > self.next() {
            self.ahead = Some((from, height));
            self.note_gap(now, from, height);
            self.need(now, from);
        } else if height < self.next() {
            self.help(now, from, height);
        }
    }

    /// Another member needs the decisions from this height on.
    pub(crate) fn needed(&mut self, now: Instant, from: NodeId, height: u64) {
        if self.state.is_none() {
            return;
        }
        let is_known = self.followers.contains_key(&from);
        if !self.seats().contains(&from) && (is_known || self.followers.len() < MAX_FOLLOWERS) {
            self.followers.insert(from, now);
            self.versions.has_old_follower |= self.versions.is_old(from);
        }
        if height < self.next() {
            self.help(now, from, height);
        } else {
            self.send([from], &Message::At(self.next()));
        }
    }

    /// Sends the decisions from this height on, or the whole state if they are too many.
    pub(crate) fn help(&mut self, now: Instant, to: NodeId, height: u64) {
        let (missing, recent) = (usize::try_from(self.next() - height).unwrap_or(usize::MAX), &self.recent.decisions);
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
        self.send([to], &Message::At(self.next()));
    }

    /// Sends parts of the state at a height, or of the present state if that one is gone.
    pub(crate) fn part_needed(&mut self, now: Instant, to: NodeId, height: u64, part: u64) {
        let Some(state) = &self.state else { return };
        let newest = state.now.height;
        if newest < height {
            return self.send([to], &Message::At(self.next()));
        }
        // A member that has the state goes on with the decisions after it, so these must be at hand.
        let is_usable = |outgoing: &Outgoing| {
            let (is_new, kept) = (outgoing.height != height, self.recent.decisions.len());
            let limit = if is_new { kept.min(STALE.0.max(outgoing.len() / STALE.1)) } else { kept };
            outgoing.height >= height && newest.saturating_sub(outgoing.height) <= limit as u64
        };
        if state.faults == Faults::Crashes && !self.outgoing.as_ref().is_some_and(is_usable) {
            self.copy_state();
        }
        let Some(outgoing) = &mut self.outgoing else { return };
        outgoing.used_at = now;
        let part = if outgoing.height == height { part } else { 0 };
        let parts: Vec<Message> = outgoing.parts(part, self.versions.is_new(to)).collect();
        parts.iter().for_each(|part| self.send([to], part));
    }

    /// Receives a part of the state.
    pub(crate) fn part(&mut self, now: Instant, from: NodeId, height: u64, len: u64, part: u64, bytes: Vec<u8>) {
        self.heard_at = now;
        let Some(incoming) = self.incoming.as_mut().filter(|incoming| incoming.height == height) else { return };
        if incoming.add(len, part, bytes) {
            let part = incoming.missing;
            self.send([from], &Message::NeedPart { height, part });
        } else if incoming.is_complete() {
            let state = self.incoming.take().map(|incoming| incoming.bytes).unwrap_or_default();
            let sum = crate::transfer::sum(&state, self.faults());
            self.unproven = Some(Unproven { height, state, sum, vouchers: BTreeSet::new() });
            self.vouched(now, from, height, sum);
            if self.unproven.is_some() {
                self.send(self.others(), &Message::Sum { height, sum, asks: true });
            }
        }
    }

    /// Answers a member that asks if a state is right.
    pub(crate) fn check_sum(&mut self, from: NodeId, height: u64, sum: Id) {
        if self.outgoing.as_ref().is_some_and(|outgoing| (outgoing.height, outgoing.sum) == (height, sum)) {
            self.send([from], &Message::Sum { height, sum, asks: false });
        }
    }

    /// Takes over the state that was received, once so many seats vouch for it that one of them does not lie.
    pub(crate) fn vouched(&mut self, now: Instant, from: NodeId, height: u64, sum: Id) {
        let (seats, faults) = (self.seats(), self.faults());
        let Some(unproven) = &mut self.unproven else { return };
        let is_believed = faults == Faults::Crashes || seats.contains(&from);
        if (unproven.height, unproven.sum) != (height, sum) || !is_believed {
            return;
        }
        unproven.vouchers.insert(from);
        if unproven.vouchers.len() >= faults.believable(seats.len()) {
            let state = self.unproven.take().and_then(|unproven| State::read(&unproven.state));
            let dropped = self.dropped.filter(|(committee, _)| *committee == self.name());
            let least = dropped.map_or(0, |(_, height)| height).max(self.next());
            if let Some(state) = state.filter(|state| state.now.height >= least) {
                self.restore(now, state);
                // The copy may be old, and the seats that it names may be gone.
                self.note_gap(now, from, self.next() + 1);
            }
        }
    }

    /// Takes over a state that others have decided.
    fn restore(&mut self, now: Instant, state: State<M>) {
        let decided = state.next(self.me, self.own.generation).map_or(0, |next| next - 1);
        self.state = Some(state);
        self.is_dormant = false;
        self.reads.hurry(now);
        self.revision += 1;
        (self.recent, self.outgoing) = (Recent::default(), None);
        self.resume.clear();
        (self.decided_at, self.clock_at) = (now, now);
        self.clock = (now, self.moment().clock);
        if self.born.is_some() {
            self.begin_log(now);
        }
        self.journal.hold(Item::News(News::Restored));
        for ticket in self.own.decided(decided) {
            self.journal.hold(Item::News(News::Answer { ticket, answer: None }));
        }
        if !self.own.is_empty() {
            self.ask(now);
        }
        self.claim_seat(now);
        self.beat_at = now;
    }
}
