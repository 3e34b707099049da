//! Runs the manual's multi-machine procedures. Each machine is a directory with its own agent socket, and a comment
//! such as `# On host-b` selects the machine for the commands below it.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};

use crate::manual::root;
use crate::support::{Agent, Site};

/// Replaces `host-a` as the contact. No other test uses this address, so the default port is free there.
const CONTACT: &str = "127.0.43.100";

/// Returns the first `sh` block under a heading.
fn procedure(page: &str, heading: &str) -> String {
    let page = fs::read_to_string(root().join("docs").join(page)).unwrap();
    let (_, section) = page.split_once(&format!("# {heading}\n")).expect(heading);
    let (_, block) = section.split_once("```sh\n").unwrap();
    block.split_once("```").unwrap().0.into()
}

struct Machines {
    agents: BTreeMap<String, Agent>,
    site: Site,
}

impl Machines {
    /// Runs each line once. All of them must succeed.
    fn run(&mut self, script: &str) {
        let mut host = "";
        for line in script.lines().filter(|line| !line.is_empty()) {
            if let Some(name) = line.strip_prefix("# On ") {
                host = name;
            } else if let Some(arguments) = line.strip_prefix("scp -p ") {
                let (file, target) = arguments.trim_end_matches(':').split_once(' ').unwrap();
                fs::copy(self.site.path(host).join(file), self.site.path(target).join(file)).unwrap();
            } else if let Some(agent) = line.strip_suffix(" &") {
                let command = self.shell(host, &format!("exec {agent} --json --config ../gossip.toml"));
                self.agents.insert(host.into(), Agent::launch(&self.site, host, command));
            } else {
                let output = self.shell(host, line).output().unwrap();
                assert!(output.status.success(), "{host}$ {line}\n{output:?}");
            }
        }
    }

    fn shell(&self, host: &str, line: &str) -> Command {
        let binaries = Path::new(env!("CARGO_BIN_EXE_gossip")).parent().unwrap();
        let mut command = child_command("sh");
        command.args(["-c", &line.replace("host-a", CONTACT)]).current_dir(self.site.path(host));
        command.env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()));
        command.env("GOSSIP_SOCKET", self.site.path(&format!("{host}.sock")));
        command
    }

    /// Writes a key on `host-a`, and waits until all members have it.
    fn write(&self, key: &str) {
        self.agents["host-a"].run(&["set", key, "value", "--wait", "all"]).ok();
    }

    fn hosts_with(&self, key: &str) -> Vec<&str> {
        let holders = self.agents.iter().filter(|(_, agent)| agent.try_get(&format!("/v1/key?key={key}")).is_some());
        holders.map(|(host, _)| host.as_str()).collect()
    }
}

#[test]
fn expelled_machine_stays_out_through_disaster_recovery() {
    if lacks(Need::LoopbackRange) {
        return;
    }
    let mut machines = Machines { agents: BTreeMap::new(), site: Site::new() };
    for host in ["host-a", "host-b", "host-c"] {
        fs::create_dir(machines.site.path(host)).unwrap();
    }

    let add_b = procedure("security.md", "Adding a machine");
    machines.run(&procedure("security.md", "Bootstrapping a cluster"));
    machines.run(&add_b);
    // Only `c` has short timeouts, because the test waits for its join to fail.
    machines.site.file("gossip.toml", "preset = 'local'");
    machines.run(&add_b.replace("host-b", "host-c").replace("b.invite", "c.invite").replace("--name b", "--name c"));
    machines.site.configure("");
    machines.agents["host-a"].wait_for_alive(&["b", "c"]);
    machines.write("before");
    assert_eq!(machines.hosts_with("before"), ["host-a", "host-b", "host-c"]);

    machines.run(&procedure("security.md", "Revoking access"));
    machines.write("after-expulsion");
    machines.agents["host-c"].poll("it is suspended", |c| c.try_get("/readyz").is_none().then_some(()));
    machines.agents["host-c"].set("intruder", "value");
    machines.run("# On host-a\ngossip snapshot save monday.snapshot");

    for host in ["host-a", "host-b"] {
        machines.agents.remove(host).unwrap().kill();
        fs::remove_dir_all(machines.site.path(host).join("data")).unwrap();
    }
    machines.run(&procedure("backup.md", "Recovering from total data loss"));
    assert_eq!(machines.agents["host-c"].run(&["join", CONTACT]).code, 1);
    machines.write("after-restore");
    machines.agents["host-b"].poll("the keys are restored", |b| b.try_get("/v1/key?key=after-expulsion"));

    assert_eq!(machines.hosts_with("after-expulsion"), ["host-a", "host-b"]);
    assert_eq!(machines.hosts_with("after-restore"), ["host-a", "host-b"]);
    assert_eq!(machines.hosts_with("intruder"), ["host-c"]);
}

#[test]
fn tutorial_uses_the_recommended_setup() {
    let recommended = ["Bootstrapping a cluster", "Adding a machine"].map(|it| procedure("security.md", it)).concat();
    for line in procedure("start.md", "Run on several machines").lines() {
        assert!(recommended.lines().any(|it| it == line), "docs/security.md does not have: {line}");
    }
}
