//! Moving running members behind NAT must not get any declared down, even if all of a member's observers are behind
//! NAT.

use gossip_sim::{Scenario, run};

#[test]
fn half_of_the_members_get_a_strict_nat() {
    let text = r#"
        name = "nat-appears"
        nodes = 24
        duration = "55s"
        network = { latency = { uniform = ["2ms", "40ms"] } }
        event = [{ at = "40s", nat = { fraction = 0.5, kind = "strict", expires = "30s" } }]
    "#;
    let scenario = Scenario::parse(text, "nat-appears").unwrap();
    for seed in 1..=crate::size(crate::sized(3, 8), 40) {
        let report = run(&scenario, seed, &mut |_| ()).unwrap();
        assert_eq!(report.metrics["accuracy.live_killed"].unwrap().as_f64(), 0.0, "seed {seed}");
    }
}
