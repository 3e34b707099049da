//! Per-member authentication with key pairs: from the first start, during a live migration, and after a `deny`.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::support::{Agent, Site, gossip};
use rustix::process::Signal;

/// Creates a key pair, and returns its id.
fn key_pair(site: &Site, name: &str) -> String {
    gossip(&["keygen", "--identity", &site.arg(name)]).ok();
    fs::read_to_string(site.path(name)).unwrap().split(' ').nth(1).unwrap().to_string()
}

/// Waits until an agent shows these members, each with whether it is signed.
#[track_caller]
fn wait_for(agent: &Agent, expected: &[(&str, bool)]) {
    agent.poll("the members", |agent| {
        let answer = agent.get("/v1/members");
        let members = answer["members"].as_array()?.iter();
        let shown: Vec<_> = members.filter_map(|row| Some((row["name"].as_str()?, row["signed"].as_bool()?))).collect();
        (shown == expected).then_some(())
    });
}

#[test]
fn a_running_cluster_gets_key_pairs_and_denies_a_member() {
    let site = Site::with_failure_detection();
    gossip(&["keygen", &site.arg("ring")]).ok();
    let ring = site.arg("ring");
    let plain = site.start("old", &["--keyring", &ring]);
    let open = site.file("members", "unsigned\n");
    let ids = ["a", "b", "c"].map(|name| key_pair(&site, &format!("{name}.id")));
    let agents = ["a", "b", "c"].map(|name| {
        let own = site.arg(&format!("{name}.id"));
        site.start(name, &["--keyring", &ring, "--identity", &own, "--members", &open, "--join", plain.addr()])
    });
    for (agent, id) in agents.iter().zip(&ids) {
        wait_for(agent, &[("a", true), ("b", true), ("c", true), ("old", false)]);
        assert_eq!(agent.info()["id"], **id);
    }
    agents[0].run(&["set", "k", "v"]).ok();
    plain.poll("the value", |agent| agent.try_get("/v1/key?key=k"));
    // Members without a key pair are shut out, and so is `c`.
    site.file("members", format!("deny {} # c\n", ids[2]));
    for agent in &agents[..2] {
        agent.signal(Signal::HUP);
    }
    for agent in &agents[..2] {
        wait_for(agent, &[("a", true), ("b", true)]);
    }
    agents[0].run(&["set", "k", "w"]).ok();
    agents[1].poll("the new value", |agent| (agent.ask(&["get", "k"])["value"] == "w").then_some(()));
}

#[test]
fn a_reload_cannot_remove_the_last_rule_but_a_restart_can() {
    let site = Site::new();
    gossip(&["keygen", &site.arg("ring")]).ok();
    let id = key_pair(&site, "a.id");
    let (ring, own, members) = (site.arg("ring"), site.arg("a.id"), site.file("members", "unsigned\n"));
    let options = ["--keyring", &ring, "--identity", &own, "--members", &members];
    let agent = site.start("a", &options);
    let reload = |text: &str| {
        site.file("members", text);
        agent.run(&["reload"])
    };

    // Adding key pairs to a running cluster ends with an empty file.
    reload("").ok();
    for rule in [format!("allow {id}\n"), format!("admit {id}\n"), format!("# old\rdeny {}\r", "0".repeat(32))] {
        reload(&rule).ok();
        for without_rules in ["", "# members\n", "unsigned\n"] {
            reload(without_rules).refused(2, &["admit everyone", "restart"]);
        }
    }
    agent.kill();
    site.start("a", &options);
}

#[test]
fn a_pass_lets_a_member_in_that_no_file_names() {
    let site = Site::unlabelled();
    gossip(&["keygen", &site.arg("ring")]).ok();
    let admission = key_pair(&site, "admission");
    let (ring, members) = (site.arg("ring"), site.file("members", format!("admit {admission}\n")));
    let admit = |name: &str, cluster: &str| {
        let id = key_pair(&site, name);
        let pass = gossip(&["admit", "--cluster", cluster, &site.arg("admission"), &id]).ok().stdout;
        let file = fs::read_to_string(site.path(name)).unwrap();
        fs::write(site.path(name), format!("{file}\n{pass}")).unwrap();
        site.arg(name)
    };
    let first = site.start("a", &["--keyring", &ring, "--identity", &admit("a", ""), "--members", &members]);
    let own = admit("b", "");
    let more = ["--keyring", &ring, "--identity", &own, "--members", &members, "--join", first.addr()];
    let second = site.start("b", &more);
    wait_for(&second, &[("a", true), ("b", true)]);
    wait_for(&first, &[("a", true), ("b", true)]);
    let other = admit("c", "demo");
    site.agent_that_fails("c", &["--keyring", &ring, "--identity", &other]).refused(2, &["pass", "gossip admit"]);
}

#[test]
fn an_identity_that_cannot_be_used_is_refused() {
    let site = Site::new();
    key_pair(&site, "own");
    gossip(&["keygen", &site.arg("ring")]).ok();
    assert_eq!(fs::metadata(site.path("own")).unwrap().permissions().mode() & 0o777, 0o600);
    gossip(&["keygen", "--identity", &site.arg("own")]).refused(1, &["own", "not replaced"]);
    let (ring, own) = (site.arg("ring"), site.arg("own"));
    let refused = |more: &[&str], words: &[&str]| site.agent_that_fails("a", more).refused(2, words);
    refused(&["--identity", &own], &["--keyring"]);
    refused(&["--keyring", &ring, "--members", &own], &["--identity"]);
    refused(&["--keyring", &ring, "--identity", &site.arg("none")], &["none", "keygen --identity"]);
    refused(&["--keyring", &ring, "--identity", &ring], &["ring", "gossip-identity-1"]);
    let bad = site.file("bad", "unsigned\nallow web-1\n");
    refused(&["--keyring", &ring, "--identity", &own, "--members", &bad], &["bad", "line 2"]);
    fs::set_permissions(site.path("own"), fs::Permissions::from_mode(0o644)).unwrap();
    refused(&["--keyring", &ring, "--identity", &own], &["every user", "chmod"]);
}

#[test]
fn a_key_that_is_asked_for_by_its_owners_name_is_shown_by_the_id() {
    let site = Site::new();
    gossip(&["keygen", &site.arg("ring")]).ok();
    let id = key_pair(&site, "web.id");
    let web = site.start("web", &["--keyring", &site.arg("ring"), "--identity", &site.arg("web.id")]);
    web.run(&["set", "--own", "load", "0.42"]).ok();
    let by_id = format!("@{id}/load");
    for command in ["get", "list", "delete"] {
        web.run(&[command, "@web/load"]).refused(1, &[&by_id]);
    }
    assert_eq!(web.ask(&["get", &by_id])["value"], "0.42");
}
