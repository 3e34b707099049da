//! Runs a cluster with each setting at both ends of its range. That may cost time and traffic, but never data.

use gossip_core::Config;
use gossip_sim::{Scenario, config, run};

const SCENARIO: &str = r#"
    name = "ends"
    nodes = 18
    duration = "40s"
    network = { latency = { per_pair = ["5ms", "50ms"] }, loss = 0.03 }
    event = [
        { at = "10s", broadcast = { from = "all", bytes = 256 } },
        { at = "10s", kv = { on = "random", op = "set", keys = 40, values = 50, times = 2, every = "2s" } },
        { at = "16s", kv = { on = "random", op = "delete", keys = 10 } },
        { at = "20s", crash = { count = 1 } },
    ]
"#;

/// Values of settings, ascending in each kind. They include the ends of all ranges.
fn values() -> Vec<String> {
    let mut numbers: Vec<u64> = (0..63).map(|bits| 1 << bits).chain([0, 3, 5, 6, 12, 60, 255, 508, 65_507]).collect();
    numbers.sort_unstable();
    let times = ["0s", "1ms", "400ms", "500ms", "1s", "3s", "10s", "60s", "1h", "24h", "87600h"];
    numbers.iter().map(u64::to_string).chain(times.map(|time| format!("\"{time}\""))).collect()
}

#[test]
fn no_setting_makes_data_wrong() {
    let (mut runs, mut wrong) = (0, Vec::new());
    for key in config::paths(&Config::lan()).into_iter().step_by(crate::size(5, 1)) {
        let settings = values().into_iter().map(|value| format!("\"{key}\" = {value}"));
        let parse = |setting| Some((Scenario::parse(&format!("{SCENARIO}[config]\n{setting}"), "ends").ok()?, setting));
        let mut valid = settings.filter_map(parse);
        for (scenario, setting) in [valid.next(), valid.next_back()].into_iter().flatten() {
            runs += 1;
            let metrics = ["kv.lost", "kv.resurrected", "broadcast.duplicated"];
            let counts = run(&scenario, 1, &mut |_| ())
                .map(|report| metrics.map(|name| report.metrics[name].map_or(0.0, |count| count.as_f64())));
            if !matches!(counts, Ok([0.0, 0.0, 0.0])) {
                wrong.push(format!("{setting}: {counts:?}"));
            }
        }
    }
    assert!(runs > crate::size(12, 80) && wrong.is_empty(), "{runs} runs: {wrong:#?}");
}
