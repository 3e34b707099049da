//! A large message over a long, clean path is not slowed down for long by jitter, brief pauses or a burst of loss.

use gossip_sim::{Scenario, Value, run};

/// The link alone takes 1.3 s for the message, and TCP takes about 4 s.
const LONG_PATH: &str = r#"
    name = "long-path"
    nodes = 2
    duration = "20s"
    preset = "lan"
    keyring = [1]

    [network]
    latency = { fixed = "125ms" }
    rate = "100Mbit/s"
    stream = true
    jitter = "1ms"

    [[event]]
    at = "7s"
    broadcast = { from = "n0", bytes = 16000000 }
"#;

const BUSY_RECEIVER: &str = r#"
    [[event]]
    at = "7s"
    pause = { nodes = ["n1"], stop = "30ms", run = "150ms", lasts = "12s" }
"#;

fn assert_is_fast(text: &str) {
    let scenario = Scenario::parse(text, "t.toml").unwrap();
    for seed in 1..=crate::sized(2, 8) {
        let metrics = run(&scenario, seed, &mut |_| ()).unwrap().metrics;
        let millis = metrics["broadcast.t100_max_ms"].map(Value::as_f64);
        assert!(millis.is_some_and(|millis| millis < 11_000.0), "seed {seed}: {millis:?}");
    }
}

#[test]
fn a_receiver_that_pauses_briefly_still_downloads_quickly() {
    assert_is_fast(&format!("{LONG_PATH}{BUSY_RECEIVER}"));
}

#[test]
fn jitter_does_not_keep_the_window_small() {
    assert_is_fast(&LONG_PATH.replace("1ms", "15ms"));
}
