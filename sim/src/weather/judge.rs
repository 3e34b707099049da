//! Bounds for the run of any scenario, derived from the latencies, losses and links of its network.
//!
//! A member on a low-bandwidth link receives a load of half to twice the link's rate. At most 1.6 times the payload may
//! be offered to the link, which may be busy for twice the payload's transmission time, plus 5 s. Pushed messages and
//! writes count five times towards the payload in both bounds.
//!
//! A run can miss a bound without losing data. These are the likely causes:
//!
//! - Payloads above 14 600 bytes are announced and requested, and their congestion window has to grow.
//! - On links below 1 Mbit/s, late acks cause repeats, and messages wait behind writes.
//! - Restarted members fetch the messages that the others keep.
//! - Urgent messages go to three neighbours, and each acknowledges them.
//! - Repair costs more with bursts of loss, or on long paths with the preset `local`.
//! - A long burst of nearly total loss may get one of two members, or one without UDP, declared down.

use std::time::Duration;

use gossip_core::Config;

use super::draw::LIMITS;
use super::physics::{OVERHEAD, Physics, last_disturbance};
use crate::metrics::Plan;
use crate::report::{SeedReport, Value};
use crate::scenario::spec::{Action, Broadcast, Class, Groups, Kv, Op, Partition, Pick};
use crate::scenario::{Scenario, Spec};

/// Share of losses above which live members may look dead.
const HEAVY_LOSS: f64 = 0.25;

/// Number of copies of a message that may be sent for each node. Urgent messages go to three neighbours at once.
const COPIES: f64 = 1.25;
const URGENT_COPIES: f64 = 3.5;
/// Bytes that a write may cost each node, in addition to its key and value.
const WRITE: f64 = 300.0;

/// A metric of a run, and the bound that follows from its network.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Bound {
    /// The metric's full name.
    pub metric: &'static str,
    /// The measured value. `None` if the metric did not finish.
    pub measured: Option<f64>,
    /// The largest allowed value.
    pub limit: f64,
}

impl Bound {
    /// Whether the bound is kept.
    pub fn holds(&self) -> bool {
        self.measured.is_some_and(|measured| measured <= self.limit)
    }

    /// The measured value relative to the bound: 1 is exactly at the bound, infinity is unfinished.
    pub fn excess(&self) -> f64 {
        match self.measured {
            None => f64::INFINITY,
            Some(measured) if self.limit > 0.0 => measured / self.limit,
            Some(measured) => 1.0 + measured,
        }
    }
}

/// Returns all bounds of a run, the most important ones first: wrong data, wrong verdicts, time, bytes.
pub fn judge(scenario: &Scenario, report: &SeedReport) -> Vec<Bound> {
    let spec = &scenario.spec;
    let mut bounds = judge_cluster(spec, report);
    if let Some(thin) = &spec.network.thin {
        bounds.retain(|bound| bound.metric != crate::engine::thin::BUSY);
        bounds.extend(super::thin::judge(spec, thin, report));
    }
    bounds
}

fn judge_cluster(spec: &Spec, report: &SeedReport) -> Vec<Bound> {
    let judge =
        Judge { spec, physics: Physics::new(spec, report.seed), disturbed_until: last_disturbance(spec), report };
    if spec.member.is_some() {
        return super::members::judge(spec, report, judge.heal_time());
    }
    if spec.is_lasting {
        return super::lasting::judge(spec, report, &judge.physics);
    }
    let mut bounds = Vec::new();
    judge.data(&mut bounds);
    if !is_limited(&spec.config) {
        judge.members(&mut bounds);
        judge.messages(&mut bounds);
        judge.map(&mut bounds);
        judge.traffic(&mut bounds);
    }
    if spec.network.thin.is_some() || judge.any(|action| matches!(action, Action::Obstacle(_))) {
        // The time and traffic bounds assume direct paths with spare capacity.
        bounds.retain(|bound| bound.limit == 0.0 || bound.metric == "heal_s" || bound.metric == "detect.all_down_s");
    }
    if super::senders::do_all_publish(spec) && judge.any(|action| matches!(action, Action::Partition(_))) {
        // The other broadcast bounds assume a connected cluster, but these messages wait for the partition to heal.
        bounds.retain(|bound| bound.limit == 0.0 || !bound.metric.starts_with("broadcast."));
        judge.at_most(&mut bounds, "broadcast.heal_s", judge.heal_time());
    }
    bounds
}

struct Judge<'a> {
    spec: &'a Spec,
    physics: Physics,
    disturbed_until: f64,
    report: &'a SeedReport,
}

impl Judge<'_> {
    /// Adds an upper bound, if the run has the metric.
    fn at_most(&self, bounds: &mut Vec<Bound>, metric: &'static str, limit: f64) {
        if let Some(measured) = self.report.metrics.get(metric) {
            bounds.push(Bound { metric, measured: measured.map(Value::as_f64), limit });
        }
    }

    /// Adds the bounds that hold for every network and configuration.
    fn data(&self, bounds: &mut Vec<Bound>) {
        for metric in ["kv.lost", "kv.resurrected", "broadcast.duplicated"] {
            self.at_most(bounds, metric, 0.0);
        }
    }

    /// Seconds after the last disturbance in which all nodes know each other again, as down members are still contacted.
    fn heal_time(&self) -> f64 {
        let (physics, reconnect) = (&self.physics, self.spec.config.membership.reconnect_interval.as_secs_f64());
        (10.0 + 3.0 * reconnect + 10.0 * (physics.round_trip + physics.jitter)) * (1.0 + 4.0 * physics.loss)
    }

    fn members(&self, bounds: &mut Vec<Bound>) {
        let (physics, config) = (&self.physics, &self.spec.config.membership);
        let secs = |duration: Duration| duration.as_secs_f64();
        let slower = 1.0 + 4.0 * physics.loss;
        if secs(self.spec.duration) > self.disturbed_until + self.heal_time() {
            if let Some(Some(up)) = self.report.metrics.get("accuracy.pairs_up_end") {
                let apart = Some(1.0 - up.as_f64());
                bounds.push(Bound { metric: "accuracy.pairs_apart_end", measured: apart, limit: 0.0 });
            }
            let ends = self.spec.events.iter().filter_map(|event| match &event.action {
                Action::Partition(partition) => Some((event.at + partition.lasts).as_secs_f64()),
                _ => None,
            });
            // It counts from the end of the partition. Nodes may restart or join after that.
            let later = self.disturbed_until - ends.fold(0.0, f64::max);
            self.at_most(bounds, "heal_s", self.heal_time() + later);
        }
        if physics.loss < HEAVY_LOSS && !self.any(|action| matches!(action, Action::Loss(_))) {
            self.at_most(bounds, "accuracy.live_killed", 0.0);
            self.at_most(bounds, "accuracy.own_view", 0.0);
        }
        if self.shares(|action| match action {
            Action::Crash(who) => Some(&who.pick),
            Action::Restart(restart) => Some(&restart.who.pick),
            _ => None,
        }) >= 1.0
        {
            // There may be no remaining node that was running at the time of the crash.
            return;
        }
        // A probe detects the crash, other members confirm it, and the news spreads.
        let found = 3.0 * secs(config.probe_interval) + 2.0 * secs(config.suspicion.patience);
        let spread = 10.0 * secs(config.gossip_interval) + 5.0 * (physics.round_trip + physics.jitter);
        self.at_most(bounds, "detect.all_down_s", (found + spread) * slower + self.disturbed_after_crash());
    }

    fn messages(&self, bounds: &mut Vec<Bound>) {
        let physics = &self.physics;
        self.at_most(bounds, "broadcast.missed", 0.0);
        let rest = 5.0 + 10.0 * (physics.round_trip + physics.jitter);
        self.at_most(bounds, "broadcast.calm_s", rest);
        let Some(bytes) = self.loads().map(|load| load.bytes).max().map(|bytes| bytes as f64) else { return };
        // A payload that is too large for a datagram is announced first, then fetched in parts.
        let in_parts = bytes > self.spec.config.transport.datagram_mtu as f64 - 100.0;
        let trips = if in_parts { 3.0 } else { 1.0 };
        let hop = physics.sending_time(self.spec, bytes, 4.0);
        let way = trips * (physics.path_time + physics.hops * physics.jitter / 4.0) + physics.hops * hop;
        let best = way + self.behind_writes();
        let pieces = (bytes / 1000.0).ceil().max(1.0);
        let limit = 2.0 * best + 2.0 * physics.repair_time(physics.hops * pieces) + 0.05;
        self.at_most(bounds, "broadcast.t99_ms", 1000.0 * limit);
        // Lost copies are sent again, and so are some that only seem lost. Nodes that start later get a copy, too.
        let urgent = self.loads().any(|load| load.class == Class::Urgent);
        let copies = if urgent { URGENT_COPIES } else { COPIES } * (1.0 + self.newcomers());
        self.at_most(bounds, "broadcast.payloads_per_node", copies / (1.0 - physics.loss) + physics.loss);
        // Payloads in parts are announced and requested. Writes to the key-value store are messages of their own at the
        // same time.
        let messages = self.loads().map(|load| load.times as f64).sum::<f64>();
        let control = if in_parts { 400.0 + 150.0 * pieces } else { 150.0 };
        let written = (2.0 * self.written() + WRITE * self.writes()) / messages;
        let limit = (control + written) * (1.0 + 4.0 * physics.loss);
        self.at_most(bounds, "broadcast.control_above_idle_bytes_per_node", limit);
    }

    fn map(&self, bounds: &mut Vec<Bound>) {
        let physics = &self.physics;
        if !self.any(|action| matches!(action, Action::Kv(load) if load.op != Op::Delete)) {
            // Nothing is ever written: deleting a key that nobody has is no write.
            return;
        }
        self.at_most(bounds, "kv.diverged", 0.0);
        let writes = self.spec.events.iter().filter_map(|event| match &event.action {
            Action::Kv(load) => Some((event.at.as_secs_f64(), load)),
            _ => None,
        });
        let written_bytes = self.written();
        let last = writes.map(|(at, load)| at + load.every.as_secs_f64() * (load.times - 1) as f64).fold(0.0, f64::max);
        let interval = self.spec.config.kv.sync_interval.as_secs_f64();
        let disturbed = (self.disturbed_until - last).max(0.0);
        let carried = physics.sending_time(self.spec, written_bytes, 3.0);
        let limit = 5.0 + 10.0 * interval + 10.0 * (physics.round_trip + physics.jitter) * (1.0 + 4.0 * physics.loss);
        self.at_most(bounds, "kv.converged_s", limit + disturbed + carried);
        // Each node receives each write about once. The rest is comparison.
        let compared = 50.0 * self.spec.duration.as_secs_f64() / interval.max(0.1);
        self.at_most(bounds, "kv.sync_bytes_per_node", 4.0 * written_bytes / (1.0 - physics.loss) + compared);
    }

    fn traffic(&self, bounds: &mut Vec<Bound>) {
        // A probe, its answer, and piggybacked data.
        let probes = 1.0 / self.spec.config.membership.probe_interval.as_secs_f64();
        // Each interval, down members are contacted in case they are back.
        let down = self.any(|action| matches!(action, Action::Crash(_) | Action::Churn(_) | Action::Partition(_)));
        let contacts = if down { 1.0 / self.spec.config.membership.reconnect_interval.as_secs_f64() } else { 0.0 };
        // Nodes that start later, or were cut off, fetch the messages that the others keep.
        let steady = Plan::new(self.spec).steady.iter().map(|(from, to)| to.since(*from).as_secs_f64()).sum::<f64>();
        let said = self.loads().map(|load| load.times as f64 * (load.bytes as f64 + OVERHEAD)).sum::<f64>();
        let fetched = (self.newcomers() + self.cut_off_from_senders()) * said / steady.max(1.0);
        let limit = (100.0 + 100.0 * probes + 50.0 * contacts + fetched) * (1.0 + 4.0 * self.physics.loss);
        self.at_most(bounds, "traffic.bytes_per_node_s", limit);
    }

    fn any(&self, is: impl Fn(&Action) -> bool) -> bool {
        self.spec.events.iter().any(|event| is(&event.action))
    }

    /// Estimated bytes of all written keys and values.
    fn written(&self) -> f64 {
        let bytes = self.spec.events.iter().map(|event| match &event.action {
            Action::Kv(load) => written_bytes(load),
            _ => 0.0,
        });
        bytes.sum()
    }

    /// Processes that churn and restarts start, relative to the number of nodes.
    fn newcomers(&self) -> f64 {
        let nodes = self.spec.nodes;
        let churn = self.spec.events.iter().map(|event| match &event.action {
            Action::Churn(churn) => churn.steps(nodes),
            _ => 0,
        });
        let restarts =
            self.shares(|action| if let Action::Restart(restart) = action { Some(&restart.who.pick) } else { None });
        churn.sum::<usize>() as f64 / nodes as f64 + restarts
    }

    /// If all nodes publish during a cut, the mean number of senders from which a node is cut off.
    fn cut_off_from_senders(&self) -> f64 {
        let shares = self.spec.events.iter().map(|event| match &event.action {
            Action::Partition(Partition { groups: Groups::Fractions(sides), .. }) => 2.0 * sides.iter().sum::<f64>(),
            _ => 0.0,
        });
        if super::senders::do_all_publish(self.spec) { shares.sum::<f64>() * self.spec.nodes as f64 } else { 0.0 }
    }

    /// Sum of the shares of all nodes that events pick.
    fn shares(&self, picks: impl Fn(&Action) -> Option<&Pick>) -> f64 {
        let nodes = self.spec.nodes as f64;
        let share = |pick: &Pick| match pick {
            Pick::Nodes(who) => who.len() as f64 / nodes,
            Pick::Count(count) => *count as f64 / nodes,
            Pick::Fraction(share) => (share * nodes).ceil() / nodes,
        };
        self.spec.events.iter().filter_map(|event| picks(&event.action)).map(share).sum()
    }

    /// Mean time that a message waits on the links for writes that left before it, if it comes at any time.
    fn behind_writes(&self) -> f64 {
        let waits = self.spec.events.iter().map(|event| match &event.action {
            Action::Kv(load) if self.loads_at(event.at) => {
                let busy = self.physics.sending_time(self.spec, written_bytes(load) / load.times as f64, 4.0);
                busy * busy / 2.0 / load.every.as_secs_f64().max(busy).max(0.001)
            }
            _ => 0.0,
        });
        waits.sum()
    }

    /// Whether measured messages are sent from this time on.
    fn loads_at(&self, at: Duration) -> bool {
        let measured = |load: &Broadcast| load.warmup < load.times;
        self.spec
            .events
            .iter()
            .any(|event| event.at == at && matches!(&event.action, Action::Broadcast(load) if measured(load)))
    }

    fn writes(&self) -> f64 {
        let writes = self.spec.events.iter().map(|event| match &event.action {
            Action::Kv(load) => (load.keys * load.times) as f64,
            _ => 0.0,
        });
        writes.sum()
    }

    /// The loads that contain measured messages.
    fn loads(&self) -> impl Iterator<Item = &Broadcast> {
        self.spec.events.iter().filter_map(|event| match &event.action {
            Action::Broadcast(load) if load.warmup < load.times => Some(load),
            _ => None,
        })
    }

    /// Seconds for which the network was disturbed after the last crash.
    fn disturbed_after_crash(&self) -> f64 {
        let crashes = self.spec.events.iter().filter(|event| matches!(event.action, Action::Crash(_)));
        crashes
            .map(|event| self.disturbed_until - event.at.as_secs_f64())
            .fold(f64::MAX, f64::min)
            .min(self.disturbed_until)
    }
}

/// Estimated bytes of a load's writes: each takes its value, and 60 bytes for its key and overhead.
fn written_bytes(load: &Kv) -> f64 {
    (load.keys * load.times * (load.values + 60)) as f64
}

/// Whether a limit of the configuration is so low that nodes may refuse, wait or send more. Then only data is judged.
fn is_limited(config: &Config) -> bool {
    let all = gossip_member::internal::overlay::values(config);
    let usual = gossip_member::internal::overlay::values(&Config::lan());
    LIMITS.iter().any(|(key, _)| {
        let value = |table: &std::collections::BTreeMap<String, toml::Value>| table.get(*key).cloned();
        *key != "max_bytes_per_second" && value(&all) != value(&usual)
            || *key == "max_bytes_per_second" && (1..100_000).contains(&config.max_bytes_per_second)
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::metrics::script::{Script, down};
    use crate::trace::Observation;

    const TEXT: &str = r#"
        name = "t"
        nodes = 50
        duration = "200s"
        [network]
        latency = { fixed = "20ms" }
        [[event]]
        at = "60s"
        broadcast = { times = 20, every = "1s", bytes = 256 }
        [[event]]
        at = "60s"
        kv = { op = "set", keys = 10, times = 10, every = "1s" }
        [[event]]
        at = "90s"
        crash = { count = 1 }
        [[event]]
        at = "100s"
        partition = { groups = [0.5], lasts = "20s" }
    "#;

    /// For each metric, a value that keeps the bound and one that breaks it.
    const FIGURES: [(&str, f64, f64); 16] = [
        ("kv.lost", 0.0, 1.0),
        ("kv.resurrected", 0.0, 1.0),
        ("broadcast.duplicated", 0.0, 1.0),
        ("accuracy.pairs_up_end", 1.0, 0.99),
        ("accuracy.live_killed", 0.0, 1.0),
        ("heal_s", 10.0, 60.0),
        ("detect.all_down_s", 8.0, 60.0),
        ("broadcast.missed", 0.0, 1.0),
        ("broadcast.calm_s", 2.0, 20.0),
        ("broadcast.t99_ms", 90.0, 500.0),
        ("broadcast.payloads_per_node", 1.0, 1.5),
        ("broadcast.control_above_idle_bytes_per_node", 100.0, 9000.0),
        ("kv.diverged", 0.0, 1.0),
        ("kv.converged_s", 3.0, 90.0),
        ("kv.sync_bytes_per_node", 10_000.0, 1_000_000.0),
        ("traffic.bytes_per_node_s", 95.0, 300.0),
    ];

    fn missed(text: &str, wrong: Option<&str>, unfinished: bool) -> Vec<&'static str> {
        let figure = |(name, right, other): &(&'static str, f64, f64)| {
            let is_wrong = wrong == Some(*name);
            let value = if is_wrong { *other } else { *right };
            (*name, (!(is_wrong && unfinished)).then_some(Value::Real(value)))
        };
        let report = SeedReport { seed: 1, metrics: FIGURES.iter().map(figure).collect::<BTreeMap<_, _>>() };
        let bounds = judge(&Scenario::parse(text, "t.toml").unwrap(), &report);
        bounds.iter().filter(|bound| !bound.holds()).map(|bound| bound.metric).collect()
    }

    #[test]
    fn each_bound_holds_where_it_should_and_can_fail() {
        assert_eq!(missed(TEXT, None, false), [""; 0]);
        for (name, ..) in FIGURES {
            let shown = if name == "accuracy.pairs_up_end" { "accuracy.pairs_apart_end" } else { name };
            assert_eq!(missed(TEXT, Some(name), false), [shown]);
        }
        assert_eq!(missed(TEXT, Some("kv.converged_s"), true), ["kv.converged_s"], "unfinished");
    }

    /// Returns the bounds broken in a trace of five nodes, in which n0 sends a message of 100 bytes at 60 s.
    fn missed_in(trace: impl FnOnce(&mut Script)) -> Vec<&'static str> {
        let text = "name = \"t\"\nnodes = 5\nduration = \"120s\"\n[network]\nlatency = { fixed = \"10ms\" }
            [[event]]\nat = \"60s\"\nbroadcast = { bytes = 100 }";
        let scenario = Scenario::parse(text, "t.toml").unwrap();
        let mut script = Script::new(5, 120);
        script.plan = Plan::new(&scenario.spec);
        (0..5).for_each(|node| {
            script.start(0.0, node);
        });
        script.know_all(1.0);
        let message = Observation::Broadcast { node: 0, bytes: 100, class: Class::Normal, measured: true };
        script.at(60.0, message).at(60.0, Observation::Payload { message: 0, bytes: 400 });
        trace(&mut script);
        let report = SeedReport { seed: 1, metrics: script.finish() };
        judge(&scenario, &report).iter().filter(|bound| !bound.holds()).map(|bound| bound.metric).collect()
    }

    fn deliver(script: &mut Script, second: f64, nodes: std::ops::Range<usize>) {
        for node in nodes {
            script.at(second, Observation::Delivered { message: 0, node, hops: 1 });
        }
    }

    #[test]
    fn a_trace_is_judged_by_what_happened_in_it() {
        assert_eq!(missed_in(|script| deliver(script, 60.02, 1..5)), [""; 0]);
        assert_eq!(missed_in(|script| deliver(script, 60.5, 1..5)), ["broadcast.t99_ms"]);
        let lost = missed_in(|script| deliver(script, 60.02, 1..4));
        assert_eq!(lost, ["broadcast.missed", "broadcast.t99_ms"], "n4 never gets it");
        let again = missed_in(|script| {
            script.at(60.01, Observation::Payload { message: 0, bytes: 400 });
            deliver(script, 60.02, 1..5);
        });
        assert_eq!(again, ["broadcast.payloads_per_node"]);
        let killed = missed_in(|script| {
            deliver(script, 60.02, 1..5);
            script.at(70.0, down(0, 2, 1));
        });
        assert_eq!(killed, ["accuracy.pairs_apart_end", "accuracy.live_killed"]);
        let storm = missed_in(|script| {
            deliver(script, 60.02, 1..5);
            for tenth in 0..600 {
                (0..5).for_each(|node| {
                    script.sent(60.05 + f64::from(tenth) / 10.0, node, 1);
                });
            }
        });
        assert_eq!(storm, ["broadcast.calm_s"]);
    }

    #[test]
    fn a_network_that_is_farther_apart_or_loses_more_may_take_longer() {
        let far = TEXT.replace("20ms", "200ms");
        assert_eq!(missed(&far, Some("broadcast.t99_ms"), false), [""; 0]);
        let lossy = TEXT.replace("[network]", "[network]\nloss = 0.2");
        assert_eq!(missed(&lossy, Some("broadcast.payloads_per_node"), false), [""; 0]);
    }

    #[test]
    fn where_a_limit_of_the_configuration_is_low_only_data_must_be_right() {
        let limited = TEXT.replace("[network]", "[config]\n\"broadcast.max_origins\" = 16\n[network]");
        assert_eq!(missed(&limited, Some("broadcast.missed"), false), [""; 0]);
        assert_eq!(missed(&limited, Some("kv.lost"), false), ["kv.lost"]);
    }
}
