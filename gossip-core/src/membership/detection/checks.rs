//! The state of in-flight probes. A *check* holds the pings sent to one member, and the deadline for the next step if
//! no ack arrives. See [`super::detect`] for helpers and claims, and [`super::observers`] for observers.
//!
//! | stage | steps |
//! |---|---|
//! | direct | ping, wait, ping, wait |
//! | indirect | ping, ask helpers, wait; repeated while too few helpers reply |
//! | suspected | ping each quarter of a period and notify the observers, until one gets an ack or enough confirm |
//!
//! A report that a member is down is verified with three or more direct pings, without helpers.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use gossip_collections::VecDeque;

use super::suspicion::Accusations;
use crate::identity::Identity;
use crate::membership::table::Table;
use crate::membership::table::row::MemberIndex;
use crate::peer::Peer;
use crate::time::Instant;
use crate::wire::membership::Claim;

/// Maximum number of open checks (in-flight probes). At the limit, failure reports are dropped, and anti-entropy
/// redelivers them later.
pub(in crate::membership) const MAX_CHECKS: usize = 1024;
/// Number of recent pings per check whose send times are kept for measuring the round-trip time.
const MAX_TIMED_PINGS: usize = 8;
/// Maximum number of probes that are remembered after ending without an ack, so that late acks still yield round-trip
/// samples.
const MAX_UNANSWERED: usize = 32;
/// How long a probe that ended without an ack is kept in case the ack arrives late, measured from its first ping. After
/// that, a newer probe can evict it.
const MAX_LAG: Duration = Duration::from_secs(30);
/// The sentinel index for a member that has no open check (in-flight probe).
pub(in crate::membership) const NONE: u16 = u16::MAX;
const _: () = assert!(MAX_CHECKS < NONE as usize);

/// The stage that a probe of one member has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) enum Stage {
    Direct,
    Indirect,
    Suspected,
}

/// A report (*claim*) that a live member has failed or left. The report is accepted if that member does not respond to
/// pings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::membership) struct PendingClaim {
    pub(in crate::membership) claim: Claim,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) incarnation: u64,
}

/// The state of a check's indirect probes. *Helpers* are the members asked to ping the target.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::membership) struct Helpers {
    /// The request id shared by all indirect ping requests of this probe.
    pub(in crate::membership) request_number: u32,
    /// Number of rounds of indirect probes so far.
    pub(in crate::membership) rounds: u8,
    /// The earliest time at which this round of indirect probes may end, even if all helpers have replied. This leaves
    /// time to search for a relay.
    pub(in crate::membership) earliest_end: Instant,
    /// Number of helpers in the current round that have not replied yet.
    pub(in crate::membership) pending: u8,
    /// Total number of replies in all rounds.
    pub(in crate::membership) replies: u8,
}

/// An in-flight probe of one member.
#[derive(Debug)]
pub(in crate::membership) struct Check {
    pub(in crate::membership) index: MemberIndex,
    pub(in crate::membership) member: Identity,
    pub(in crate::membership) claim: Option<PendingClaim>,
    /// When the first unacknowledged ping was sent, either by this node or by a member that reported the suspect.
    pub(in crate::membership) silent_since: Instant,
    /// When this node sent the first ping.
    pub(super) opened_at: Instant,
    /// Whether the probe is part of a [roll call](super::roll_call), which probes all members after a mass failure.
    pub(super) is_roll_call: bool,
    pub(super) stage: Stage,
    /// When the next step is due.
    pub(in crate::membership) deadline: Instant,
    /// The number of the first ping. Subsequent pings are numbered consecutively.
    pub(in crate::membership) number: u32,
    pub(super) pings_sent: u32,
    /// Number of pings that were sent before this process last stalled.
    pings_before_stall: u32,
    /// A ring buffer of the times at which the most recent pings were sent, indexed by attempt.
    sent_at: [Instant; MAX_TIMED_PINGS],
    /// When a response of any kind last arrived from the member.
    pub(in crate::membership) last_response: Option<Instant>,
    pub(in crate::membership) helpers: Helpers,
    /// Suspicion reports from members that also got no ack.
    pub(in crate::membership) accusations: Option<Box<Accusations>>,
}

impl Check {
    /// Records that another ping is being sent, and returns its number.
    pub(in crate::membership) fn record_ping(&mut self, now: Instant) -> u32 {
        self.sent_at[self.pings_sent as usize % MAX_TIMED_PINGS] = now;
        self.pings_sent += 1;
        self.number.wrapping_add(self.pings_sent - 1)
    }

    pub(super) fn last_number(&self) -> u32 {
        self.number.wrapping_add(self.pings_sent.saturating_sub(1))
    }

    /// Returns the round-trip time of a ping, or `None` if it does not belong to this check. If its send time has been
    /// overwritten, the result is a lower bound.
    pub(in crate::membership) fn round_trip(&self, now: Instant, number: u32) -> Option<Duration> {
        let attempt = number.wrapping_sub(self.number);
        let known = attempt.max(self.pings_sent.saturating_sub(MAX_TIMED_PINGS as u32));
        (attempt < self.pings_sent).then(|| now.since(self.sent_at[known as usize % MAX_TIMED_PINGS]))
    }

    /// Returns the time since the first ping, excluding stalls of this process.
    pub(super) fn age(&self, now: Instant) -> Duration {
        now.since(self.opened_at)
    }

    /// Excludes a local stall from the time for which the member has been unresponsive. The time before the stall still
    /// counts.
    pub(super) fn discount_stall(&mut self, now: Instant, stall: Duration) {
        self.silent_since = now.min(self.silent_since + stall);
        self.opened_at = now.min(self.opened_at + stall);
        self.pings_before_stall = self.pings_sent;
    }

    /// Whether the ping with this number predates a local stall. Its ack may have waited in the socket buffer, so it is
    /// not a valid round-trip sample.
    pub(super) fn is_from_before_stall(&self, number: u32) -> bool {
        number.wrapping_sub(self.number) < self.pings_before_stall
    }

    pub(in crate::membership) fn accusations(&mut self) -> &mut Accusations {
        self.accusations.get_or_insert_default()
    }
}

/// All open checks (in-flight probes). For each member being probed, the member table stores the position of its check
/// in `open`.
#[derive(Debug, Default)]
pub(in crate::membership) struct Checks {
    open: Vec<Check>,
    /// Checks that were closed without an ack. The ack may still arrive if either side is slow to read its packets.
    unanswered: VecDeque<Check>,
    /// A lower bound on the deadlines of all open checks, used to set the timer.
    next_deadline: Option<Instant>,
}

impl Checks {
    /// Opens a check (the state of one probe), or returns `None` if too many are open. `number` must be random, so that
    /// acks cannot be forged.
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
        table.state_mut(index).check = self.open.len() as u16;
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
            accusations: None,
        });
        self.wake_by(now);
        self.open.last_mut()
    }

    /// Ends the in-flight probe of a member, if there is one.
    pub(in crate::membership) fn close<P: Peer>(&mut self, table: &mut Table<P>, index: MemberIndex) -> Option<Check> {
        let at = core::mem::replace(&mut table.state_mut(index).check, NONE);
        if at == NONE {
            return None;
        }
        let closed = self.open.swap_remove(usize::from(at));
        if self.open.is_empty() {
            // Usually only one probe is in flight and it has just been acked, so the timer is no longer needed.
            self.next_deadline = None;
        }
        if let Some(moved) = self.open.get(usize::from(at)) {
            table.state_mut(moved.index).check = at;
        }
        Some(closed)
    }

    /// Closes a check that got no ack, but retains it so that a late ack can measure the path's latency.
    pub(super) fn close_unanswered<P: Peer>(&mut self, table: &mut Table<P>, now: Instant, index: MemberIndex) {
        if let Some(check) = self.close(table, index) {
            self.await_late_acks(now, check);
        }
    }

    /// Retains a closed check whose acks may still arrive. If the list is full, the new check is dropped unless the
    /// oldest has expired. If the oldest were always evicted instead, checks would be discarded before their acks
    /// arrive whenever many members are slow.
    pub(super) fn await_late_acks(&mut self, now: Instant, check: Check) {
        if self.unanswered.front().is_some_and(|oldest| oldest.age(now) >= MAX_LAG) {
            self.unanswered.pop_front();
        }
        if self.unanswered.len() < MAX_UNANSWERED {
            self.unanswered.push_back(check);
        }
    }

    /// Returns the closed check that an ack belongs to, and the ack's round-trip time.
    pub(super) fn find_closed(&self, now: Instant, from: Identity, number: u32) -> Option<(&Check, Duration)> {
        let mut checks = self.unanswered.iter().filter(|check| check.member == from);
        checks.find_map(|check| Some((check, check.round_trip(now, number)?)))
    }

    /// Removes a member from the observers of all suspects, because its row is about to be freed.
    pub(in crate::membership) fn forget_observer(&mut self, index: MemberIndex) {
        for accusations in self.open.iter_mut().filter_map(|check| check.accusations.as_mut()) {
            accusations.ranked.retain(|observer| *observer != index);
        }
    }

    /// Drops the retained checks after a local stall, which makes their round-trip times meaningless.
    pub(super) fn forget_unanswered(&mut self) {
        self.unanswered.clear();
    }

    pub(in crate::membership) fn get<P: Peer>(&self, table: &Table<P>, index: MemberIndex) -> Option<&Check> {
        self.open.get(usize::from(table.state(index).check))
    }

    pub(in crate::membership) fn get_mut<P: Peer>(
        &mut self,
        table: &Table<P>,
        index: MemberIndex,
    ) -> Option<&mut Check> {
        self.open.get_mut(usize::from(table.state(index).check))
    }

    /// Returns the in-flight probe whose indirect ping requests have this request id.
    pub(super) fn find_by_request(&mut self, number: u32) -> Option<&mut Check> {
        self.open.iter_mut().find(|check| check.helpers.rounds > 0 && check.helpers.request_number == number)
    }

    pub(in crate::membership) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Check> {
        self.open.iter_mut()
    }

    pub(super) fn iter(&self) -> impl ExactSizeIterator<Item = &Check> {
        self.open.iter()
    }

    /// Ensures that the timer fires no later than `at`.
    pub(super) fn wake_by(&mut self, at: Instant) {
        self.next_deadline = Some(self.next_deadline.map_or(at, |next| next.min(at)));
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Option<Instant> {
        self.next_deadline
    }

    /// Returns a member whose check is due. The caller must advance the check's `deadline` or close it before calling
    /// this again.
    pub(in crate::membership) fn due(&mut self, now: Instant) -> Option<MemberIndex> {
        self.next_deadline.filter(|next| *next <= now)?;
        let due = self.open.iter().find(|check| check.deadline <= now);
        if due.is_none() {
            self.next_deadline = self.open.iter().map(|check| check.deadline).min();
        }
        due.map(|check| check.index)
    }
}
