//! Aggregates the agent's samples into hourly buckets for `gossip report`. It uses no I/O and no clock.

use gossip_api::current::{Counters, Period, Report};

use super::problems::{Problems, Sighting};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// Time after the start in which the agent may not know the other members yet.
const JOINING_MS: u64 = 5000;

/// One look at the agent.
pub(super) struct Sample {
    pub(super) unix_ms: u64,
    /// Time since the start, by a clock that never jumps.
    pub(super) uptime_ms: u64,
    pub(super) alive: usize,
    /// Counters that only grow while the agent runs.
    pub(super) counters: Counters,
    pub(super) problems: Vec<Sighting>,
}

pub(super) struct History {
    hours: Vec<Period>,
    problems: Problems,
    /// The previous sample of this run.
    last: Option<Sample>,
}

impl History {
    /// Goes on from the last report of an earlier run.
    pub(super) fn new(Report { hours, problems, .. }: Report) -> Self {
        Self { hours, problems: Problems::new(problems), last: None }
    }

    pub(super) fn add(&mut self, mut sample: Sample) {
        let now = sample.unix_ms;
        // Also drop future hours, which were recorded while the clock was wrong.
        self.hours.retain(|hour| hour.from_ms <= now && now - hour.from_ms < DAY_MS + HOUR_MS);
        self.problems.keep_last(now, DAY_MS);
        let is_troubled = !sample.problems.is_empty();
        let alive = sample.alive;
        let begun = self.problems.follow(now, std::mem::take(&mut sample.problems));
        if self.hours.last().is_none_or(|hour| hour.from_ms / HOUR_MS != now / HOUR_MS) {
            self.hours.push(Period { from_ms: now, least_alive: usize::MAX, ..Period::default() });
        }
        let least_alive = if sample.uptime_ms < JOINING_MS { usize::MAX } else { alive };
        let mut step = Period { least_alive, most_alive: alive, ..Period::default() };
        step.counts.extend([("problems".into(), begun), ("starts".into(), self.last.is_none().into())]);
        if let Some(last) = &self.last {
            step.running_ms = sample.uptime_ms.saturating_sub(last.uptime_ms);
            step.troubled_ms = if is_troubled { step.running_ms } else { 0 };
            for (name, count) in &sample.counters {
                let before = last.counters.get(name).unwrap_or(count);
                step.counts.insert(name.clone(), count.saturating_sub(*before));
            }
        }
        self.hours.last_mut().into_iter().for_each(|hour| merge(hour, &step));
        self.last = Some(sample);
    }

    pub(super) fn report(&self, name: &str) -> Report {
        let mut hours = self.hours.clone();
        hours.iter_mut().for_each(|hour| hour.least_alive = hour.least_alive.min(hour.most_alive));
        let mut total = hours.first().cloned().unwrap_or_default();
        hours.iter().skip(1).for_each(|hour| merge(&mut total, hour));
        let now_ms = self.last.as_ref().map_or(0, |last| last.unix_ms);
        Report { name: name.into(), now_ms, total, hours, problems: self.problems.list() }
    }
}

fn merge(sum: &mut Period, more: &Period) {
    sum.running_ms = sum.running_ms.saturating_add(more.running_ms);
    sum.troubled_ms = sum.troubled_ms.saturating_add(more.troubled_ms);
    (sum.least_alive, sum.most_alive) = (sum.least_alive.min(more.least_alive), sum.most_alive.max(more.most_alive));
    add(&mut sum.counts, &more.counts);
}

fn add(sums: &mut Counters, counts: &Counters) {
    for (name, count) in counts.iter().filter(|(_, count)| **count > 0) {
        let sum = sums.entry(name.clone()).or_default();
        *sum = sum.saturating_add(*count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sample after some minutes, of an agent that sends one byte a minute.
    fn sample(minute: u64, alive: usize, problems: &[&'static str]) -> Sample {
        let (uptime_ms, unix_ms) = (minute * 60_000, 1000 * DAY_MS + minute * 60_000);
        let problem = |kind: &&'static str| Sighting { kind, from_ms: unix_ms, ..Sighting::default() };
        let problems = problems.iter().map(problem).collect();
        Sample { unix_ms, uptime_ms, alive, counters: [("bytes_sent".into(), 500 + minute)].into(), problems }
    }

    #[test]
    fn a_report_has_the_last_day_and_forgets_the_time_before() {
        let mut history = History::new(Report::default());
        for minute in 0..=3 * 1440 {
            let is_down = [100..200, 4000..4010].iter().any(|span| span.contains(&minute));
            history.add(sample(minute, if minute < 1000 { 9 } else { 5 }, if is_down { &["down"] } else { &[] }));
        }
        let Report { total, hours, problems, .. } = history.report("a");
        assert_eq!((hours.len(), total.counts["bytes_sent"], total.running_ms), (25, 1441, 1441 * 60_000));
        assert_eq!((total.troubled_ms, total.most_alive, total.counts.get("starts")), (600_000, 5, None));
        assert_eq!(problems.iter().map(|it| (it.to_ms - it.from_ms, it.open)).collect::<Vec<_>>(), [(540_000, false)]);
    }

    #[test]
    fn a_restart_ends_open_problems_and_its_pause_does_not_count_as_running() {
        let mut history = History::new(Report::default());
        (0..=10).for_each(|minute| history.add(sample(minute, 3, &["disk"])));
        let mut history = History::new(history.report("a"));
        (30..=35).for_each(|minute| history.add(sample(minute, 2, &["disk"])));
        let Report { total, problems, .. } = history.report("a");
        assert_eq!((total.counts["starts"], total.running_ms, total.least_alive), (2, 15 * 60_000, 2));
        assert_eq!(problems.iter().map(|it| it.open).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn problems_are_bounded_and_a_clock_that_goes_back_keeps_the_hours_in_order() {
        let mut history = History::new(Report::default());
        (0..1000).for_each(|minute| history.add(sample(minute, 3, &["disk", "down"][..1 + minute as usize % 2])));
        let report = history.report("a");
        assert_eq!((report.problems.len(), report.total.counts["problems"]), (100, 501));
        assert_eq!(report.problems[0].kind, "disk");
        history.add(Sample { unix_ms: sample(90, 3, &[]).unix_ms, ..sample(1000, 3, &[]) });
        assert_eq!(history.report("a").hours.len(), 2);
    }
}
