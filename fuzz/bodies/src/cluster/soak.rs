//! Repeats steps with new ids, keys or numbers for as long as the members' memory grows. A table without eviction or a
//! small leak then exceeds the memory bound within one input, while a bounded table ends the soak early.

use std::ops::Range;

use super::Step;
use super::network::{Cluster, FUEL};
use super::trace::trace;
use crate::input::{Input, Variation};
use crate::subject::Subject;

const MAX_REPEATED_STEPS: usize = 6;
const FIRST_ROUNDS: u32 = 8;
const MAX_ROUNDS: u32 = 1 << 14;
/// A node keeps its changes until its journal is written, and one round can make hundreds of them.
const ROUNDS_PER_SAVE: u32 = 16;
/// Each period doubles the number of rounds, so a growing container doubles its capacity about once per period. A
/// period is flat if no member has grown by this many bytes per round.
const MIN_GROWTH: i64 = 8;
/// One flat period does not end a short soak, because a container may have had spare capacity.
const MAX_FLAT_PERIODS: usize = 2;
/// After this many rounds, a soak continues only during growth that is steady and has no explanation.
const LONG_ROUNDS: u32 = 2 * WARM_UP_ROUNDS;
/// After this many rounds, memory may approach its bound in `STEADY_PERIODS` consecutive periods only if the last step
/// is at most `MAX_UNEXPLAINED` bytes.
const WARM_UP_ROUNDS: u32 = 256;
const STEADY_PERIODS: u32 = 4;
const MAX_UNEXPLAINED: i64 = 64 << 10;
/// The work that the first period may cause, and the work after which no other period begins.
const FIRST_FUEL: isize = 2 * FUEL;
const MAX_FUEL: isize = 150 * FUEL;
/// A soak also ends once the members have allocated this often. Fuel does not cover it, because one write to a large
/// set or counter takes time in proportion to its size.
const MAX_ALLOCATIONS: u64 = 1_000_000;

impl Cluster {
    /// Repeats the first few of `steps`, and returns the others.
    pub(super) fn soak<'a>(&mut self, input: &mut Input<'_>, steps: &'a [&'a [u8]]) -> &'a [&'a [u8]] {
        self.soaks_left -= 1;
        let (repeated, rest) = steps.split_at(steps.len().min(1 + input.below(MAX_REPEATED_STEPS)));
        let variation = Variation::choose(input);

        let fuel = self.fuel;
        let mut trends: Vec<Trend> = self.members.iter().map(|member| Trend::new(&member.subject)).collect();
        let mut rounds = 0..FIRST_ROUNDS;
        let mut spent = 0;
        let mut flat_periods = 0;
        while rounds.end <= MAX_ROUNDS && spent < MAX_FUEL && flat_periods < MAX_FLAT_PERIODS && self.has_fuel() {
            let granted = FIRST_FUEL + 2 * spent;
            self.fuel = granted;
            for round in rounds.clone() {
                self.repeat(repeated, variation.in_round(round));
                if round % ROUNDS_PER_SAVE == ROUNDS_PER_SAVE - 1 && self.has_fuel() {
                    self.write_journals();
                }
            }
            spent += granted - self.fuel;

            flat_periods += if rounds.end > LONG_ROUNDS { MAX_FLAT_PERIODS } else { 1 };
            for (trend, member) in trends.iter_mut().zip(&mut self.members) {
                if trend.end_period(&mut member.subject, &rounds) {
                    flat_periods = 0;
                }
            }
            trace!(self.now, "After {} rounds: {trends:?}", rounds.end);
            rounds = rounds.end..2 * rounds.end;
        }
        self.fuel = fuel - spent.min(FUEL / 2);
        rest
    }

    fn write_journals(&mut self) {
        self.members.iter_mut().filter(|member| member.options.is_managed).for_each(|member| member.save(self.now));
    }

    fn repeat(&mut self, steps: &[&[u8]], variation: Variation) {
        if self.members.iter().map(|member| member.subject.allocations()).sum::<u64>() > MAX_ALLOCATIONS {
            self.fuel = 0;
        }
        for step in steps {
            if self.has_fuel() {
                let mut input = Input::varied(step, variation);
                self.step(Step::choose(&mut input), &mut input);
            }
        }
    }
}

/// How one member's memory has developed during a soak.
#[derive(Debug)]
struct Trend {
    held: i64,
    /// Number of consecutive periods in which the memory has grown.
    growing_periods: u32,
    /// The distance to the memory bound at the end of the previous period, from the end of the warm-up.
    headroom: i64,
    /// Number of consecutive periods in which that distance has shrunk.
    unexplained_periods: u32,
}

impl Trend {
    fn new(subject: &Subject) -> Self {
        Self { held: subject.held(), growing_periods: 0, headroom: 0, unexplained_periods: 0 }
    }

    /// Returns whether the memory has grown. In a long soak, it must have done so twice, and by more than its contents.
    ///
    /// A node with large contents has a wide margin to its bound, so this also checks that growth does not steadily use
    /// that margin up.
    fn end_period(&mut self, subject: &mut Subject, rounds: &Range<u32>) -> bool {
        let min_growth = MIN_GROWTH * rounds.len() as i64;
        let growth = subject.held() - std::mem::replace(&mut self.held, subject.held());
        self.growing_periods = if growth >= min_growth { self.growing_periods + 1 } else { 0 };
        if rounds.end < WARM_UP_ROUNDS {
            return self.growing_periods > 0;
        }

        let headroom = subject.headroom();
        let unexplained = std::mem::replace(&mut self.headroom, headroom) - headroom;
        self.unexplained_periods = if unexplained >= min_growth { self.unexplained_periods + 1 } else { 0 };
        let is_leak = unexplained > MAX_UNEXPLAINED && self.unexplained_periods >= STEADY_PERIODS;
        assert!(!is_leak, "{unexplained} bytes of growth in the rounds {rounds:?} have no explanation");

        if rounds.end > LONG_ROUNDS { self.growing_periods > 1 && unexplained > 0 } else { self.growing_periods > 0 }
    }
}
