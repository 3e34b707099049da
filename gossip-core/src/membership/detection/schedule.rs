//! Selects the member that this node pings in each protocol period (`probe_interval`).
//!
//! The node pings its own [observers] in rotation. These pings act as heartbeats: each ping [promises](super::promises)
//! the time of the next one, so an observer notices as soon as a ping from this node is overdue.
//!
//! Every fifth ping instead goes to the next member of a *round*, which is a shuffled list of all live members (SWIM
//! §4.3). This ensures that every member is probed even if its observers have failed.

use alloc::vec::Vec;
use core::time::Duration;

use super::observers::{self, Ranked};
use crate::config::MembershipConfig;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::table::{self, Table};
use crate::peer::Peer;
use crate::random::Rng;
use crate::time::Instant;

/// One ping in this many goes to a random member instead of an observer.
const RANDOM_PING_EVERY: u32 = 5;

/// The ping to send in the current period.
pub(in crate::membership) struct ScheduledPing {
    pub(in crate::membership) target: MemberIndex,
    /// The time until this node pings the same member again, or `None` for a random target.
    pub(in crate::membership) promise: Option<Duration>,
}

#[derive(Debug)]
pub(in crate::membership) struct Schedule {
    next_ping_at: Instant,
    /// Number of periods so far. It wraps around.
    period_count: u32,
    /// This node's observers, which it pings in rotation.
    observers: Ranked,
    /// The position in `observers` of the most recently pinged observer.
    last_observer_position: usize,
    /// The table revision for which `observers` was computed.
    table_revision: u64,
    /// The shuffled list of targets for random pings.
    round: Vec<MemberIndex>,
    /// Position in `round` of the next member to ping.
    round_cursor: usize,
}

impl Schedule {
    /// Creates the schedule. The first ping is due at a random time within one period, so that members that start
    /// together do not ping in lockstep.
    pub(in crate::membership) fn new(now: Instant, config: &MembershipConfig, rng: &mut Rng) -> Self {
        let interval_micros = config.probe_interval.as_micros() as usize;
        Self {
            next_ping_at: now + Duration::from_micros(rng.below(interval_micros) as u64),
            period_count: 0,
            observers: Ranked::new(),
            last_observer_position: 0,
            table_revision: 0,
            round: Vec::new(),
            round_cursor: 0,
        }
    }

    /// Returns when the next ping is due.
    pub(in crate::membership) fn poll_timeout(&self) -> Instant {
        self.next_ping_at
    }

    /// Inserts a new member at a random position among those that this round has yet to ping (SWIM §4.3).
    pub(in crate::membership) fn add_member(&mut self, rng: &mut Rng, index: MemberIndex, live_count: usize) {
        if self.round.len() > 2 * live_count + 16 {
            // Most members in the round have left or failed. Drop the round; the next random ping shuffles a new one.
            self.round.clear();
            self.round_cursor = 0;
            return;
        }

        table::push(&mut self.round, index);
        let last = self.round.len() - 1;
        let first_unpinged = self.round_cursor.min(last);
        let position = first_unpinged + rng.below(self.round.len() - first_unpinged);
        self.round.swap(last, position);
    }

    /// Returns the ping to send if a new period has begun, or `None` if it has not or there is no member to ping.
    pub(in crate::membership) fn poll_ping<P: Peer>(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        table: &Table<P>,
        rng: &mut Rng,
    ) -> Option<ScheduledPing> {
        if now < self.next_ping_at {
            return None;
        }

        // Count the next period from the scheduled start of this one, so that a late timer does not delay the promised
        // pings. If the timer was a whole period late, count from now.
        let interval = config.probe_interval;
        let planned = self.next_ping_at + interval;
        self.next_ping_at = if planned > now { planned } else { now + interval };
        self.period_count = self.period_count.wrapping_add(1);

        let periods_since_random = self.period_count % RANDOM_PING_EVERY;
        if periods_since_random == 0 {
            let target = self.next_random_member(table, rng)?;
            return Some(ScheduledPing { target, promise: None });
        }

        if self.table_revision != table.revision() {
            let previous = (self.table_revision, self.observers.as_slice());
            self.observers = observers::ranked_again(table, ME, config.suspicion.observers, previous);
            self.table_revision = table.revision();
        }
        self.last_observer_position = (self.last_observer_position + 1) % self.observers.len().max(1);
        let target = *self.observers.get(self.last_observer_position)?;

        // This observer is pinged again after one period for each observer, plus the random pings in between.
        let observer_count = self.observers.len() as u32;
        let random_pings_between = (periods_since_random + observer_count - 1) / (RANDOM_PING_EVERY - 1);
        Some(ScheduledPing { target, promise: Some(interval * (observer_count + random_pings_between)) })
    }

    /// Returns the next live member of the round. At the end of a round a new one is shuffled.
    fn next_random_member<P: Peer>(&mut self, table: &Table<P>, rng: &mut Rng) -> Option<MemberIndex> {
        // The first pass searches the rest of this round, and the second pass a new round.
        for _ in 0..2 {
            while let Some(index) = self.round.get(self.round_cursor).copied() {
                self.round_cursor += 1;
                if index != ME && table.get(index).is_some_and(|row| row.status.is_live()) {
                    return Some(index);
                }
            }
            self.round_cursor = 0;
            self.round.clear();
            self.round.extend(table.live().iter().map(|row| MemberIndex(*row)));
            rng.shuffle(&mut self.round);
        }
        None
    }
}
