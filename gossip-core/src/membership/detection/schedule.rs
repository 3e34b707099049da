//! Schedule of this node's pings, one member per period. Its observers are pinged in turn, and learn when the next ping
//! is due, so that they notice at once if it does not arrive. Every fifth period goes to a random member, each once per
//! round (SWIM §4.3), so that every member is pinged by somebody whatever the observers do.

use alloc::vec::Vec;
use core::time::Duration;

use super::observers::{self, Ranked};
use crate::config::MembershipConfig;
use crate::membership::table::row::{ME, MemberIndex};
use crate::membership::table::{self, Table};
use crate::peer::Peer;
use crate::random::Rng;
use crate::time::Instant;

/// One period in this many goes to a random member.
const RANDOM_EVERY: u32 = 5;

#[derive(Debug)]
pub(in crate::membership) struct Schedule {
    next: Instant,
    period: u32,
    observers: Ranked,
    /// Index of the observer that was pinged last.
    turn: usize,
    /// Revision of the table from which the observers were chosen.
    revision: u64,
    round: Vec<MemberIndex>,
    at: usize,
}

impl Schedule {
    /// Begins at a random moment of the first period, so that members that start together do not ping in step.
    pub(in crate::membership) fn new(now: Instant, config: &MembershipConfig, rng: &mut Rng) -> Self {
        let micros = config.probe_interval.as_micros() as usize;
        Self {
            next: now + Duration::from_micros(rng.below(micros) as u64),
            period: 0,
            observers: Ranked::new(),
            turn: 0,
            revision: 0,
            round: Vec::new(),
            at: 0,
        }
    }

    pub(in crate::membership) fn poll_timeout(&self) -> Instant {
        self.next
    }

    /// Puts a new member at a random place in the rest of the round (SWIM §4.3).
    pub(in crate::membership) fn admit(&mut self, rng: &mut Rng, index: MemberIndex, live: usize) {
        if self.round.len() > 2 * live + 16 {
            // Members that come and go have filled the round with outdated entries, so a new round begins.
            self.round.clear();
            self.at = 0;
            return;
        }
        table::push(&mut self.round, index);
        let last = self.round.len() - 1;
        let place = self.at.min(last) + rng.below(self.round.len() - self.at.min(last));
        self.round.swap(last, place);
    }

    /// Returns the member to ping if a period is over. An observer is promised its next ping within the returned time.
    pub(in crate::membership) fn due<P: Peer>(
        &mut self,
        now: Instant,
        config: &MembershipConfig,
        table: &Table<P>,
        rng: &mut Rng,
    ) -> Option<(MemberIndex, Option<Duration>)> {
        if now < self.next {
            return None;
        }
        // Pings stay in step with the promises, unless this node slept.
        let period = config.probe_interval;
        self.next = if self.next + period > now { self.next + period } else { now + period };
        self.period = self.period.wrapping_add(1);
        if self.period % RANDOM_EVERY == 0 {
            return self.random(table, rng).map(|index| (index, None));
        }
        if self.revision != table.revision() {
            let before = (self.revision, self.observers.as_slice());
            self.observers = observers::ranked_again(table, ME, config.suspicion.observers, before);
            self.revision = table.revision();
        }
        self.turn = (self.turn + 1) % self.observers.len().max(1);
        let observer = *self.observers.get(self.turn)?;
        let count = self.observers.len() as u32;
        // Periods until the next turn of this observer, including the random ones between.
        let done = self.period % RANDOM_EVERY;
        let periods = count + (done + count - 1) / (RANDOM_EVERY - 1);
        Some((observer, Some(period * periods)))
    }

    /// Returns the next live member of the round. At the end of a round a new one is shuffled.
    fn random<P: Peer>(&mut self, table: &Table<P>, rng: &mut Rng) -> Option<MemberIndex> {
        for _ in 0..2 {
            while let Some(index) = self.round.get(self.at).copied() {
                self.at += 1;
                if index != ME && table.get(index).is_some_and(|row| row.status.is_live()) {
                    return Some(index);
                }
            }
            self.at = 0;
            self.round.clear();
            self.round.extend(table.live().iter().map(|at| MemberIndex(*at)));
            rng.shuffle(&mut self.round);
        }
        None
    }
}
