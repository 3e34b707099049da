//! Ablation tests for the safeguards against false failure detection and the resurrection of deleted keys.
//!
//! Shortened regression scenarios must meet their thresholds with all safeguards enabled, and fail with some disabled.
//! A safeguard that no scenario needs should be removed.

use gossip_core::internal::Safeguard::{self, Abstention, Asking, Confirmations, Covering, Stability, Veto};
use gossip_sim::{Scenario, Value, builtin, run};

const SEEDS: [u64; 2] = [1, 2];

/// 40 % of all packets are lost.
const LOSS: (&str, &[(&str, &str)]) =
    ("membership/loss", &[("nodes", "64"), ("duration", "480s"), ("network.loss", "0.4"), ("event.0.at", "450s")]);
/// Half of all packets are lost.
const HALF_LOST: (&str, &[(&str, &str)]) =
    ("membership/loss", &[("nodes", "32"), ("duration", "180s"), ("network.loss", "0.5"), ("event.0.at", "150s")]);
/// Four nodes read all packets 10 s late.
const LATE: (&str, &[(&str, &str)]) = (
    "membership/late",
    &[
        ("nodes", "64"),
        ("duration", "180s"),
        ("event.0.lag.delay", "10s"),
        ("event.0.lag.lasts", "120s"),
        ("event.1.at", "150s"),
    ],
);
/// One node forges suspicions and verdicts.
const FORGE: (&str, &[(&str, &str)]) = (
    "membership/forge",
    &[
        ("duration", "180s"),
        ("event.0.byzantine.lasts", "60s"),
        ("event.1.byzantine.lasts", "60s"),
        ("event.2.at", "150s"),
    ],
);

const SMALL_LOSS: (&str, &[(&str, &str)]) =
    ("membership/loss", &[("nodes", "32"), ("duration", "120s"), ("network.loss", "0.4"), ("event.0.at", "90s")]);
const SMALL_LATE: (&str, &[(&str, &str)]) = (
    "membership/late",
    &[
        ("nodes", "32"),
        ("duration", "110s"),
        ("event.0.at", "15s"),
        ("event.0.lag.fraction", "0.125"),
        ("event.0.lag.lasts", "90s"),
        ("event.1.at", "90s"),
    ],
);
const SMALL_FORGE: (&str, &[(&str, &str)]) = (
    "membership/forge",
    &[
        ("nodes", "24"),
        ("duration", "100s"),
        ("event.0.at", "20s"),
        ("event.0.byzantine.lasts", "60s"),
        ("event.1.at", "20s"),
        ("event.1.byzantine.lasts", "60s"),
        ("event.2.at", "80s"),
    ],
);

/// A node returns after the others have forgotten it, and the deletions that they made in its absence.
const RETURN: (&str, &[(&str, &str)]) = ("kv/return", &[]);
/// The node returns before the others have forgotten it.
const EARLY_RETURN: (&str, &[(&str, &str)]) = ("kv/return", &[("config.\"membership.forget_after\"", "24h")]);

/// Lists the floors of the row that break without these safeguards, over all seeds.
fn broken((name, values): (&str, &[(&str, &str)]), without: &'static [Safeguard], seeds: &[u64]) -> Vec<String> {
    let text = builtin().iter().find(|(other, _)| *other == name).expect("the scenario comes with the crate").1;
    let mut scenario = Scenario::parse(text, name).unwrap_or_else(|error| panic!("{error}"));
    scenario.set_all(values.iter().copied()).unwrap_or_else(|error| panic!("{error}"));
    let scenario = scenario.without(without);
    let mut broken = Vec::new();
    for &seed in seeds {
        let report = run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
        let floors = [
            ("accuracy.live_killed", 0.0),
            ("accuracy.down_events_healthy", 0.0),
            ("accuracy.faulted_killed_max", 2.0),
            ("detect.all_down_s", 15.0),
            ("kv.resurrected", 0.0),
            ("kv.lost", 0.0),
            ("kv.diverged", 0.0),
        ];
        for (metric, most) in floors {
            // Some metrics exist only if a fault affects single nodes.
            let Some(value) = report.metrics.get(metric) else { continue };
            if value.map(Value::as_f64).is_none_or(|value| value > most) {
                broken.push(format!("{name} without {without:?}, seed {seed}: {metric} is {value:?}"));
            }
        }
    }
    broken
}

fn holds(row: (&str, &[(&str, &str)]), without: &'static [Safeguard]) {
    let broken = broken(row, without, &SEEDS[..crate::size(1, SEEDS.len())]);
    assert!(broken.is_empty(), "{broken:#?}");
}

/// Returns the first seed with which the row breaks. Some safeguards matter only in a few runs, and any change to the
/// protocols moves those to other seeds, so the search is generous.
fn breaks(row: (&str, &[(&str, &str)]), without: &'static [Safeguard]) -> u64 {
    let seed = (1..=60).find(|seed| !broken(row, without, &[*seed]).is_empty());
    let seed = seed.unwrap_or_else(|| panic!("{} holds without {without:?} in 60 seeds", row.0));
    println!("{} breaks without {without:?} in seed {seed}", row.0);
    seed
}

#[test]
fn with_all_safeguards_the_rows_hold() {
    for row in crate::sized([SMALL_LOSS, SMALL_LATE, SMALL_FORGE], [LOSS, LATE, FORGE]) {
        holds(row, &[]);
    }
}

#[test]
fn heavy_loss_causes_false_positives_without_vetoes_and_confirmations() {
    let seed = breaks(HALF_LOST, &[Veto, Confirmations]);
    assert_eq!(broken(HALF_LOST, &[], &[seed, seed + 1][..crate::sized(1, 2)]), [""; 0]);
}

/// They suffice in 37 of the first 40 seeds.
#[test]
#[ignore = "long: ten seeds of heavy loss"]
fn at_heavy_loss_confirmations_alone_suffice_in_most_runs() {
    let failed: Vec<u64> = (1..=10).filter(|seed| !broken(LOSS, &[Veto], &[*seed]).is_empty()).collect();
    assert!(failed.len() <= 1, "seeds {failed:?}");
}

#[test]
fn slow_receivers_cause_false_positives_without_confirmations_and_abstention() {
    let row = crate::sized(SMALL_LATE, LATE);
    breaks(row, &[Confirmations, Abstention]);
    holds(row, &[Confirmations]);
}

#[test]
#[ignore = "long: several runs of 64 nodes"]
fn slow_receivers_are_repeatedly_declared_down_without_vetoes() {
    breaks(LATE, &[Veto, Abstention]);
    breaks(LATE, &[Veto, Asking]);
    let seed = breaks(LATE, &[Veto]);
    assert_eq!(broken(LATE, &[], &[seed]), [""; 0]);
}

#[test]
#[ignore = "long: several runs with a forger"]
fn forged_verdicts_cause_false_positives_without_verification() {
    breaks(FORGE, &[Asking, Abstention]);
    breaks(FORGE, &[Asking, Confirmations]);
    breaks(FORGE, &[Asking]);
    holds(FORGE, &[Veto, Abstention]);
}

#[test]
fn what_was_deleted_comes_back_unless_what_was_seen_and_is_not_there_counts_as_deleted() {
    holds(RETURN, &[]);
    breaks(RETURN, &[Covering]);
}

#[test]
fn deletions_forgotten_by_time_alone_bring_nothing_back_as_long_as_what_was_seen_is_known() {
    holds(EARLY_RETURN, &[]);
    holds(EARLY_RETURN, &[Covering]);
    holds(EARLY_RETURN, &[Stability]);
    breaks(EARLY_RETURN, &[Covering, Stability]);
}
