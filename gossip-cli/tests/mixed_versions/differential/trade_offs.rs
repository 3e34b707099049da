//! Workloads on the other side of earlier fixes: expired content that returns, renewed keys that disappear, and tasks
//! that wait forever.

use std::fs;
use std::thread::sleep;
use std::time::Duration;

use rustix::process::Signal;

use super::Version;
use super::clusters::{add_members, converged_values, value, wait_for_status};
use super::outcome::Outcome::Count;
use super::outcome::Outcomes;
use crate::support::{Site, until};

/// Outlasts three probe intervals, after which a writer may suspect that it missed a renewal.
const SUSPICION_WAIT: Duration = Duration::from_secs(5);

/// A set gets a TTL, expires and is written again while `crashed` members are down. The first of them, which wrote the
/// old content, then returns.
pub(super) fn rewritten_key(version: &Version, crashed: &[&str]) -> Outcomes {
    let site = Site::with_failure_detection();
    let mut hosts = Vec::new();
    add_members(&site, version, &["a", "b"], &mut hosts);
    add_members(&site, version, crashed, &mut hosts);
    hosts[2].run(&["add", "set", "old"]);
    converged_values(&hosts, &["set"]);
    sleep(SUSPICION_WAIT);
    hosts.truncate(2);
    for name in crashed {
        wait_for_status(&hosts, name, "down");
    }

    hosts[0].run(&["add", "set", "guest", "--expires", "1s"]);
    until("the expiry", || hosts.iter().all(|host| value(host, "set").is_null()));
    sleep(SUSPICION_WAIT);
    hosts[0].run(&["add", "set", "new"]);
    converged_values(&hosts, &["set"]);
    sleep(SUSPICION_WAIT);

    add_members(&site, version, &crashed[..1], &mut hosts);
    converged_values(&hosts, &["set"]);
    let count = hosts.iter().filter(|host| host.run(&["get", "set"]) == "new").count();
    Outcomes::from([("members_without_old_content".into(), Count(count))])
}

/// One member is paused while another renews a lease, and writes a token that expires. The paused member is used
/// shortly after it resumes.
pub(super) fn paused_member(version: &Version) -> Outcomes {
    /// The TTL of the renewal is shorter than the pause, but long enough for the commands that follow it.
    const PAUSE: Duration = Duration::from_secs(12);
    /// Lets the member read its queued packets, but ends before its rejection of short TTLs.
    const READ_WAIT: Duration = Duration::from_millis(200);

    let site = Site::new();
    site.file("gossip.toml", "[membership]\nprobe_interval = '4s'\nprobe_timeout = '2s'\nsuspicion.patience = '60s'");
    let mut hosts = Vec::new();
    add_members(&site, version, &["holder", "paused"], &mut hosts);
    let [holder, paused] = &hosts[..] else { unreachable!("two members have started") };
    holder.retry(&["set", "lease", "holder", "--expires", "5s", "--wait", "all"]);

    paused.agent.signal(Signal::STOP);
    holder.run(&["set", "token", "spent", "--expires", "6s"]);
    sleep(PAUSE);
    holder.run(&["set", "lease", "holder", "--expires", "11s"]);
    paused.agent.signal(Signal::CONT);
    sleep(READ_WAIT);

    let is_lease_kept = paused.exit_code(&["set", "lease", "paused", "--if-absent"]) != 0;
    Outcomes::from([
        ("renewed_keys_kept".into(), Count(is_lease_kept.into())),
        ("expired_keys_hidden".into(), Count(value(paused, "token").is_null().into())),
    ])
}

/// Most members are killed. Two new ones start: one submits a task without retries, and the other crashes and restarts
/// without its data, before it is declared down.
pub(super) fn scale_down(version: &Version) -> Outcomes {
    const KILLED: [&str; 4] = ["w1", "w2", "w3", "w4"];
    let site = Site::with_failure_detection();
    let mut hosts = Vec::new();
    add_members(&site, version, &["server"], &mut hosts);
    add_members(&site, version, &KILLED, &mut hosts);
    hosts.truncate(1);
    for name in KILLED {
        wait_for_status(&hosts, name, "down");
    }
    sleep(SUSPICION_WAIT);

    add_members(&site, version, &["web", "worker"], &mut hosts);
    sleep(SUSPICION_WAIT);
    let task = hosts[1].run(&["submit", "--can", "echo", "--retries", "0", "--text", "paid"]);
    hosts.truncate(2);
    fs::remove_dir_all(site.path("worker.data")).unwrap();
    add_members(&site, version, &["worker"], &mut hosts);
    hosts[2].spawn(&["--json", "work", "--can", "echo", "--", "cat"]);

    let is_done = hosts[1].exit_code(&["task", "result", &task, "--wait", "--timeout", "60s"]) == 0;
    Outcomes::from([("tasks_completed".into(), Count(is_done.into()))])
}
