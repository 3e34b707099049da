//! The learner: a member that lacks decisions, with or without a seat.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::{Instant, NodeId};

use crate::committee::{Committee, News};
use crate::machine::Machine;
use crate::signing::Faults;
use crate::state::State;
use crate::wire::context::Id;
use crate::wire::message::Message;

use super::helper::BURST;
use super::offers::Offers;
use super::transfer::{self, Incoming};

/// Maximum number of messages that are kept for heights to come.
const EARLY: usize = 128;
/// Maximum number of them from one member.
const EARLY_EACH: usize = 32;
/// Shortest time between two requests for what is missing.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Time without a new part after which it is asked for again.
const PART_TIMEOUT: Duration = Duration::from_secs(1);
/// Number of such requests after which the transfer begins anew. Every second one goes to another member.
const PART_RETRIES: usize = 6;
/// Time after which early messages, and a state for which too few seats vouch, are dropped.
const KEPT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Learner {
    /// Messages about heights to come.
    early: Vec<(NodeId, Message)>,
    /// When the first of them came.
    early_since: Instant,
    gap: Option<Gap>,
    /// When this member last asked for decisions that it lacks.
    needed_at: Instant,
    /// The member that it asked then.
    needed_of: Option<NodeId>,
    /// The first of those decisions.
    needed_from: u64,
    /// The last member that said it was ahead of this one, and the height that it needs next.
    ahead: Option<(NodeId, u64)>,
    incoming: Option<Incoming>,
    retry: Option<Retry>,
    offers: Offers,
    unproven: Option<Unproven>,
    /// Since when this member receives states for which too few of its seats vouch.
    unproven_since: Option<Instant>,
}

/// The next request for a part that has not come.
#[derive(Clone, Copy)]
struct Retry {
    at: Instant,
    /// The member that has sent the last part.
    source: NodeId,
    /// The member that was asked last.
    asked: NodeId,
    /// Number of requests since that part.
    count: usize,
}

/// A state that this member has received, and the seats that vouch for it.
struct Unproven {
    height: u64,
    state: Vec<u8>,
    sum: Id,
    vouchers: BTreeSet<NodeId>,
    until: Instant,
}

/// Decisions that another member has. They are usually on their way, and are asked for if they do not come.
struct Gap {
    known_by: NodeId,
    /// The height after them.
    end: u64,
    ask_at: Instant,
}

impl Learner {
    /// Whether a state is on its way to this member.
    pub(crate) fn is_receiving(&self) -> bool {
        self.incoming.is_some()
    }

    pub(crate) fn drop_transfer(&mut self) {
        self.incoming = None;
    }

    /// Drops all that came from a committee that is gone.
    pub(crate) fn abandon(&mut self) {
        *self = Self { needed_at: self.needed_at, needed_from: self.needed_from, ..Self::default() };
    }

    /// Notes that the state has advanced.
    pub(crate) fn note_progress(&mut self) {
        self.unproven_since = None;
        self.offers = Offers::default();
    }

    pub(crate) fn unproven_since(&self) -> Option<Instant> {
        self.unproven_since
    }

    /// Takes an early message whose height has come.
    pub(crate) fn take_due(&mut self, next: u64) -> Option<(NodeId, Message)> {
        let is_due = |(_, message): &(NodeId, Message)| message.height().is_none_or(|height| height <= next);
        let due = self.early.iter().position(is_due).filter(|_| next > 0)?;
        Some(self.early.remove(due))
    }

    pub(crate) fn poll_timeout(&self) -> Option<Instant> {
        let retry = self.retry.filter(|_| self.is_receiving()).map(|retry| retry.at);
        let gap = self.gap.as_ref().map(|gap| gap.ask_at);
        let early = (!self.early.is_empty()).then_some(self.early_since + KEPT);
        let unproven = self.unproven.as_ref().map(|unproven| unproven.until);
        [gap, retry, early, unproven].into_iter().flatten().min()
    }

    fn drop_expired(&mut self, now: Instant) {
        if self.early_since + KEPT <= now {
            self.early = Vec::new();
        }
        self.unproven.take_if(|unproven| unproven.until <= now);
    }

    /// Whether the parts of the present transfer are expected from this member.
    fn is_source(&self, member: NodeId) -> bool {
        self.retry.is_some_and(|retry| member == retry.source || member == retry.asked)
    }
}

impl<M: Machine> Committee<M> {
    /// The number of parts that have come of a state that is on its way to this member.
    pub fn parts_received(&self) -> u64 {
        self.learner.incoming.as_ref().map_or(0, |incoming| incoming.missing)
    }

    /// Keeps a message about a later height, and asks for the decisions before it.
    pub(crate) fn keep_early(&mut self, now: Instant, from: NodeId, height: u64, message: Message) {
        let next = self.next_height();
        self.note_gap(now, from, height);
        if height > next + 1 || self.state.is_none() {
            self.need(now, from);
        }
        if self.learner.early.is_empty() {
            self.learner.early_since = now;
        }
        let early = &mut self.learner.early;
        let count = early.iter().filter(|(other, _)| *other == from).count();
        if early.len() < EARLY && count < EARLY_EACH && height <= next + EARLY as u64 {
            early.push((from, message));
        }
    }

    /// Notes that another member is at a later height. The next decision may need this member's vote.
    fn note_gap(&mut self, now: Instant, known_by: NodeId, end: u64) {
        self.learner.gap.get_or_insert(Gap { known_by, end, ask_at: now + ASK_AGAIN });
    }

    /// The request for what this member needs next.
    pub(crate) fn missing(&self) -> Message {
        match &self.learner.incoming {
            Some(incoming) => Message::NeedPart { height: incoming.height, part: incoming.missing },
            None => Message::Need(self.next_height()),
        }
    }

    /// Asks a member for decisions that it seems to know.
    pub(crate) fn need(&mut self, now: Instant, from: NodeId) {
        if self.learner.incoming.is_none() && now >= self.learner.needed_at + ASK_AGAIN {
            self.ask_for_decisions(now, from);
        }
    }

    fn ask_for_decisions(&mut self, now: Instant, from: NodeId) {
        self.learner.needed_at = now;
        self.learner.needed_of = Some(from);
        self.learner.needed_from = self.next_height();
        self.send([from], &Message::Need(self.next_height()));
    }

    /// Asks for more decisions as soon as the last ones have come, so that it gains on a busy committee.
    pub(crate) fn catch_up(&mut self, now: Instant) {
        let next = self.next_height();
        self.learner.incoming.take_if(|incoming| incoming.height < next);
        self.learner.drop_expired(now);
        self.repeat_transfer(now);
        self.learner.gap.take_if(|gap| gap.end <= next);
        if let Some(gap) = self.learner.gap.take_if(|gap| gap.ask_at <= now) {
            self.need(now, gap.known_by);
        }
        self.learner.ahead.take_if(|(_, height)| *height <= next);
        if let Some((from, _)) = self
            .learner
            .ahead
            .filter(|_| self.learner.incoming.is_none() && next >= self.learner.needed_from + BURST as u64)
        {
            self.ask_for_decisions(now, from);
        }
    }

    /// Asks again for a part that is overdue. The source may have restarted, or a link was cut.
    fn repeat_transfer(&mut self, now: Instant) {
        let Some(retry) = self.learner.retry.filter(|retry| retry.at <= now && self.learner.is_receiving()) else {
            return;
        };
        if retry.count == PART_RETRIES {
            self.learner.drop_transfer();
            self.heartbeat.rotate();
            return self.heartbeat.schedule(now);
        }

        let mut others = self.sources();
        others.retain(|id| *id != retry.source && !self.links.is_down(*id));
        let is_others_turn = retry.count % 2 == 1 && !others.is_empty();
        let to = if is_others_turn { others[retry.count / 2 % others.len()] } else { retry.source };
        self.learner.retry = Some(Retry { at: now + PART_TIMEOUT, asked: to, count: retry.count + 1, ..retry });
        self.send([to], &self.missing());
    }

    /// Another member is at this height.
    pub(crate) fn at(&mut self, now: Instant, from: NodeId, height: u64) {
        self.follower.hear(now);
        if self.follower.wake() && !self.requests.is_empty() {
            self.schedule_commands(now);
        }
        let may_end_transfer = self.faults() == Faults::Crashes || self.learner.is_source(from);
        if may_end_transfer && self.learner.incoming.as_ref().is_some_and(|incoming| incoming.height >= height) {
            // The member that is to send the state lacks it itself.
            self.learner.incoming = None;
            self.heartbeat.rotate();
        } else if height > self.next_height() {
            self.learner.ahead = Some((from, height));
            self.note_gap(now, from, height);
            self.need(now, from);
        } else if height < self.next_height() {
            self.help(now, from, height);
        }
    }

    /// Whether this member takes a part of a later state from another one.
    fn wants_part(&mut self, now: Instant, from: NodeId) -> bool {
        let is_receiving = self.learner.is_receiving();
        if is_receiving && self.learner.is_source(from) {
            return true;
        }
        let sources = self.sources();
        if self.faults() == Faults::Crashes {
            return sources.contains(&from) || self.learner.needed_of == Some(from);
        }
        if is_receiving || !sources.contains(&from) {
            return false;
        }

        // One liar must not make a current member believe that it is behind. If it is, the others offer states too.
        let believable = self.faults().believable(self.seats().len());
        let is_behind = self.learner.offers.add(now, from) >= believable || self.state.is_none();
        // The rest of the last transfer may still arrive, and the vouchers are on their way.
        let awaits_vouchers = self.learner.unproven.as_ref().is_some_and(|it| now + KEPT < it.until + PART_TIMEOUT);
        if awaits_vouchers {
            return false;
        }
        if is_behind && self.learner.offers.take_turn(from, believable) {
            return true;
        }
        if now >= self.learner.needed_at + ASK_AGAIN {
            self.learner.needed_at = now;
            self.send(sources.into_iter().filter(|id| *id != from), &Message::At(self.next_height()));
        }
        false
    }

    /// Receives a part of the state.
    pub(crate) fn part(&mut self, now: Instant, from: NodeId, height: u64, len: u64, part: u64, bytes: Vec<u8>) {
        if height < self.next_height() || !self.wants_part(now, from) {
            return;
        }
        if self.learner.incoming.as_ref().is_none_or(|incoming| incoming.height < height) {
            self.learner.incoming = Incoming::new(height, len);
            self.learner.retry = None;
        }
        self.follower.hear(now);
        let Some(incoming) = self.learner.incoming.as_mut().filter(|incoming| incoming.height == height) else {
            return;
        };
        let missing = incoming.missing;
        let is_due = incoming.add(len, part, bytes);
        if incoming.missing > missing || self.learner.retry.is_none() {
            self.learner.retry = Some(Retry { at: now + PART_TIMEOUT, source: from, asked: from, count: 0 });
        }
        if is_due {
            let part = incoming.missing;
            self.send([from], &Message::NeedPart { height, part });
        } else if incoming.is_complete() {
            let state = self.learner.incoming.take().map(|incoming| incoming.bytes).unwrap_or_default();
            let sum = transfer::sum(&state, self.faults());
            self.learner.unproven = Some(Unproven { height, state, sum, vouchers: BTreeSet::new(), until: now + KEPT });
            self.vouched(now, from, height, sum);
            if self.learner.unproven.is_some() {
                self.learner.unproven_since.get_or_insert(now);
                self.send(self.other_seats(), &Message::Sum { height, sum, asks: true });
            }
        }
    }

    /// Takes over the state that was received, once so many seats vouch for it that one of them does not lie.
    pub(crate) fn vouched(&mut self, now: Instant, from: NodeId, height: u64, sum: Id) {
        let (seats, faults) = (self.seats(), self.faults());
        let Some(unproven) = &mut self.learner.unproven else { return };
        let is_believed = faults == Faults::Crashes || seats.contains(&from);
        if (unproven.height, unproven.sum) != (height, sum) || !is_believed {
            return;
        }
        unproven.vouchers.insert(from);
        if unproven.vouchers.len() >= faults.believable(seats.len()) {
            let state = self.learner.unproven.take().and_then(|unproven| State::read(&unproven.state));
            let least = self.discovery.dropped_height(self.wire_id()).max(self.next_height());
            let Some(state) = state.filter(|state| state.now.height >= least) else { return };
            if self.state.as_ref().is_some_and(|own| !state.may_follow(own)) {
                self.history.note_difference(now, from);
            } else {
                self.restore(now, state);
                // The copy may be old, and the seats that it names may be gone.
                self.note_gap(now, from, self.next_height() + 1);
            }
        }
    }

    /// Takes over a state that others have decided.
    fn restore(&mut self, now: Instant, state: State<M>) {
        let decided = state.next_command_number(self.me, self.requests.generation()).map_or(0, |next| next - 1);
        self.clock.reset(now, state.now.clock);
        self.state = Some(state);
        self.revision += 1;
        self.note_digest();
        self.learner.note_progress();
        self.follower.wake();
        self.reads.hurry(now);
        self.helper.forget_history();
        self.voter.discard_replay_inputs();
        if self.log_generation.is_some() {
            self.begin_log(now);
        }

        self.hold_news(News::Restored);
        self.skip_commands(now, decided);
        self.claim_seat(now);
        self.heartbeat.schedule(now);
    }
}
