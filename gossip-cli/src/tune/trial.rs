//! Configurations to try, and their outcomes in the simulator.

use gossip_sim::{Report, Scenario, Value};
use serde_json::json;

use crate::args::TuneArgs;
use crate::exit::Failure;

/// Ranges of the settings that trade speed for traffic. The other settings change little.
const NEAR: [u8; 4] = [1, 2, 3, 4];
const RANDOM: [u8; 2] = [1, 2];
pub(super) const PROBE_S: [u64; 3] = [1, 2, 4];

/// A configuration to try.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Trial {
    /// Number of near and of random neighbours that each member chooses for broadcast.
    pub(super) near: u8,
    pub(super) random: u8,
    /// Time between two probes, in seconds.
    pub(super) probe_s: u64,
}

impl Trial {
    pub(super) fn all() -> Vec<Self> {
        let neighbours = NEAR.iter().flat_map(|near| RANDOM.map(|random| (*near, random)));
        neighbours.flat_map(|(near, random)| PROBE_S.map(|probe_s| Self { near, random, probe_s })).collect()
    }

    /// Returns the settings to override, with their paths in the configuration file. The suspicion timeout grows with
    /// the probe interval.
    fn settings(self) -> [(&'static str, &'static str, String); 4] {
        [
            ("membership", "probe_interval", format!("\"{}s\"", self.probe_s)),
            ("membership.suspicion", "patience", format!("\"{}ms\"", 1000 + 1500 * self.probe_s)),
            ("broadcast", "near_neighbours", self.near.to_string()),
            ("broadcast", "random_neighbours", self.random.to_string()),
        ]
    }

    /// Returns the settings as a configuration file.
    pub(super) fn config(self) -> String {
        let mut text = String::new();
        let mut last = "";
        for (table, name, value) in self.settings() {
            if table != last {
                text += &format!("[{table}]\n");
                last = table;
            }
            text += &format!("{name} = {value}\n");
        }
        text
    }

    /// Returns the scenario: messages for a minute, and then a crash.
    pub(super) fn scenario(self, args: &TuneArgs) -> Result<Scenario, Failure> {
        let config: String =
            self.settings().iter().map(|(table, name, value)| format!("\"{table}.{name}\" = {value}\n")).collect();
        let latency = args.latency.as_micros();
        let text = format!(
            "name = \"tune\"\nnodes = {nodes}\nduration = \"95s\"\n[config]\n{config}\n[network]\nloss = {loss:?}\n\
             latency = {{ per_pair = [\"{shortest}us\", \"{latency}us\"] }}\n[join]\nwarm = true\n\
             [[event]]\nat = \"5s\"\n\
             broadcast = {{ from = \"random\", times = 60, every = \"1s\", bytes = 256, warmup = 10 }}\n\
             [[event]]\nat = \"65s\"\ncrash = {{ count = 1 }}\n",
            nodes = args.nodes,
            loss = args.loss,
            shortest = latency / 10,
        );
        Scenario::parse(&text, "tune").map_err(|error| Failure::input(&error))
    }
}

/// Results of a trial: the worst of all seeds, so that a proposal also holds in other runs.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Outcome {
    pub(super) trial: Trial,
    /// Bytes that a member sends in a second.
    pub(super) bytes: f64,
    /// Time until 99 % of the members have a message. `None`: some message never got there.
    pub(super) t99_ms: Option<f64>,
    /// Time until all members consider a crashed one down. `None`: it took longer than the run.
    pub(super) detection_s: Option<f64>,
}

impl Outcome {
    pub(super) const HEADER: [&str; 7] =
        ["NEAR", "RANDOM", "PROBE INTERVAL", "BYTES/S", "T99", "CRASH FOUND AFTER", ""];

    pub(super) fn new(trial: Trial, report: &Report) -> Self {
        let worst = |name: &str| report.summary.get(name)?.max.map(Value::as_f64);
        Self {
            trial,
            bytes: worst("traffic.bytes_per_node_s").unwrap_or(f64::INFINITY),
            t99_ms: worst("broadcast.t99_ms"),
            detection_s: worst("detect.all_down_s"),
        }
    }

    pub(super) fn cells(&self) -> [String; 6] {
        let Self { trial: Trial { near, random, probe_s }, bytes, t99_ms, detection_s } = self;
        [
            near.to_string(),
            random.to_string(),
            format!("{probe_s} s"),
            format!("{bytes:.0}"),
            t99_ms.map_or_else(|| "never".into(), |ms| format!("{ms:.0} ms")),
            detection_s.map_or_else(|| "over 30 s".into(), |s| format!("{s:.1} s")),
        ]
    }

    pub(super) fn json(&self) -> serde_json::Value {
        let Self { trial: Trial { near, random, probe_s }, bytes, t99_ms, detection_s } = self;
        json!({
            "near_neighbours": near, "random_neighbours": random, "probe_interval_s": probe_s,
            "bytes_per_node_s": bytes, "t99_ms": t99_ms, "detection_s": detection_s,
        })
    }
}
