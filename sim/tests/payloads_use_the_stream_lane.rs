//! Nearby members with a stream transport use it for large payloads on fast links, and fall back to datagrams on slow
//! ones.

use gossip_sim::{Scenario, Value, run};

/// Sends two payloads, checks what must hold on any network, and returns the packets for each payload and member.
fn packets(network: &str, bytes: usize) -> f64 {
    let text = format!(
        r#"
        name = "streamed"
        nodes = 10
        duration = "60s"
        network = {{ latency = {{ per_pair = ["200us", "2ms"] }}, stream = true, {network} }}
        event = [{{ at = "15s", broadcast = {{ from = "random", times = 2, every = "15s", bytes = {bytes} }} }}]
        "#
    );
    let scenario = Scenario::parse(&text, "streamed").unwrap_or_else(|error| panic!("{error}"));
    let packets = (1..=crate::size(1, 20)).map(|seed| {
        let report = run(&scenario, seed, &mut |_| ()).unwrap_or_else(|error| panic!("{error}"));
        let figure = |name: &str| report.metrics[name].map_or(f64::NAN, Value::as_f64);
        assert_eq!([figure("broadcast.missed"), figure("accuracy.live_killed")], [0.0; 2], "{network}, seed {seed}");
        assert!(figure("broadcast.payloads_per_node") < 1.6, "{network}, seed {seed}");
        figure("broadcast.packets_per_node")
    });
    packets.fold(0.0, f64::max)
}

#[test]
fn a_megabyte_takes_few_packets_over_fast_links() {
    let packets = packets(r#"rate = "1Gbit/s""#, 1_000_000);
    assert!(packets < 100.0, "{packets}");
}

#[test]
fn slow_uplinks_with_loss_carry_most_parts_in_datagrams() {
    let packets = packets(r#"rate = "1Mbit/s", loss = 0.03"#, 300_000);
    assert!(packets > 150.0, "{packets}");
}
