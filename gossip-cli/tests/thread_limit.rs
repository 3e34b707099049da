//! Agents and commands in a process that cannot start a thread.
#![cfg(target_os = "linux")]

use std::process::Command;

use crate::support::{Agent, Site, command, run_to_end};

/// Makes every new thread fail, because its stack exceeds the address space. Unlike `ulimit -u`, this also affects root.
fn without_threads(args: &[&str]) -> Command {
    let mut command = command(args);
    command.env("RUST_MIN_STACK", (usize::MAX / 4).to_string());
    command
}

#[test]
fn an_agent_and_its_clients_work_without_threads() {
    let site = Site::new();
    let peer = site.start("b", &[]);
    let mut start = without_threads(&[]);
    start.args(site.agent_args("a", &["--join", peer.addr(), "--data-dir", &site.arg("data")]));
    let agent = Agent::launch(&site, "a", start);
    agent.wait_for_alive(&["a", "b"]);

    let socket = site.arg("a.sock");
    let run = |args: &[&str]| run_to_end(without_threads(&[&["--socket", &socket], args].concat()), "");
    run(&["set", "key", "value"]).ok();
    assert_eq!(run(&["get", "key"]).ok().stdout.trim(), "value");
    run(&["send", "b", "--text", "hello"]).ok();
    run(&["publish", "news", "--text", "hello", "--wait-coverage", "0.9"]).ok();
    run(&["snapshot", "save", &site.arg("snapshot")]).ok();

    // These commands need a thread to read their input.
    run(&["submit", "--can", "cut", "--each-line", "-"]).refused(1, &["cannot start a thread", "ulimit"]);
    run(&["mcp"]).refused(1, &["cannot start a thread"]);

    let log = agent.log();
    assert!(log.contains("cannot start the timer thread") && !log.contains("panicked"), "{log}");
}
