//! Each example of `--help` is run beside three agents, unless `help_examples.toml` says why it cannot be.

use std::fs::{self, File};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Stdio};

use gossip_conformance::child::child_command;
use gossip_conformance::machine::{Need, lacks};
use rustix::process::{Pid, Signal, kill_process_group};
use serde::Deserialize;

use crate::help::COMMANDS;
use crate::manual::{eventually, root};
use crate::support::{Agent, Site, gossip};

/// An example that uses one of these programs is skipped on a machine without it.
const OPTIONAL_PROGRAMS: [&str; 4] = ["curl", "jq", "sha256sum", "xxd"];
/// An example with one of these would reach beyond the test's own folder and agents.
const FOREIGN_PLACES: [&str; 9] = [".example", "0.0.0.", ":7946", "/etc/", "/srv/", "/tmp/", "/usr/", "/var/", "~/"];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Plan {
    /// The script that creates the files and keys which the examples name.
    setup: String,
    /// Printed names, hosts and paths, each with its stand-in.
    replacements: Vec<(String, String)>,
    cases: Vec<Case>,
}

/// The treatment of some examples. An example without a case has to end with exit code 0.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Case {
    /// The case is for the examples that contain one of these texts. The first such case counts.
    containing: Vec<String>,
    /// The reason why only the example's options are checked.
    not_run: Option<String>,
    /// A script that runs first, in the same shell.
    before: String,
    /// For an example that waits: a script that is repeated until it succeeds. `$OUTPUT` has the example's output.
    until: Option<String>,
}

/// Returns the examples of all commands, without comments.
fn examples() -> Vec<String> {
    let mut found = Vec::new();
    for (_, help) in COMMANDS.iter() {
        let text = help.replace("\\\n      ", "");
        let block = text.lines().skip_while(|line| *line != "Examples:").skip(1).take_while(|line| !line.is_empty());
        for example in block.filter_map(|line| line.split("  # ").next()).map(|line| line.trim().to_owned()) {
            if !example.is_empty() && !found.contains(&example) {
                found.push(example);
            }
        }
    }
    found
}

/// A shell, which is killed with its children when dropped.
struct Job(Child);

impl Drop for Job {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
            _ = self.0.wait();
        }
    }
}

/// The agents `a`, `b` and `c`. The members `web-3` and `web-4` are down.
struct Cluster {
    agents: [Agent; 3],
    site: Site,
}

impl Cluster {
    fn start() -> Self {
        let site = Site::with_failure_detection();
        let keyring = site.arg("keyring");
        gossip(&["keygen", &keyring]).ok();

        let shared = ["--keyring", &keyring, "--tag=role=db", "--on-query=load=echo 1", "--on-query=df=cat"];
        let a = site.start("a", &[&shared[..], &["--http", "127.0.0.1:0", "--drain-time=1s"]].concat());
        let join = |name| site.start(name, &[&shared[..], &["--join", a.addr()]].concat());
        let [b, c, crashing @ ..] = ["b", "c", "web-3", "web-4"].map(join);
        a.wait_for_alive(&["b", "c", "web-3", "web-4"]);

        drop(crashing);
        for name in ["web-3", "web-4"] {
            a.poll("the crash is noticed", |a| a.status_of(name).filter(|status| status == "down"));
        }
        Self { agents: [a, b, c], site }
    }

    /// Starts a script that writes to the file `output`.
    fn spawn(&self, script: &str, output: &str) -> Job {
        let [a, b, c] = &self.agents;
        let binaries = Path::new(env!("CARGO_BIN_EXE_gossip")).parent().unwrap();
        let output = File::create(self.site.path(output)).unwrap();

        let mut shell = child_command("bash");
        shell.args(["-euo", "pipefail", "-c", script]).current_dir(self.site.folder.path()).process_group(0);
        shell.env_clear().env("PATH", format!("{}:{}", binaries.display(), std::env::var("PATH").unwrap()));
        shell.env("GOSSIP_SOCKET", self.site.path("a.sock")).env("OUTPUT", "waiting.out");
        shell.env("XDG_RUNTIME_DIR", self.site.folder.path()).env("XDG_STATE_HOME", self.site.folder.path());
        shell.env("A_HTTP", a.ready["http"].as_str().unwrap()).env("B", b.addr()).env("C", c.addr());
        shell.stdin(Stdio::null()).stderr(output.try_clone().unwrap()).stdout(output);
        Job(shell.spawn().unwrap())
    }

    fn read(&self, output: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.site.path(output)).unwrap()).into()
    }

    /// Runs a script to its end. The error is its output.
    fn run(&self, script: &str) -> Result<(), String> {
        let mut job = self.spawn(script, "script.out");
        let status = eventually(script, || job.0.try_wait().unwrap().ok_or_else(|| self.read("script.out")));
        if status.success() { Ok(()) } else { Err(self.read("script.out")) }
    }

    /// Lets `gossip` parse the options of an example, and stop at `--help`.
    fn check_options(&self, example: &str) {
        let end = [" | ", " > ", " -- ", " && ", "; "].iter().filter_map(|mark| example.find(mark)).min();
        let command = &example[..end.unwrap_or(example.len())];
        if command.starts_with("gossip ") {
            assert_eq!(self.run(&format!("{command} --help")), Ok(()), "{example}");
        }
    }

    fn run_example(&self, example: &str, case: &Case) {
        assert!(!FOREIGN_PLACES.iter().any(|place| example.contains(place)), "add a replacement for: {example}");

        if OPTIONAL_PROGRAMS.into_iter().any(|program| example.contains(program) && lacks(Need::Program(program))) {
            return;
        }

        let script = format!("{}\n{example}", case.before);
        match &case.until {
            Some(check) => {
                let _job = self.spawn(&script, "waiting.out");
                eventually(example, || self.run(check).map_err(|output| output + &self.read("waiting.out")));
            }
            None => eventually(example, || self.run(&script)),
        }
    }
}

#[test]
fn each_example_works_or_says_why_it_is_not_run() {
    let plan = fs::read_to_string(root().join("gossip-cli/tests/help_examples.toml")).unwrap();
    let plan: Plan = toml::from_str(&plan).unwrap();
    let mut examples = examples();
    examples.sort_by_key(|example| example.starts_with("gossip leave"));
    for text in plan.cases.iter().flat_map(|case| &case.containing) {
        assert!(examples.iter().any(|example| example.contains(text)), "no example contains `{text}`");
    }

    let cluster = Cluster::start();
    cluster.run(&plan.setup).unwrap();
    let _worker = cluster.spawn("gossip --socket b.sock work --can ocr -- cat", "worker.out");

    let plain = Case::default();
    for example in examples {
        let is_meant = |case: &&Case| case.containing.iter().any(|text| example.contains(text));
        let case = plan.cases.iter().find(is_meant).unwrap_or(&plain);

        if let Some(reason) = &case.not_run {
            println!("not run: {example}: {reason}");
            cluster.check_options(&example);
        } else {
            println!("$ {example}");
            let local = plan.replacements.iter().fold(example, |text, (printed, real)| text.replace(printed, real));
            cluster.run_example(&local, case);
        }
    }
}
