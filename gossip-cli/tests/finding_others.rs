//! Joining through contacts (seed nodes) that resolve late, resolve to several addresses, or no longer exist.

use gossip_conformance::machine::{Need, lacks};
use gossip_conformance::unused_addr;

use crate::support::{Agent, Site};

/// Starts an agent that knows the names in the file `hosts`, and has no name server.
fn start_with_hosts(site: &Site, name: &str, more: &[&str]) -> Agent {
    let (hosts, servers) =
        (site.arg("hosts"), site.file("servers", "nameserver 127.0.0.1\noptions timeout:1 attempts:1\n"));
    let script =
        format!("mount --bind '{hosts}' /etc/hosts && mount --bind '{servers}' /etc/resolv.conf && exec \"$@\"");
    Agent::spawn_by(site, name, &["unshare", "-rm", "sh", "-c", &script, "sh"], &site.agent_args(name, more))
}

#[test]
fn a_name_that_comes_late_is_found_and_one_that_never_comes_delays_nobody() {
    if lacks(Need::MountNamespace) {
        return;
    }
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let port = a.addr().rsplit(':').next().unwrap();
    site.file("hosts", "127.0.0.1 localhost\n");
    let late = format!("seed.test:{port}");
    let b = start_with_hosts(&site, "b", &["--join", "gone.test", "--join", &late]);
    b.poll("a warning", |agent| agent.log().contains(&late).then_some(()));
    // This writes to the mounted file, so the agent sees the new name.
    site.file("hosts", "127.0.0.1 localhost\n127.0.0.1 seed.test\n");
    b.wait_for_alive(&["a", "b"]);
    assert!(b.log().contains("gone.test"), "{}", b.log());
}

#[test]
fn all_addresses_of_a_name_are_tried_and_the_own_one_is_left_out() {
    if lacks(Need::MountNamespace) || lacks(Need::LoopbackRange) {
        return;
    }
    let site = Site::new();
    let a = site.start("a", &["--bind", "127.0.0.3:0"]);
    let port = a.addr().rsplit(':').next().unwrap();
    site.file("hosts", "127.0.0.1 localhost\n127.0.0.2 seeds.test\n127.0.0.3 seeds.test\n127.0.0.4 seeds.test\n");
    let (bind, contact) = (format!("127.0.0.4:{port}"), format!("seeds.test:{port}"));
    let b = start_with_hosts(&site, "b", &["--bind", &bind, "--join", &contact]);
    b.wait_for_alive(&["a", "b"]);
}

#[test]
fn a_join_tells_the_outcome_of_each_contact() {
    let site = Site::new();
    let (a, b) = (site.start("a", &[]), site.start("b", &[]));
    let gone = "a-name-with-more-than-63-letters-is-invalid-so-no-server-is-asked-for-it";
    let answer = b.ask(&["join", b.addr(), "7001", gone, a.addr()]);
    assert_eq!((&answer["joined"], &answer["contact"]), (&true.into(), &a.addr().into()));
    let errors: Vec<_> = (0..3).map(|at| answer["contacts"][at]["error"].as_str().unwrap()).collect();
    for (error, word) in errors.iter().zip(["this agent itself", "a port without a host", gone]) {
        assert!(error.contains(word), "{errors:?}");
    }
    assert_eq!(answer["contacts"][3]["addr"], a.addr());
}

#[test]
fn a_contact_in_the_configuration_is_as_good_and_changes_without_a_restart() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &[]);
    site.configure(&format!("[agent]\njoin = [\"{}\"]\n", a.addr()));
    b.signal(rustix::process::Signal::HUP);
    b.wait_for_alive(&["a", "b"]);
    let c = site.start("c", &[]);
    c.wait_for_alive(&["a", "b", "c"]);
}

#[test]
fn a_member_that_the_others_see_elsewhere_says_so() {
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--advertise", "127.0.0.7", "--join", a.addr()]);
    let seen = b.poll("where it is seen", |agent| agent.info()["seen_at"].as_str().map(ToString::to_string));
    assert!(seen.starts_with("127.0.0.1:"), "{seen}");
    let log = b.poll("the warning", |agent| Some(agent.log()).filter(|log| log.contains(&seen)));
    assert!(log.contains(b.addr()), "{log}");
}

#[test]
fn copied_advertise_option_is_a_warning_that_leaves_the_agent_ready() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--advertise", a.addr(), "--join", a.addr()]);
    b.poll("the warning", |agent| (agent.get("/v1/status")["problems"][0]["kind"] == "advertise").then_some(()));
    let status = b.run(&["status", "--ready"]).ok().stdout + &b.run(&["status"]).ok().stdout;
    assert!(status.contains(a.addr()) && status.contains("--advertise"), "{status}");
    assert_eq!(a.get("/v1/status")["status"], "ok");
}

#[test]
fn an_address_that_is_used_again_does_not_make_two_clusters_one() {
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let addr = unused_addr().to_string();
    let b = site.start("b", &["--bind", &addr, "--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    let strangers = a.stream(&["events", "--only", "stranger"]);
    strangers.next("the start", |line| line["event"] == "start");
    b.kill();
    a.poll("b down", |agent| (agent.status_of("b")? == "down").then_some(()));
    let other = site.start("other", &["--bind", &addr]);
    assert_eq!(strangers.next("a stranger", |line| line["event"] == "stranger")["addr"], addr.as_str());
    assert_eq!((a.status_of("other"), other.status_of("a")), (None, None));
    let cluster = a.info()["cluster_id"].clone();
    assert!(cluster.is_string());
    // The other agent is let in when it asks to join.
    other.run(&["join", a.addr()]).ok();
    a.wait_for_alive(&["a", "other"]);
    assert_eq!(other.info()["cluster_id"], cluster);
}

#[test]
fn a_member_that_lost_its_memory_is_known_by_its_name() {
    let site = Site::with_failure_detection();
    let a = site.start("a", &[]);
    let addr = unused_addr().to_string();
    let b = site.start("b", &["--bind", &addr, "--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    b.kill();
    a.poll("b down", |agent| (agent.status_of("b")? == "down").then_some(()));
    // The restarted agent has no contact, only its former name and address.
    let b = site.start("b", &["--bind", &addr]);
    b.wait_for_alive(&["a", "b"]);
}
