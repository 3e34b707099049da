//! Tasks under workers that get signals and lose their agents at random.

use std::collections::BTreeMap;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use gossip_conformance::child::child_command;
use rustix::process::{Pid, Signal, kill_process};

use super::trial::{GOSSIP, until, working_in};
use crate::seeds::seeds;
use crate::support::{Site, number};

/// The command leaves a note if the same task still runs on its machine, and works in a child process. It stays
/// for good if it has outlived its worker.
const JOB: &str = "exec 9> \"$0.$GOSSIP_TASK\"; flock -n 9 || echo $GOSSIP_TASK >> twice
    read n; sleep 0.$((n % 3 + 1)) & wait $!
    grep -qw \"^PPid:.$PPID\" /proc/$$/status || sleep 600; echo $((n * n))";

struct Worker(Child);

impl Worker {
    fn start(site: &Site, agent: &str) -> Self {
        let mut command = child_command("env");
        command.args(["--default-signal", GOSSIP, "--socket", &format!("{agent}.sock"), "work", "--can", "square"]);
        command.args(["--slots", "2", "--", "sh", "-c", JOB, agent]).current_dir(site.folder.path());
        Self(command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
    }

    fn signal(&mut self, signal: Signal) {
        if self.0.try_wait().unwrap().is_none() {
            kill_process(Pid::from_child(&self.0), signal).unwrap();
        }
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// `GOSSIP_TASKS=200` runs the long form, and `GOSSIP_SEEDS` selects other faults.
#[test]
fn every_result_comes_once_and_no_process_is_left_whatever_happens_to_workers() {
    for seed in seeds(1..=1) {
        println!("seed {seed}");
        run_tasks_under_faults(seed, number("GOSSIP_TASKS", 12));
    }
}

fn run_tasks_under_faults(seed: u64, tasks: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let site = Site::with_failure_detection();
    let names = ["b", "c", "d"];
    let owner = site.start("a", &[]);
    let start = |name| site.start(name, &["--join", owner.addr()]);
    let mut agents = names.map(|name| Some(start(name)));
    owner.wait_for_alive(&names);
    let mut workers = Vec::from(names.map(|name| Worker::start(&site, name)));
    let file = site.file("numbers", (0..tasks).map(|number| format!("{number}\n")).collect::<String>());
    let results = owner.stream(&["submit", "--can", "square", "--retries", "99", "--each-line", "--wait", &file]);
    let (mut done, mut faults, mut again) = (BTreeMap::new(), [0; 4], 0);
    while (done.len() as u64) < tasks {
        // Each result allows one more fault, so the work goes on even on a slow machine.
        let task = results.next("a result", |_| true);
        assert_eq!(task["state"], "done", "{task}");
        let result = task["result"].as_str().unwrap().trim().parse::<u64>().unwrap();
        assert_eq!(done.insert(task["line"].as_u64().unwrap() - 1, result), None, "one result for each task");
        again += u64::from(task["try"] != 1);
        // The short form leaves out the loss of agents, whose tasks start again only after some seconds.
        let (at, fault) = (random.usize(..names.len()), random.usize(..if tasks < 50 { 3 } else { 4 }));
        if random.bool() {
            continue;
        }
        faults[fault] += 1;
        if let Some(signal) = [Signal::HUP, Signal::TERM, Signal::KILL].get(fault) {
            workers[at].signal(*signal);
            let ending = std::mem::replace(&mut workers[at], Worker::start(&site, names[at]));
            workers.push(ending);
        } else {
            agents[at].take().unwrap().kill();
            agents[at] = Some(start(names[at]));
            // A worker that finds no agent at its start ends.
            if workers[at].0.try_wait().unwrap().is_some() {
                workers[at] = Worker::start(&site, names[at]);
            }
        }
    }
    assert_eq!(done, (0..tasks).map(|number| (number, number * number)).collect());
    assert_eq!(results.next_before(Instant::now() + Duration::from_secs(5)), None);
    workers[..names.len()].iter_mut().for_each(|worker| worker.signal(Signal::TERM));
    until("the end of all workers and commands", || working_in(&site).is_empty());
    assert!(!site.path("twice").exists(), "a task ran twice at once on one machine");
    assert!(faults.iter().sum::<u64>() > 0);
    println!("SIGHUP, SIGTERM, SIGKILL, loss of the agent: {faults:?}; {again} of {tasks} tasks started again");
}
