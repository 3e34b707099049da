//! Checks with random key-value histories that only a write deletes data, and that the space of deleted keys is
//! reclaimed.
//!
//! `GOSSIP_SEEDS` selects the seeds. One seed prints the history of each finding. Several seeds print the shortest
//! history of each kind of finding.
//!
//! With `GOSSIP_FULL=1`, the anomalies that the manual permits are counted and compared with `counts.md`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use gossip_sim::internal::histories::{self, Finding, Hazards, Limit, Service, Violation};

use crate::seeds::seeds;
use crate::{size, sized};

/// The seeds behind each count in `counts.md`.
const COUNTED_SEEDS: RangeInclusive<u64> = 0..=999;

/// Fails for any finding. Returns the number of keys for which each exemption was used.
fn check(seeds: RangeInclusive<u64>, hazards: Hazards) -> BTreeMap<Limit, usize> {
    let mut findings = BTreeMap::<Violation, Vec<(u64, Finding)>>::new();
    let mut exemptions = BTreeMap::new();
    let mut exempt_seeds = BTreeMap::<Limit, BTreeSet<u64>>::new();
    let mut writes = 0;
    for seed in seeds.clone() {
        let outcome = std::panic::catch_unwind(|| histories::run(seed, hazards));
        let outcome = outcome.unwrap_or_else(|_| panic!("seed {seed} panics"));
        writes += outcome.writes;
        for (limit, _) in outcome.exemptions {
            *exemptions.entry(limit).or_default() += 1;
            exempt_seeds.entry(limit).or_default().insert(seed);
        }
        for finding in outcome.findings {
            findings.entry(finding.violation).or_default().push((seed, finding));
        }
    }

    let printed = if seeds.start() == seeds.end() { usize::MAX } else { 1 };
    for (violation, found) in &mut findings {
        found.sort_by_key(|(_, finding)| finding.history.len());
        for (seed, finding) in found.iter().take(printed) {
            println!("GOSSIP_SEEDS={seed}: {violation:?} in {}\n{}", finding.key, finding.history);
        }
    }
    println!("seeds {seeds:?}: {writes} writes, exemptions {exemptions:?}");
    for (limit, seeds) in &exempt_seeds {
        println!("{limit:?}: exempt in {} seeds, first {:?}", seeds.len(), seeds.iter().take(8).collect::<Vec<_>>());
    }
    for (violation, found) in &findings {
        let failed: BTreeSet<u64> = found.iter().map(|(seed, _)| *seed).collect();
        let first: Vec<_> = failed.iter().take(20).collect();
        println!("{violation:?}: {} keys in {} seeds, first {first:?}", found.len(), failed.len());
    }
    assert!(findings.is_empty(), "found {:?}", findings.keys());
    exemptions
}

/// Like [`check`], but a full-size run also compares both sides of the TTL trade-off with the published counts.
fn check_and_count(name: &str, hazards: Hazards) {
    let seeds = seeds(sized(0..=15, COUNTED_SEEDS));
    let exemptions = check(seeds.clone(), hazards);
    if seeds != COUNTED_SEEDS {
        return;
    }

    let count = |limits: &[Limit]| limits.iter().filter_map(|limit| exemptions.get(limit)).sum::<usize>() as u64;
    let other_returns = [
        Limit::CarryOver,
        Limit::MissedTtl,
        Limit::ExpiredRecord,
        Limit::ReclaimedDeletion,
        Limit::DepartedWriter,
        Limit::TtlBesidePurge,
        Limit::TtlOfDeletedCopy,
    ];
    let losses = [Limit::CutOffWriter, Limit::AdditionBesideDeletion, Limit::ForgottenRenewal];
    crate::counts::check(&[
        (&format!("keys.{name}.stale_copies"), count(&[Limit::StaleCopy])),
        (&format!("keys.{name}.late_after_pause"), count(&[Limit::PausedReader])),
        (&format!("keys.{name}.absent_after_pause"), count(&[Limit::AbsentAfterPause])),
        (&format!("keys.{name}.other_returns"), count(&other_returns)),
        (&format!("keys.{name}.losses"), count(&losses)),
    ]);
}

#[test]
fn all_hazards_together_leave_the_right_values() {
    check_and_count("all", Hazards::ALL);
}

fn only_ttls() -> Hazards {
    let mut hazards = Hazards::NONE;
    hazards.ttls = true;
    hazards
}

#[test]
fn ttls_alone_leave_the_right_values() {
    check_and_count("ttls", only_ttls());
}

#[test]
fn a_longer_ttl_that_survives_a_concurrent_purge_is_counted() {
    let exemptions = check(9_200_221..=9_200_221, only_ttls());
    assert_eq!(exemptions.get(&Limit::TtlBesidePurge), Some(&1));
}

#[test]
fn the_longer_ttl_of_a_returning_deleted_copy_is_counted() {
    let exemptions = check(9_500_521..=9_500_521, only_ttls());
    assert!(exemptions.contains_key(&Limit::TtlOfDeletedCopy), "{exemptions:?}");
}

#[test]
fn an_addition_that_expires_on_a_third_member_after_a_concurrent_deletion_is_counted() {
    let exemptions = check(9_200_680..=9_200_680, only_ttls());
    assert_eq!(exemptions.get(&Limit::AdditionBesideDeletion), Some(&1));
}

#[test]
fn limits_and_lost_disks_leave_the_right_values() {
    let mut hazards = Hazards::ALL;
    hazards.ttls = false;
    check(seeds(0..=size(15, 299)), hazards);
}

#[test]
fn a_history_without_hazards_needs_no_exemption() {
    let default = 0..=size(15, 299);
    let seeds = seeds(default.clone());
    let mut exemptions = check(seeds.clone(), Hazards::NONE);
    // These limits need no hazard, but they are so rare that only other seeds reach them.
    if seeds != default {
        exemptions.remove(&Limit::ReclaimedDeletion);
        exemptions.remove(&Limit::DepartedWriter);
    }
    assert_eq!(exemptions, BTreeMap::new());
}

#[test]
fn a_seed_repeats_its_history() {
    assert_eq!(histories::run(1, Hazards::ALL), histories::run(1, Hazards::ALL));
}

#[test]
fn sessions_and_rate_limits_run_for_a_month_in_four_megabytes() {
    let hours = size(20, 30 * 24);
    let absence = size(1..18, 10 * 24..17 * 24);
    Service::run(1, hours, absence).unwrap();
}
