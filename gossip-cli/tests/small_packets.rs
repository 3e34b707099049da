//! Agents on a link with a small MTU.

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};

use crate::support::{Agent, Site, until};

/// Starts an agent in the network namespace of process `of`, whose loopback device carries 1100 bytes at a time.
fn start(site: &Site, name: &str, of: &str, more: &[&str]) -> Agent {
    let enter = ["nsenter", "--preserve-credentials", "-U", "-n", "-t", of];
    Agent::spawn_by(site, name, &enter, &site.agent_args(name, more))
}

#[test]
fn what_does_not_fit_a_link_arrives_all_the_same() {
    if lacks(Need::NetworkNamespace) {
        return;
    }
    let site = Site::new();
    let ready = site.arg("ready");
    let script = format!("ip link set lo mtu 1100 up && echo > '{ready}' && exec sleep 600");
    let mut network = child_command("unshare").args(["-rn", "sh", "-c", &script]).spawn().unwrap();
    until("the network", || {
        assert_eq!(network.try_wait().unwrap(), None, "{script}");
        site.path("ready").exists()
    });
    let of = network.id().to_string();
    // Once with datagrams alone, and once with a stream lane for large data.
    for lane in [&["--no-stream"][..], &[]] {
        let a = start(&site, "a", &of, lane);
        let b = start(&site, "b", &of, &[lane, &["--join", a.addr()]].concat());
        a.wait_for_alive(&["a", "b"]);
        b.wait_for_alive(&["a", "b"]);
        let reader = b.stream(&["subscribe"]);
        reader.next("the start", |line| line["event"] == "start");
        for len in [1100, 20_000] {
            a.run_with_input(&["publish", "t", "-"], "x".repeat(len)).ok();
            let message = reader.next("a message", |line| line["event"] == "message");
            assert_eq!(message["payload"].as_str().unwrap().len(), len);
        }
        let told = a.ask(&["publish", "t", "--text", "small", "--wait-coverage", "1"]);
        assert_eq!(told["coverage"]["reached"], true);
    }
    network.kill().unwrap();
    network.wait().unwrap();
}
