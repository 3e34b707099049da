//! Uplinks of 240 kbit/s carry a large value, or a burst of messages, to all members. Probes must not wait behind them.

use gossip_sim::{Scenario, Value, run};

fn held_down(events: &str) -> f64 {
    let network = r#"{ latency = { fixed = "10ms" }, jitter = "5ms", loss = 0.1, rate = "240kbit/s" }"#;
    let start =
        format!("name = \"slow\"\nnodes = 26\nduration = \"60s\"\nnetwork = {network}\njoin = {{ warm = true }}\n");
    killed(&(start + events), crate::size(crate::sized(1, 3), 10))
}

/// Returns how many live members were held down in all runs.
fn killed(scenario: &str, seeds: u64) -> f64 {
    let scenario = Scenario::parse(scenario, "slow").unwrap_or_else(|error| panic!("{error}"));
    let runs = (1..=seeds).map(|seed| run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}")));
    runs.map(|run| run.metrics["accuracy.live_killed"].map_or(0.0, Value::as_f64)).sum()
}

#[test]
fn a_value_that_many_request_at_once_holds_nobody_down() {
    let set = r#"event = [{ at = "20s", kv = { on = "random", op = "set", keys = 1, values = 12000, times = 1 } }]"#;
    assert_eq!(held_down(set), 0.0);
}

#[test]
fn a_burst_of_messages_holds_nobody_down() {
    let burst = r#"event = [{ at = "20s", broadcast = { from = "random", times = 40, every = "0s", bytes = 680 } }]"#;
    assert_eq!(held_down(burst), 0.0);
}

#[test]
fn members_that_pass_a_long_payload_on_are_not_held_down() {
    let text = r#"
        name = "long"
        nodes = 80
        duration = "50s"
        preset = "wan"
        network = { latency = { uniform = ["20ms", "180ms"] }, reorder = "70ms", rate = "373kbit/s" }
        join = { warm = true }
        event = [{ at = "20s", broadcast = { from = "random", times = 2, every = "6s", bytes = 77000 } }]
    "#;
    assert_eq!(killed(text, crate::size(crate::sized(1, 3), 35)), 0.0);
}

#[test]
#[ignore = "long: needs 15 seeds"]
fn short_suspicion_timeout_adapts_to_queueing_delay() {
    let text = r#"
        name = "impatient"
        nodes = 32
        duration = "30s"
        preset = "local"
        network = { latency = { per_pair = ["10ms", "90ms"] }, rate = "500kbit/s" }
        join = { warm = true }
        event = [
            { at = "10s", broadcast = { from = "random", times = 50, every = "150ms", bytes = 24 } },
            { at = "20s", broadcast = { from = "random", times = 350, every = "0s", bytes = 400 } },
        ]
    "#;
    let killed = killed(text, 15);
    assert!(killed <= 3.0, "{killed}");
}
