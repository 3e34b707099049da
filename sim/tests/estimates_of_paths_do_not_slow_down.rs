//! Timeouts are derived from measured round-trip times. Past lag, or jitter combined with loss, must not inflate them.

use gossip_sim::{Scenario, Value, builtin, run};

/// Returns a metric of a built-in scenario with these changes.
fn measure(name: &str, changes: &[(&str, &str)], metric: &str) -> f64 {
    let (_, text) = builtin().iter().find(|(known, _)| *known == name).expect("a built-in scenario");
    let mut scenario = Scenario::parse(text, name).unwrap_or_else(|error| panic!("{error}"));
    scenario.set_all(changes.iter().copied()).unwrap_or_else(|error| panic!("{error}"));
    let metrics = run(&scenario, 1, &mut |_| ()).unwrap_or_else(|error| panic!("{error}")).metrics;
    assert_eq!(metrics["accuracy.down_events_healthy"].map(Value::as_f64), Some(0.0));
    metrics[metric].map(Value::as_f64).expect("it finishes")
}

#[test]
fn past_receive_lag_does_not_delay_crash_detection() {
    let small = [
        ("nodes", "20"),
        ("duration", "110s"),
        ("event.0.at", "15s"),
        ("event.0.lag.lasts", "60s"),
        ("event.1.at", "77s"),
    ];
    let seconds = measure("cliffs/after-lag", &small, "detect.all_down_s");
    assert!(seconds <= 10.0, "{seconds} s");
}

#[test]
#[ignore = "long: needs 100 members"]
fn loss_beside_jitter_does_not_hold_messages_up() {
    let millis = measure("cliffs/loss-jitter", &[], "broadcast.t99_ms");
    assert!(millis <= 500.0, "{millis} ms");
}
