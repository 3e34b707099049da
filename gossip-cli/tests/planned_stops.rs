//! Agents and workers that are told to stop while tasks run.

use rustix::process::Signal;

use crate::support::{Agent, Site};

fn await_state(agent: &Agent, state: &str) {
    agent.poll(state, |agent| (agent.get("/v1/tasks")["tasks"][0]["state"] == state).then_some(()));
}

#[test]
fn a_worker_that_is_told_to_stop_uses_no_try_even_if_it_is_killed_then() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run(&["submit", "--can", "x", "--text", "x", "--retries", "1"]).ok();
    for last_signal in [Signal::TERM, Signal::KILL, Signal::HUP] {
        let worker = agent.stream(&["work", "--can", "x", "--", "tail", "-f", "/dev/null"]);
        await_state(&agent, "running");
        worker.signal(Signal::TERM);
        agent.poll("no slots", |agent| (agent.get("/v1/tasks/workers")["workers"][0]["slots"] != 1).then_some(()));
        worker.signal(last_signal);
        await_state(&agent, "waiting");
    }
}

#[test]
fn the_last_drain_time_counts_and_has_a_limit() {
    let site = Site::new();
    let agent = site.start("a", &["--drain-time", "65s", "--drain-time", "10m"]);
    assert_eq!(agent.ready["drain_seconds"], 600);
    site.agent_that_fails("b", &["--drain-time", "25h"]).refused(2, &["24h at most"]);
    // An idle agent does not wait.
    agent.run(&["leave"]).ok();
}

fn number_after(text: &str, prefix: &str) -> u64 {
    text.split_once(prefix).unwrap().1.split(['s', '\n']).next().unwrap().parse().unwrap()
}

#[test]
fn the_supervisors_allow_the_same_time_to_start() {
    let unit = include_str!("../packaging/gossip-agent.service");
    let pod = include_str!("../packaging/kubernetes.yaml");
    let probe = pod.split_once("startupProbe:").unwrap().1.split_once("livenessProbe:").unwrap().0;
    let pod_seconds = number_after(probe, "periodSeconds: ") * number_after(probe, "failureThreshold: ");
    assert_eq!(number_after(unit, "\nTimeoutStartSec="), pod_seconds);
}

#[test]
fn the_supervisors_wait_for_the_drain() {
    let unit = include_str!("../packaging/gossip-agent.service");
    assert!(number_after(unit, "--drain-time ") + 25 <= number_after(unit, "TimeoutStopSec="));
    let pod = include_str!("../packaging/kubernetes.yaml");
    assert!(number_after(pod, "--drain-time=") + 25 <= number_after(pod, "terminationGracePeriodSeconds: "));
}
