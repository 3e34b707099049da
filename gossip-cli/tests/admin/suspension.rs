//! What agents report and log around an expulsion.

use std::fs;

use super::{Cluster, start};
use crate::support::{Agent, Site};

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
