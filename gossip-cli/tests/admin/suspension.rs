//! What agents report and log around access changes.

use std::fs;

use super::{Cluster, start};
use crate::support::{Agent, Site, gossip};

fn wait_for_log(agent: &Agent, text: &str) {
    agent.poll(text, |agent| agent.log().contains(text).then_some(()));
}

fn problem_kinds(agent: &Agent) -> Vec<String> {
    let status = agent.get("/v1/status");
    status["problems"].as_array().unwrap().iter().map(|problem| problem["kind"].as_str().unwrap().into()).collect()
}

#[test]
fn expelled_agent_is_not_ready_until_it_reloads_a_new_invite() {
    let Some(cluster) = Cluster::bootstrap(Site::new(), "127.0.43.11") else { return };
    let [b, c] = cluster.add(["b", "c"]);

    let invite = cluster.run(&["expel", "c"]).ok().stdout;
    for agent in [&cluster.founder, &b] {
        wait_for_log(agent, "the cluster key has changed");
        wait_for_log(agent, "c was expelled by access list 1");
    }
    wait_for_log(&c, "it is suspended");
    c.poll("it is not ready", |c| c.try_get("/readyz").is_none().then_some(()));
    assert_eq!(c.get("/livez")["phase"], "joining");
    assert!(["access", "joining"].iter().all(|kind| problem_kinds(&c).contains(&kind.to_string())));

    cluster.site.file("c.invite", invite);
    c.run(&["reload"]).ok();
    c.run(&["status", "--ready"]).ok();
    c.set("readmitted", "yes");
    b.poll("the write arrives", |b| b.try_get("/v1/key?key=readmitted"));
}

#[test]
fn outdated_list_is_reported_together_with_an_expiring_invite() {
    let host = "127.0.43.12";
    let Some(cluster) = Cluster::bootstrap(Site::new(), host) else { return };
    cluster.run(&["rotate"]).ok();
    let invite = cluster.run(&["invite", "--expires", "30m"]).ok().stdout;

    let Cluster { founder, site } = cluster;
    founder.kill();
    let founding = fs::read_to_string(site.path("a.invite")).unwrap();
    let _without_the_change = start(&site, "empty", &founding, host);

    let diskless = site.start("b", &["--invite-file", &site.file("a.invite", invite)]);
    diskless.run(&["status", "--ready"]).ok();
    assert!(["access", "invite"].iter().all(|kind| problem_kinds(&diskless).contains(&kind.to_string())));
}

#[test]
fn key_that_cannot_be_saved_is_a_warning() {
    let Some(cluster) = Cluster::bootstrap(Site::new(), "127.0.43.15") else { return };
    let founder = &cluster.founder;
    cluster.run(&["rotate"]).ok();
    let obstacle = cluster.site.path("a").join("access.new");
    founder.poll("no write is in progress", |_| fs::create_dir(&obstacle).ok());

    cluster.run(&["rotate"]).ok();
    founder.poll("it is reported", |founder| (problem_kinds(founder) == ["disk"]).then_some(()));
    assert!(founder.run(&["status"]).ok().stdout.contains("the cluster key cannot be saved"));
}

#[test]
fn reload_refuses_another_clusters_invite_but_not_an_adoption() {
    let Some(cluster) = Cluster::bootstrap(Site::new(), "127.0.43.16") else { return };
    let founder = &cluster.founder;
    let reload = |invite: String| {
        cluster.site.file("a.invite", invite);
        founder.run(&["reload"])
    };
    let key = |name| cluster.site.arg(name);

    reload(cluster.run(&["invite"]).ok().stdout).ok();
    reload(founder.run(&["invite", "--adopt", "--admin", &key("new.key")]).ok().stdout).ok();

    let foreign = gossip(&["invite", "--new", "127.0.43.17", "--admin", &key("other.key")]).ok().stdout;
    reload(foreign).refused(2, &["shares no key", "--force"]);
    founder.run(&["rotate", "--admin", &key("new.key")]).ok();
}

#[test]
fn reload_refuses_an_unrelated_keyring_even_after_a_forced_start() {
    let site = Site::new();
    let [first, second] = ["first", "second"].map(|name| {
        gossip(&["keygen", &site.arg(name)]).ok();
        fs::read_to_string(site.path(name)).unwrap()
    });
    let agent = site.start("a", &["--keyring", &site.arg("first"), "--force"]);
    let reload = |keyring: &str| {
        fs::write(site.path("first"), keyring).unwrap();
        agent.run(&["reload"])
    };

    reload(&format!("{second}{first}")).ok();
    reload(&second).ok();
    reload(&first).refused(2, &["shares no key"]);
    reload("unsealed").refused(2, &["encrypted cluster"]);
    assert_eq!(reload(&second).ok().stdout, reload(&second).ok().stdout, "the refusals have changed nothing");
}

#[test]
fn rotation_that_cannot_be_recorded_is_recorded_when_the_disk_recovers() {
    let site = Site::new();
    let [first, second] = ["first", "second"].map(|name| {
        gossip(&["keygen", &site.arg(name)]).ok();
        fs::read_to_string(site.path(name)).unwrap()
    });
    let options = ["--keyring", &site.arg("first"), "--data-dir", &site.arg("data")];
    let agent = site.start("a", &options);

    let obstacle = site.path("data/encrypted.new");
    fs::create_dir(&obstacle).unwrap();
    for keyring in [format!("{second}{first}"), second] {
        fs::write(site.path("first"), keyring).unwrap();
        agent.run(&["reload"]).ok();
    }
    wait_for_log(&agent, "cannot record the key ids");

    fs::remove_dir(&obstacle).unwrap();
    agent.set("k", "v");
    agent.kill();
    assert_eq!(site.start("a", &options).run(&["get", "k"]).ok().stdout, "v\n");
}
