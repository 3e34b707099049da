//! Task routing with a 0.1.1 worker, in a cluster that uses worker requirements and trust ratings.

use std::process::Stdio;

use gossip_conformance::child::child_command;

use super::start;
use crate::support::Site;

#[test]
#[ignore = "needs a binary of the released version: run .ci/mixed"]
fn an_old_worker_gets_only_tasks_that_it_can_handle() {
    let site = Site::with_failure_detection();
    let new = start(&site, "new-1", None, &[]);
    let (other, old) = (start(&site, "new-2", Some(new.addr()), &[]), start(&site, "old-1", Some(new.addr()), &[]));
    // Two processes with one skill each. Their advert is that of one process with both.
    let workers = ["a", "b"].map(|skill| {
        let mut command = child_command(std::env::var_os("GOSSIP_RELEASED").unwrap());
        command.args(["--socket", &site.arg("old-1.sock"), "work", "--can", skill, "--", "printf", "old"]);
        command.stdout(Stdio::null()).spawn().unwrap()
    });
    new.poll("both skills", |agent| (agent.ask(&["workers"])["workers"][0]["slots"] == 2).then_some(()));

    let submit = |more: &[&str]| new.ask(&[&["submit", "--text", "x", "--can", "a"], more].concat());
    let both = submit(&["--can", "b"]);
    assert!(both["why"].as_str().unwrap().starts_with("no live member") && both["copies_held"] == 1, "{both}");
    for more in [&["--key", "k"][..], &["--min-trust", "0.5"], &["--can", "c", "--share", "40"]] {
        let task = submit(&[more, &["--wait"]].concat());
        assert_eq!(task["result"], "old");
        new.run(&["task", "rate", task["task"].as_str().unwrap(), "good"]).ok();
    }
    let _worker = other.stream(&["work", "--can", "a", "--can", "b", "--", "printf", "new"]);
    assert_eq!(new.run(&["task", "result", both["task"].as_str().unwrap(), "--wait"]).ok().stdout, "new");

    old.poll("the opinions", |agent| agent.run(&["list"]).ok().stdout.contains("_gossip/opinions").then_some(()));
    assert_eq!(old.ask(&["workers"])["workers"].as_array().unwrap().len(), 2);
    old.run(&["submit", "--can", "b", "--text", "x", "--wait"]).ok();
    old.run(&["submit", "--can", "b", "--text", "x", "--key", "k"]).refused(2, &["too old"]);
    assert!(!old.log().contains("WARN") && !old.log().contains("ERROR"), "{}", old.log());
    for mut worker in workers {
        worker.kill().unwrap();
        worker.wait().unwrap();
    }
}
