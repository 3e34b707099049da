//! Tasks between real agents: submitted, run by a command, and done although agents are killed.

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::sized;
use crate::support::schema::fits;
use crate::support::{Agent, Site, gossip, number};
use gossip_conformance::child::child_command;
use serde_json::{Value, json};

/// Starts agents that know each other.
fn start(site: &Site, names: &[&str]) -> Vec<Agent> {
    let mut agents: Vec<Agent> = Vec::new();
    for name in names {
        let contact = agents.first().map(|agent| agent.addr().to_owned());
        let more: Vec<&str> = contact.iter().flat_map(|addr| ["--join", addr]).collect();
        agents.push(site.start(name, &more));
    }
    agents.iter().for_each(|agent| agent.wait_for_alive(names));
    agents
}

#[test]
fn a_task_finds_its_worker_and_its_result_the_way_back() {
    let site = Site::new();
    let agents = start(&site, &["a", "b", "c"]);
    let worker = agents[1].stream(&["work", "--can", "upper", "--", "tr", "a-z", "A-Z"]);
    let done = agents[0].run(&["submit", "--can", "upper", "--text", "page 7", "--wait"]).ok();
    assert_eq!(done.stdout, "PAGE 7");
    let line = worker.next("the worker's line", |_| true);
    let id = line["task"].as_str().unwrap().to_owned();
    // Any agent finds the result.
    assert_eq!(agents[2].run(&["task", "result", &id]).ok().stdout, "PAGE 7");
    let workers = agents[0].ask(&["workers"]);
    assert_eq!((&workers["workers"][0]["name"], &workers["workers"][0]["done"]), (&json!("b"), &json!(1.0)));
    let lines = agents[0].run_with_input(&["submit", "--can", "upper", "--each-line", "--wait"], "x\ny\nz\n").ok();
    assert_eq!(agents[0].info()["tasks"]["done"], 4);
    assert_eq!(lines.stdout.lines().collect::<BTreeSet<_>>(), ["X", "Y", "Z"].into());
}

#[test]
fn a_list_says_why_a_task_waits_and_a_failure_what_went_wrong() {
    let site = Site::new();
    let agents = start(&site, &["a", "b"]);
    let id = agents[0].run(&["submit", "--can", "break", "--text", "x", "--retries", "0"]).ok().stdout;
    let id = id.trim();
    let row = |agent: &Agent| agent.ask(&["tasks"])["tasks"][0].clone();
    assert_eq!(row(&agents[0])["why"], "no live member can \"break\"");
    let script = "gossip=$0; $gossip task progress $GOSSIP_TASK half; read line < $1; echo no ink; exit 3";
    let pipe = site.arg("pipe");
    crate::support::make_fifo(&site.path("pipe"));
    let command = ["--", "sh", "-c", script, env!("CARGO_BIN_EXE_gossip"), &pipe];
    let worker = agents[1].stream(&[&["work", "--can", "break"], &command[..]].concat());
    let progress = agents[0].poll("progress", |agent| Some(row(agent)).filter(|row| row["progress"] == "half"));
    assert_eq!((&progress["state"], &progress["worker"]), (&json!("running"), &json!("b")));
    std::fs::write(&pipe, "go\n").unwrap();
    worker.next("the end", |line| line["error"].as_str().is_some_and(|error| error.contains("no ink")));
    agents[0].run(&["task", "result", id, "--wait"]).refused(1, &["failed", "no ink", "retry"]);
    // The second time somebody cancels it.
    let again = agents[1].run(&["task", "retry", id]).ok().stdout;
    agents[0].run(&["task", "cancel", again.trim()]).ok();
    agents[1].run(&["task", "result", again.trim()]).refused(1, &["cancelled"]);
}

#[test]
fn bad_input_is_refused_with_a_reason() {
    let site = Site::new();
    let agents = start(&site, &["a"]);
    agents[0].run(&["submit", "--can", "two words", "--text", "x"]).refused(2, &["two words", "letters"]);
    let long = "x".repeat((16 << 20) + 1);
    agents[0].run_with_input(&["submit", "--can", "ocr"], long).refused(2, &["longer than 16777216 bytes"]);
    agents[0].run(&["task", "result", "00000000.1.t1"]).refused(1, &["no task"]);
    gossip(&["work", "--can", "ocr"]).refused(2, &["COMMAND"]);
}

#[test]
fn persisted_tasks_survive_a_cluster_wide_crash() {
    let site = Site::with_failure_detection();
    let start = |name: &str, more: &[&str]| {
        let data = site.arg(&format!("{name}.data"));
        site.start(name, &[&["--data-dir", &data], more].concat())
    };
    let a = start("a", &[]);
    let b = start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    let input = "1\n2\n3\n";
    let ids = a.run_with_input(&["submit", "--can", "hash", "--each-line"], input).ok().stdout;
    a.kill();
    b.kill();
    let a = start("a", &[]);
    let _worker = a.stream(&["work", "--can", "hash", "--slots", "3", "--", "cat"]);
    let results: Vec<String> = ids.lines().map(|id| a.run(&["task", "result", id, "--wait"]).ok().stdout).collect();
    assert_eq!(results, ["1", "2", "3"]);
}

#[test]
fn a_task_with_fewer_copies_than_promised_says_so() {
    let site = Site::with_failure_detection();
    let submit = ["submit", "--can", "ocr", "--text", "x"];
    let copies = |task: &Value| json!([task["copies_held"], task["copies_promised"], task["warning"].is_string()]);
    let a = site.start("a", &[]);
    assert_eq!(a.run(&submit).ok().stderr, "", "an agent that was never in a cluster works alone");
    let b = site.start("b", &["--join", a.addr()]);
    a.wait_for_alive(&["a", "b"]);
    assert_eq!(copies(&a.ask(&submit)), json!([1, 1, false]));
    b.kill();
    let alone = a.run(&submit).ok();
    assert!(alone.stderr.contains("warning: the task has 0 of 1 promised copies"), "{alone:?}");
    assert_eq!(copies(&a.ask(&submit)), json!([0, 1, true]));
    let batch = a.run_with_input(&["submit", "--can", "ocr", "--each-line"], "x\ny\n").ok();
    assert_eq!((batch.stdout.lines().count(), batch.stderr.matches("0 of 1 promised copies").count()), (2, 1));
    a.run(&["task", "cancel", alone.stdout.trim()]).ok();
    assert!(a.run(&["task", "retry", alone.stdout.trim()]).ok().stderr.contains("0 of 1 promised copies"));
}

#[test]
fn a_client_gets_the_result_at_the_agent_that_took_the_task_over() {
    let site = Site::with_failure_detection();
    let mut agents = start(&site, &["a", "b"]);
    let id = agents[0].run(&["submit", "--can", "echo", "--text", "x"]).ok().stdout;
    agents.remove(0).kill();
    let _worker = agents[0].stream(&["work", "--can", "echo", "--", "cat"]);
    assert_eq!(agents[0].run(&["task", "result", id.trim(), "--wait"]).ok().stdout, "x");
}

#[test]
fn answers_fit_the_openapi_document() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    let worker = agent.stream(&["work", "--can", "fail", "--", "sh", "-c", "echo no ink; exit 1"]);
    let call = |method: &str, path: &str, query: &str, body: Value| {
        let answer = agent.http_json(&method.to_uppercase(), &format!("{path}{query}"), &body);
        assert_eq!(answer.status, 200, "{method} {path}: {answer:?}");
        fits(&document, method, path, "application/json", &answer.json());
        answer.json()
    };
    let task = json!({ "can": "fail", "data": "x", "retries": 0, "best": true });
    let id = call("post", "/v1/tasks", "", task)["task"].as_str().unwrap().to_owned();
    worker.next("the end", |line| line["task"] == id.as_str());
    agent.run(&["task", "result", &id, "--wait"]).refused(1, &["no ink"]);
    call("get", "/v1/tasks", "", Value::Null);
    call("get", "/v1/tasks/show", &format!("?task={id}"), Value::Null);
    call("get", "/v1/tasks/workers", "", Value::Null);
    let again = call("post", "/v1/tasks/retry", "", json!({ "task": id }));
    call("post", "/v1/tasks/cancel", "", json!({ "task": again["task"] }));
    let card = site.file("card.json", r#"{"name": "a", "skills": [{"id": "translate"}]}"#);
    agent.run(&["card", "set", &card]).ok();
    assert_eq!(call("get", "/.well-known/agent-card.json", "", Value::Null)["name"], "a");
    for (skill, count) in [("translate", 1), ("fail", 1), ("other", 0)] {
        assert_eq!(agent.ask(&["members", "--skill", skill])["members"].as_array().unwrap().len(), count, "{skill}");
    }
}

#[test]
fn a_task_starts_once_if_the_committee_permits_it() {
    let site = Site::new();
    let agents = start(&site, &["a", "b", "c"]);
    let once = ["submit", "--can", "pay", "--once", "--text", "7 euros"];
    agents[2].run(&once).refused(1, &["no committee", "gossip committee"]);
    agents[0].run(&["committee", "a", "b", "c"]).ok();
    let id = agents[2].run(&once).ok().stdout;
    let worker = agents[1].stream(&["work", "--can", "pay", "--", "cat"]);
    assert_eq!(agents[0].run(&["task", "result", id.trim(), "--wait"]).ok().stdout, "7 euros");
    worker.next("the run", |line| line["task"] == id.trim());
    let task = &agents[2].ask(&["tasks"])["tasks"][0];
    assert_eq!((&task["state"], &task["try"], &task["retries"]), (&json!("done"), &json!(1), &json!(0)));
}

/// Kills an agent at the first result, and at each one that comes `GOSSIP_KILL_MS` after the last kill. The long form is
/// `GOSSIP_TASKS=200 GOSSIP_AGENTS=8 GOSSIP_KILL_MS=3000 GOSSIP_TASK_SECONDS=1`.
#[test]
fn every_task_is_done_although_agents_are_killed() {
    let site = Site::with_failure_detection();
    let tasks = number("GOSSIP_TASKS", sized(20, 40));
    let count = number("GOSSIP_AGENTS", 4);
    let pause = Duration::from_millis(number("GOSSIP_KILL_MS", 300));
    let names: Vec<String> = (0..count).map(|number| format!("n{number}")).collect();
    let mut agents = start(&site, &names.iter().map(String::as_str).collect::<Vec<_>>());
    let seconds = std::env::var("GOSSIP_TASK_SECONDS").unwrap_or_else(|_| "0.2".into());
    let script = format!("read n; sleep {seconds}; echo $((n * n))");
    let command = ["work", "--can", "square", "--slots", "2", "--", "sh", "-c", &script];
    let workers: Vec<_> = agents.iter().map(|agent| agent.stream(&command)).collect();
    // Until an agent knows the name of one that has just restarted, it shows the start of its id.
    let ids_of_agents = agents.iter().map(|agent| agent.ready["id"].as_str().unwrap()[..8].to_owned());
    let names: Vec<String> = names.iter().cloned().chain(ids_of_agents).collect();
    let input: String = (0..tasks).map(|number| format!("{number}\n")).collect();
    let file = site.file("numbers", &input);
    let results = agents[0].stream(&["submit", "--can", "square", "--retries", "9", "--each-line", "--wait", &file]);
    let (mut done, mut ids, mut next, mut kills) = (BTreeMap::new(), BTreeSet::new(), 1, 0);
    let mut last = Instant::now();
    let mut expected: BTreeMap<u64, u64> = (0..tasks).map(|number| (number, number * number)).collect();
    while done.len() < expected.len() {
        let task = results.next("a result", |_| true);
        let line = task["line"].as_u64().unwrap() - 1;
        if has_cost_three_machines(&task) {
            assert!(kills >= 3 && expected.remove(&line).is_some(), "{task}");
            continue;
        }
        assert_eq!(task["state"], "done", "{task}");
        let result = task["result"].as_str().unwrap().trim().parse::<u64>().unwrap();
        assert_eq!(done.insert(line, result), None, "one result for each task");
        ids.insert(task["task"].as_str().unwrap().to_owned());
        check_list(&agents[0], &ids, &names);
        if kills == 0 || last.elapsed() >= pause {
            let name = agents[next].name.clone();
            agents.remove(next).kill();
            let contact = agents[0].addr().to_owned();
            agents.insert(next, site.start(&name, &["--join", &contact]));
            next = 1 + next % (agents.len() - 1);
            (last, kills) = (Instant::now(), kills + 1);
        }
    }
    assert_eq!(done, expected);
    assert!(done.len() as u64 >= tasks * 3 / 4, "only {} tasks are done", done.len());
    assert!(kills > 0, "no agent was killed");
    assert_eq!(agents[0].ask(&["tasks"])["tasks"].as_array().unwrap().len() as u64, tasks);
    println!("{kills} agents were killed");
    drop(workers);
}

/// A task that happens to run on three killed agents ends as lost, whatever its retries.
fn has_cost_three_machines(task: &Value) -> bool {
    task["state"] == "lost" && task["try"].as_u64() >= Some(3) && task["why"].to_string().contains("three machines")
}

/// Checks that the list of tasks tells the truth: those with a result are done, and the others wait or have a worker.
fn check_list(agent: &Agent, done: &BTreeSet<String>, names: &[String]) {
    let list = agent.get("/v1/tasks");
    let mut listed = 0;
    for task in list["tasks"].as_array().unwrap() {
        let has_result = done.contains(task["task"].as_str().unwrap());
        listed += usize::from(has_result);
        let has_worker = names.iter().any(|name| task["worker"] == name.as_str());
        match task["state"].as_str().unwrap() {
            "done" => assert!(has_worker, "{task}"),
            "running" => assert!(has_worker && !has_result, "{task}"),
            "waiting" => assert!(!has_result && task["worker"].is_null(), "{task}"),
            _ => assert!(has_cost_three_machines(task) && !has_result, "{task}"),
        }
    }
    assert_eq!(listed, done.len(), "{list}");
}

#[test]
fn a_refused_line_of_a_batch_has_a_kind() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    let answer = agent.http_json("POST", "/v1/tasks/batch", &json!({ "tasks": [{ "can": "two words" }] }));
    let line: Value = answer.body.lines().find(|line| line.starts_with('{')).unwrap().parse().unwrap();
    fits(&document, "post", "/v1/tasks/batch", "application/x-ndjson", &line);
    assert_eq!(line["kind"], "invalid");
}

#[test]
fn a_used_idempotency_key_is_noted_or_refused() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let first =
        agent.http_json("POST", "/v1/tasks", &json!({ "can": "pay", "data": "x", "idempotency_key": "k" })).json();
    let id = first["task"].as_str().unwrap();
    assert_eq!(first.get("duplicate"), None);

    let submit = |skill| agent.run(&["submit", "--can", skill, "--text", "x", "--idempotency-key", "k"]);
    let again = submit("pay").ok();
    assert!(again.stdout.trim() == id && again.stderr.contains("no new task"), "{again:?}");
    submit("mail").refused(7, &[id, "nothing was submitted"]);
    agent.run(&["submit", "--can", "pay", "--text", "y", "--idempotency-key", "k"]).refused(7, &[id, "input"]);
}

/// The command of a worker with 40 slots, under these options of `ulimit`. Each task prints its own limit of open files.
fn worker_with_few_files(site: &Site, ulimit: &str) -> Command {
    let mut command = child_command("sh");
    command.args(["-c", &format!("ulimit {ulimit} && exec \"$@\""), "sh", env!("CARGO_BIN_EXE_gossip")]);
    command.args(["--socket", &site.arg("a.sock")]);
    command.args(["work", "--can", "limit", "--slots", "40", "--", "sh", "-c", "ulimit -Sn"]);
    command.stdout(Stdio::null());
    command
}

#[test]
fn a_worker_raises_its_limit_of_open_files_for_its_slots() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let mut worker = worker_with_few_files(&site, "-Sn 64").spawn().unwrap();
    let done = agent.run(&["submit", "--can", "limit", "--text", "x", "--wait"]);
    worker.kill().unwrap();
    worker.wait().unwrap();
    assert_eq!(done.ok().stdout.trim(), "232");
}

#[test]
fn a_worker_warns_of_a_hard_limit_that_is_too_low_for_its_slots() {
    let output = worker_with_few_files(&Site::new(), "-n 64").output().unwrap();
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(stderr.starts_with("warning: 40 slots may need 232 open files"), "{stderr}");
}
