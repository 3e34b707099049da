//! Workloads in which members crash, reboot and are upgraded.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::Version;
use super::outcome::Outcome::{Count, Exact, Kilobytes};
use super::outcome::{Outcome, Outcomes};
use crate::mixed_versions::host::Host;
use crate::support::{Site, poll_until, until};

/// Outlasts the 10 s for which an agent retains an expired key.
const RETENTION_WAIT: Duration = Duration::from_secs(15);
/// Outlasts several reviews of the committee's seats.
const REVIEW_WAIT: Duration = Duration::from_secs(15);

/// Starts an agent, and waits until it is ready and its peers have seen this start.
fn join(site: &Site, version: &Version, name: &str, peers: &[Host]) -> Host {
    let contacts: Vec<_> = peers.iter().flat_map(|peer| ["--join", peer.agent.addr()]).collect();
    let host = Host::start(site, &version.binary, name, &contacts);
    for peer in peers {
        host.agent.wait_for_alive(&[&peer.agent.name]);
        peer.agent.poll(name, |agent| agent.sees(name).filter(|row| row["generation"] == host.agent.generation()));
    }
    host.retry(&["status", "--ready"]);
    host
}

pub(super) fn add_members(site: &Site, version: &Version, names: &[&str], hosts: &mut Vec<Host>) {
    for name in names {
        hosts.push(join(site, version, name, hosts));
    }
}

/// Stops an agent gracefully.
fn stop(mut host: Host) {
    host.agent.signal(Signal::TERM);
    host.agent.ended();
}

pub(super) fn wait_for_status(hosts: &[Host], name: &str, status: &str) {
    for host in hosts {
        host.agent.poll(&format!("{name} {status}"), |agent| agent.status_of(name).filter(|seen| seen == status));
    }
}

/// Returns the value of a key, or null if it is absent.
pub(super) fn value(host: &Host, key: &str) -> Value {
    host.agent.try_get(&format!("/v1/key?key={key}")).unwrap_or_default()["value"].take()
}

/// Waits until all members have the same keys, and returns the values of some.
pub(super) fn converged_values(hosts: &[Host], keys: &[&str]) -> Outcomes {
    let state = |host: &Host| {
        let fingerprint = host.agent.info()["kv"]["fingerprint"].take();
        (fingerprint, keys.iter().map(|key| value(host, key)).collect::<Vec<_>>())
    };
    let converged = poll_until(|| {
        let mut states: Vec<_> = hosts.iter().map(state).collect();
        states.dedup();
        if states.len() == 1 { Ok(states.remove(0).1) } else { Err(states) }
    });
    let values = converged.expect("the members converge");
    keys.iter().zip(values).map(|(key, value)| (key.to_string(), Exact(value.to_string()))).collect()
}

/// Overwrites one key until the journal is compacted, and returns the size of the new snapshot in bytes.
fn saved_state_size(site: &Site, host: &Host) -> usize {
    let snapshots = || host.agent.info()["disk"]["snapshots"].take();
    let filler = "#".repeat(50_000);
    let mut last_seen = snapshots();
    for number in 0..2000 {
        host.agent.set("filler", &format!("{number}{filler}"));
        let current = snapshots();
        if current != last_seen {
            let saved = fs::read(site.path(&format!("{}.data/state.bin", host.agent.name))).unwrap();
            // A snapshot without the filler was started before this call.
            if String::from_utf8_lossy(&saved).contains(&filler[..100]) {
                return saved.len();
            }
            last_seen = current;
        }
    }
    panic!("the journal was not compacted");
}

/// Writes sets with a total size of 6 MB, which expire after a second.
fn write_expiring_sets(host: &Host) {
    let change = json!({ "type": "set", "value": (0..6).map(|n| n.to_string().repeat(10_000)).collect::<Vec<_>>() });
    for number in 0..100 {
        let write = json!({ "key": format!("set-{number}"), "change": change, "expires_ms": 1000 });
        host.agent.call("POST", "/v1/key", &write);
    }
}

/// Sets with a total size of 6 MB expire while a member is down.
pub(super) fn member_down(version: &Version) -> Outcomes {
    let site = Site::with_failure_detection();
    let mut hosts = Vec::new();
    add_members(&site, version, &["a", "b"], &mut hosts);
    hosts[1].run(&["incr", "counter"]);
    converged_values(&hosts, &["counter"]);
    hosts.truncate(1);
    wait_for_status(&hosts, "b", "down");

    let survivor = &hosts[0];
    write_expiring_sets(survivor);
    survivor.run(&["incr", "restarted_counter", "--expires", "1s"]);
    until("the expiry", || value(survivor, "restarted_counter").is_null());
    sleep(RETENTION_WAIT);
    survivor.run(&["incr", "restarted_counter"]);
    survivor.run(&["incr", "counter"]);

    let mut outcomes = converged_values(&hosts, &["counter", "restarted_counter"]);
    outcomes.insert("saved_state".into(), Kilobytes(saved_state_size(&site, survivor) / 1000));
    outcomes
}

/// A set gets a TTL and expires while a member is down. Many more keys expire before that member returns.
pub(super) fn busy_outage(version: &Version) -> Outcomes {
    let site = Site::with_failure_detection();
    let mut hosts = Vec::new();
    add_members(&site, version, &["a", "b"], &mut hosts);
    // The writer's journal has the set when the command returns.
    hosts[1].run(&["add", "expired_set", "old"]);
    converged_values(&hosts, &["expired_set"]);
    hosts.truncate(1);
    wait_for_status(&hosts, "b", "down");

    hosts[0].run(&["add", "expired_set", "new", "--expires", "1s"]);
    until("the expiry", || value(&hosts[0], "expired_set").is_null());
    write_expiring_sets(&hosts[0]);
    sleep(RETENTION_WAIT);

    add_members(&site, version, &["b"], &mut hosts);
    converged_values(&hosts, &["expired_set"]);
    Outcomes::from([members_without_expired_set(&hosts)])
}

/// This outcome is a count, so that a fix is an improvement rather than a changed value.
fn members_without_expired_set(hosts: &[Host]) -> (String, Outcome) {
    let count = hosts.iter().filter(|host| value(host, "expired_set").is_null()).count();
    ("members_without_expired_set".into(), Count(count))
}

/// Keys are changed, deleted and expire while a member reboots gracefully.
pub(super) fn reboot(version: &Version) -> Outcomes {
    const KEYS: [&str; 5] = ["counter", "changed_key", "deleted_key", "expired_key", "expired_set"];
    let site = Site::new();
    let mut hosts = Vec::new();
    add_members(&site, version, &["a", "b"], &mut hosts);
    for key in ["changed_key", "deleted_key", "expired_key"] {
        hosts[1].run(&["set", key, "old"]);
    }
    hosts[1].run(&["incr", "counter"]);
    hosts[0].run(&["add", "expired_set", "old"]);
    converged_values(&hosts, &KEYS);
    stop(hosts.remove(1));
    wait_for_status(&hosts, "b", "left");

    hosts[0].run(&["incr", "counter"]);
    hosts[0].run(&["set", "changed_key", "new"]);
    hosts[0].run(&["delete", "deleted_key"]);
    hosts[0].run(&["set", "expired_key", "new", "--expires", "1s"]);
    hosts[0].run(&["add", "expired_set", "new", "--expires", "1s"]);
    until("the expiry", || value(&hosts[0], "expired_set").is_null());
    sleep(RETENTION_WAIT);

    add_members(&site, version, &["b"], &mut hosts);
    let mut outcomes = converged_values(&hosts, &KEYS);
    outcomes.remove("expired_set");
    outcomes.extend([members_without_expired_set(&hosts)]);
    outcomes
}

const FOUNDERS: [&str; 3] = ["a", "b", "c"];
const AUTOSCALED: [&str; 2] = ["x1", "x2"];

fn founders_with_seats(host: &Host) -> usize {
    let committee: Value = serde_json::from_str(&host.retry(&["--json", "committee"])).unwrap();
    let seats = committee["members"].as_array().unwrap().iter().filter(|member| member["seat"] == true);
    seats.filter(|seat| FOUNDERS.iter().any(|name| seat["name"] == *name)).count()
}

/// The founders are restarted on `old` and then upgraded to `new`, one at a time. Two autoscaled members are upgraded
/// too, and then killed. The baseline is the same rollout from `old` to `old`.
pub(super) fn upgrade(old: &Version, new: &Version) -> Outcomes {
    let site = Site::new();
    let mut hosts = Vec::new();
    add_members(&site, old, &FOUNDERS, &mut hosts);
    hosts[0].retry(&["committee", "--size", "3"]);
    until("three seats", || hosts.iter().all(|host| founders_with_seats(host) == 3));
    hosts[0].retry(&["set", "--agreed", "setting", "kept"]);
    add_members(&site, old, &AUTOSCALED, &mut hosts);
    // If they kept running, they would legitimately take the seat of a founder whose restart is slow.
    for name in AUTOSCALED {
        stop(hosts.remove(FOUNDERS.len()));
        wait_for_status(&hosts, name, "left");
    }

    let mut tasks = Vec::new();
    for version in [old, new] {
        for name in FOUNDERS {
            let host = hosts.remove(0);
            let input = format!("task-{}", tasks.len());
            host.run(&["incr", "counter"]);
            host.retry(&["set", "--agreed", "restarting", name]);
            let id = host.retry(&["submit", "--can", "echo", "--text", &input, "--idempotency-key", &input]);
            tasks.push((id, input));
            stop(host);
            add_members(&site, version, &[name], &mut hosts);
        }
    }
    hosts[0].spawn(&["--json", "work", "--can", "echo", "--", "cat"]);
    let completed = tasks.iter().filter(|(id, input)| hosts[0].retry(&["task", "result", id]) == *input).count();

    add_members(&site, new, &AUTOSCALED, &mut hosts);
    let mut outcomes = converged_values(&hosts, &["counter"]);
    outcomes.insert("jobs_completed".into(), Count(completed));
    sleep(REVIEW_WAIT);
    outcomes.insert("agreed_key".into(), Exact(hosts[0].retry(&["get", "--agreed", "setting"])));
    let seats = founders_with_seats(&hosts[0]);
    outcomes.insert("founders_with_seats".into(), Count(seats));

    hosts.truncate(FOUNDERS.len());
    let lock = || hosts[0].exit_code(&["lock", "deploy", "--timeout", "5s", "--", "true"]) == 0;
    // Retrying cannot help once the majority is gone.
    let is_acquired = if seats < 2 { lock() } else { poll_until(|| lock().then_some(()).ok_or(())).is_ok() };
    outcomes.insert("locks_after_scale_down".into(), Count(is_acquired.into()));
    outcomes
}
