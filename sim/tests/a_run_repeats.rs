//! Tests determinism: the same scenario and seed produce byte-identical reports.

use gossip_sim::{Report, Scenario, run};

const TEXT: &str = r#"
name = "all"
nodes = 12
duration = "60s"
[network]
latency = { uniform = ["5ms", "50ms"] }
loss = 0.1
duplicate = 0.05
corrupt = 0.01
reorder = "20ms"
[[event]]
at = "5s"
kv = { op = "set", keys = 20, times = 2, every = "3s" }
[[event]]
at = "6s"
broadcast = { from = "all", times = 2, every = "4s", bytes = 100 }
[[event]]
at = "10s"
restart = { count = 2, down = "2s", spread = "3s", state = "kept" }
[[event]]
at = "20s"
partition = { groups = [0.5, 0.5], lasts = "10s" }
[[event]]
at = "35s"
crash = { count = 1 }
[[event]]
at = "36s"
leave = { fraction = 0.1 }
"#;

fn json(scenario: &Scenario, seed: u64) -> String {
    let report = run(scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
    Report::new(scenario, vec![report]).to_json()
}

#[test]
fn the_same_seed_gives_the_same_bytes_and_another_seed_others() {
    let scenario = Scenario::parse(TEXT, "all.toml").unwrap();
    assert_eq!(json(&scenario, 1), json(&scenario, 1));
    assert_ne!(json(&scenario, 1), json(&scenario, 2).replace("\"seed\":2", "\"seed\":1"));
}

#[test]
fn the_order_of_what_is_due_at_once_is_the_drivers_choice() {
    let mut scenario = Scenario::parse(TEXT, "all.toml").unwrap();
    // Without jitter, packets and timers are due at the same instants.
    scenario
        .set_all([
            ("network.latency", "{ fixed = \"10ms\" }"),
            ("network.reorder", "0s"),
            ("network.loss", "0"),
            ("network.duplicate", "0"),
            ("network.corrupt", "0"),
            ("join.every", "0s"),
        ])
        .unwrap();
    let mut results = ["inputs", "timers", "random"].map(|order| {
        scenario.set("driver.order", order).unwrap();
        json(&scenario, 1)
    });
    results.sort();
    assert!(results[0] != results[1] && results[1] != results[2], "an order makes no difference");
}

#[test]
fn a_later_event_does_not_shift_what_came_before() {
    let without = Scenario::parse(&TEXT[..TEXT.rfind("[[event]]").unwrap()], "all.toml").unwrap();
    let with = Scenario::parse(TEXT, "all.toml").unwrap();
    // The nodes that are live at the end decide which deliveries count, but not how a message travelled.
    let figures = |json: &str| {
        ["\"join.", "\"broadcast.hops_mean\""].map(|name| {
            let from = json.find(name).unwrap();
            json[from..].split(',').next().unwrap().to_owned()
        })
    };
    assert_eq!(figures(&json(&without, 1)), figures(&json(&with, 1)));
}
