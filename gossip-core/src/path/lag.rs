//! Detects the end of this node's own lag. A node that reads its packets late measures that delay on every path. Most
//! members are measured only once in minutes, so their estimates would outlast the lag, and delay verdicts about them.

use core::time::Duration;

use crate::time::Instant;

/// Shortest round trip that may be a lag. The timeouts that follow from shorter ones do no harm.
pub(crate) const LATE: Duration = Duration::from_secs(1);
/// Number of late answers in a row that make a lag. They cover a turn of the observers, so slow members are no lag.
const LATE_ANSWERS: u8 = 6;
/// Number of answers in a row that end a lag, and how many times faster each must be than all answers during it.
const EARLY_ANSWERS: u8 = 3;
pub(crate) const SPEEDUP: u32 = 4;

/// The meaning of an answer for the estimates of paths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Current,
    /// The answer was delayed by a lag that seems to be over.
    Outdated,
    /// The lag is over. Holds the longest round trip since.
    Recovered(Duration),
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lag {
    /// Number of late answers since the last full run of them, and their shortest round trip.
    late: u8,
    shortest: Duration,
    /// The longest delay that all answers of a run had in common. Zero without a lag.
    delay: Duration,
    /// Number of early answers in a row, their longest round trip, and when the last one's ping was sent.
    early: u8,
    longest: Duration,
    early_sent: Instant,
    /// When the last answer came that was not early.
    heard: Instant,
}

impl Lag {
    /// The delay of all recent answers. Zero without a lag, and as soon as it seems to be over.
    pub(crate) fn delay(&self) -> Duration {
        let is_still_late = self.early == 0 && self.shortest >= LATE;
        if is_still_late { self.delay.min(self.shortest) } else { Duration::ZERO }
    }

    pub(crate) fn answered(&mut self, now: Instant, rtt: Duration) -> Answer {
        let sent = now.saturating_sub(rtt);
        // A node that catches up reads a burst of ever younger answers. Only later pings measure the paths.
        if rtt * SPEEDUP < self.delay && sent >= self.heard {
            (self.early, self.longest, self.early_sent) = (self.early + 1, self.longest.max(rtt), sent);
            if self.early < EARLY_ANSWERS {
                return Answer::Current;
            }
            let longest = self.longest;
            *self = Self { early_sent: sent, ..Self::default() };
            return Answer::Recovered(longest);
        }
        if rtt >= LATE && sent < self.early_sent {
            return Answer::Outdated;
        }
        (self.early, self.longest, self.heard) = (0, Duration::ZERO, now);
        self.shortest = if self.late == 0 { rtt } else { rtt.min(self.shortest) };
        self.late = if rtt >= LATE { self.late + 1 } else { 0 };
        if self.late == LATE_ANSWERS {
            (self.late, self.delay) = (0, self.delay.max(self.shortest));
        }
        Answer::Current
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    /// Returns the meanings of answers that come one a second, after round trips in milliseconds.
    fn judge(round_trips: &[u64]) -> Vec<Answer> {
        let mut lag = Lag::default();
        let at = |second: u64| Instant::from_micros(second * 1_000_000);
        (100..).zip(round_trips).map(|(second, rtt)| lag.answered(at(second), Duration::from_millis(*rtt))).collect()
    }

    #[test]
    fn a_lag_ends_with_three_early_answers_and_its_last_answers_do_not_count() {
        use Answer::{Current, Outdated, Recovered};
        let answers = judge(&[[6000; 6], [50, 6000, 80, 60, 6000, 70]].concat());
        assert_eq!(answers[6..], [Current, Outdated, Current, Recovered(Duration::from_millis(80)), Outdated, Current]);
    }

    #[test]
    fn a_lag_that_shrinks_step_by_step_ends_too() {
        let answers = judge(&[[6000; 6].as_slice(), &[5000, 4000, 3000, 2000, 1100, 50, 70, 60]].concat());
        assert_eq!(answers.last(), Some(&Answer::Recovered(Duration::from_millis(70))));
    }

    #[test]
    fn slow_members_beside_fast_ones_are_no_lag() {
        for turn in [[6000, 6000, 6000, 50, 50, 50], [3000, 3000, 3000, 3000, 3000, 50]] {
            assert!(judge(&turn.repeat(9)).iter().all(|answer| *answer == Answer::Current));
        }
        let one_near = [[1200; 11].as_slice(), &[50]].concat().repeat(5);
        assert!(!judge(&one_near).iter().any(|answer| matches!(answer, Answer::Recovered(_))));
    }
}
