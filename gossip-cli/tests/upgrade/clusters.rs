//! A released cluster is stopped as a whole, and started on this version. `.ci/record-cluster` writes its folders.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use super::{has_all, next_token, stop, unpacked};
use crate::support::{Agent, Site};

const NAMES: [&str; 3] = ["a", "b", "c"];
/// These releases saved no claims, so their data cannot show that a task without retries has not started.
const WITHOUT_CLAIMS: [&str; 2] = ["0.1.1", "0.1.2"];

fn start(site: &Site, name: &str, more: &[&str]) -> Agent {
    site.start(name, &[&["--data-dir", &site.arg(&format!("data/{name}"))], more].concat())
}

/// Starts all members at new addresses, and waits until they have found each other.
fn start_cluster(site: &Site) -> [Agent; 3] {
    let a = start(site, "a", &[]);
    let [b, c] = ["b", "c"].map(|name| start(site, name, &["--join", a.addr()]));
    let agents = [a, b, c];
    agents.iter().for_each(|agent| agent.wait_for_alive(&NAMES));
    agents
}

/// Returns the recorded tasks of a list, each with its result.
fn tasks(list: &Value) -> BTreeMap<String, String> {
    serde_json::from_value(list.clone()).expect("the results by task")
}

fn assert_keys_and_tokens(agents: &[Agent], before: &Value) {
    let mut token = before["token"].as_u64().unwrap();
    for agent in agents {
        let next = next_token(agent);
        assert!(next > token, "token {next} after {token}");
        token = next;

        let agreed = agent.ask(&["list", "--agreed"]);
        assert!(has_all(&agreed["entries"], &before["agreed"]), "{agreed}, before: {}", before["agreed"]);
        for (key, value) in [("a", "shared\n"), ("b", "shared\n"), ("c", "shared\n"), ("count", "3\n")] {
            assert_eq!(agent.run(&["get", key]).ok().stdout, value, "{key} at {}", agent.name);
        }
    }
}

/// Waits until a task is lost, and resubmits it as an operator would. Returns the id of the new task.
fn retry_lost(agent: &Agent, task: &str) -> String {
    agent.poll(&format!("the loss of {task}"), |agent| {
        let list = agent.ask(&["tasks", "--all"]);
        list["tasks"].as_array()?.iter().any(|it| it["task"] == task && it["state"] == "lost").then_some(())
    });
    agent.run(&["task", "retry", task]).ok().stdout.trim().into()
}

#[test]
fn a_stopped_cluster_keeps_its_keys_and_runs_each_waiting_task_once() {
    for (site, before) in unpacked("cluster") {
        site.configure("");
        let agents = start_cluster(&site);
        assert_keys_and_tokens(&agents, &before);

        // The workers also have the skill of the tasks that are done, which must not start again.
        let starts = site.file("starts", "");
        let script = r#"echo "$GOSSIP_TASK" >> "$0"; cat"#;
        let work = ["work", "--can", "now", "--can", "later", "--slots", "4", "--", "sh", "-c", script, &starts];
        let _workers = agents.each_ref().map(|agent| agent.stream_of_text(&work));

        let has_claims = WITHOUT_CLAIMS.iter().all(|version| before["version"] != *version);
        let mut waiting = BTreeMap::new();
        for (task, input) in tasks(&before["waiting"]) {
            let may_have_started = !has_claims && input.ends_with("--retries=0");
            waiting.insert(if may_have_started { retry_lost(&agents[0], &task) } else { task }, input);
        }
        for (task, result) in waiting.iter().chain(&tasks(&before["done"])) {
            assert_eq!(&agents[0].stream_of_text(&["task", "result", "--wait", task]).next_line(), result, "{task}");
        }

        let starts = fs::read_to_string(starts).unwrap();
        let mut started: Vec<_> = starts.lines().collect();
        started.sort_unstable();
        assert!(started.iter().copied().eq(waiting.keys().map(String::as_str)), "each task starts once: {started:?}");
    }
}

/// If the replay accepted the refused write, later versions and fencing tokens would differ from those handed out.
#[test]
fn a_write_that_a_released_committee_refused_as_too_large_stays_refused() {
    let filler = "x".repeat(8192);
    for (site, before) in unpacked("full-committee") {
        let assert_unchanged = |agent: &Agent| {
            let keys = |prefix| agent.ask(&["list", "--agreed", prefix])["entries"].take();
            assert_eq!(keys("refused/"), Value::Array(Vec::new()));
            assert!(has_all(&keys("later")[0], &before["later"]), "{}, before: {}", keys("later"), before["later"]);

            let fillers = before["fillers"].as_u64().unwrap();
            let get = |number| agent.run(&["get", "--agreed", &format!("filler/{number}")]);
            assert!(get(fillers - 1).ok().stdout.trim() == filler);
            assert_eq!(get(fillers).stdout, "");
        };

        let agent = start(&site, "a", &[]);
        assert_unchanged(&agent);
        assert!(next_token(&agent) > before["token"].as_u64().unwrap());
        agent.run(&["set", "--agreed", "beyond", &filler]).ok();
        stop(agent);

        // The log now has the extension, which must not apply to the decisions before it.
        let agent = start(&site, "a", &[]);
        assert_unchanged(&agent);
        assert!(agent.run(&["get", "--agreed", "beyond"]).ok().stdout.trim() == filler);
    }
}
