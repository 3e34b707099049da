//! A released cluster is upgraded one agent at a time, while it holds locks, agreed keys and tasks.

use std::collections::BTreeMap;
use std::fs;

use rustix::process::Signal;
use serde_json::Value;

use super::host::Host;
use crate::support::{Agent, Site};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// Appends its token to the file `$0` until that is gone. It ignores SIGTERM, so it uses all its time to stop.
const HOLD: &str = r#"trap '' TERM; while [ -e "$0" ]; do echo "$GOSSIP_LOCK_TOKEN" >> "$0"; sleep 0.05; done"#;
/// Appends its task to the file `$0`. Each run has another result.
const WORK: &str = r#"echo "$GOSSIP_TASK" >> "$0"; echo "$(($(wc -c))) $$""#;

impl Host {
    /// Takes a lock with the agent's name, and queues for the lock that all want.
    fn claim(&mut self, site: &Site) {
        let name = self.agent.name.clone();
        for lock in [&name, "shared"] {
            self.spawn(&["lock", lock, "--", "sh", "-c", HOLD, &site.arg(&format!("{lock}.tokens"))]);
        }
        self.agent.poll("its claims", |agent| {
            let (own, shared) = (lock(agent, &name), lock(agent, "shared"));
            let is_queued = shared["waiting"].as_array().into_iter().flatten().any(|claim| claim["member"] == name);
            (own["holder"] == name && (is_queued || shared["holder"] == name)).then_some(())
        });
    }
}

fn lock(agent: &Agent, name: &str) -> Value {
    let locks = agent.run(&["--json", "locks"]);
    let locks = if locks.code == 0 { locks.json()["locks"].take() } else { Value::Null };
    locks.as_array().into_iter().flatten().find(|lock| lock["name"] == name).cloned().unwrap_or_default()
}

/// The tokens that the commands under a lock wrote, in their order and without repetitions.
fn tokens(site: &Site, lock: &str) -> Vec<u64> {
    let lines = fs::read_to_string(site.path(&format!("{lock}.tokens"))).unwrap();
    let mut tokens: Vec<u64> = lines.lines().map(|token| token.parse().unwrap()).collect();
    tokens.dedup();
    tokens
}

/// Everything that was acknowledged, and must stay.
#[derive(Default)]
struct Promised {
    keys: Vec<String>,
    /// The length of each task's input, and its result once there is one.
    tasks: BTreeMap<String, (usize, Option<String>)>,
}

impl Promised {
    fn submit(&mut self, host: &Host, len: usize, more: &[&str]) {
        let id = host.run(&[&["submit", "--text", &"x".repeat(len)], more].concat());
        self.tasks.insert(id, (len, None));
    }

    /// At each agent: writes keys, submits tasks that have to wait, and has two tasks done.
    fn add(&mut self, hosts: &[Host], round: usize) {
        for host in hosts {
            let key = format!("{}/{round}", host.agent.name);
            host.run(&["set", "--agreed", &key, &key, "--if-absent"]);
            host.run(&["set", &key, &key]);
            self.keys.push(key);
            self.submit(host, 1, &["--can", "later"]);
            self.submit(host, 2, &["--can", "later", "--once"]);
            self.submit(host, 3, &["--can", "now"]);
            self.submit(host, 4, &["--can", "now", "--once"]);
        }
        self.collect(&hosts[0], |len| matches!(len, 3 | 4));
    }

    /// Waits for the results of the tasks with such an input.
    fn collect(&mut self, host: &Host, selects: impl Fn(usize) -> bool) {
        for (id, (len, result)) in self.tasks.iter_mut().filter(|(_, (len, result))| selects(*len) && result.is_none())
        {
            let ended = host.agent.poll(&format!("the result of {id}"), |agent| {
                Some(agent.run(&["task", "result", id])).filter(|ended| ended.code == 0)
            });
            assert!(ended.stdout.trim().starts_with(&format!("{len} ")), "{id}: {}", ended.stdout);
            *result = Some(ended.stdout.trim().into());
        }
    }

    fn check(&self, host: &Host) {
        for key in &self.keys {
            assert_eq!(&host.run(&["get", "--agreed", key]), key);
            host.agent.poll(key, |agent| (agent.run(&["get", key]).stdout.trim() == key).then_some(()));
        }
        for (id, result) in self.tasks.iter().filter_map(|(id, (_, result))| Some((id, result.as_ref()?))) {
            assert_eq!(&host.run(&["task", "result", id]), result, "{id} at {}", host.agent.name);
        }
    }
}

#[test]
#[ignore = "needs a binary of the released version: run .ci/mixed"]
fn a_cluster_is_upgraded_one_agent_at_a_time_and_loses_nothing() {
    let released = super::released();
    let site = Site::with_failure_detection();
    let mut hosts = Vec::<Host>::new();
    let mut promised = Promised::default();
    let starts = site.file("starts", "");
    let work = |skill| ["work", "--can", skill, "--slots", "4", "--", "sh", "-c", WORK, &starts];
    for name in NAMES {
        site.file(&format!("{name}.tokens"), "");
        let contact: Vec<_> = hosts.iter().take(1).flat_map(|host| ["--join", host.agent.addr()]).collect();
        let host = Host::start(&site, &released, name, &contact);
        hosts.push(host);
    }
    site.file("shared.tokens", "");
    hosts.iter().for_each(|host| host.agent.wait_for_alive(&NAMES));
    hosts[0].run(&["committee", "a", "b", "c"]);
    // These are enough bytes for a snapshot of the tasks.
    (0..24).for_each(|_| promised.submit(&hosts[0], 50_000, &["--can", "later"]));
    hosts[0].agent.poll("a snapshot", |_| site.path("a.data/tasks/state.bin").exists().then_some(()));
    hosts.iter_mut().for_each(|host| host.claim(&site));
    hosts[1].spawn(&work("now"));
    promised.add(&hosts, 0);

    for (at, name) in NAMES.into_iter().enumerate() {
        // The shared lock is at the agent that stops next, since they all queued in this order.
        let (held, contact) = (tokens(&site, "shared").len(), hosts[(at + 1) % 4].agent.addr().to_owned());
        let old = &mut hosts[at].agent;
        old.signal([Signal::TERM, Signal::KILL][at % 2]);
        old.ended();
        let more = ["--bind", old.addr(), "--join", &contact];
        let new = Host::start(&site, env!("CARGO_BIN_EXE_gossip"), name, &more);
        // The old clients are left to stop their commands by themselves.
        let _old = std::mem::replace(&mut hosts[at], new);
        hosts.iter().for_each(|host| host.agent.wait_for_alive(&NAMES));
        hosts[at].agent.poll("the next holder", |_| (tokens(&site, "shared").len() > held).then_some(()));
        hosts[at].claim(&site);
        hosts[at].agent.poll("its own lock", |_| (tokens(&site, name).len() > 1).then_some(()));
        if at == 1 {
            hosts[at].spawn(&work("now"));
        }
        promised.add(&hosts, at + 1);
        promised.check(&hosts[at]);
        for other in NAMES {
            let token = lock(&hosts[at].agent, other)["token"].as_u64();
            assert_eq!(token, tokens(&site, other).pop(), "the lock of {other} after the upgrade of {name}");
        }
    }

    hosts[2].spawn(&work("later"));
    promised.collect(&hosts[3], |_| true);
    promised.check(&hosts[0]);
    let mut started: Vec<_> = fs::read_to_string(&starts).unwrap().lines().map(String::from).collect();
    started.sort();
    assert!(started.iter().eq(promised.tasks.keys()), "each task starts once: {started:?}");
    // Two commands under one lock would have written their tokens in turns.
    for (lock, holders) in NAMES.map(|name| (name, 2)).into_iter().chain([("shared", 5)]) {
        let tokens = tokens(&site, lock);
        assert!(tokens.is_sorted_by(|a, b| a < b) && tokens.len() == holders, "{lock}: {tokens:?}");
    }
}
