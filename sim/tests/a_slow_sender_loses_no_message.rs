//! A sender with a full socket must pass each message to at least one peer before it expires from the broadcast
//! history.

use gossip_sim::{Scenario, Value, run};

const BESIDE_A_CRASH_LOOP: &str = r#"
    name = "slow-sender"
    nodes = 6
    duration = "260s"
    preset = "local"
    lasting = true
    network = { latency = { per_pair = ["548us", "704us"] } }
    event = [
        { at = "15s", turns = { nodes = ["n5"], every = "16ms", packets = 1 } },
        { at = "25s", restart = { nodes = ["n2", "n3", "n4"], up = "1751ms", down = "1616ms", spread = "1751ms", state = "lost" } },
        { at = "28s", message = { on = "n5", times = 600, bytes = 900 } },
    ]
"#;

#[test]
fn crash_looping_members_do_not_exhaust_the_socket_buffer() {
    let scenario = Scenario::parse(BESIDE_A_CRASH_LOOP, "t.toml").unwrap();
    for seed in 1..=crate::sized(1, 3) {
        let metrics = run(&scenario, seed, &mut |_| ()).unwrap().metrics;
        assert_eq!(metrics["working.messages_missing"].map(Value::as_f64), Some(0.0), "seed {seed}");
    }
}
