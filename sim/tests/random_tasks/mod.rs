//! Counts both sides of the task queue's trade-offs in random histories, and fails for any anomaly that the manual does
//! not document.
//!
//! `GOSSIP_SEEDS` selects the seeds. A single seed prints its history.

mod checker;
mod cluster;
mod crashes;
mod failures;
mod scale_down;
mod script;
mod totals;
mod truth;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip_tasks::Skill;

use self::checker::Limit;
use self::cluster::Cluster;
use self::script::Script;
use self::truth::Side;

const SECOND: Duration = Duration::from_secs(1);
/// The seeds of the counts in the manual.
const PUBLISHED_SEEDS: RangeInclusive<u64> = 0..=999;
/// Seconds that the sides get to find each other, after the faults have ended.
const HEAL_TIME: u32 = 12;
/// Further seconds after which a task counts as waiting.
const PATIENCE: u32 = 25;

/// Something that happened to a task without retries. `None` means that no documented limit explains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Anomaly {
    StartedTwice(Option<Limit>),
    Waits(Option<Limit>),
    /// It still waits after `force-leave --all-down` on every member.
    NotReleased,
    /// It became `lost` without a start.
    Lost(Option<Limit>),
}

impl Anomaly {
    fn is_unexplained(self) -> bool {
        matches!(self, Self::StartedTwice(None) | Self::Waits(None) | Self::NotReleased | Self::Lost(None))
    }
}

fn skill() -> Skill {
    "any".parse().expect("the skill is valid")
}

fn seeds(few: u64) -> RangeInclusive<u64> {
    crate::seeds::seeds(crate::sized(0..=few - 1, PUBLISHED_SEEDS))
}

/// Runs until no task waits, for a limited time.
fn wait_for_starts(cluster: &mut Cluster) {
    for _ in 0..PATIENCE {
        if cluster.waiting_tasks().is_empty() {
            return;
        }
        cluster.pass(1);
    }
}

/// Plays the history of a seed. Returns its log, and its anomalies with the numbers of their tasks.
fn run(seed: u64) -> (String, Vec<(Anomaly, usize)>) {
    let mut cluster = Cluster::new(seed);
    Script::play(&mut cluster, seed);
    cluster.heal();
    cluster.work(Side::Large);
    cluster.pass(HEAL_TIME);
    cluster.reconnect();
    wait_for_starts(&mut cluster);

    let repeated = cluster.jobs.values().filter(|job| job.starts.len() > 1);
    let mut anomalies: Vec<_> =
        repeated.map(|job| (Anomaly::StartedTwice(checker::explain_repeat(job)), job.number)).collect();
    for id in cluster.waiting_tasks() {
        anomalies.push((Anomaly::Waits(cluster.explain_wait(id)), cluster.jobs[&id].number));
    }
    for id in cluster.jobs.keys().copied().collect::<Vec<_>>() {
        if cluster.jobs[&id].starts.is_empty() && cluster.copies(id).iter().any(|(_, has_ended)| *has_ended) {
            let job = &cluster.jobs[&id];
            anomalies.push((Anomaly::Lost(checker::explain_loss(&cluster.truth, job)), job.number));
        }
    }

    for member in cluster.world.running() {
        cluster.remove_down_members(member);
    }
    wait_for_starts(&mut cluster);
    for id in cluster.waiting_tasks() {
        anomalies.push((Anomaly::NotReleased, cluster.jobs[&id].number));
    }
    (cluster.log, anomalies)
}

#[test]
fn tasks_without_retries_repeat_or_wait_only_within_the_documented_limits() {
    let seeds = seeds(20);
    // The tasks of one history share their fate, so the counts are of histories.
    let mut histories = BTreeMap::<Anomaly, BTreeSet<u64>>::new();
    for seed in seeds.clone() {
        let (log, anomalies) = run(seed);
        if seeds.start() == seeds.end() {
            println!("{log}{anomalies:?}");
        }
        for (anomaly, _) in anomalies {
            histories.entry(anomaly).or_default().insert(seed);
        }
    }
    for (anomaly, seeds) in &histories {
        println!("{anomaly:?}: {} histories, first {:?}", seeds.len(), seeds.iter().take(12).collect::<Vec<_>>());
    }

    let count = |is_chosen: &dyn Fn(Anomaly) -> bool| {
        let chosen = histories.iter().filter(|(anomaly, _)| is_chosen(**anomaly));
        chosen.flat_map(|(_, seeds)| seeds).collect::<BTreeSet<_>>().len() as u64
    };
    let twice = |limit| count(&|it| it == Anomaly::StartedTwice(Some(limit)));
    let waits = |limit| count(&|it| it == Anomaly::Waits(Some(limit)));
    let unexplained = count(&Anomaly::is_unexplained);
    let counts = [
        ("tasks.twice", count(&|it| matches!(it, Anomaly::StartedTwice(_)))),
        ("tasks.twice.force_leave", twice(Limit::ForceLeave)),
        ("tasks.twice.enlarged", twice(Limit::Enlarged)),
        ("tasks.twice.written_off", twice(Limit::WrittenOff)),
        ("tasks.twice.unknown_size", twice(Limit::UnknownSize)),
        ("tasks.twice.changed_sides", twice(Limit::HolderChangedSides)),
        ("tasks.waiting", count(&|it| matches!(it, Anomaly::Waits(_)))),
        ("tasks.waiting.minority", waits(Limit::OwnerInMinority)),
        ("tasks.waiting.failure", waits(Limit::UnwitnessedFailure)),
        ("tasks.waiting.restart", waits(Limit::UnwitnessedRestart)),
        ("tasks.lost", count(&|it| matches!(it, Anomaly::Lost(_)))),
        ("tasks.unexplained", unexplained),
    ];
    if seeds == PUBLISHED_SEEDS {
        crate::counts::check(&counts);
    }
    assert_eq!(unexplained, 0, "replay a seed with GOSSIP_SEEDS");
}

#[test]
fn a_seed_repeats_its_task_history() {
    assert_eq!(run(7), run(7));
}

/// When this partition heals, a holder sees all members again before it learns that they have started its tasks.
#[test]
fn a_healing_partition_does_not_make_old_tasks_look_new() {
    let (log, anomalies) = run(355);
    assert!(!anomalies.iter().any(|(anomaly, _)| anomaly.is_unexplained()), "{log}{anomalies:?}");
}
