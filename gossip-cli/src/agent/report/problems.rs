//! Tracks when each health problem starts and ends, and keeps its description at peak severity.

use std::collections::BTreeMap;

use gossip_api::current::PastProblem;

use crate::client::span;

/// Maximum number of problems that are kept. The counter `problems` has all.
const MAX_PROBLEMS: usize = 100;

/// A problem in one sample.
#[derive(Clone, Default)]
pub(super) struct Sighting {
    pub(super) kind: &'static str,
    pub(super) text: String,
    pub(super) severity: Severity,
    pub(super) from_ms: u64,
}

/// Orders the problems of one kind.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Severity {
    pub(super) is_failure: bool,
    pub(super) extent: u64,
}

/// A problem that goes on.
struct Open {
    from_ms: u64,
    seen_ms: u64,
    last: Sighting,
    worst: Sighting,
    /// Time for which it was at its worst.
    worst_ms: u64,
    /// Whether its description was a milder one at some time.
    has_varied: bool,
}

impl Open {
    fn new(now: u64, from_ms: u64, sighting: Sighting) -> Self {
        let worst_ms = now.saturating_sub(from_ms);
        Self { from_ms, seen_ms: now, last: sighting.clone(), worst: sighting, worst_ms, has_varied: false }
    }

    /// Whether the problem had mostly passed, and grows again. A member that stays down must not merge later outages.
    fn is_relapse(&self, sighting: &Sighting) -> bool {
        let last = self.last.severity.extent;
        let had_passed = (1..=self.worst.severity.extent / 2).contains(&last);
        had_passed && sighting.severity.extent > last && sighting.text != self.last.text
    }

    fn prolong(&mut self, now: u64, sighting: Sighting) {
        if self.last.severity == self.worst.severity {
            self.worst_ms += now.saturating_sub(self.seen_ms);
        }
        self.has_varied |= sighting.severity != self.worst.severity && sighting.text != self.worst.text;
        if sighting.severity > self.worst.severity {
            self.worst_ms = 0;
        }
        if sighting.severity >= self.worst.severity {
            self.worst = sighting.clone();
        }
        self.seen_ms = now;
        self.last = sighting;
    }

    fn described(&self, open: bool) -> PastProblem {
        let Sighting { kind, text, severity, .. } = &self.worst;
        let problem =
            if self.has_varied { format!("{text} (at its worst, for {})", span(self.worst_ms)) } else { text.clone() };
        let failure = severity.is_failure;
        PastProblem { kind: (*kind).into(), problem, failure, from_ms: self.from_ms, to_ms: self.seen_ms, open }
    }
}

pub(super) struct Problems {
    ended: Vec<PastProblem>,
    open: Vec<Open>,
}

impl Problems {
    /// Goes on from the problems of an earlier run, which have ended with it.
    pub(super) fn new(earlier: Vec<PastProblem>) -> Self {
        let ended = earlier.into_iter().map(|problem| PastProblem { open: false, ..problem }).collect();
        Self { ended, open: Vec::new() }
    }

    /// Forgets the problems that have ended longer ago, or in the future of a clock that was wrong.
    pub(super) fn keep_last(&mut self, now: u64, time_ms: u64) {
        self.ended.retain(|problem| problem.to_ms <= now && now - problem.to_ms < time_ms);
    }

    /// Closes, extends and opens problems to match a sample. Returns the number of new ones.
    pub(super) fn follow(&mut self, now: u64, mut present: Vec<Sighting>) -> u64 {
        // Several problems may have one kind. Those with an unchanged text find their sighting first.
        let unchanged: Vec<Option<Sighting>> = self
            .open
            .iter()
            .map(|open| take(&mut present, |it| it.kind == open.last.kind && it.text == open.last.text))
            .collect();

        let mut begun = Vec::new();
        for (mut open, sighting) in std::mem::take(&mut self.open).into_iter().zip(unchanged) {
            match sighting.or_else(|| take(&mut present, |it| it.kind == open.last.kind)) {
                Some(sighting) if open.is_relapse(&sighting) => {
                    self.ended.push(open.described(false));
                    begun.push(Open::new(now, now, sighting));
                }
                Some(sighting) => {
                    open.prolong(now, sighting);
                    self.open.push(open);
                }
                None => self.ended.push(open.described(false)),
            }
        }
        begun.extend(present.into_iter().map(|sighting| Open::new(now, sighting.from_ms, sighting)));

        let count = begun.len() as u64;
        self.open.append(&mut begun);
        while self.ended.len() + self.open.len() > MAX_PROBLEMS
            && let Some(at) = self.least_important()
        {
            self.ended.remove(at);
        }
        count
    }

    /// The shortest ended problem of the most frequent kind, so that a flapping link does not push an outage out.
    fn least_important(&self) -> Option<usize> {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        for problem in &self.ended {
            *counts.entry(&problem.kind).or_default() += 1;
        }
        (0..self.ended.len()).min_by_key(|at| {
            let problem = &self.ended[*at];
            let frequency = std::cmp::Reverse(counts[problem.kind.as_str()]);
            (frequency, problem.failure, problem.to_ms.saturating_sub(problem.from_ms))
        })
    }

    /// All problems, the oldest first.
    pub(super) fn list(&self) -> Vec<PastProblem> {
        let open = self.open.iter().map(|open| open.described(true));
        let mut all: Vec<PastProblem> = self.ended.iter().cloned().chain(open).collect();
        all.sort_by_key(|problem| (problem.from_ms, problem.open));
        all
    }
}

fn take(present: &mut Vec<Sighting>, fits: impl Fn(&Sighting) -> bool) -> Option<Sighting> {
    present.iter().position(fits).map(|at| present.remove(at))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sighting(kind: &'static str, text: &str, extent: u64, from_ms: u64) -> Sighting {
        Sighting { kind, text: text.into(), severity: Severity { is_failure: false, extent }, from_ms }
    }

    /// Follows the numbers of members that are down, one sample each 10 s. Returns each problem with its seconds.
    fn outages(down: impl IntoIterator<Item = u64>) -> Vec<(String, u64)> {
        let mut problems = Problems::new(Vec::new());
        for (sample, down) in (0..).zip(down) {
            let now = sample * 10_000;
            let present = (down > 0).then(|| sighting("members_down", &format!("{down} down"), down, now));
            problems.follow(now, present.into_iter().collect());
        }
        problems.list().into_iter().map(|it| (it.problem, (it.to_ms - it.from_ms) / 1000)).collect()
    }

    #[test]
    fn an_outage_keeps_its_worst_and_both_lengths() {
        assert_eq!(outages([1, 5, 5, 5, 3, 1, 0]), [("5 down (at its worst, for 30 s)".into(), 50)]);
        assert_eq!(outages([2, 2, 0]), [("2 down".into(), 10)]);
    }

    #[test]
    fn a_member_that_stays_down_does_not_hide_a_second_outage() {
        let first = ("5 down (at its worst, for 10 s)".into(), 20);
        assert_eq!(outages([5, 1, 1, 3, 3, 1]), [first, ("3 down (at its worst, for 20 s)".into(), 20)]);
    }

    #[test]
    fn many_short_problems_do_not_push_an_outage_out() {
        let kept = outages([5, 5, 5, 0].into_iter().chain([1, 0].repeat(2 * MAX_PROBLEMS)));
        assert_eq!((kept.len(), &kept[0]), (MAX_PROBLEMS, &("5 down".into(), 20)));
    }

    #[test]
    fn problems_of_one_kind_keep_their_own_texts() {
        let mut problems = Problems::new(Vec::new());
        problems.follow(0, vec![sighting("contact", "a", 0, 0), sighting("contact", "b", 0, 0)]);
        problems.follow(5, vec![sighting("contact", "b", 0, 0)]);
        let kept: Vec<_> = problems.list().into_iter().map(|it| (it.problem, it.open)).collect();
        assert_eq!(kept, [("a".into(), false), ("b".into(), true)]);
    }
}
