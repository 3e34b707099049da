//! `gossip work`: the input of its command, the reasons of failures, and its end.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use nix::sys::signal::Signal;

use super::trial::{Trial, User, state, until};
use crate::support::{Agent, Ended, Site};

/// Runs one task with a new worker.
fn run(agent: &Agent, can: &str, worker: &[&str], input: &[u8]) -> Ended {
    let _worker = agent.stream(&[&["work", "--can", can], worker].concat());
    agent.run_with_input(&["submit", "--can", can, "--wait", "--retries", "0"], input)
}

fn program(site: &Site, name: &str, text: &str) -> String {
    let file = site.file(name, text);
    fs::set_permissions(&file, fs::Permissions::from_mode(0o755)).unwrap();
    file
}

#[test]
fn the_input_is_unchanged_or_a_line_or_an_argument() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let output = |can, worker: &[&str], input: &[u8]| run(&agent, can, worker, input).ok().bytes;
    assert_eq!(output("a", &["--", "sh", "-c", "cat; echo $0", "{}"], b"x"), b"x{}\n");
    let lines = ["--newline", "--", "sh", "-c", "while read line; do echo \"[$line]\"; done"];
    assert_eq!([output("b", &lines, b"x"), output("c", &lines, b"x\n")], [b"[x]\n"; 2]);
    assert_eq!(output("d", &["--arg", "--", "printf", "[%s]"], b"a $(b) \xff\n"), b"[a $(b) \xff]");
    assert_eq!(output("e", &["--arg", "--", "printf", "[%s]", "{}", "{}-{}.txt"], b"{}x"), b"[{}x][{}x-{}x.txt]");
    run(&agent, "f", &["--arg", "--", "echo"], b"a\0b").refused(1, &["cannot start echo"]);
    for command in [&["{}"][..], &["sh", "-c", "cat {}"], &["nice", "/bin/bash", "-ec", "{}"]] {
        agent.run(&[&["work", "--can", "x", "--arg", "--"], command].concat()).refused(2, &["any command", "$1"]);
    }
}

#[test]
fn a_failure_names_the_end_of_standard_error() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let reason = |can, script| run(&agent, can, &["--", "sh", "-c", script], b"");
    reason("a", "echo no ink; echo no paper >&2; exit 3").refused(1, &["exit status: 3: no ink: no paper"]);
    let long = reason("b", "seq 100000 >&2; head -c 59999 /dev/zero | tr '\\0' x; exit 1");
    long.refused(1, &["xxx", "100000"]);
    assert!(!long.stderr.contains("90000"));
    reason("c", "yes").refused(1, &["longer than 16777216 bytes"]);
    assert_eq!(reason("d", "echo result; echo noise >&2").ok().stdout, "result\n");
}

#[test]
fn standard_error_reaches_the_workers_log_also_from_the_background() {
    let job = "echo first >&2; { until [ -e go ]; do sleep 0.02; done; echo out; echo later >&2; } &";
    let mut trial = Trial::new(User::Work, job);
    trial.start("exec sh run 2> log");
    trial.wait_for_end("succeeded");
    trial.site.file("go", "");
    until("the log", || trial.read("log") == "first\nlater");
}

#[test]
fn a_worker_whose_command_cannot_start_fails_no_queue() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    agent.run_with_input(&["submit", "--can", "x", "--each-line", "--retries", "0"], "1\n2\n3\n4\n5\n6\n7\n8\n").ok();
    let waiting = || {
        let tasks = agent.ask(&["tasks"]);
        tasks["tasks"].as_array().unwrap().iter().filter(|task| task["state"] == "waiting").count()
    };
    let work = |command: &[&str]| agent.run(&[&["work", "--can", "x", "--"], command].concat());
    let scripts = [program(&site, "a", "#!/no/such/shell\n"), program(&site, "b", "#!/usr/bin/env no-such-shell\n")];
    let (text, bare) = (site.file("text", ""), program(&site, "c", "echo no first line\n"));
    for command in ["no-such-program", &site.arg("none"), &text, "/", &scripts[0], &scripts[1], &bare] {
        work(&[command]).refused(1, &["cannot start", command]);
    }
    assert_eq!(waiting(), 8);
    // These faults show only when the command runs.
    assert_eq!((work(&[&program(&site, "once", "#!/bin/sh\nrm $0")]).code, waiting()), (1, 6));
    assert_eq!((work(&["sh", "-c", "no-such-program"]).code, waiting()), (1, 3));
}

#[test]
fn a_worker_drains_and_ends_whatever_its_agent_does() {
    let test = |fault: Option<rustix::process::Signal>| {
        let mut trial = Trial::new(User::Work, "echo $$ > child; until [ -e go ]; do sleep 0.02; done");
        trial.start("exec sh run 2> log");
        let child = trial.pid("child");
        trial.trigger();
        trial.signal(Signal::SIGTERM);
        trial.read("log");
        match fault {
            Some(signal) => trial.agent.as_ref().unwrap().signal(signal),
            None => assert!(state(child).is_some()),
        }
        trial.site.file("go", "");
        assert_eq!(trial.exit_code(), Some(0));
        if fault.is_none() {
            let tasks = trial.get("/v1/tasks");
            assert_eq!([&tasks["tasks"][0]["state"], &tasks["tasks"][1]["state"]], ["waiting", "done"]);
        }
    };
    use rustix::process::Signal as Fault;
    // A worker waits five seconds for an agent that hangs.
    let hang = std::env::var_os("GOSSIP_LONG").map(|_| Some(Fault::STOP));
    [None, Some(Fault::TERM), Some(Fault::KILL)].into_iter().chain(hang).for_each(test);
}

#[test]
fn sighup_or_a_second_signal_stops_the_commands() {
    for signals in [&[Signal::SIGHUP][..], &[Signal::SIGTERM, Signal::SIGINT]] {
        let mut trial = Trial::new(User::Work, "trap 'echo > clean; exit 0' TERM; echo $$ > child; sleep 600 & wait");
        trial.start("exec sh run");
        trial.pid("child");
        signals.iter().for_each(|signal| trial.signal(*signal));
        assert_eq!((trial.exit_code(), trial.site.path("clean").exists()), (Some(0), true));
        until("a lost task, not a result", || trial.get("/v1/tasks")["tasks"][0]["state"] == "lost");
    }
}
