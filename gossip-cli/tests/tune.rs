//! `gossip tune` proposes a configuration that the agent accepts, or says how near it came.

use crate::support::{Site, gossip};

const NETWORK: [&str; 7] = ["tune", "--nodes", "12", "--loss", "0.02", "--seeds", "1"];

#[test]
fn a_proposal_is_within_its_limits_and_a_valid_configuration() {
    let site = Site::new();
    let limits = ["--budget", "100000", "--target", "10s", "--plot", &site.arg("tune.svg"), "--json"];
    let answer = gossip(&[&NETWORK[..], &limits].concat()).ok().json();
    let trials = answer["trials"].as_array().unwrap();
    let number = |at: usize, name: &str| trials[at][name].as_f64().unwrap();
    assert!(
        trials.len() > 10
            && (1..trials.len()).all(|at| {
                number(at - 1, "bytes_per_node_s") <= number(at, "bytes_per_node_s") && number(at, "t99_ms") > 5.0
            })
    );
    let config = site.file("tuned.toml", answer["config"].as_str().unwrap());
    gossip(&["config", "check", &config]).ok();
    let picture = std::fs::read_to_string(site.path("tune.svg")).unwrap();
    assert!(picture.contains(">proposed</text>") && picture.matches("neighbours: ").count() == trials.len());
}

#[test]
fn limits_that_nothing_reaches_end_with_what_came_nearest() {
    let ended = gossip(&[&NETWORK[..], &["--budget", "10", "--target", "1ms"]].concat());
    assert_eq!(ended.code, 1, "{ended:?}");
    assert!(ended.stdout.contains("PROBE INTERVAL") && ended.stderr.contains("the least traffic is"), "{ended:?}");
    gossip(&["tune", "--nodes", "12", "--loss", "2", "--budget", "1", "--target", "1s"]).refused(2, &["0 to 0.5"]);
}
