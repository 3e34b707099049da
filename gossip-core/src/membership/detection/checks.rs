//! Open checks of whether a member is alive: the pings that were sent, and the next step if none is answered.
//!
//! ```text
//! direct    ping, wait, ping, wait
//! indirect  ping, ask helpers, wait, again    a claim of others needs no helpers: a third ping, then it is believed
//! suspected ping each quarter of a period, tell the observers, until somebody gets an answer or enough have none
//! ```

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

/// Maximum number of open checks. Claims about further members are dropped, until the table digest brings them again.
pub(in crate::membership) const MAX_CHECKS: usize = 1024;
/// Number of pings of a check whose times are remembered.
const REMEMBERED: usize = 8;
/// Number of abandoned checks remembered, so that late answers can still be measured.
const MAX_ABANDONED: usize = 16;
/// Index that stands for no check.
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
    /// Number of the last request to helpers.
    pub(in crate::membership) number: u32,
    /// Number of times that helpers were asked.
    pub(in crate::membership) times: u8,
    /// The check does not end before this time, even if all helpers have replied.
    pub(in crate::membership) earliest_end: Instant,
    /// Number of helpers of the last request that have not replied yet.
    pub(in crate::membership) missing: u8,
    /// Number of replies to all requests. A reply that comes after the next request does not count.
    pub(in crate::membership) heard: u8,
}

/// The check of one member.
#[derive(Debug)]
pub(in crate::membership) struct Check {
    pub(in crate::membership) index: MemberIndex,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) claim: Option<Claimed>,
    /// When the first unanswered ping was sent, by this node or by an accuser.
    pub(in crate::membership) since: Instant,
    pub(super) stage: Stage,
    /// When the next step is due.
    pub(in crate::membership) until: Instant,
    /// Number of the first ping. Each further ping has the next number.
    pub(in crate::membership) number: u32,
    pub(super) attempts: u32,
    /// When the last pings were sent, by attempt.
    sent: [Instant; REMEMBERED],
    /// When the last answer of any kind came from the member.
    pub(in crate::membership) answered: Option<Instant>,
    pub(in crate::membership) helpers: Helpers,
    pub(in crate::membership) case: Option<Box<Case>>,
}

impl Check {
    /// Counts another ping, and returns its number.
    pub(in crate::membership) fn ping(&mut self, now: Instant) -> u32 {
        self.sent[self.attempts as usize % REMEMBERED] = now;
        self.attempts += 1;
        self.number.wrapping_add(self.attempts - 1)
    }

    pub(super) fn last_number(&self) -> u32 {
        self.number.wrapping_add(self.attempts.saturating_sub(1))
    }

    /// Returns how long the answer to a ping took, or `None` if the ping does not belong to this check. If the time of
    /// the ping is not remembered any more, the result is a lower bound.
    pub(in crate::membership) fn round_trip(&self, now: Instant, number: u32) -> Option<Duration> {
        let attempt = number.wrapping_sub(self.number);
        let known = attempt.max(self.attempts.saturating_sub(REMEMBERED as u32));
        (attempt < self.attempts).then(|| now.since(self.sent[known as usize % REMEMBERED]))
    }

    /// Time since the first ping. It is wrong after more than [`REMEMBERED`] pings.
    pub(super) fn age(&self, now: Instant) -> Duration {
        now.since(self.sent[0])
    }

    /// Begins the check anew at `at`, as if no ping had been sent.
    pub(in crate::membership) fn restart(&mut self, at: Instant) {
        self.number = self.number.wrapping_add(self.attempts);
        (self.stage, self.attempts, self.helpers, self.until) = (Stage::Direct, 0, Helpers::default(), at);
    }

    pub(in crate::membership) fn case(&mut self) -> &mut Case {
        self.case.get_or_insert_default()
    }
}

/// All open checks. The notes on a member contain the index of its check.
#[derive(Debug, Default)]
pub(in crate::membership) struct Checks {
    open: Vec<Check>,
    /// Checks that ended without a result, because this node may not have been heard itself.
    abandoned: VecDeque<Check>,
    /// No check is due before this time.
    next: Option<Instant>,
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
            since: now,
            stage: Stage::Direct,
            until: now,
            number,
            attempts: 0,
            sent: [now; REMEMBERED],
            answered: None,
            helpers: Helpers::default(),
            case: None,
        });
        self.wake(now);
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
            self.next = None;
        }
        if let Some(moved) = self.open.get(usize::from(at)) {
            table.notes_mut(moved.index).check = at;
        }
        Some(closed)
    }

    /// Ends a check without a result. Answers that still arrive show how slow the path is.
    pub(super) fn abandon<P: Peer>(&mut self, table: &mut Table<P>, index: MemberIndex) {
        if let Some(check) = self.close(table, index) {
            if self.abandoned.len() == MAX_ABANDONED {
                self.abandoned.pop_front();
            }
            self.abandoned.push_back(check);
        }
    }

    /// Returns the round-trip time of an ack that arrived after its probe was given up.
    pub(super) fn late_round_trip(&self, now: Instant, from: Identity, number: u32) -> Option<Duration> {
        self.abandoned.iter().filter(|check| check.member == from).find_map(|check| check.round_trip(now, number))
    }

    /// Drops the abandoned checks after this node slept, because it cannot tell how long their answers took.
    pub(super) fn forget_abandoned(&mut self) {
        self.abandoned.clear();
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

    /// Returns the check whose helpers were last asked under this number.
    pub(super) fn asked_under(&mut self, number: u32) -> Option<&mut Check> {
        self.open.iter_mut().find(|check| check.helpers.times > 0 && check.helpers.number == number)
    }

    pub(in crate::membership) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Check> {
        self.open.iter_mut()
    }

    /// Number of suspected members.
    pub(super) fn suspects(&self) -> usize {
        self.open.iter().filter(|check| check.stage == Stage::Suspected).count()
    }

    /// Makes sure that the checks are looked at by this time.
    pub(super) fn wake(&mut self, at: Instant) {
        self.next = Some(self.next.map_or(at, |next| next.min(at)));
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next
    }

    /// Returns a member whose check is due. The caller must move its `until`, or close the check, before the next call.
    pub(in crate::membership) fn due(&mut self, now: Instant) -> Option<MemberIndex> {
        self.next.filter(|next| *next <= now)?;
        let due = self.open.iter().find(|check| check.until <= now);
        if due.is_none() {
            self.next = self.open.iter().map(|check| check.until).min();
        }
        due.map(|check| check.index)
    }
}
