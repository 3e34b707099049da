//! Runs the manual's operating procedures, and checks that the committee and queued tasks survive each one.

mod security;

use std::collections::BTreeMap;
use std::fs;

use rustix::process::Signal;
use serde_json::json;

use crate::support::{Agent, Site, gossip};

const SEATS: [&str; 3] = ["a", "b", "c"];

/// Three seats with data directories and a keyring each, an agreed key, and two waiting tasks from each member.
struct Cluster {
    agents: BTreeMap<&'static str, Agent>,
    site: Site,
    tasks: Vec<String>,
    /// The last token before the procedure.
    token: u64,
}

impl Cluster {
    fn new() -> Self {
        Self::started_by(Site::with_failure_detection(), |cluster, name| {
            cluster.write_keyring(name, &["old"]);
            cluster.start(name, &[]);
        })
    }

    fn started_by(site: Site, start: fn(&mut Self, &'static str)) -> Self {
        let mut cluster = Self { agents: BTreeMap::new(), site, tasks: Vec::new(), token: 0 };
        gossip(&["keygen", &cluster.site.arg("old")]).ok();
        crate::sealed::key_beside(&cluster.site, "new", &fs::read_to_string(cluster.site.path("old")).unwrap());
        for name in SEATS {
            start(&mut cluster, name);
        }
        cluster.name_seats("a", &SEATS);
        cluster.agents["a"].run(&["set", "--agreed", "config", "v1"]).ok();
        for agent in cluster.agents.values() {
            agent.wait_for_alive(&SEATS);
            for once in [true, false] {
                let task = agent.call("POST", "/v1/tasks", &json!({ "can": "echo", "data": "input", "once": once }));
                cluster.tasks.push(task["task"].as_str().unwrap().into());
            }
        }
        cluster.token = token(&cluster.agents["a"]);
        cluster
    }

    fn write_keyring(&self, name: &str, keys: &[&str]) {
        let ring = self.site.path(&format!("{name}.ring"));
        // The copy has the mode of a secret.
        fs::copy(self.site.path("old"), &ring).unwrap();
        let lines: String = keys.iter().map(|key| fs::read_to_string(self.site.path(key)).unwrap()).collect();
        fs::write(ring, lines).unwrap();
    }

    fn change_keyring(&self, names: &[&str], keys: &[&str]) {
        for name in names {
            self.write_keyring(name, keys);
            self.agents[name].run(&["reload"]).ok();
        }
    }

    /// Starts an agent, and waits until it is ready.
    fn start(&mut self, name: &'static str, more: &[&str]) {
        let ring = self.site.arg(&format!("{name}.ring"));
        let data = self.site.arg(&format!("{name}.data"));
        let mut args = [&["--data-dir", &data], more].concat();
        if fs::exists(&ring).unwrap() {
            args.extend(["--keyring", &ring]);
        }
        args.extend(self.agents.values().flat_map(|other| ["--join", other.addr()]));
        let agent = self.site.start(name, &args);
        agent.poll("readiness", |agent| agent.try_get("/readyz"));
        self.agents.insert(name, agent);
    }

    fn stop(&mut self, name: &str) {
        let mut agent = self.agents.remove(name).unwrap();
        agent.signal(Signal::TERM);
        assert_eq!(agent.ended(), 0);
    }

    fn kill(&mut self, name: &str) {
        self.agents.remove(name).unwrap().kill();
    }

    fn name_seats(&self, at: &str, seats: &[&str]) {
        self.agents[at].wait_for_alive(seats);
        self.agents[at].run(&[&["committee"], seats].concat()).ok();
    }

    fn force_leave(&self, at: &str, name: &str) {
        self.agents[at].poll("the failure", |agent| agent.status_of(name).filter(|status| status == "down"));
        self.agents[at].poll("the verdict", |agent| (agent.run(&["force-leave", name]).code == 0).then_some(()));
    }

    /// Waits until `gossip keyring` at these members has these words.
    fn await_keyring(&self, names: &[&str], words: &str) {
        for name in names {
            crate::sealed::wait_for_step(&self.agents[name], words);
        }
    }

    /// Checks that these members have the seats and the agreed key, that tokens rise, and that all tasks get done.
    fn assert_works(&self, seats: &[&str]) {
        let first = &self.agents[seats[0]];
        first.poll("the seats", |agent| {
            let shown = agent.get("/v1/committee");
            let members = shown["members"].as_array()?;
            let is_seated = |name: &&str| members.iter().any(|it| it["name"] == *name && it["seat"] == true);
            (members.len() == seats.len() && seats.iter().all(is_seated)).then_some(())
        });
        for agent in self.agents.values() {
            assert_eq!(agent.get("/v1/committee/key?key=config&timeout_ms=60000")["value"], "v1");
        }
        assert!(token(first) > self.token);

        let _worker = first.stream_of_text(&["work", "--can", "echo", "--", "cat"]);
        for task in &self.tasks {
            let target = format!("/v1/tasks/show?task={task}");
            let done = first.poll(task, |agent| agent.try_get(&target).filter(|task| task["state"] == "done"));
            assert_eq!(done["result"], "input");
        }
    }
}

fn token(agent: &Agent) -> u64 {
    agent.run(&["lock", "l", "--", "sh", "-c", "echo $GOSSIP_LOCK_TOKEN"]).ok().stdout.trim().parse().unwrap()
}

#[test]
fn removing_a_machine_that_goes_on_running() {
    let mut cluster = Cluster::new();
    let staying = ["a", "b", "d"];
    cluster.write_keyring("d", &["old"]);
    cluster.start("d", &[]);
    cluster.name_seats("a", &staying);
    cluster.change_keyring(&staying, &["new", "old"]);
    cluster.await_keyring(&staying, "first in the keyring of c");
    cluster.change_keyring(&staying, &["new"]);
    cluster.force_leave("a", "c");

    let removed = cluster.agents.remove("c").unwrap();
    cluster.assert_works(&staying);
    removed.run(&["get", "--agreed", "config", "--timeout", "500ms"]).refused(4, &[]);
}

#[test]
fn replacing_a_seat() {
    let mut cluster = Cluster::new();
    cluster.kill("c");
    cluster.write_keyring("d", &["old"]);
    cluster.start("d", &[]);
    cluster.name_seats("a", &["a", "b", "d"]);
    cluster.force_leave("a", "c");
    cluster.assert_works(&["a", "b", "d"]);
}

#[test]
fn restoring_from_the_survivor_of_a_majority() {
    let mut cluster = Cluster::new();
    let contact = cluster.agents["b"].addr().to_owned();
    // The member list is on the disk after an orderly stop.
    cluster.stop("a");
    cluster.start("a", &[]);
    cluster.kill("b");
    cluster.kill("c");
    // The survivor restarts, and finds none of its contacts.
    cluster.kill("a");
    let [ring, data] = ["a.ring", "a.data"].map(|name| cluster.site.arg(name));
    let survivor = cluster.site.start("a", &["--keyring", &ring, "--data-dir", &data, "--join", &contact]);
    cluster.agents.insert("a", survivor);
    let file = cluster.site.arg("backup");
    let saved = cluster.agents["a"].run(&["snapshot", "save", &file]);
    assert!(saved.code == 9 && saved.stderr.contains("no majority"), "{saved:?}");
    for name in ["d", "e"] {
        cluster.write_keyring(name, &["old"]);
        cluster.start(name, &[]);
    }
    cluster.agents["a"].wait_for_alive(&["d", "e"]);
    cluster.agents["a"].run(&["snapshot", "restore", &file, "--seats", "a,d,e"]).ok();
    // A former seat returns with its log, and only follows.
    cluster.start("b", &[]);
    cluster.assert_works(&["a", "d", "e"]);
}

#[test]
fn deleting_the_own_keys_of_a_member_that_has_left() {
    let mut cluster = Cluster::new();
    for name in ["a", "c"] {
        cluster.agents[name].run(&["set", "--own", "port", name, "--wait", "all"]).ok();
    }
    cluster.agents["a"].run(&["delete", "@c/port"]).refused(2, &["force-leave"]);
    cluster.stop("c");
    let a = &cluster.agents["a"];
    a.poll("the deletion", |a| (a.run(&["delete", "@c/port"]).code == 0).then_some(()));

    // The key stays deleted through a restart of the deleter and the return of its owner.
    cluster.kill("a");
    cluster.start("a", &[]);
    cluster.start("c", &[]);
    for agent in cluster.agents.values() {
        agent.poll("the deletion", |agent| (agent.run(&["get", "@c/port"]).code == 1).then_some(()));
        assert_eq!(agent.ask(&["get", "@a/port"])["value"], "a");
    }
    cluster.assert_works(&SEATS);
}
