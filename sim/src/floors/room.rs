//! Turns the thresholds of a table into the bounds that are checked.
//!
//! Any protocol change produces different runs from the same seeds. An upper threshold on time or bytes therefore
//! bounds the median over all seeds, with some margin, and the worst seed gets a wider bound. All other thresholds
//! apply as written.

use serde::Deserialize;

use super::Floor;

/// Bound on the median, in percent of the threshold.
const MEDIAN_PERCENT: f64 = 110.0;
/// Default bound on the worst seed, in percent of the threshold.
const WORST_PERCENT: f64 = 200.0;

/// Time metrics. A metric that is neither here nor in [`BYTES`] is a safety metric, and gets no margin.
const TIME: &[&str] = &[
    "broadcast.bulk.t100_max_ms",
    "broadcast.calm_s",
    "broadcast.heal_s",
    "broadcast.isolated_s",
    "broadcast.t100_max_ms",
    "broadcast.t99_ms",
    "broadcast.urgent.slowdown",
    "detect.all_down_s",
    "heal_s",
    "join.t100_s",
    "join.t99_s",
    "kv.converged_s",
    "kv.join_s",
    "kv.priority_ms",
    "kv.t100_ms",
    "pause.back_s",
    "restart.t100_s",
];

/// Metrics of traffic. Some count it in packets or in copies of a payload.
const BYTES: &[&str] = &[
    "broadcast.busiest_over_mean",
    "broadcast.control_above_idle_bytes_per_node",
    "broadcast.control_bytes_per_node",
    "broadcast.packets_per_node",
    "broadcast.payloads_per_missing",
    "broadcast.payloads_per_node",
    "broadcast.rmr",
    "broadcast.stray_payloads",
    "broadcast.unwanted_payloads",
    "broadcast.upkeep_bytes_per_node_s",
    "heal.bytes_per_node",
    "join.busiest_bytes",
    "join.bytes_per_node",
    "kv.join_ratio",
    "sites.copies",
    "traffic.bytes_per_node_s",
];

/// A threshold as written in a table.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Threshold {
    metric: String,
    at_most: Option<f64>,
    at_least: Option<f64>,
    p50_at_most: Option<f64>,
    /// Replaces the default bound on the worst seed, for time or bytes whose tail is known.
    worst: Option<f64>,
}

/// Returns the bounds for the thresholds of one row.
pub(super) fn bounds(row: &[Threshold]) -> Vec<Floor> {
    let mut floors = Vec::new();
    for threshold in row {
        let written = Floor {
            metric: threshold.metric.clone(),
            at_most: threshold.at_most,
            at_least: threshold.at_least,
            p50_at_most: threshold.p50_at_most,
        };
        match threshold.at_most {
            Some(limit) if has_room(&threshold.metric, row) => {
                let median = percent_of(limit, MEDIAN_PERCENT);
                let worst = threshold.worst.unwrap_or_else(|| percent_of(limit, WORST_PERCENT));
                floors.push(Floor { at_most: None, p50_at_most: Some(median), ..written.clone() });
                floors.push(Floor { at_most: Some(worst), ..written });
            }
            _ => floors.push(written),
        }
    }
    floors
}

fn has_room(metric: &str, row: &[Threshold]) -> bool {
    // A range around a published figure includes its tolerance.
    let is_range = row.iter().any(|other| other.metric == metric && other.at_least.is_some());
    (TIME.contains(&metric) || BYTES.contains(&metric)) && !is_range
}

/// Rounds to six decimals, so that a bound prints without the noise of binary fractions.
fn percent_of(value: f64, percent: f64) -> f64 {
    (value * percent * 1e4).round() / 1e6
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::floors::tests::report_of;

    /// Whether seeds with these values keep all of these thresholds on a metric.
    fn holds(metric: &'static str, thresholds: &[&str], values: &[f64]) -> bool {
        let parse = |text: &&str| toml::from_str(&format!("metric = '{metric}'\n{text}")).unwrap();
        let row: Vec<Threshold> = thresholds.iter().map(parse).collect();
        let values: Vec<_> = values.iter().copied().map(Some).collect();
        let report = report_of(metric, &values);
        bounds(&row).iter().all(|floor| floor.judge(&report).holds)
    }

    #[test]
    fn the_median_of_time_or_bytes_has_a_tenth_of_room() {
        for metric in ["heal_s", "heal.bytes_per_node"] {
            assert!(holds(metric, &["at_most = 4.6"], &[1.0, 5.06, 6.0]));
            assert!(!holds(metric, &["at_most = 4.6"], &[1.0, 5.07, 6.0]));
        }
    }

    #[test]
    fn the_worst_seed_may_take_twice_the_threshold() {
        assert!(holds("heal_s", &["at_most = 10"], &[1.0, 20.0, 1.0]));
        assert!(!holds("heal_s", &["at_most = 10"], &[1.0, 20.1, 1.0]));
    }

    #[test]
    fn a_known_tail_widens_only_the_bound_on_the_worst_seed() {
        let tail = ["at_most = 10\nworst = 50"];
        assert!(holds("heal_s", &tail, &[1.0, 1.0, 50.0]));
        assert!(!holds("heal_s", &tail, &[1.0, 1.0, 51.0]));
        assert!(!holds("heal_s", &tail, &[1.0, 12.0, 12.0]));
    }

    #[test]
    fn safety_and_unclassified_metrics_are_exact_in_every_seed() {
        for metric in ["kv.lost", "queues.members_max", "new.lost_bytes", "new.overlap_s"] {
            assert!(holds(metric, &["at_most = 100"], &[0.0, 0.0, 100.0]));
            assert!(!holds(metric, &["at_most = 100"], &[0.0, 0.0, 101.0]));
            assert!(!holds(metric, &["at_most = 100\nworst = 200"], &[0.0, 0.0, 101.0]));
        }
        assert!(!holds("broadcast.reach_min", &["at_least = 1"], &[1.0, 1.0, 0.999]));
    }

    #[test]
    fn a_range_gets_no_further_room() {
        let range = ["at_least = 9.5", "at_most = 10.5"];
        assert!(holds("broadcast.payloads_per_node", &range, &[10.5]));
        assert!(!holds("broadcast.payloads_per_node", &range, &[10.6]));
    }

    #[test]
    fn each_classified_metric_has_a_bound_on_its_median_in_the_tables() {
        let floors: Vec<_> = crate::floors().into_iter().flat_map(|row| row.floors).collect();
        for metric in TIME.iter().chain(BYTES) {
            assert!(floors.iter().any(|floor| floor.metric == *metric && floor.p50_at_most.is_some()), "{metric}");
        }
    }
}
