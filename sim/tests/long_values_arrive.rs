//! Large values replicate at network speed, with traffic proportional to the data that a member is missing.

use gossip_sim::{Scenario, Value, run};

/// Returns the highest value of each metric in one run, or in three at the full size.
fn worst<const N: usize>(text: &str, metrics: [&str; N]) -> [f64; N] {
    let scenario = Scenario::parse(text, "long").unwrap_or_else(|error| panic!("{error}"));
    let run = |seed| run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
    let runs: Vec<_> = (1..=crate::sized(1, 3)).map(run).collect();
    metrics.map(|name| runs.iter().map(|run| run.metrics[name].map_or(f64::MAX, Value::as_f64)).fold(0.0, f64::max))
}

#[test]
fn jitter_does_not_make_a_fast_uplink_count_as_slow() {
    let text = r#"
        name = "jitter"
        nodes = 16
        duration = "120s"
        preset = "wan"
        network = { latency = { uniform = ["50ms", "350ms"] }, jitter = "90ms" }
        event = [{ at = "45s", kv = { on = "random", op = "set", keys = 160, values = 5000, times = 1 } }]
    "#;
    let [seconds] = worst(text, ["kv.converged_s"]);
    assert!(seconds < 14.0, "{seconds} s");
}

#[test]
fn a_key_that_all_wrote_during_an_outage_heals_at_the_cost_of_its_siblings() {
    let text = r#"
        name = "siblings"
        nodes = 12
        duration = "150s"
        network = { latency = { fixed = "20ms" } }
        event = [
            { at = "20s", loss = 1.0 },
            { at = "21s", kv = { on = "all", op = "set", keys = 1, values = 60000, times = 1 } },
            { at = "60s", loss = 0.0 },
        ]
    "#;
    let [diverged, bytes] = worst(text, ["kv.diverged", "kv.sync_bytes_per_node"]);
    assert!(diverged == 0.0 && bytes < 1.5 * 11.0 * 60_000.0, "{diverged} keys differ after {bytes} bytes");
}

#[test]
fn parts_that_wait_in_slow_uplinks_are_seldom_requested_twice() {
    let text = r#"
        name = "slow"
        nodes = 9
        duration = "80s"
        network = { latency = { fixed = "3ms" }, rate = "500kbit/s" }
        event = [{ at = "40s", broadcast = { from = "random", times = 3, every = "8s", bytes = 50000 } }]
    "#;
    let [missed, copies] = worst(text, ["broadcast.missed", "broadcast.payloads_per_node"]);
    assert!(missed == 0.0 && copies < 1.3, "{missed} missed, {copies} copies");
}

#[test]
fn links_are_not_given_up_while_their_answers_wait_behind_parts() {
    let text = r#"
        name = "links"
        nodes = 32
        duration = "60s"
        network = { latency = { per_pair = ["310us", "532us"] }, rate = "500kbit/s" }
        event = [{ at = "30s", broadcast = { from = "random", times = 12, every = "1500ms", bytes = 6000 } }]
    "#;
    let [copies] = worst(text, ["broadcast.payloads_per_node"]);
    assert!(copies < 1.25, "{copies} copies");
}

#[test]
fn jitter_is_not_taken_for_a_full_downlink() {
    let text = r#"
        name = "jitter"
        nodes = 12
        duration = "70s"
        network = { latency = { per_pair = ["4ms", "100ms"] }, reorder = "110ms" }
        event = [{ at = "30s", broadcast = { from = "random", times = 5, every = "2500ms", bytes = 190000 } }]
    "#;
    let [millis] = worst(text, ["broadcast.t99_ms"]);
    assert!(millis < 4000.0, "{millis} ms");
}

#[test]
fn a_fast_uplink_does_not_wait_for_a_wrong_estimate_to_end() {
    let text = r#"
        name = "fast"
        nodes = 33
        duration = "50s"
        network = { latency = { sites = [6], between = [["3ms", "6ms"], ["100us", "400us"]] } }
        event = [{ at = "30s", broadcast = { from = "random", times = 1, bytes = 150000 } }]
    "#;
    let [millis] = worst(text, ["broadcast.t99_ms"]);
    assert!(millis < 90.0, "{millis} ms");
}

#[test]
fn random_loss_does_not_slow_long_payloads_down_like_a_full_queue() {
    let text = r#"
        name = "lossy"
        nodes = 3
        duration = "70s"
        network = { latency = { fixed = "60ms" }, loss = 0.17 }
        event = [{ at = "30s", broadcast = { from = "random", times = 20, every = "600ms", bytes = 100000 } }]
    "#;
    let [millis] = worst(text, ["broadcast.t99_ms"]);
    assert!(millis < 4000.0, "{millis} ms");
}

#[test]
fn a_member_whose_uplink_is_full_of_parts_gives_children_away() {
    let text = r#"
        name = "hub"
        nodes = 9
        duration = "70s"
        network = { latency = { per_pair = ["250us", "600us"] }, rate = "700kbit/s" }
        event = [{ at = "30s", broadcast = { from = "random", times = 60, every = "250ms", bytes = 4000 } }]
    "#;
    let [millis] = worst(text, ["broadcast.t99_ms"]);
    assert!(millis < 700.0, "{millis} ms");
}

#[test]
fn parts_that_a_neighbour_fails_to_push_are_soon_taken_from_others() {
    let text = r#"
        name = "pushed"
        nodes = 8
        duration = "110s"
        network = { latency = { fixed = "175ms" }, loss = 0.17, reorder = "180ms" }
        event = [{ at = "30s", broadcast = { from = "random", times = 150, every = "60ms", bytes = 3700 } }]
    "#;
    let [millis] = worst(text, ["broadcast.t100_max_ms"]);
    assert!(millis < 30_000.0, "{millis} ms");
}
