//! A member repeatedly pauses for 8 s and runs for 2 s. After wrongly declaring it down twice, its observers extend
//! their timeout to 10 s.

use gossip_sim::{Scenario, Value, run};

/// In these seeds one accuser misses a return of the member, and reports a silence that spans two pauses.
#[test]
fn a_report_of_an_earlier_silence_causes_no_third_verdict() {
    let text = include_str!("../scenarios/membership/pause.toml").replace("nodes = 256", "nodes = 64\nkeyring = [1]");
    let scenario = Scenario::parse(&text, "pause").unwrap();
    for seed in crate::sized(vec![6], vec![6, 8]) {
        let metrics = run(&scenario, seed, &mut |_| ()).unwrap().metrics;
        assert_eq!(metrics["accuracy.faulted_killed_max"].map(Value::as_f64), Some(2.0), "seed {seed}");
    }
}
