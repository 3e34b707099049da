//! Metrics in the Prometheus text format, version 0.0.4. There are no per-peer labels, because their cardinality would
//! be too high in a large cluster.

use std::fmt::{Display, Write as _};

use gossip_core::aggregate::{Aggregate, Quality, Values};
use gossip_core::{CounterInfo, Node, Peer, Stats, Status};

use crate::transport::TransportStats;

/// Quantiles of an aggregate, and their labels.
const QUANTILES: [(f64, &str); 4] = [(0.5, "0.5"), (0.9, "0.9"), (0.99, "0.99"), (0.999, "0.999")];
/// Maximum number of aggregates.
const MAX_AGGREGATES: usize = 100;
/// Maximum number of text values per aggregate.
const MAX_TEXTS: usize = 10;

/// A page of metrics for Prometheus. Every name gets the prefix `gossip_`.
#[derive(Clone, Debug, Default)]
pub struct Metrics(String);

impl Metrics {
    /// The media type of the text.
    pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

    /// Returns the text.
    pub fn into_text(self) -> String {
        self.0
    }

    /// Adds the gauges, aggregates and counters of a node.
    pub fn node<P: Peer>(&mut self, node: &Node<P>) {
        let (members, kv, broadcasts, monitor) = (node.members(), node.kv(), node.broadcasts(), node.monitor());
        self.family("members", "gauge", "Members in the table, by status.");
        for (status, name) in
            [(Status::Alive, "alive"), (Status::Suspect, "suspect"), (Status::Down, "down"), (Status::Left, "left")]
        {
            let count = members.iter().filter(|member| member.status == status).count();
            self.sample("members", &[("status", name)], count);
        }
        self.gauge("kv_entries", "Keys in the key-value store.", kv.len());
        self.gauge("kv_tombstones", "Tombstones: deleted keys that are still tracked.", kv.tombstones());
        self.gauge(
            "kv_deleted_counters",
            "Deleted counters and sketches that still occupy space.",
            kv.deleted_counters(),
        );
        let help = "Memory used by expired keys that are retained for absent members.";
        self.gauge("kv_expired_bytes", help, kv.expired_bytes());
        let help = "Memory limit for expired keys, above which the oldest are evicted.";
        self.gauge("kv_expired_max_bytes", help, kv.max_expired_bytes());
        let (holding, known) = monitor.holding();
        self.gauge(
            "convergence_members",
            "Members expected to replicate the keys: all except those that have left.",
            known,
        );
        self.gauge("convergence_holding", "Members that this member knows to have all writes.", holding);
        let help = "How long the oldest write has been missing on a member; 0 if none is missing.";
        self.gauge("convergence_oldest_seconds", help, monitor.oldest().unwrap_or_default().as_secs_f64());
        let help = "Maximum staleness of this member's local data.";
        self.gauge("staleness_seconds", help, monitor.staleness().as_secs_f64());
        if let Some(coverage) = broadcasts.coverage() {
            let help =
                "Estimated fraction of the other members that have received the messages of the last few minutes.";
            self.gauge("broadcast_coverage", help, coverage.estimate());
        }
        self.gauge("direct_pending", "Direct messages waiting for an acknowledgement.", node.directs().pending());
        let help = "Broadcast messages retained for members that missed them.";
        self.gauge("broadcast_history_messages", help, broadcasts.history_len());
        let help = "Size of the retained broadcast messages in bytes.";
        self.gauge("broadcast_history_bytes", help, broadcasts.history_bytes());
        let aggregates = node.aggregates();
        let named = |name: String| Some((aggregates.get(&name).ok()?, name));
        self.aggregates(&aggregates.names().into_iter().take(MAX_AGGREGATES).filter_map(named).collect::<Vec<_>>());
        self.counters(Stats::COUNTERS, node.stats());
    }

    /// Adds the counters of an adapter.
    pub fn transport(&mut self, stats: &TransportStats) {
        self.gauge("connections", "Open connections on the stream lane.", stats.connections);
        self.counters(TransportStats::COUNTERS, stats);
    }

    /// Adds a gauge: a single sample whose value can go up or down.
    pub fn gauge(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "gauge", help);
        self.sample(name, &[], value);
    }

    /// Adds a counter: a single sample whose value only increases. By convention its name ends in `_total`.
    pub fn counter(&mut self, name: &str, help: &str, value: impl Display) {
        self.family(name, "counter", help);
        self.sample(name, &[], value);
    }

    /// Starts a metric family of a type such as `counter` or `gauge`. Add its samples next.
    pub fn family(&mut self, name: &str, kind: &str, help: &str) {
        let help = help.replace('\\', r"\\").replace('\n', r"\n");
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP gossip_{name} {help}\n# TYPE gossip_{name} {kind}");
    }

    /// Adds a sample. The values of its labels may be any text.
    pub fn sample(&mut self, name: &str, labels: &[(&str, &str)], value: impl Display) {
        let _ = writeln!(self.0, "gossip_{name}{} {value}", braced(labels));
    }

    fn counters<S>(&mut self, counters: &[CounterInfo<S>], stats: &S) {
        let mut last = "";
        for counter in counters {
            if std::mem::replace(&mut last, counter.metric) != counter.metric {
                self.family(counter.metric, "counter", counter.help);
            }
            let label = counter.reason.map(|reason| ("reason", reason));
            self.sample(counter.metric, label.as_slice(), (counter.read)(stats));
        }
    }

    /// Adds aggregates, each with its quality: numbers as a summary, and the most frequent texts.
    fn aggregates(&mut self, all: &[(Aggregate, String)]) {
        self.family(
            "aggregate",
            "summary",
            "Numeric values contributed by live members. The sum and count may decrease.",
        );
        let numbers = || all.iter().filter_map(|(it, name)| Some((it.values.numbers()?, name.as_str())));
        for (numbers, name) in numbers() {
            for (share, label) in QUANTILES {
                let value = numbers.quantile(share).unwrap_or(f64::NAN);
                self.sample("aggregate", &[("name", name), ("quantile", label)], value);
            }
            self.sample("aggregate_sum", &[("name", name)], numbers.sum());
            self.sample("aggregate_count", &[("name", name)], numbers.count());
        }
        // Prometheus treats a summary's sum and count as counters, so both are also exported as gauges.
        self.family("aggregate_summed", "gauge", "Sum of the values currently contributed by live members.");
        numbers().for_each(|(numbers, name)| self.sample("aggregate_summed", &[("name", name)], numbers.sum()));
        self.family("aggregate_counted", "gauge", "Number of values currently contributed by live members.");
        numbers().for_each(|(numbers, name)| self.sample("aggregate_counted", &[("name", name)], numbers.count()));
        let mut gauge = |metric: &str, help: &str, value: fn(&Quality) -> f64| {
            self.family(metric, "gauge", help);
            all.iter().for_each(|(it, name)| self.sample(metric, &[("name", name)], value(&it.quality)));
        };
        gauge("aggregate_error", "Expected relative error of sum and count; 0 if they are exact.", |it| it.error);
        gauge("aggregate_covered", "Live members whose value is in the aggregate.", |it| it.covered as f64);
        gauge("aggregate_refused", "Live members whose value is invalid or of a different type.", |it| {
            it.refused as f64
        });
        gauge("aggregate_age_seconds", "Age of the oldest value in the aggregate.", |it| it.oldest.as_secs_f64());
        self.family("aggregate_texts", "gauge", "Live members that contribute each of the most frequent text values.");
        for (aggregate, name) in all {
            let Values::Texts(texts) = &aggregate.values else { continue };
            for (text, count) in texts.top(MAX_TEXTS) {
                self.sample("aggregate_texts", &[("name", name), ("text", text)], count);
            }
        }
    }
}

/// Formats labels with their braces, or nothing if there are none.
fn braced(labels: &[(&str, &str)]) -> String {
    let escaped = |text: &str| text.replace('\\', r"\\").replace('"', r#"\""#).replace('\n', r"\n");
    let labels: Vec<String> = labels.iter().map(|(label, text)| format!("{label}=\"{}\"", escaped(text))).collect();
    if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn no_two_counters_share_a_sample_and_no_metric_is_declared_twice() {
        let mut page = Metrics::default();
        page.counters(Stats::COUNTERS, &Stats::default());
        page.transport(&TransportStats::default());
        let text = page.into_text();
        assert_eq!(text.lines().collect::<BTreeSet<_>>().len(), text.lines().count(), "{text}");
        assert!(text.contains("\ngossip_packets_dropped_total{reason=\"checksum\"} 0\n"), "{text}");
    }
}
