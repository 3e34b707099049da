//! Tracks which messages of an origin were received, and which of them are kept.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use crate::identity::{Identity, NodeId};
use crate::time::Instant;
use crate::window::{MAX_SEQUENCE_GAP, Window};
use crate::wire::broadcast::Announcement;

/// Maximum time for which the report of a loss waits because the loss may still grow.
const MAX_REPORT_DELAY: Duration = Duration::from_secs(20);

/// Numbers that were given up and are not reported yet. In a flood, each new message may add one.
#[derive(Debug)]
struct Loss {
    since: Instant,
    first: u64,
    last: u64,
    count: u64,
}

/// How far this node has come with the messages that their origin keeps for it.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    /// The origin keeps the messages after this number.
    pub(crate) released: u64,
    /// When the origin last asked.
    pub(crate) asked_at: Instant,
    /// No kept message up to this number is missing.
    pub(crate) received: u64,
    /// Since when the next message is known to be missing.
    pub(crate) stalled_since: Option<Instant>,
    /// The missing messages up to this number are requested from the origin.
    pub(crate) repair_through: u64,
}

/// A pass over the missing numbers of one origin.
#[derive(Debug, Default)]
pub(crate) struct Pass {
    /// The last number that was asked for.
    pub(super) through: u64,
    /// When the answers to the last request are due. The next pass does not begin before.
    pub(super) answered_by: Instant,
}

/// Messages received from one generation of an origin.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) generation: u64,
    window: Window,
    /// When a message of the origin last arrived.
    pub(crate) heard: Instant,
    /// When messages of the origin were last requested.
    pub(crate) asked: Option<Instant>,
    pub(super) pass: Pass,
    /// `None` until the origin has asked for a confirmation.
    pub(crate) progress: Option<Box<Progress>>,
    loss: Option<Box<Loss>>,
    /// Lowest number that may still be in the history.
    pub(crate) first_held: u64,
    /// Highest number that is old enough to be announced.
    pub(crate) last_aged: u64,
    /// Number of messages in the history.
    pub(crate) held: usize,
    /// Number of the first message heard of, or 0 if there was none. Earlier messages do not count as missed.
    pub(crate) from: u64,
    /// The last number that a digest had when this node first heard of the origin. Messages up to it are history.
    pub(crate) history: u64,
    /// Number of the last ordered message that was delivered.
    pub(crate) last_ordered: u64,
    /// The range from the first to the last ordered message that was reported in a gap.
    pub(crate) ordered_gap: (u64, u64),
    /// Lowest number received, and when that message came, if it came late. It is 0 once the beginning is settled.
    lowest: u64,
    late_start: Option<Instant>,
    /// The origin's own history begins after this number, and since when that is known.
    dropped: Option<(u64, Instant)>,
    /// Highest number received.
    pub(crate) top: u64,
    /// Since when messages are missing, and the last number that may be missing.
    hole: Option<(Instant, u64)>,
    /// Whether a message was for the application, and not only for the key-value store.
    pub(super) has_application_messages: bool,
    /// The records of the origin's earlier generations, ascending. Only the record of the latest generation has them.
    pub(super) former: Vec<Origin>,
    /// Generations below this one get no new record, because their messages may have been delivered here already.
    pub(super) first_open_generation: u64,
}

impl Origin {
    pub(crate) fn new(generation: u64, now: Instant) -> Self {
        Self {
            generation,
            window: Window::new(MAX_SEQUENCE_GAP),
            heard: now,
            asked: None,
            pass: Pass::default(),
            progress: None,
            loss: None,
            first_held: u64::MAX,
            last_aged: 0,
            held: 0,
            from: 0,
            history: 0,
            last_ordered: 0,
            ordered_gap: (0, 0),
            lowest: u64::MAX,
            late_start: None,
            dropped: None,
            top: 0,
            hole: None,
            has_application_messages: false,
            former: Vec::new(),
            first_open_generation: 0,
        }
    }

    /// Returns this record or that of a former generation.
    pub(super) fn record(&self, generation: u64) -> Option<&Self> {
        if self.generation == generation {
            return Some(self);
        }
        self.former.iter().find(|record| record.generation == generation)
    }

    pub(super) fn record_mut(&mut self, generation: u64) -> Option<&mut Self> {
        if self.generation == generation {
            return Some(self);
        }
        self.former.iter_mut().find(|record| record.generation == generation)
    }

    /// Returns the records of all generations after this one.
    pub(super) fn records_after(&self, generation: u64) -> impl Iterator<Item = &Self> {
        self.former.iter().chain([self]).filter(move |record| record.generation > generation)
    }

    /// Drops the record of a former generation for good. Returns its missing numbers, as [`Self::give_up`] does.
    pub(super) fn close(&mut self, mut former: Self) -> Option<(u64, u64, u64)> {
        self.first_open_generation = self.first_open_generation.max(former.generation.saturating_add(1));
        if let Some(numbers) = former.give_up(former.top) {
            former.add_loss(former.heard, numbers);
        }
        former.loss.map(|loss| (loss.first, loss.last, loss.count))
    }

    /// Adds numbers that were given up to the next report.
    pub(super) fn add_loss(&mut self, now: Instant, (first, last, count): (u64, u64, u64)) {
        let loss = self.loss.get_or_insert_with(|| Box::new(Loss { since: now, first, last, count: 0 }));
        loss.first = loss.first.min(first);
        loss.last = loss.last.max(last);
        loss.count = loss.count.saturating_add(count);
    }

    pub(super) fn has_loss(&self) -> bool {
        self.loss.is_some()
    }

    /// Takes the numbers to report, unless the number after them is missing too.
    pub(super) fn take_loss(&mut self, now: Instant) -> Option<(u64, u64, u64)> {
        let floor = self.floor();
        let loss = self
            .loss
            .take_if(|loss| loss.last != floor || floor >= self.top || now >= loss.since + MAX_REPORT_DELAY)?;
        Some((loss.first, loss.last, loss.count))
    }

    /// Notes that the messages from `first` on were meant for this node, even if it heard of the origin only later.
    pub(crate) fn expect_from(&mut self, now: Instant, first: u64) {
        self.begin(first);
        if first < self.from.min(self.lowest) {
            let last = self.floor().min(self.from.min(self.lowest) - 1);
            if first <= last {
                self.add_loss(now, (first, last, last - first + 1));
            }
            self.from = first;
        }
        // The beginning is known now, and need not be guessed.
        self.late_start = None;
        self.lowest = 0;
    }

    /// Settles the beginning: exactly the missing numbers from `first` on count as holes.
    pub(super) fn watch_from(&mut self, first: u64) {
        self.from = first;
        self.late_start = None;
        self.lowest = 0;
    }

    /// The range in which messages were received, or count as holes.
    pub(super) fn received_range(&self) -> Option<(u64, u64)> {
        let low = if self.lowest == 0 { self.from } else { self.from.min(self.lowest) };
        (1..=self.top).contains(&low).then_some((low, self.top))
    }

    /// The first missing number above `after` that lies between received ones, but counts as no hole. That happens if
    /// older messages are pulled after the first one.
    pub(super) fn first_unwatched(&self, after: u64) -> Option<u64> {
        let lowest = Some(self.lowest).filter(|lowest| *lowest > 0)?;
        self.missing(lowest.max(after.saturating_add(1)), self.from.saturating_sub(1)).next()
    }

    /// The first number above `after` that is missing between received ones, and was not reported.
    #[cfg(feature = "kv")]
    pub(super) fn first_unreported(&self, after: u64) -> Option<u64> {
        let first = after.saturating_add(1);
        let given_up = self.loss.as_ref().filter(|loss| loss.last >= first).map(|loss| loss.first.max(first));
        given_up.or_else(|| self.missing(self.received_range()?.0.max(first), self.top).next())
    }

    /// The number up to which no message after `after` is missing.
    pub(super) fn complete_through(&self, after: u64) -> u64 {
        self.missing(after.saturating_add(1), self.top).next().map_or(self.top, |missing| missing - 1).max(after)
    }

    /// Whether the record has no message in the history, no former generation and no loss to report.
    pub(super) fn is_unused(&self) -> bool {
        self.held == 0 && self.former.is_empty() && !self.has_loss()
    }

    /// Whether the history has messages of this generation that are old enough to be listed in a digest.
    pub(super) fn has_messages_to_announce(&self) -> bool {
        self.held > 0 && self.first_held <= self.last_aged
    }

    /// The entry of this generation in a digest.
    pub(super) fn announcement(&self, id: NodeId) -> Announcement {
        Announcement { origin: Identity::new(id, self.generation), first: self.first_held, last: self.last_aged }
    }

    pub(crate) fn contains(&self, sequence: u64) -> bool {
        self.window.contains(sequence)
    }

    /// Sets the first number heard of, if there was none yet.
    pub(crate) fn begin(&mut self, first: u64) {
        if self.from == 0 {
            self.from = first;
        }
    }

    /// Every message up to this number was received or given up.
    pub(crate) fn floor(&self) -> u64 {
        self.window.floor()
    }

    /// Looks for messages missing before `sequence`, which has just arrived. Gives up those that have been missing for
    /// longer than `patience`, and returns the first number, the last number and the count.
    pub(crate) fn look_for_holes(
        &mut self,
        now: Instant,
        sequence: u64,
        patience: Duration,
    ) -> Option<(u64, u64, u64)> {
        let first = self.from.max(self.floor().saturating_add(1));
        let hole = self.hole.filter(|(_, last)| *last >= first);
        self.hole = hole.or_else(|| (sequence > first).then_some((now, sequence - 1)));
        let (since, last) = self.hole?;
        if now <= since + patience {
            return None;
        }
        self.hole = None;
        self.give_up(last)
    }

    /// Notes a message that is `late` although this node was a member when it was sent. Returns whether it is the
    /// lowest one, so that earlier ones may have been missed as well.
    pub(crate) fn note_arrival(&mut self, now: Instant, sequence: u64, late: bool) -> bool {
        if sequence < self.lowest {
            (self.lowest, self.late_start) = (sequence, (late && sequence > 1).then_some(now));
        }
        self.late_start.is_some()
    }

    /// Notes the first number that the origin itself still holds.
    pub(crate) fn note_first_kept(&mut self, now: Instant, first: u64) {
        let last = first.saturating_sub(1).min(self.top);
        if self.missing(self.from, last).next().is_some() {
            self.dropped.get_or_insert((last, now));
        }
    }

    /// Gives up missing numbers that the origin has dropped, once no member has offered any for `patience`. `overflows`
    /// says that the history is full. After a late start, the numbers before the lowest have probably left it unseen.
    pub(crate) fn give_up_dropped(
        &mut self,
        now: Instant,
        patience: Duration,
        overflows: bool,
    ) -> Option<(u64, u64, u64)> {
        let asked = self.asked.unwrap_or(Instant::ZERO);
        let is_over = |since: Instant| now >= asked.max(since) + patience;
        if self.late_start.take_if(|since| is_over(*since)).is_some() && overflows {
            self.from = self.from.max(self.lowest);
            let last = core::mem::take(&mut self.lowest) - 1;
            return Some((1, last, last));
        }
        let (last, _) = self.dropped.take_if(|(_, since)| is_over(*since))?;
        self.give_up(last)
    }

    /// Whether a number below the highest one is missing, or may be.
    pub(crate) fn has_holes(&self) -> bool {
        self.has_loss() || self.late_start.is_some() || self.missing(self.from, self.top).next().is_some()
    }

    /// Whether a number has been missing since before `before`, and it is not known that the origin has dropped it.
    pub(crate) fn needs_digest(&self, before: Instant) -> bool {
        self.dropped.is_none() && self.hole.is_some_and(|(since, _)| since <= before)
    }

    /// Gives up the missing numbers up to `last`, and returns the first number, the last number and the count.
    pub(crate) fn give_up(&mut self, last: u64) -> Option<(u64, u64, u64)> {
        let mut missing = self.window.missing(self.from, last);
        let first = missing.next()?;
        let (last, count) = missing.fold((first, 1), |(_, count), at| (at, count + 1));
        _ = self.window.give_up(last);
        Some((first, last, count))
    }

    pub(super) fn set_span(&mut self, span: u64) {
        self.window.span = span;
    }

    /// Notes a new number. Returns how many older ones were given up to make room for it.
    pub(crate) fn insert(&mut self, sequence: u64) -> u64 {
        self.top = self.top.max(sequence);
        self.window.insert(sequence)
    }

    /// Returns the numbers from `first` to `last` that are missing and can still be received, ascending.
    pub(crate) fn missing(&self, first: u64, last: u64) -> impl Iterator<Item = u64> + '_ {
        self.window.missing(first, last)
    }
}
