//! Data folders of released versions open without a loss, and so do their keyrings, key pairs and members files.
//!
//! `upgrade/VERSION/` has folders of agents of that version that were killed or stopped, and what each agent showed
//! before its end. `.ci/record` writes them.

mod clusters;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::sized;
use crate::support::{Agent, Site, gossip};
use serde_json::{Value, json};

/// Returns the file of this name from each release that has it, oldest first.
pub(crate) fn released(name: &str) -> Vec<PathBuf> {
    let versions = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrade")).unwrap();
    let mut files: Vec<_> =
        versions.map(|version| version.unwrap().path().join(name)).filter(|file| file.exists()).collect();
    assert!(!files.is_empty(), "no release has {name}");
    // The length puts 0.1.10 after 0.1.9.
    files.sort_by_key(|file| (file.as_os_str().len(), file.clone()));
    files
}

/// Unpacks the folder of this name from each release, and returns it with the answers of its last agent.
/// The small size covers only the oldest and the newest release that have the folder.
pub(crate) fn unpacked(name: &str) -> impl Iterator<Item = (Site, Value)> {
    let archives = released(&format!("{name}.tar.gz"));
    let step = sized(archives.len() - 1, 1).max(1);
    archives.into_iter().step_by(step).map(move |archive| {
        println!("{}", archive.display());
        let site = Site::unlabelled();
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(&archive).arg("-C").arg(site.folder.path());
        assert!(tar.status().expect("tar is installed").success());
        let before = fs::read(archive.with_file_name(format!("{name}.json"))).unwrap();
        (site, serde_json::from_slice(&before).unwrap())
    })
}

fn start(site: &Site) -> Agent {
    site.start("a", &["--data-dir", &site.arg("data")])
}

fn stop(mut agent: Agent) {
    agent.signal(rustix::process::Signal::TERM);
    assert_eq!(agent.ended(), 0);
}

/// Returns all keys of an agent, and its number of tombstones.
fn held(agent: &Agent) -> Value {
    json!({ "entries": agent.ask(&["list"])["entries"], "tombstones": agent.ask(&["info"])["kv"]["tombstones"] })
}

/// Compares the keys of an agent with those that another version listed. New fields are allowed, and so is a difference
/// of less than a minute in the time that a key has left.
#[track_caller]
fn assert_same(now: &Value, before: &Value) {
    assert_eq!(now["tombstones"], before["tombstones"]);
    let [now, before] = [now, before].map(|held| held["entries"].as_array().expect("a list of keys"));
    let keys = |entries: &[Value]| entries.iter().map(|entry| entry["key"].to_string()).collect::<Vec<_>>();
    assert_eq!(keys(now), keys(before));
    for (now, before) in now.iter().zip(before) {
        for (field, value) in before.as_object().expect("a key") {
            let same = match value.as_u64().filter(|_| field == "expires_ms") {
                Some(left) => now[field].as_u64().is_some_and(|now| now.abs_diff(left) < 60_000),
                None => now[field] == *value,
            };
            assert!(same, "{field} differs: {now}, before: {before}");
        }
    }
}

#[test]
fn a_released_data_folder_opens_with_every_key() {
    for (site, before) in unpacked("killed").chain(unpacked("stopped")) {
        let agent = start(&site);
        assert_same(&held(&agent), &before);
        stop(agent);
        // The files that this version has written hold the same keys.
        let agent = start(&site);
        assert_same(&held(&agent), &before);
        agent.run(&["set", "early/text", "new"]).ok();
        assert_eq!(agent.run(&["get", "early/text"]).ok().stdout, "new\n");
    }
}

#[test]
fn a_released_folder_with_retired_writers_and_a_ledger_counts_on() {
    for (site, before) in unpacked("retired-killed").chain(unpacked("retired-stopped")) {
        let runs = before["runs"].as_u64().unwrap();
        let a = start(&site);
        assert_same(&held(&a), &before);
        let limits = a.ask(&["status"])["limits"].take();
        let used =
            |name| limits.as_array().unwrap().iter().find(|it| it["name"] == name).unwrap()["used"].as_u64().unwrap();
        assert!(used("writers") < runs && used("ledger_bytes") > 0, "{limits}");
        a.run(&["incr", "count"]).ok();
        stop(a);

        let a = start(&site);
        let b = site.start("b", &["--join", a.addr()]);
        b.run(&["incr", "count"]).ok();
        let expected = format!("{}\n", runs + 2);
        for agent in [&a, &b] {
            agent.poll("every count", |agent| (agent.run(&["get", "count"]).stdout == expected).then_some(()));
        }
    }
}

/// Returns whether an answer has all that an earlier one had. Objects may have new fields.
fn has_all(now: &Value, before: &Value) -> bool {
    match (now, before) {
        (_, Value::Object(before)) => before.iter().all(|(field, before)| has_all(&now[field], before)),
        (Value::Array(now), Value::Array(before)) => {
            now.len() == before.len() && now.iter().zip(before).all(|(now, before)| has_all(now, before))
        }
        _ => now == before,
    }
}

/// Starts a member with the released keyring, key pair and members file.
fn start_sealed(site: &Site, name: &str, more: &[&str]) -> Agent {
    let [keyring, identity, members] = ["keyring", &format!("{name}.id"), "members"].map(|file| site.arg(file));
    site.start(name, &[&["--keyring", &keyring, "--identity", &identity, "--members", &members], more].concat())
}

/// Takes a lock, and returns its fencing token.
fn next_token(agent: &Agent) -> u64 {
    let print = ["lock", "l", "--timeout", "20s", "--", "sh", "-c", "echo $GOSSIP_LOCK_TOKEN"];
    agent.run(&print).ok().stdout.trim().parse().unwrap()
}

#[test]
fn a_released_committee_keeps_its_keys_and_decisions_and_its_tokens_go_on_rising() {
    for (site, before) in unpacked("committee-killed").chain(unpacked("committee-stopped")) {
        let mut token = before["token"].as_u64().unwrap();
        // The second life reads the files that this version has written.
        for _ in 0..2 {
            let agent = start_sealed(&site, "a", &["--data-dir", &site.arg("data")]);
            for (command, list) in [(&["list", "--agreed"][..], "entries"), (&["decisions"], "decisions")] {
                let now = agent.ask(command);
                assert!(has_all(&now[list], &before[list]), "{now}, before: {}", before[list]);
            }
            let next = next_token(&agent);
            assert!(next > token, "token {next} after {token}");
            token = next;
            stop(agent);
        }
    }
}

#[test]
fn a_released_keyring_and_key_pairs_seal_a_cluster_of_the_members_in_a_released_file() {
    for (site, before) in unpacked("committee-stopped") {
        let a = start_sealed(&site, "a", &[]);
        assert_eq!(a.ready["id"], before["id"]);
        assert_eq!(a.ask(&["keyring"])["lines"][0]["key"], before["keyring"]["lines"][0]["key"]);
        let _b = start_sealed(&site, "b", &["--join", a.addr()]);
        a.poll("the signature of b", |agent| (agent.sees("b")?["signed"] == true).then_some(()));
    }
}

#[test]
fn a_released_folder_that_lists_its_keys_refuses_another_one() {
    let lists_keys = |site: &Site| fs::read(site.path("data/encrypted")).is_ok_and(|ids| !ids.is_empty());
    let sites: Vec<_> = unpacked("committee-stopped").map(|(site, _)| site).filter(lists_keys).collect();
    assert!(!sites.is_empty());
    for site in sites {
        let [other, identity, data] = ["other", "a.id", "data"].map(|file| site.arg(file));
        gossip(&["keygen", &other]).ok();
        let options = ["--keyring", &other, "--identity", &identity, "--data-dir", &data];
        site.agent_that_fails("a", &options).refused(2, &["shares no key"]);
    }
}

/// Returns the tasks of a list in the order of their ids, without the fields that change with time.
fn lasting(list: &Value) -> Value {
    let mut tasks = list["tasks"].as_array().expect("a list of tasks").clone();
    tasks.sort_by_key(|task| task["task"].to_string());
    for task in &mut tasks {
        // In these states `why` is the agent's own wording, and not stored text.
        let is_explained = task["state"] == "waiting" || task["result_gone"] == true;
        let changes = |field: &str| field.ends_with("_ms") || is_explained && field == "why";
        task.as_object_mut().expect("a task").retain(|field, _| !changes(field));
    }
    tasks.into()
}

/// Results are dropped after an hour. These stay, because the clock of the agent that wrote them was a century ahead.
#[test]
fn released_tasks_keep_their_results_and_those_that_waited_run() {
    for (site, before) in unpacked("tasks-killed").chain(unpacked("tasks-stopped")) {
        let opened = || {
            let agent = start(&site);
            let now = lasting(&agent.ask(&["tasks", "--all"]));
            assert!(has_all(&now, &lasting(&before)), "{now}, before: {}", lasting(&before));
            agent
        };
        stop(opened());
        let agent = opened();
        let _worker = agent.stream_of_text(&["work", "--can", "later", "--", "cat"]);
        for (task, result) in before["results"].as_object().unwrap() {
            assert_eq!(agent.stream_of_text(&["task", "result", "--wait", task]).next_line(), *result, "{task}");
        }
    }
}

/// The agent that wrote the task `delayed` had a clock that was a century ahead, so its delay has not passed.
#[test]
fn a_released_task_runs_only_after_its_delay() {
    for (site, before) in unpacked("delays-killed").chain(unpacked("delays-stopped")) {
        for (name, state) in [("due", "done"), ("delayed", "waiting")] {
            let task = before[name].as_str().unwrap();
            let start = || site.start("a", &["--data-dir", &site.arg(&format!("data/{name}"))]);
            stop(start());
            let agent = start();
            let _worker = agent.stream_of_text(&["work", "--can", "later", "--", "cat"]);
            // Without a delay, the older task would get the only slot before this one.
            agent.run(&["submit", "--can", "later", "--text", "newer", "--wait"]).ok();
            if state == "done" {
                assert_eq!(agent.run(&["task", "result", "--wait", task]).ok().stdout, name);
            }
            let list = agent.ask(&["tasks", "--all"]);
            let shown =
                list["tasks"].as_array().unwrap().iter().find(|it| it["task"] == task).expect("the task is listed");
            assert_eq!(shown["state"], state, "{shown}");
            stop(agent);
        }
    }
}

#[test]
fn a_released_snapshot_restores_its_keys_and_its_tokens_go_on_rising() {
    for file in released("backup.snapshot") {
        let before: Value = serde_json::from_slice(&fs::read(file.with_extension("json")).unwrap()).unwrap();
        let site = Site::new();
        let agent = start(&site);
        agent.run(&["snapshot", "restore", file.to_str().unwrap()]).ok();

        // A restore writes the shared keys anew, so their versions differ.
        let content =
            |entry: &Value| json!([entry["key"], entry["type"], entry["value"], entry["expires_ms"].is_u64()]);
        let contents = |entries: &Value| entries.as_array().unwrap().iter().map(content).collect::<Vec<_>>();
        assert_eq!(contents(&agent.ask(&["list"])["entries"]), contents(&before["shared"]));
        let agreed = agent.ask(&["list", "--agreed"]);
        assert!(has_all(&agreed["entries"], &before["agreed"]), "{agreed}, before: {}", before["agreed"]);
        assert!(next_token(&agent) > before["token"].as_u64().unwrap());
    }
}

/// Only the committee remembers the first tasks, so no copy of them can reveal the repetitions.
#[test]
fn a_released_idempotency_key_starts_no_second_task() {
    for (site, before) in unpacked("once-killed").chain(unpacked("once-stopped")) {
        let agent = site.start("a", &["--data-dir", &site.arg("data"), "--tag", "host=a"]);
        let _worker = agent.stream_of_text(&["work", "--can", "pay", "--", "cat"]);
        for (key, needs) in [("plain", &[][..]), ("tagged", &["--tag", "host=a"])] {
            let submit = ["submit", "--can", "pay", "--text", "", "--once", "--wait", "--idempotency-key", key];
            agent.run(&[&submit, needs].concat()).refused(1, &["same idempotency key", before[key].as_str().unwrap()]);
        }
    }
}

#[test]
fn a_released_folder_keeps_the_results_that_moved_to_disk() {
    for (site, before) in unpacked("results-killed").chain(unpacked("results-stopped")) {
        stop(start(&site));
        let agent = start(&site);
        for (task, letter) in before.as_object().unwrap() {
            let result = agent.run(&["task", "result", "--wait", task]).ok().stdout;
            assert!(result == letter.as_str().unwrap().repeat(60_000), "{task}");
        }
    }
}

#[test]
fn a_released_seat_that_met_a_second_committee_stays_halted() {
    for (site, _) in unpacked("rivals-killed").chain(unpacked("rivals-stopped")) {
        stop(start(&site));
        start(&site).run(&["lock", "l", "--", "true"]).refused(1, &["second committee"]);
    }
}

fn administered() -> impl Iterator<Item = (Site, Value)> {
    unpacked("admin-killed").chain(unpacked("admin-stopped"))
}

fn start_invited(site: &Site, name: &str, invite: &str, more: &[&str]) -> Agent {
    site.start(name, &[&["--invite-file", &site.arg(&format!("access/{invite}"))], more].concat())
}

/// Starts the founder twice, so that the data also passes through the files that this version writes.
fn reopen_founder(site: &Site) -> Agent {
    let start = || start_invited(site, "a", "founding", &["--data-dir", &site.arg("data")]);
    stop(start());
    start()
}

#[test]
fn a_released_access_list_works_with_its_admin_key_and_invites() {
    for (site, before) in administered() {
        let a = reopen_founder(&site);
        let key = |agent: &Agent| agent.ask(&["keyring"])["lines"][0]["key"].take();
        // A revocation has replaced the key of the founding invite, so only the file `access` has this one.
        let saved_key = &before["keyring"]["lines"][0]["key"];
        assert_eq!(key(&a), *saved_key);
        let access = a.ask(&["invites"]);
        assert!(has_all(&access["invites"], &before["access"]["invites"]), "{access}, before: {}", before["access"]);

        let members = ["founding", "issued"].map(|invite| start_invited(&site, invite, invite, &["--join", a.addr()]));
        for member in &members {
            member.poll("a key of a", |member| (member.run(&["get", "synced"]).stdout == "v\n").then_some(()));
        }
        let refused = site.agent_that_fails("c", &["--invite-file", &site.arg("access/revoked"), "--join", a.addr()]);
        assert!(refused.code == 2 && refused.stderr.contains("closed"), "{refused:?}");

        // An agent refuses changes of access while it is joining.
        let rotate = ["rotate", "--admin", &site.arg("access/admin.key")];
        a.poll("the rotation", |a| (a.run(&rotate).code == 0).then_some(()));
        assert_ne!(key(&a), *saved_key);
    }
}

#[test]
fn a_released_folder_keeps_its_first_generation() {
    for (site, before) in administered() {
        let (folder, _) = gossip_store::DataDir::open(&site.path("data"), Some("a"), String::new, 0).unwrap();
        assert_eq!(before["created"], folder.first_generation());
    }
}

#[test]
fn a_released_folder_keeps_the_receipts_of_tasks_whose_results_were_dropped() {
    for (site, before) in administered() {
        let a = reopen_founder(&site);
        let receipts = |list: &Value| {
            let tasks = lasting(list);
            let receipts = tasks.as_array().unwrap().iter().filter(|task| task["result_gone"] == true);
            receipts.cloned().collect::<Value>()
        };
        let now = receipts(&a.ask(&["tasks", "--all"]));
        let before = receipts(&before);
        assert!(before[0].is_object() && has_all(&now, &before), "{now}, before: {before}");
    }
}

/// The cart expired at `a`, but `b` had renewed it. Without its doubt, `a` would treat "apples" as removed.
#[test]
fn a_released_folder_accepts_a_write_again_that_it_doubted() {
    for (site, _) in administered() {
        let a = reopen_founder(&site);
        let b = start_invited(&site, "b", "issued", &["--data-dir", &site.arg("peer"), "--join", a.addr()]);
        for agent in [&a, &b] {
            agent.poll("both items", |agent| (agent.run(&["get", "cart"]).stdout == "apples\nmilk\n").then_some(()));
        }
    }
}

fn services() -> impl Iterator<Item = (Site, Value)> {
    unpacked("service-killed").chain(unpacked("service-stopped"))
}

/// These directories were encrypted, so they need their key.
fn start_service(site: &Site) -> Agent {
    site.start("a", &["--invite-file", &site.arg("invite"), "--data-dir", &site.arg("data")])
}

#[test]
fn a_released_inbox_keeps_its_unread_messages() {
    for (site, before) in services() {
        stop(start_service(&site));
        let agent = start_service(&site);
        let inbox = agent.stream(&["inbox"]);
        for text in before["messages"].as_array().unwrap() {
            let message = inbox.next("a message", |line| line["event"] != "start");
            assert_eq!(message["data"], *text);
            assert_eq!(message["id"], before["sender"], "{message}");
        }
    }
}

#[test]
fn released_large_tasks_keep_their_inputs_and_results() {
    let input = "a large task\n".repeat(20_000);
    for (site, before) in services() {
        stop(start_service(&site));
        let agent = start_service(&site);
        let _worker = agent.stream_of_text(&["work", "--can", "later", "--", "cat"]);
        let result = |task: &str| agent.run(&["task", "result", "--wait", before[task].as_str().unwrap()]).ok().stdout;
        assert!(result("done") == input.to_uppercase());
        assert!(result("waits") == input);
    }
}

#[test]
fn a_released_invite_has_its_key_and_a_released_folder_its_verdicts() {
    for (site, before) in services() {
        stop(start_service(&site));
        let a = start_service(&site);
        let _b = site.start("b", &["--invite-file", &site.arg("invite"), "--join", a.addr()]);
        a.wait_for_alive(&["b"]);
        assert_eq!(a.ask(&["keyring"])["lines"][0]["key"], before["keyring"]["lines"][0]["key"]);
        assert_eq!(gossip_mesh::Invite::read(&site.path("invite")).unwrap().contacts, ["127.0.0.1:9"]);
        // A score fades with time, towards 0.5.
        let score = |trust: &Value| trust["members"][0]["own"].as_f64().unwrap_or(0.5);
        let trust = a.ask(&["trust", "b"]);
        assert!((score(&trust) - score(&before["trust"])).abs() < 0.02, "{trust}, before: {}", before["trust"]);
    }
}

#[test]
fn a_released_report_goes_on() {
    for (site, _) in services() {
        // A report keeps only the last day, so its hours are moved to the present.
        let saved = gossip_store::report::read(&site.path("data"), |bytes| serde_json::from_slice::<Value>(bytes));
        let mut before = saved.unwrap().expect("a report");
        let now_ms = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() * 1000;
        before["hours"].as_array_mut().unwrap().iter_mut().for_each(|hour| hour["from_ms"] = now_ms.into());
        site.file("data/report.json", before.to_string());

        let report = start_service(&site).ask(&["report"]);
        let [now, before] = [&report, &before].map(|report| &report["total"]["counts"]);
        assert_eq!(now["starts"], before["starts"].as_u64().unwrap() + 1);
        assert_eq!(now["tasks_submitted"], before["tasks_submitted"].as_u64().unwrap());
    }
}
