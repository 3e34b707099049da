//! Detects when this node recovers from *lag*, a period in which it reads all packets late.
//!
//! Lag inflates the RTT measured on every path. Most members are measured only every few minutes, so the inflated
//! estimates would outlast the lag and delay failure detection.

use core::time::Duration;

use crate::time::Instant;

/// Minimum RTT that can indicate lag. Shorter RTTs do not inflate timeouts enough to matter.
pub(crate) const LATE: Duration = Duration::from_secs(1);
/// Number of consecutive slow responses that indicates lag. This node pings its observers (the members that decide
/// whether it has failed) in turn. The count covers all of them, so that individual slow members are not mistaken for
/// local lag.
const LATE_ANSWERS: u8 = 6;
/// Number of consecutive fast responses that ends the lag.
const EARLY_ANSWERS: u8 = 3;
/// A response counts as fast if the estimated lag is more than this many times its RTT.
pub(crate) const SPEEDUP: u32 = 4;

/// How an RTT sample should affect the path estimates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Answer {
    Current,
    /// The sample was inflated by lag that appears to have ended.
    Outdated,
    /// The lag has ended. Contains the highest RTT among the fast responses that ended it.
    Recovered(Duration),
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Lag {
    /// Number of slow responses in the current streak.
    late: u8,
    /// The minimum RTT in the current streak of slow responses.
    shortest: Duration,
    /// The estimated lag, or zero if there is none: the highest minimum RTT of any streak of `LATE_ANSWERS` slow
    /// responses.
    delay: Duration,
    /// Number of consecutive fast responses.
    early: u8,
    /// The maximum RTT among the consecutive fast responses.
    longest: Duration,
    /// The send time of the ping that got the latest fast response.
    early_sent: Instant,
    /// When the last response that did not count as fast arrived.
    heard: Instant,
}

impl Lag {
    /// Returns the delay common to all recent responses, or zero if there is no lag or it appears to have ended.
    pub(crate) fn delay(&self) -> Duration {
        let is_still_late = self.early == 0 && self.shortest >= LATE;
        if is_still_late { self.delay.min(self.shortest) } else { Duration::ZERO }
    }

    pub(crate) fn answered(&mut self, now: Instant, rtt: Duration) -> Answer {
        let sent = now.saturating_sub(rtt);
        // While a node works through its unread packets, it sees steadily shrinking RTTs. Only pings sent after the
        // last slow response measure the network itself.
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

    /// Classifies responses that arrive once per second with the given RTTs in milliseconds.
    fn judge(round_trips: &[u64]) -> Vec<Answer> {
        let mut lag = Lag::default();
        let at = |second: u64| Instant::from_micros(second * 1_000_000);
        (100..).zip(round_trips).map(|(second, rtt)| lag.answered(at(second), Duration::from_millis(*rtt))).collect()
    }

    #[test]
    fn lag_ends_after_three_fast_responses_and_stale_samples_are_ignored() {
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
    fn slow_members_are_not_mistaken_for_local_lag() {
        for turn in [[6000, 6000, 6000, 50, 50, 50], [3000, 3000, 3000, 3000, 3000, 50]] {
            assert!(judge(&turn.repeat(9)).iter().all(|answer| *answer == Answer::Current));
        }
        let one_near = [[1200; 11].as_slice(), &[50]].concat().repeat(5);
        assert!(!judge(&one_near).iter().any(|answer| matches!(answer, Answer::Recovered(_))));
    }
}
