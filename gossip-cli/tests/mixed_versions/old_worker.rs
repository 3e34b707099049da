//! A released `gossip work` keeps running while its agent is upgraded.

use std::collections::BTreeMap;
use std::fs;

use rustix::process::Signal;

use super::host::Host;
use super::released;
use crate::support::Site;

const NAMES: [&str; 3] = ["a", "b", "c"];
const SLOTS: usize = 2;

/// Appends its task to the file `$0`, waits until the file `$1` is gone, and returns its input.
const WORK: &str = r#"echo "$GOSSIP_TASK" >> "$0"; while [ -e "$1" ]; do sleep 0.05; done; cat"#;

/// Submits a task with retries, one without, and one with `--once` at each host. Returns their inputs by id.
fn submit(hosts: &[Host], round: &str) -> BTreeMap<String, String> {
    let mut tasks = BTreeMap::new();
    for host in hosts {
        for option in ["--retries=2", "--retries=0", "--once"] {
            let text = format!("{round} at {} with {option}", host.agent.name);
            tasks.insert(host.run(&["submit", "--can", "job", "--text", &text, option]), text);
        }
    }
    tasks
}

#[test]
#[ignore = "needs a binary of the released version: run .ci/mixed VERSION"]
fn a_released_worker_outlives_the_upgrade_of_its_agent_and_runs_each_task_once() {
    let site = Site::new();
    let mut hosts = vec![Host::start(&site, &released(), "a", &[])];
    let contact = hosts[0].agent.addr().to_owned();
    hosts.extend(NAMES[1..].iter().map(|name| Host::start(&site, &released(), name, &["--join", &contact])));
    hosts.iter().for_each(|host| host.agent.wait_for_alive(&NAMES));
    hosts[0].run(&["committee", "a", "b", "c"]);

    let starts = site.file("starts", "");
    let started = || fs::read_to_string(&starts).unwrap().lines().map(String::from).collect::<Vec<_>>();
    let gate = site.file("gate", "");
    let mut tasks = submit(&hosts, "before");
    hosts[2].spawn(&["work", "--can", "job", "--slots", &SLOTS.to_string(), "--", "sh", "-c", WORK, &starts, &gate]);
    hosts[2].agent.poll("busy slots", |_| (started().len() == SLOTS).then_some(()));

    // The running tasks end while the agent drains. The others wait for the new agent.
    let old = &mut hosts[2].agent;
    old.signal(Signal::TERM);
    old.poll("the drain", |agent| agent.run(&["--json", "status"]).stdout.contains("\"draining\"").then_some(()));
    fs::remove_file(gate).unwrap();
    assert_eq!(old.ended(), 0);
    assert_eq!(started().len(), SLOTS);

    let new = Host::start(&site, env!("CARGO_BIN_EXE_gossip"), "c", &["--bind", old.addr(), "--join", &contact]);
    // This keeps the only worker of the cluster running.
    let _old = std::mem::replace(&mut hosts[2], new);
    hosts.iter().for_each(|host| host.agent.wait_for_alive(&NAMES));
    tasks.extend(submit(&hosts, "after"));

    for (id, text) in &tasks {
        assert_eq!(&hosts[2].agent.stream_of_text(&["task", "result", "--wait", id]).next_line(), text, "{id}");
    }
    let mut started = started();
    started.sort();
    assert!(started.iter().eq(tasks.keys()), "each task starts once: {started:?}");
}
