//! Runs the same workloads on two versions, and fails if an outcome is worse on the newer one.
//!
//! Outcomes are counts and states, never durations, because only one of the binaries may be optimised. A workload sleeps
//! only to outlast one of the agent's timers, so sleeping longer does not change its outcomes.

mod clusters;
mod outcome;
mod programs;
mod trade_offs;

use std::path::{Path, PathBuf};
use std::{env, fs, thread};

use outcome::{Outcomes, Verdict};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The page that lists the accepted differences, relative to the repository.
const ACCEPTED: &str = "gossip-cli/tests/mixed_versions/differential/README.md";

/// A binary and the Python package of the same version.
struct Version {
    name: String,
    binary: String,
    python_path: PathBuf,
}

impl Version {
    /// Parses a variable of the form `VERSION=SOURCES/target/PROFILE/gossip`.
    fn from_env(variable: &str) -> Option<Self> {
        let value = env::var(variable).ok().filter(|value| !value.is_empty())?;
        let (name, binary) = value.split_once('=').expect("the value is VERSION=BINARY");
        let python_path = Path::new(binary).with_file_name("../../python/src");
        assert!(python_path.is_dir(), "{binary} is not in the target directory of its sources");
        Some(Self { name: name.into(), binary: binary.into(), python_path })
    }

    fn current() -> Self {
        let python_path = Path::new(REPOSITORY).join("python/src");
        Self { name: "current".into(), binary: env!("CARGO_BIN_EXE_gossip").into(), python_path }
    }
}

type Workload<'a> = &'a (dyn Fn(&Version) -> Outcomes + Sync);

/// Runs all workloads concurrently on both versions. A run that panics has no outcomes.
fn run_all(workloads: &[(&str, Workload<'_>)], versions: [&Version; 2]) -> Vec<[Option<Outcomes>; 2]> {
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for (name, workload) in workloads {
            threads.push(versions.map(|version| {
                let builder = thread::Builder::new().name(format!("{name} on {}", version.name));
                builder.spawn_scoped(scope, move || workload(version)).unwrap()
            }));
        }
        threads.into_iter().map(|pair| pair.map(|thread| thread.join().ok())).collect()
    })
}

fn print_row(name: &str, old: &str, new: &str, verdict: &str) {
    println!("{name:<52} {old:<30} {new:<30} {verdict}");
}

#[test]
#[ignore = "needs a binary of the released version: run .ci/mixed --compare VERSION"]
fn no_outcome_is_worse_than_on_the_older_version() {
    let old = Version::from_env("GOSSIP_OLD").expect("GOSSIP_OLD names the older version");
    let new = Version::from_env("GOSSIP_NEW").unwrap_or_else(Version::current);
    let accepted = fs::read_to_string(Path::new(REPOSITORY).join(ACCEPTED)).unwrap();
    let workloads: [(&str, Workload<'_>); 16] = [
        ("commands", &programs::commands),
        ("python", &|version| programs::python(version, "basics")),
        ("full_memory", &|version| programs::python(version, "full_memory")),
        ("killed_worker", &|version| programs::python(version, "killed_worker")),
        ("crashing_job", &|version| programs::python(version, "crashing_job")),
        ("flaky_jobs", &|version| programs::python(version, "flaky_jobs")),
        ("similar_results", &|version| programs::python(version, "similar_results")),
        ("slow_consumer", &|version| programs::python(version, "slow_consumer")),
        ("paused_member", &trade_offs::paused_member),
        ("rewritten_key", &|version| trade_offs::rewritten_key(version, &["c"])),
        ("rewritten_key_two_down", &|version| trade_offs::rewritten_key(version, &["c", "d"])),
        ("scale_down", &trade_offs::scale_down),
        ("member_down", &clusters::member_down),
        ("busy_outage", &clusters::busy_outage),
        ("reboot", &clusters::reboot),
        ("upgrade", &|version| clusters::upgrade(&old, version)),
    ];
    let runs = run_all(&workloads, [&old, &new]);

    let mut failures = Vec::new();
    println!();
    print_row("OUTCOME", &old.name, &new.name, "VERDICT");
    for ((workload, _), pair) in workloads.into_iter().zip(runs) {
        let [Some(before), Some(after)] = pair else {
            let [before, after] = pair.map(|run| if run.is_some() { "finished" } else { "did not finish" });
            print_row(workload, before, after, "FAILED");
            failures.push(workload.to_owned());
            continue;
        };
        assert!(!before.is_empty() && before.keys().eq(after.keys()), "{workload}: {before:?} and {after:?}");
        for ((name, before), after) in before.iter().zip(after.values()) {
            let name = format!("{workload}.{name}");
            let verdict = Verdict::of(before, after, outcome::accepted_value(&accepted, &name, &old.name));
            print_row(&name, &before.to_string(), &after.to_string(), &verdict.to_string());
            if matches!(verdict, Verdict::Worse(_)) {
                failures.push(name);
            }
        }
    }
    assert!(
        failures.is_empty(),
        "failed: {}\nTo accept a difference, add a row to {ACCEPTED}: | `OUTCOME` | {} | `VALUE` | reason |",
        failures.join(", "),
        old.name
    );
}
