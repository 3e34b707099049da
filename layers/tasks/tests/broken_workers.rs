//! Retries avoid workers that fail every task, without delaying new tasks behind invalid ones.

use std::time::Duration;

use gossip_member::{Kind, Problem};
use gossip_sim::internal::world::Application;
use gossip_tasks::{Extras, Needs, Outcome, Task};

use crate::cluster::{Cluster, MS, S, skill};

const LONG_RUN: Duration = Duration::from_secs(1800);

/// Member 0 submits, and members 1 to 4 can work.
struct Batch {
    cluster: Cluster,
    /// The jobs before this one only prepare the scenario.
    first_job: usize,
}

impl Batch {
    fn without_workers() -> Self {
        Self { cluster: Cluster::new(1, 5, 0), first_job: 0 }
    }

    /// Four idle workers with two slots each, of which some fail every task.
    fn with_broken(members: &[usize]) -> Self {
        let mut batch = Self::without_workers();
        (1..=4).for_each(|member| batch.work(member));
        batch.cluster.broken.extend(members);
        batch
    }

    /// Member 1 is busy with long tasks, and the other workers are idle.
    fn with_busy_worker(has_succeeded: bool) -> Self {
        let mut batch = Self::without_workers();
        batch.work(1);
        if has_succeeded {
            batch.submit_valid(2, S, 2);
            batch.finish();
        }
        batch.submit_valid(2, LONG_RUN, 2);
        batch.cluster.run(S);
        (2..=4).for_each(|member| batch.work(member));
        batch.ignore_earlier_jobs();
        batch
    }

    /// Member 1 has completed a task and stopped working. Member 2 has one slot, and has just failed three invalid tasks.
    fn with_failing_worker() -> Self {
        let mut batch = Self::without_workers();
        batch.work(1);
        batch.submit_valid(1, S, 2);
        batch.finish();
        batch.cluster.with(1, |tasks, node, now| tasks.stop_all_work(node, now)).unwrap();
        batch.cluster.with(2, |tasks, node, now| tasks.work(node, now, &[skill()], 1)).unwrap();
        batch.cluster.run(S);
        batch.submit_invalid(3);
        batch.cluster.run(2 * S);
        batch
    }

    fn work(&mut self, member: usize) {
        self.cluster.with(member, |tasks, node, now| tasks.work(node, now, &[skill()], 2)).unwrap();
        self.cluster.run(S);
    }

    fn submit_valid(&mut self, count: usize, takes: Duration, retries: u8) {
        for _ in 0..count {
            self.cluster.submit_task(0, takes, Task { retries, ..Task::new(skill(), b"") });
        }
    }

    fn submit_invalid(&mut self, count: usize) {
        for _ in 0..count {
            let job = self.cluster.submit(0, 20 * MS);
            self.cluster.jobs[job].always_fails = true;
        }
    }

    fn ignore_earlier_jobs(&mut self) {
        self.first_job = self.cluster.jobs.len();
    }

    /// Runs until the jobs have ended, and returns how long that took.
    fn finish(&mut self) -> Duration {
        let first_job = self.first_job;
        self.cluster.wait(2 * LONG_RUN, |cluster| cluster.jobs[first_job..].iter().all(|job| job.ended.is_some()))
    }

    fn failed_valid_jobs(&self) -> usize {
        let valid = self.cluster.jobs.iter().filter(|job| !job.always_fails);
        valid.filter(|job| job.ended.is_some_and(|(_, outcome)| outcome != Outcome::Done)).count()
    }

    fn problems(&mut self) -> Vec<Problem> {
        self.cluster.world.with_member(0, |services, node, now| services.problems(node, now))
    }

    fn reported_workers(&mut self) -> Vec<usize> {
        let reported = self.cluster.with(0, |tasks, _, now| tasks.failing_workers(now));
        (1..=4).filter(|member| reported.contains_key(&self.cluster.world.id(*member))).collect()
    }
}

#[test]
fn broken_workers_fail_no_task_that_has_two_retries() {
    for broken in [&[3, 4][..], &[2, 3, 4]] {
        let mut batch = Batch::with_broken(broken);
        batch.submit_valid(30, 20 * S, 2);
        batch.finish();
        assert_eq!(batch.failed_valid_jobs(), 0, "{broken:?}");
    }
}

#[test]
fn an_idle_healthy_worker_gets_the_retries_before_the_broken_ones() {
    let mut batch = Batch::with_broken(&[1, 2, 3]);
    for _ in 0..30 {
        // The owner's own worker would win every race.
        batch.cluster.submit_task(1, 100 * MS, Task::new(skill(), b""));
        batch.finish();
    }
    let later_jobs = &batch.cluster.jobs[10..];
    assert!(later_jobs.iter().all(|job| job.starts.len() <= 2 && job.results == 1), "{later_jobs:?}");
}

#[test]
fn invalid_tasks_in_a_batch_do_not_make_healthy_workers_look_broken() {
    let mut batch = Batch::with_broken(&[3, 4]);
    for _ in 0..10 {
        batch.submit_valid(1, 20 * S, 2);
        batch.submit_invalid(3);
    }
    batch.finish();
    assert_eq!(batch.failed_valid_jobs(), 0);
}

#[test]
fn restarting_a_broken_member_fails_only_the_tasks_that_test_it() {
    let mut batch = Batch::with_broken(&[3, 4]);
    batch.submit_valid(30, LONG_RUN, 2);
    batch.cluster.run(600 * S);
    batch.cluster.crash(4);
    batch.cluster.start(4, 2);
    batch.cluster.run(30 * S);
    assert!((1..=4).contains(&batch.failed_valid_jobs()), "{}", batch.failed_valid_jobs());
}

#[test]
fn a_repaired_member_gets_last_attempts_after_a_restart() {
    let mut batch = Batch::with_busy_worker(false);
    batch.cluster.broken.extend([2, 3, 4]);
    batch.submit_valid(30, S, 2);
    batch.cluster.run(600 * S);
    batch.cluster.broken.remove(&4);
    batch.cluster.crash(4);
    batch.cluster.start(4, 2);
    batch.cluster.run(60 * S);

    // A retry still prefers any other worker to the one on which it has just failed.
    let jobs = &batch.cluster.jobs[batch.first_job..];
    let waiting: Vec<_> = jobs.iter().filter(|job| job.ended.is_none()).collect();
    assert!(waiting.len() < jobs.len() && waiting.iter().all(|job| job.starts.last().unwrap().0 == 4));
    assert_eq!(batch.failed_valid_jobs(), 0);
}

#[test]
fn retries_return_to_workers_that_have_recovered() {
    for (outage, retries) in [(S, 2), (300 * MS, 1)] {
        let mut batch = Batch::with_busy_worker(false);
        batch.cluster.broken.extend([2, 3, 4]);
        batch.submit_valid(30, 5 * S, retries);
        batch.cluster.run(outage);
        batch.cluster.broken.clear();
        assert!(batch.finish() < 120 * S, "{retries} retries");
    }
}

#[test]
fn invalid_tasks_end_promptly_on_idle_workers_and_cause_no_warning() {
    let mut batch = Batch::with_broken(&[]);
    batch.submit_invalid(100);
    assert!(batch.finish() < 10 * S);

    batch.submit_valid(1, 20 * S, 2);
    for _ in 0..30 {
        batch.cluster.run(S);
        assert_eq!(batch.problems(), []);
    }
}

#[test]
fn invalid_tasks_do_not_wait_for_workers_that_cannot_take_them() {
    let mut batch = Batch::with_busy_worker(false);
    let ids = [2, 3, 4].map(|member| batch.cluster.world.id(member));
    let mut needs = Needs::default();
    needs.tags.insert("gpu".into(), "yes".into());
    ids.iter().for_each(|id| batch.cluster.with(0, |tasks, _, _| tasks.add_tag(*id, "gpu", "yes")));
    for _ in 0..30 {
        let mut extras = Extras::default();
        _ = extras.set_needs(&needs);
        let job = batch.cluster.submit_with(0, 20 * MS, Task { retries: 2, ..Task::new(skill(), b"") }, extras);
        batch.cluster.jobs[job].always_fails = true;
    }
    assert!(batch.finish() < 10 * S);
}

#[test]
fn invalid_tasks_do_not_delay_a_valid_one_while_a_worker_is_idle() {
    for (has_succeeded, retries) in [(false, 2), (true, 2), (true, 0)] {
        let mut batch = Batch::with_busy_worker(has_succeeded);
        batch.submit_invalid(100);
        batch.cluster.run(10 * S);
        batch.ignore_earlier_jobs();
        batch.submit_valid(1, S, retries);
        assert!(batch.finish() < 2 * S, "{has_succeeded}, {retries} retries");
    }
}

#[test]
fn invalid_tasks_of_several_owners_do_not_pause_the_only_worker() {
    let mut batch = Batch::with_failing_worker();
    for owner in [0, 3].repeat(20) {
        let job = batch.cluster.submit(owner, 20 * MS);
        batch.cluster.jobs[job].always_fails = true;
    }
    batch.ignore_earlier_jobs();
    batch.submit_valid(1, S, 2);
    // The only slot needs about six seconds for all attempts of the earlier tasks.
    assert!(batch.finish() < 10 * S);
    assert_eq!(batch.failed_valid_jobs(), 0);
}

#[test]
fn only_a_last_attempt_waits_longer_than_five_seconds_for_a_busy_worker() {
    let mut batch = Batch::without_workers();
    batch.work(1);
    batch.submit_valid(2, LONG_RUN, 2);
    batch.cluster.run(S);
    batch.work(2);
    batch.cluster.broken.insert(2);
    // More last attempts than one search of the queue examines.
    batch.submit_valid(20, S, 1);
    batch.cluster.run(S);
    batch.cluster.broken.clear();
    batch.submit_valid(1, MS, 2);
    batch.cluster.run(S);

    batch.submit_invalid(1);
    batch.cluster.run(5 * S);
    assert_eq!(batch.cluster.jobs.last().unwrap().starts.len(), 1);
    batch.cluster.run(2 * S);
    assert_eq!(batch.cluster.jobs.last().unwrap().starts.len(), 2);
    batch.cluster.run(60 * S);
    assert_eq!(batch.cluster.jobs.last().unwrap().starts.len(), 2);
}

#[test]
fn tasks_without_retries_start_in_order_on_a_failing_worker() {
    let mut batch = Batch::with_failing_worker();
    batch.cluster.broken.insert(2);
    batch.ignore_earlier_jobs();
    batch.submit_valid(8, S, 0);
    batch.finish();
    assert!(batch.cluster.jobs[batch.first_job..].is_sorted_by_key(|job| job.starts[0].1));
}

#[test]
fn tasks_that_are_submitted_after_failures_start_in_order() {
    let mut batch = Batch::without_workers();
    batch.work(1);
    batch.submit_invalid(5);
    batch.finish();
    batch.cluster.run(10 * S);
    batch.ignore_earlier_jobs();
    batch.submit_valid(8, S, 2);
    batch.finish();
    assert!(batch.cluster.jobs[batch.first_job..].is_sorted_by_key(|job| job.starts[0].1));
}

#[test]
fn a_waiting_retry_names_the_workers_that_it_skips() {
    let mut batch = Batch::with_busy_worker(false);
    batch.submit_invalid(30);
    batch.cluster.run(30 * S);
    let waiting = batch.cluster.jobs.iter().rposition(|job| job.ended.is_none()).unwrap();
    let id = batch.cluster.id(waiting);
    let mut idle = [2, 3, 4].map(|member| batch.cluster.world.id(member));
    idle.sort();
    assert_eq!(batch.cluster.with(0, |tasks, _, _| tasks.workers_skipped_after_failures(id)), idle);
}

#[test]
fn broken_workers_are_reported_whether_tasks_are_short_or_long() {
    for (takes, retries) in [(S, 0), (LONG_RUN, 0), (S, 2), (LONG_RUN, 2)] {
        let mut batch = Batch::with_broken(&[3, 4]);
        batch.submit_valid(40, takes, retries);
        batch.cluster.run(30 * S);
        assert_eq!(batch.reported_workers(), [3, 4], "{takes:?}, {retries} retries");
        let problems = batch.problems();
        assert!(matches!(problems[..], [Problem { kind: Kind::WorkerFailing, is_failure: false, extent: 2, .. }]));
    }
}

#[test]
fn a_broken_worker_is_reported_while_the_others_are_busy_for_another_member() {
    let mut batch = Batch::without_workers();
    batch.work(1);
    (0..2).for_each(|_| _ = batch.cluster.submit(1, LONG_RUN));
    batch.work(2);
    batch.cluster.broken.insert(2);
    batch.submit_valid(20, S, 0);
    batch.cluster.run(30 * S);
    assert_eq!(batch.reported_workers(), [2]);
}

#[test]
fn the_warning_ends_with_a_success_or_after_five_minutes() {
    let mut batch = Batch::with_broken(&[3, 4]);
    batch.submit_valid(40, S, 0);
    batch.cluster.run(30 * S);
    batch.cluster.broken.remove(&3);
    batch.submit_valid(20, 5 * S, 2);
    batch.finish();
    assert_eq!(batch.reported_workers(), [4]);
    batch.cluster.run(300 * S);
    assert_eq!(batch.problems(), []);
}

#[test]
fn a_replaced_worker_is_reported_only_once_it_fails_too() {
    let mut batch = Batch::with_broken(&[4]);
    batch.submit_valid(20, S, 0);
    batch.cluster.run(30 * S);
    assert_eq!(batch.reported_workers(), [4]);

    batch.cluster.with(4, |tasks, node, now| tasks.stop_all_work(node, now)).unwrap();
    batch.cluster.run(S);
    batch.work(4);
    assert_eq!(batch.problems(), []);

    batch.submit_valid(40, 20 * S, 0);
    batch.cluster.run(90 * S);
    assert_eq!(batch.reported_workers(), [4]);
}

#[test]
fn a_run_is_reported_a_minute_after_its_timeout() {
    let mut batch = Batch::with_broken(&[]);
    batch.submit_valid(1, LONG_RUN, 2);
    batch.cluster.submit_task(0, 100 * S, Task { timeout: Some(10 * S), ..Task::new(skill(), b"") });
    batch.cluster.run(69 * S);
    assert_eq!(batch.problems(), []);

    batch.cluster.run(2 * S);
    assert!(matches!(batch.problems()[..], [Problem { kind: Kind::TasksOverdue, is_failure: false, extent: 1, .. }]));
    batch.cluster.run(30 * S);
    assert_eq!(batch.problems(), []);
}

#[test]
fn retries_do_not_wait_for_a_frozen_worker() {
    let mut batch = Batch::without_workers();
    batch.work(1);
    for _ in 0..2 {
        batch.cluster.submit_task(0, LONG_RUN, Task { timeout: Some(2 * S), ..Task::new(skill(), b"") });
    }
    (2..=4).for_each(|member| batch.work(member));
    batch.ignore_earlier_jobs();
    batch.submit_invalid(30);
    assert!(batch.finish() < 10 * S);
}
