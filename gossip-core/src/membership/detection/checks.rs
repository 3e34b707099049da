//! The state of each probe in flight. A check holds the pings that were sent to one member, and the deadline of the
//! next step if no ack arrives. See [`super::detect`] for checks, helpers and claims, and [`super::observers`] for
//! observers.
//!
//! | stage | steps |
//! |---|---|
//! | direct | ping, wait, ping, wait |
//! | indirect | ping, ask helpers, wait; repeated while too few helpers reply |
//! | suspected | ping each quarter of a period and notify the observers, until one gets an ack or enough confirm |
//!
//! A claim that a member is down is verified without helpers: by three or more direct pings.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;

use super::suspicion::Case;
use crate::identity::Identity;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::membership::Claim;

/// Maximum number of open checks. Reports that further members are down are dropped; anti-entropy brings them again.
pub(in crate::membership) const MAX_CHECKS: usize = 1024;
/// Number of recent pings of a check whose send times are kept, to measure round trips.
const MAX_TIMED_PINGS: usize = 8;
/// Number of checks that are kept after they were closed without an ack, so that late acks still measure the round trip.
const MAX_UNANSWERED: usize = 32;
/// Age from which such a check makes room for another one.
const MAX_LAG: Duration = Duration::from_secs(30);
/// The check index of a member that has no open check.
pub(in crate::membership) const NONE: u16 = u16::MAX;
const _: () = assert!(MAX_CHECKS < NONE as usize);

/// How far a check has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Stage {
    Direct,
    Indirect,
    Suspected,
}

/// Another member's claim that a live member failed or left. It is believed if that member does not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) struct Claimed {
    pub(in crate::membership) claim: Claim,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) incarnation: u64,
}

/// Members that were asked to ping the one being checked.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Helpers {
    /// The number in all requests of this check.
    pub(in crate::membership) request_number: u32,
    /// Number of times that helpers were asked.
    pub(in crate::membership) rounds: u8,
    /// The check does not end before this time, even if all helpers have replied.
    pub(in crate::membership) earliest_end: Instant,
    /// Number of helpers of the last request that have not replied yet.
    pub(in crate::membership) pending: u8,
    /// Number of replies to all requests.
    pub(in crate::membership) replies: u8,
}

/// The check of one member.
#[derive(Debug)]
pub(in crate::membership) struct Check {
    pub(in crate::membership) index: MemberIndex,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) claim: Option<Claimed>,
    /// When the first unanswered ping was sent, by this node or by a member that reported the silence.
    pub(in crate::membership) silent_since: Instant,
    /// When this node sent the first ping.
    pub(super) opened_at: Instant,
    /// Whether a [roll call](super::roll_call) has opened the check.
    pub(super) is_roll_call: bool,
    pub(super) stage: Stage,
    /// When the next step is due.
    pub(in crate::membership) deadline: Instant,
    /// Number of the first ping. Each further ping has the next number.
    pub(in crate::membership) number: u32,
    pub(super) pings_sent: u32,
    /// Number of pings that were sent before this process last stalled.
    pings_before_stall: u32,
    /// Send times of the latest pings: a ring buffer, indexed by the count of earlier pings.
    sent_at: [Instant; MAX_TIMED_PINGS],
    /// When the last response of any kind came from the member.
    pub(in crate::membership) last_response: Option<Instant>,
    pub(in crate::membership) helpers: Helpers,
    /// The reports of members that got no ack either.
    pub(in crate::membership) case: Option<Box<Case>>,
}

impl Check {
    /// Counts another ping, and returns its number.
    pub(in crate::membership) fn record_ping(&mut self, now: Instant) -> u32 {
        self.sent_at[self.pings_sent as usize % MAX_TIMED_PINGS] = now;
        self.pings_sent += 1;
        self.number.wrapping_add(self.pings_sent - 1)
    }

    pub(super) fn last_number(&self) -> u32 {
        self.number.wrapping_add(self.pings_sent.saturating_sub(1))
    }

    /// Returns how long the answer to a ping took, or `None` if the ping does not belong to this check. If the time of
    /// the ping is not remembered any more, the result is a lower bound.
    pub(in crate::membership) fn round_trip(&self, now: Instant, number: u32) -> Option<Duration> {
        let attempt = number.wrapping_sub(self.number);
        let known = attempt.max(self.pings_sent.saturating_sub(MAX_TIMED_PINGS as u32));
        (attempt < self.pings_sent).then(|| now.since(self.sent_at[known as usize % MAX_TIMED_PINGS]))
    }

    /// Time since the first ping, without the stalls of this process.
    pub(super) fn age(&self, now: Instant) -> Duration {
        now.since(self.opened_at)
    }

    /// Takes a stall of this process out of the member's silence. The silence before it still counts.
    pub(super) fn discount_stall(&mut self, now: Instant, stall: Duration) {
        self.silent_since = now.min(self.silent_since + stall);
        self.opened_at = now.min(self.opened_at + stall);
        self.pings_before_stall = self.pings_sent;
    }

    /// Whether the ack of this ping may have waited in the socket, so that it measures nothing.
    pub(super) fn is_from_before_stall(&self, number: u32) -> bool {
        number.wrapping_sub(self.number) < self.pings_before_stall
    }

    pub(in crate::membership) fn case(&mut self) -> &mut Case {
        self.case.get_or_insert_default()
    }
}

/// All open checks. The member table stores each member's index into `open`.
#[derive(Debug, Default)]
pub(in crate::membership) struct Checks {
    open: Vec<Check>,
    /// Checks that were closed without an ack. Either end may be reading its packets late.
    unanswered: VecDeque<Check>,
    /// No check is due before this time.
    next_deadline: Option<Instant>,
}

impl Checks {
    /// Opens a check, or returns `None` if too many are open. `number` must be random, so that nobody can guess it.
    pub(in crate::membership) fn open<P: Peer>(
        &mut self,
        table: &mut Table<P>,
        now: Instant,
        index: MemberIndex,
        number: u32,
    ) -> Option<&mut Check> {
        if self.open.len() >= MAX_CHECKS {
            return None;
        }
        table.notes_mut(index).check = self.open.len() as u16;
        self.open.push(Check {
            index,
            member: table.row(index).member,
            claim: None,
            silent_since: now,
            opened_at: now,
            is_roll_call: false,
            stage: Stage::Direct,
            deadline: now,
            number,
            pings_sent: 0,
            pings_before_stall: 0,
            sent_at: [now; MAX_TIMED_PINGS],
            last_response: None,
            helpers: Helpers::default(),
            case: None,
        });
        self.wake_by(now);
        self.open.last_mut()
    }

    /// Closes the check of a member, if there is one.
    pub(in crate::membership) fn close<P: Peer>(&mut self, table: &mut Table<P>, index: MemberIndex) -> Option<Check> {
        let at = core::mem::replace(&mut table.notes_mut(index).check, NONE);
        if at == NONE {
            return None;
        }
        let closed = self.open.swap_remove(usize::from(at));
        if self.open.is_empty() {
            // In most cases the answer came, and there is nothing left to wake up for.
            self.next_deadline = None;
        }
        if let Some(moved) = self.open.get(usize::from(at)) {
            table.notes_mut(moved.index).check = at;
        }
        Some(closed)
    }

    /// Closes a check that got no ack. Answers that still arrive show how slow the path is.
    pub(super) fn close_unanswered<P: Peer>(&mut self, table: &mut Table<P>, now: Instant, index: MemberIndex) {
        if let Some(check) = self.close(table, index) {
            self.await_late_acks(now, check);
        }
    }

    /// Keeps a closed check whose acks may still arrive. It displaces no check that still waits. Otherwise none would
    /// stay long enough when many members lag.
    pub(super) fn await_late_acks(&mut self, now: Instant, check: Check) {
        if self.unanswered.front().is_some_and(|oldest| oldest.age(now) >= MAX_LAG) {
            self.unanswered.pop_front();
        }
        if self.unanswered.len() < MAX_UNANSWERED {
            self.unanswered.push_back(check);
        }
    }

    /// Returns the closed check that an ack belongs to, and the round trip of the ack.
    pub(super) fn find_closed(&self, now: Instant, from: Identity, number: u32) -> Option<(&Check, Duration)> {
        let mut checks = self.unanswered.iter().filter(|check| check.member == from);
        checks.find_map(|check| Some((check, check.round_trip(now, number)?)))
    }

    /// Drops the unanswered checks after this node slept, because it cannot tell how long their answers took.
    pub(super) fn forget_unanswered(&mut self) {
        self.unanswered.clear();
    }

    pub(in crate::membership) fn get<P: Peer>(&self, table: &Table<P>, index: MemberIndex) -> Option<&Check> {
        self.open.get(usize::from(table.notes(index).check))
    }

    pub(in crate::membership) fn get_mut<P: Peer>(
        &mut self,
        table: &Table<P>,
        index: MemberIndex,
    ) -> Option<&mut Check> {
        self.open.get_mut(usize::from(table.notes(index).check))
    }

    /// Returns the check whose ping requests have this number.
    pub(super) fn find_by_request(&mut self, number: u32) -> Option<&mut Check> {
        self.open.iter_mut().find(|check| check.helpers.rounds > 0 && check.helpers.request_number == number)
    }

    pub(in crate::membership) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Check> {
        self.open.iter_mut()
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Check> {
        self.open.iter()
    }

    /// Moves the timer forward to `at`, unless it fires earlier already.
    pub(super) fn wake_by(&mut self, at: Instant) {
        self.next_deadline = Some(self.next_deadline.map_or(at, |next| next.min(at)));
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Returns a member whose check is due. The caller must move its `deadline`, or close it, before the next call.
    pub(in crate::membership) fn due(&mut self, now: Instant) -> Option<MemberIndex> {
        self.next_deadline.filter(|next| *next <= now)?;
        let due = self.open.iter().find(|check| check.deadline <= now);
        if due.is_none() {
            self.next_deadline = self.open.iter().map(|check| check.deadline).min();
        }
        due.map(|check| check.index)
    }
}
