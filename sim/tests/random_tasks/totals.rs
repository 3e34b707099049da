//! Adds up the histories of crashes, failing attempts and scale-downs, and compares the sums with `counts.md`.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_tasks::Task;

use super::crashes::{self, Cause};
use super::failures::{self, Delays};
use super::{PUBLISHED_SEEDS, SECOND, scale_down, seeds, skill};

/// One in this many seeds has histories of failing attempts, which take longer to simulate.
const FAILURE_SEED_RATIO: usize = 5;
/// One in this many seeds has a scale-down, which has up to 23 members.
const SCALE_DOWN_SEED_RATIO: usize = 20;

fn default_retries() -> u8 {
    Task::new(skill(), b"").retries
}

/// Returns the first of the selected seeds, one for each `ratio` of them.
fn first_seeds(few: u64, ratio: usize) -> impl Iterator<Item = u64> {
    let seeds = seeds(few * ratio as u64);
    seeds.clone().take(seeds.count().div_ceil(ratio))
}

fn minutes(times: impl Iterator<Item = Duration>) -> u64 {
    times.sum::<Duration>().as_secs() / 60
}

/// Prints the counts, and checks them if they are from the published seeds.
fn report(counts: &[(&str, u64)]) {
    println!("{counts:?}");
    if seeds(1) == PUBLISHED_SEEDS {
        crate::counts::check(counts);
    }
}

/// The sum of the crash histories with one number of retries.
#[derive(Debug, Default)]
struct CrashTotals {
    healthy_jobs: usize,
    failed: BTreeMap<Cause, u64>,
    reliable_failed: u64,
    duration: Duration,
    most_starts: usize,
}

impl CrashTotals {
    fn of(retries: u8, extra_culprits: usize) -> Self {
        let mut totals = Self::default();
        for seed in seeds(6) {
            let figures = crashes::run(seed, retries, extra_culprits);
            let limit = usize::from(retries) + 1 + crashes::FREE_CRASHES;
            assert!(figures.most_starts <= limit, "seed {seed}, {retries} retries: {figures:?}");
            for cause in &figures.failed {
                let cause = cause.unwrap_or_else(|| panic!("seed {seed}, {retries} retries: {figures:?}"));
                *totals.failed.entry(cause).or_default() += 1;
            }
            totals.healthy_jobs += figures.healthy_jobs;
            totals.reliable_failed += figures.reliable_failed;
            totals.duration += figures.duration;
            totals.most_starts = totals.most_starts.max(figures.most_starts);
        }
        println!("{retries} retries: {totals:?}");
        totals
    }

    fn failed_jobs(&self) -> u64 {
        self.failed.values().sum()
    }

    fn minutes(&self) -> u64 {
        self.duration.as_secs() / 60
    }
}

#[test]
fn worker_crashes_fail_healthy_jobs_only_within_the_documented_limits() {
    let [default, two] = [default_retries(), 2].map(|retries| CrashTotals::of(retries, 0));
    let many = CrashTotals::of(2, 4);
    report(&[
        ("tasks.crashes.failed.default", default.failed_jobs()),
        ("tasks.crashes.failed.2", two.failed_jobs()),
        ("tasks.crashes.reliable_failed.2", two.reliable_failed),
        ("tasks.crashes.many.failed.2", many.failed_jobs()),
        ("tasks.crashes.minutes.default", default.minutes()),
        ("tasks.crashes.minutes.2", two.minutes()),
        ("tasks.crashes.many.minutes.2", many.minutes()),
        ("tasks.crashes.most_starts.default", default.most_starts as u64),
        ("tasks.crashes.most_starts.2", two.most_starts as u64),
    ]);
}

#[test]
fn broken_workers_fail_few_valid_tasks() {
    let failed = |retries, are_flaky| {
        first_seeds(4, FAILURE_SEED_RATIO).map(|seed| failures::broken_workers(seed, retries, are_flaky)).sum::<u64>()
    };
    let [none, one, two, default] = [0, 1, 2, default_retries()].map(|retries| failed(retries, false));
    report(&[
        ("tasks.broken.failed.default", default),
        ("tasks.broken.failed.0", none),
        ("tasks.broken.failed.1", one),
        ("tasks.broken.failed.2", two),
        ("tasks.broken.flaky_failed.default", failed(default_retries(), true)),
        ("tasks.broken.flaky_failed.2", failed(2, true)),
    ]);
    if *seeds(1).start() == 0 {
        assert!(default.max(two) * 4 <= none, "retries should protect most tasks");
    }
}

#[test]
fn an_outage_of_a_minute_fails_no_task_with_the_default_retries() {
    let failed = |retries| first_seeds(3, FAILURE_SEED_RATIO).map(|seed| failures::outage(seed, retries)).sum::<u64>();
    let default = failed(default_retries());
    report(&[("tasks.outage.failed.default", default), ("tasks.outage.failed.2", failed(2))]);
    assert_eq!(default, 0);
}

#[test]
fn invalid_tasks_do_not_delay_a_valid_one() {
    let [default, two, none]: [Vec<Delays>; 3] = [default_retries(), 2, 0]
        .map(|retries| first_seeds(2, FAILURE_SEED_RATIO).map(|seed| failures::invalid_tasks(seed, retries)).collect());
    let longest = |all: &[Delays]| all.iter().map(|it| it.valid_task).max().unwrap_or_default();
    report(&[
        ("tasks.invalid.valid_seconds.default", longest(&default).as_secs()),
        ("tasks.invalid.valid_seconds.2", longest(&two).as_secs()),
        ("tasks.invalid.valid_seconds.0", longest(&none).as_secs()),
        ("tasks.invalid.minutes.default", minutes(default.iter().map(|it| it.invalid_batch))),
        ("tasks.invalid.minutes.2", minutes(two.iter().map(|it| it.invalid_batch))),
    ]);
    assert!([default, two, none].iter().all(|all| longest(all) <= 5 * SECOND));
}

#[test]
fn a_scale_down_loses_no_task() {
    let all: Vec<_> = first_seeds(5, SCALE_DOWN_SEED_RATIO).map(scale_down::run).collect();
    let sum = |figure: fn(&scale_down::Figures) -> usize| all.iter().map(figure).sum::<usize>() as u64;
    let lost = sum(|it| it.lost);
    println!("{} tasks", sum(|it| it.tasks));
    report(&[
        ("tasks.scale_down.lost", lost),
        ("tasks.scale_down.copies", sum(|it| it.copies)),
        ("tasks.scale_down.most_copies", sum(|it| it.most_copies)),
    ]);
    assert_eq!(lost, 0);
}
