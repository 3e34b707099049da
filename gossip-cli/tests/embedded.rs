//! Runs each example that has no async runtime against an agent with encryption enabled.

use std::sync::mpsc::{self, TryRecvError};
use std::thread;

use gossip_core::Keyring;

use crate::support::{Agent, Site, gossip};

fn encrypted_agent(site: &Site) -> (Agent, Keyring) {
    site.configure("");
    gossip(&["keygen", &site.arg("keyring")]).ok();
    let keyring = Keyring::parse(&std::fs::read_to_string(site.path("keyring")).unwrap()).unwrap();
    (site.start("agent", &["--keyring", &site.arg("keyring")]), keyring)
}

fn value_of(agent: &Agent, key: &str) -> String {
    agent.poll(key, |agent| Some(agent.run(&["get", key]).stdout.trim().to_owned()).filter(|value| !value.is_empty()))
}

#[test]
fn a_whole_member_in_a_plain_loop_works_locks_and_leaves() {
    let site = Site::unlabelled();
    let (agent, keyring) = encrypted_agent(&site);
    let bind = "127.0.0.1:0".parse().unwrap();
    let mut driver = gossip_example_member::Driver::start("embedded", bind, keyring, agent.addr()).unwrap();
    let (stop, stopped) = mpsc::channel::<()>();
    let member = thread::spawn(move || {
        while stopped.try_recv() == Err(TryRecvError::Empty) {
            assert!(driver.turn().unwrap());
        }
        driver.leave();
        while driver.turn().unwrap() {}
    });

    agent.wait_for_alive(&["agent", "embedded"]);
    let input = "x".repeat(20_000);
    assert_eq!(
        agent.run(&["submit", "--can", "upper", "--text", &input, "--wait"]).ok().stdout.trim(),
        input.to_uppercase()
    );
    agent.run(&["committee", "agent"]).ok();
    let token: u64 = value_of(&agent, "example/token").parse().unwrap();
    assert!(token > 0 && agent.run(&["locks"]).ok().stdout.contains("embedded"));

    drop(stop);
    member.join().unwrap();
    agent.poll("the leave", |agent| agent.status_of("embedded").filter(|status| status == "left"));
    assert!(!agent.run(&["locks"]).ok().stdout.contains("embedded"));
}

#[test]
fn the_core_over_smoltcp_has_a_name_and_shares_keys() {
    let site = Site::unlabelled();
    let (agent, keyring) = encrypted_agent(&site);
    let contact = agent.addr().parse().unwrap();
    let (stop, stopped) = mpsc::channel::<()>();
    let sensor = thread::spawn(move || {
        let goes_on = || stopped.try_recv() == Err(TryRecvError::Empty);
        gossip_example_smoltcp::host::run("sensor", "127.0.0.1:0".parse().unwrap(), keyring, contact, goes_on).unwrap();
    });

    agent.wait_for_alive(&["agent", "sensor"]);
    agent.run(&["set", "sensor/command", "on"]).ok();
    assert_eq!(value_of(&agent, "sensor/state"), "on");

    drop(stop);
    sensor.join().unwrap();
}
