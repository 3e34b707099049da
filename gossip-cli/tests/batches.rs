//! `submit --each-line`: lines of all kinds, and batches that end early or lose their agent.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::process::ExitStatusExt as _;
use std::process::Child;

use gossip_conformance::child::child_command;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

use crate::support::schema::fits;
use crate::support::{Agent, Site, gossip_without_reader};

const BATCH: [&str; 4] = ["submit", "--can", "echo", "--each-line"];

/// A batch in the background, with its output in the files `out` and `err`.
struct Background<'a>(&'a Site, Child);

impl<'a> Background<'a> {
    fn batch(site: &'a Site, lines: &str, more: &[&str]) -> Self {
        let mut command = child_command(env!("CARGO_BIN_EXE_gossip"));
        command.args(["--socket", &site.arg("a.sock")]).args(BATCH).arg(site.file("lines", lines)).args(more);
        command.stdout(File::create(site.path("out")).unwrap()).stderr(File::create(site.path("err")).unwrap());
        Self(site, command.spawn().unwrap())
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.path(name)).unwrap()
    }

    #[track_caller]
    fn wait_for_note(&self, agent: &Agent, words: &str) {
        agent.poll(words, |_| self.read("err").contains(words).then_some(()));
    }

    #[track_caller]
    fn ended(&mut self, agent: &Agent) -> std::process::ExitStatus {
        agent.poll("the end of the command", |_| self.1.try_wait().unwrap())
    }
}

impl Drop for Background<'_> {
    fn drop(&mut self) {
        _ = self.1.kill();
        _ = self.1.wait();
    }
}

fn ids(agent: &Agent) -> BTreeSet<String> {
    let tasks = agent.get("/v1/tasks")["tasks"].take();
    tasks.as_array().unwrap().iter().map(|task| task["task"].as_str().unwrap().to_owned()).collect()
}

#[track_caller]
fn wait_for_tasks(agent: &Agent, count: usize) -> BTreeSet<String> {
    agent.poll("all tasks", |agent| Some(ids(agent)).filter(|ids| ids.len() == count))
}

#[test]
fn lines_have_any_bytes_and_any_end_and_blank_ones_are_no_tasks() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let _worker = agent.stream(&["work", "--can", "echo", "--slots", "4", "--", "cat"]);
    let batch = [&BATCH[..], &["--wait", "--keep-order"]].concat();
    let input = b"\xef\xbb\xbfa\n\nb\r\n \t\r\nc\r\xff\0\n d";
    assert_eq!(agent.run_with_input(&batch, input).ok().bytes, b"a\nb\nc\n\xff\0\n d\n");
    let wide: Vec<u8> = "\u{feff}gr\u{fc}n\r\n\r\nb".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let tasks = agent.run_with_input(&[&batch[..], &["--json"]].concat(), wide).ok().stdout;
    let tasks = tasks.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let tasks: Vec<String> = tasks.map(|task| format!("{} {}", task["line"], task["result"])).collect();
    assert_eq!(tasks, ["1 \"gr\u{fc}n\"", "3 \"b\""]);
}

#[test]
fn results_keep_the_order_of_the_lines_on_request() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let gate = site.arg("gate");
    let script = "line=$(cat); while [ $line = slow ] && [ ! -e $0 ]; do sleep 0.05; done; echo $line";
    let _worker = agent.stream(&["work", "--can", "echo", "--slots", "3", "--", "sh", "-c", script, &gate]);
    let mut batch = Background::batch(&site, "slow\nb\nc\n", &["--wait", "-k"]);
    agent.poll("the quick tasks", |agent| (agent.info()["tasks"]["done"] == 2).then_some(()));
    site.file("gate", "");
    assert!(batch.ended(&agent).success());
    assert_eq!(batch.read("out"), "slow\nb\nc\n");
}

#[test]
fn a_long_line_is_reported_by_its_number_and_every_task_is_named() {
    let site = Site::new();
    site.configure("[tasks]\nmax_payload = 60000\n");
    let agent = site.start("a", &[]);
    let input = format!("{}\n{}\nlast\n", "x\n".repeat(40), "x".repeat(60_001));
    let file = site.file("lines", &input);
    agent.run(&[&BATCH[..], &[&file]].concat()).refused(2, &["line 42 of", "60000 bytes", "nothing was submitted"]);
    assert!(ids(&agent).is_empty());
    let piped = agent.run_with_input(&BATCH, input);
    assert!(piped.code == 2 && piped.stderr.contains("line 42 of standard input"), "{piped:?}");
    assert!(piped.stderr.contains("not submitted: all lines after line 40"), "{piped:?}");
    assert_eq!(piped.stdout.lines().map(String::from).collect::<BTreeSet<_>>(), wait_for_tasks(&agent, 40));
    let refused = agent.run_with_input(&["submit", "--can", "two words", "--each-line"], "a\nb\n");
    refused.refused(2, &["line ", "two words", "nothing was submitted"]);
}

#[test]
fn a_batch_says_that_it_waits_for_room_and_goes_on() {
    let site = Site::new();
    site.configure("[tasks]\nmax_tasks = 2\n");
    let agent = site.start("a", &[]);
    let mut batch = Background::batch(&site, "1\n2\n3\n4\n5\n", &[]);
    batch.wait_for_note(&agent, "waits for room: 2 tasks");
    agent.run(&["submit", "--can", "echo", "--text", "x"]).refused(6, &["tasks.max_tasks"]);
    let _worker = agent.stream(&["work", "--can", "echo", "--", "cat"]);
    assert!(batch.ended(&agent).success());
    let results = batch.read("out");
    let results = results.lines().map(|id| agent.run(&["task", "result", id, "--wait"]).ok().stdout);
    assert_eq!(results.collect::<String>(), "12345");
    assert_eq!(batch.read("err").lines().count(), 1);
}

#[test]
fn waiting_outlasts_a_restart_of_the_agent() {
    let site = Site::new();
    let other = site.start("b", &[]);
    let start = || site.start("a", &["--data-dir", &site.arg("data"), "--join", other.addr()]);
    let mut agent = start();
    agent.wait_for_alive(&["a", "b"]);
    let mut batch = Background::batch(&site, "1\n2\n3\n", &["--wait", "-k"]);
    wait_for_tasks(&agent, 3);
    agent.signal(Signal::TERM);
    agent.ended();
    batch.wait_for_note(&other, "the agent has stopped; waiting");
    // The other member has taken the tasks over.
    let _worker = other.stream(&["work", "--can", "echo", "--", "cat"]);
    other.poll("the runs", |other| (other.info()["tasks"]["started"] == 3).then_some(()));
    let agent = start();
    assert!(batch.ended(&agent).success(), "{}", batch.read("err"));
    assert_eq!(batch.read("out"), "1\n2\n3\n");
}

#[test]
fn a_batch_that_gives_up_names_its_open_tasks() {
    let site = Site::new();
    let mut agent = site.start("a", &[]);
    let mut batch = Background::batch(&site, "1\n2\n3\n", &["--wait", "--reconnect", "100ms"]);
    let ids = wait_for_tasks(&agent, 3);
    agent.signal(Signal::TERM);
    agent.ended();
    assert_eq!(batch.ended(&agent).code(), Some(1));
    let said = batch.read("err");
    assert!(ids.iter().all(|id| said.contains(&format!("task {id} is still open"))), "{said}");
}

#[test]
fn a_signal_or_a_closed_output_does_not_hide_tasks() {
    let site = Site::new();
    let agent = site.start("a", &[]);
    let mut batch = Background::batch(&site, "1\n2\n3\n", &["--wait"]);
    let first = wait_for_tasks(&agent, 3);
    kill_process(Pid::from_child(&batch.1), Signal::TERM).unwrap();
    assert_eq!(batch.ended(&agent).signal(), Some(Signal::TERM.as_raw()));
    let said = batch.read("err");
    assert!(first.iter().all(|id| said.contains(&format!("task {id} is still open"))), "{said}");
    let ended = gossip_without_reader(&[&BATCH[..], &[&site.arg("lines"), "--socket", &site.arg("a.sock")]].concat());
    let later = &ids(&agent) - &first;
    assert!(!later.is_empty() && later.iter().all(|id| ended.stderr.contains(id)), "{ended:?}");
}

#[test]
fn an_agent_that_stops_names_the_tasks_that_are_not_safe_yet() {
    let site = Site::new();
    site.file("gossip.toml", "preset = \"local\"\n[membership.suspicion]\npatience = \"60s\"\n");
    let other = site.start("b", &[]);
    let agent = site.start("a", &["--join", other.addr()]);
    agent.wait_for_alive(&["a", "b"]);
    other.signal(Signal::STOP);
    let mut batch = Background::batch(&site, "1\n2\n", &[]);
    let ids = wait_for_tasks(&agent, 2);
    agent.signal(Signal::TERM);
    assert_eq!(batch.ended(&agent).code(), Some(4), "{}", batch.read("err"));
    assert_eq!(batch.read("out").lines().map(String::from).collect::<BTreeSet<_>>(), ids);
}

#[test]
fn lines_whose_answer_is_lost_with_the_agent_make_no_second_task() {
    let site = Site::new();
    site.file("gossip.toml", "preset = \"local\"\n[membership.suspicion]\npatience = \"60s\"\n");
    let other = site.start("b", &[]);
    let start = || site.start("a", &["--data-dir", &site.arg("data"), "--join", other.addr()]);
    let agent = start();
    agent.wait_for_alive(&["a", "b"]);
    // The answers wait for the copies.
    other.signal(Signal::STOP);
    let mut batch = Background::batch(&site, "1\n2\n", &["--wait", "-k"]);
    wait_for_tasks(&agent, 2);
    agent.kill();
    other.signal(Signal::CONT);
    let agent = start();
    let _worker = other.stream(&["work", "--can", "echo", "--", "cat"]);
    assert!(batch.ended(&agent).success(), "{}", batch.read("err"));
    assert_eq!((batch.read("out").as_str(), ids(&agent).len()), ("1\n2\n", 2));
}

#[test]
fn one_request_submits_many_tasks_and_one_ends_them() {
    let site = Site::new();
    let agent = site.start("a", &["--http", "127.0.0.1:0"]);
    let document = agent.http_get("/openapi.json").json();
    let submit = |body: Value| -> Vec<Value> {
        let answer = agent.http_json("POST", "/v1/tasks/batch", &body);
        let lines = answer.body.lines().filter(|line| line.starts_with('{'));
        let lines: Vec<Value> = lines.map(|line| serde_json::from_str(line).unwrap()).collect();
        lines.iter().for_each(|line| fits(&document, "post", "/v1/tasks/batch", "application/x-ndjson", line));
        lines
    };
    let (keyed, plain) =
        (json!({ "can": "echo", "data": "a\"", "idempotency_key": "k" }), json!({ "can": "echo", "data_hex": "ff" }));
    let mut first = submit(json!({ "tasks": [keyed, plain, keyed, { "can": "two words" }, plain] }));
    first.sort_by_key(|line| line["index"].as_u64());
    let events: Vec<&str> = first.iter().map(|line| line["event"].as_str().unwrap()).collect();
    assert_eq!(events, ["accepted", "accepted", "accepted", "refused", "refused"]);
    assert!(first[0]["task"] == first[2]["task"] && ids(&agent).len() == 2, "{first:?}");
    assert_eq!([&first[3]["exit"], &first[4]["exit"]], [2, 1]);

    let _worker = agent.stream(&["work", "--can", "echo", "--slots", "2", "--", "sleep", "600"]);
    agent.poll("the runs", |agent| (agent.info()["tasks"]["running"] == 2).then_some(()));
    let end = |line: &Value| json!({ "task": line["task"], "result": "b\"" });
    let ends = agent
        .http_json("POST", "/v1/tasks/ends", &json!({ "tasks": first[..3].iter().map(end).collect::<Vec<_>>() }))
        .json();
    assert_eq!([0, 1, 2].map(|at| ends["tasks"][at]["done"] == true), [true, true, false]);
    assert!(ends["tasks"][2]["error"].as_str().unwrap().contains("does not run here"));

    let again = submit(json!({ "tasks": [keyed], "wait": true, "details": true }));
    assert_eq!([&again[0]["event"], &again[1]["event"], &again[1]["result"]], ["accepted", "ended", "b\""]);
    assert_eq!(again[1]["details"]["task"], first[0]["task"]);
    assert_eq!(
        agent.run(&["submit", "--can", "echo", "--text", "a\"", "--idempotency-key", "k", "--wait"]).ok().stdout,
        "b\""
    );
}
