//! Workloads that run commands and Python programs against a single agent.

use std::collections::BTreeSet;
use std::process::Stdio;

use gossip_conformance::child::child_command;
use serde_json::Value;

use super::Version;
use super::outcome::{Outcome, Outcomes};
use crate::mixed_versions::host::Host;
use crate::support::Site;

/// Runs one workload of `programs.py`.
pub(super) fn python(version: &Version, workload: &str) -> Outcomes {
    let site = Site::new();
    site.configure("[tasks]\nmax_bytes = 4000000\n");
    let host = Host::start(&site, &version.binary, "a", &[]);
    host.retry(&["status", "--ready"]);

    let output = child_command("python3")
        .args(["-B", &site.file("programs.py", include_str!("programs.py")), workload])
        .env("PYTHONPATH", &version.python_path)
        .env("GOSSIP_BIN", &version.binary)
        .env("GOSSIP_SOCKET", site.path("a.sock"))
        .stdin(Stdio::null())
        .output()
        .expect("python3 is installed");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Records the exit codes of common commands and mistakes, and the fields of JSON output.
pub(super) fn commands(version: &Version) -> Outcomes {
    let site = Site::new();
    let mut host = Host::start(&site, &version.binary, "a", &["--committee", "1"]);
    host.spawn(&["--json", "work", "--can", "check", "--", "grep", "good"]);
    host.retry(&["set", "--agreed", "taken", "1"]);
    host.run(&["set", "text", "hello"]);

    let mut outcomes = Outcomes::new();
    for (name, line) in [
        ("missing_key", "get missing"),
        ("delete_missing_key", "delete missing"),
        ("wrong_type", "incr text"),
        ("failed_condition", "set text other --if-absent"),
        ("too_few_members", "set key value --wait 2"),
        ("unknown_member", "diff nobody"),
        ("successful_task", "submit --can check --text good --wait"),
        ("failed_task", "submit --can check --text bad --retries 0 --wait"),
        ("expired_task", "submit --can nothing --text x --expires 1s --wait"),
        ("malformed_task_id", "task result nonsense"),
    ] {
        let code = host.exit_code(&line.split(' ').collect::<Vec<_>>());
        outcomes.insert(name.into(), Outcome::Exact(format!("exit {code}")));
    }
    for command in ["info", "status", "members", "tasks", "workers", "committee", "list"] {
        let mut fields = field_paths(&serde_json::from_str(&host.retry(&["--json", command])).unwrap(), "");
        // A busy machine may cause warnings.
        fields.retain(|path| !path.starts_with(".problems."));
        outcomes.insert(format!("{command}_fields"), Outcome::Names(fields));
    }
    outcomes
}

fn field_paths(value: &Value, prefix: &str) -> BTreeSet<String> {
    let mut paths = BTreeSet::new();
    for element in value.as_array().into_iter().flatten() {
        paths.extend(field_paths(element, prefix));
    }
    for (name, field) in value.as_object().into_iter().flatten() {
        let path = format!("{prefix}.{name}");
        paths.extend(field_paths(field, &path));
        paths.insert(path);
    }
    paths
}
