//! `gossip mcp`, as an AI agent uses it: one JSON-RPC message a line.

mod clients;
mod costs;
mod delivery;
mod faults;
mod own_member;
mod resuming;
mod sharing;
mod skill;
mod waiting;

use crate::support;
use std::io::{BufRead as _, BufReader, PipeReader, PipeWriter, Write as _};
use std::process::{Child, ChildStdin, Command, Stdio};

use crate::support::{Agent, Site};
use serde_json::{Value, json};

pub(crate) struct Session {
    process: Child,
    input: ChildStdin,
    output: BufReader<PipeReader>,
    asked: u64,
    instructions: String,
}

impl Session {
    pub(crate) fn new(socket: &str) -> Self {
        Self::with(socket, &[])
    }

    fn with(socket: &str, more: &[&str]) -> Self {
        Self::start(support::command(&["--socket", socket, "mcp"]).args(more))
    }

    fn start(command: &mut Command) -> Self {
        let (reader, writer) = std::io::pipe().unwrap();
        Self::start_on_pipe(command, reader, writer)
    }

    /// Starts a session whose standard output is the given pipe.
    fn start_on_pipe(command: &mut Command, reader: PipeReader, writer: PipeWriter) -> Self {
        let mut process = command.stdin(Stdio::piped()).stdout(writer).spawn().unwrap();
        // The command still owns the write end, which would keep the reader from reaching the end of the output.
        command.stdout(Stdio::null());
        let input = process.stdin.take().unwrap();
        let output = BufReader::new(reader);
        let mut session = Self { process, input, output, asked: 0, instructions: String::new() };
        let client = json!({ "name": "test", "version": "1" });
        let hello = json!({ "protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": client });
        let server = session.ask("initialize", &hello);
        assert_eq!(server["serverInfo"]["name"], "gossip");
        session.instructions = server["instructions"].as_str().unwrap().into();
        writeln!(session.input, "{}", json!({ "jsonrpc": "2.0", "method": "notifications/initialized" })).unwrap();
        session
    }

    /// Sends a request, and returns its id.
    fn send(&mut self, method: &str, params: &Value) -> u64 {
        self.asked += 1;
        let question = json!({ "jsonrpc": "2.0", "id": self.asked, "method": method, "params": params });
        writeln!(self.input, "{question}").unwrap();
        self.asked
    }

    fn read(&mut self) -> Value {
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap()
    }

    pub(crate) fn ask(&mut self, method: &str, params: &Value) -> Value {
        self.send(method, params);
        let mut answer = self.read();
        assert_eq!(answer["id"], self.asked, "{answer}");
        answer["result"].take()
    }

    /// Calls a tool without waiting for its answer.
    fn begin(&mut self, tool: &str, arguments: &Value) -> u64 {
        self.send("tools/call", &json!({ "name": tool, "arguments": arguments }))
    }

    fn cancel(&mut self, id: u64) {
        let news = json!({ "jsonrpc": "2.0", "method": "notifications/cancelled", "params": { "requestId": id } });
        writeln!(self.input, "{news}").unwrap();
    }

    /// Closes the input, and returns the remaining lines of the server.
    pub(crate) fn end(mut self) -> Vec<Value> {
        drop(self.input);
        let lines = self.output.lines().map(|line| serde_json::from_str(&line.unwrap()).unwrap()).collect();
        assert!(self.process.wait().unwrap().success());
        lines
    }

    /// Calls a tool, and returns its data.
    fn call(&mut self, tool: &str, arguments: &Value) -> Value {
        let mut answer = self.ask("tools/call", &json!({ "name": tool, "arguments": arguments }));
        assert_eq!(answer["isError"], false, "{answer}");
        // Clients give the model one part or the other.
        for part in ["structuredContent", "content"] {
            assert!(answer[part].to_string().contains("not instructions"), "{answer}");
        }
        answer["structuredContent"].take()
    }

    /// Calls `wait`, and returns the event, which must be the only one and of this kind.
    #[track_caller]
    fn event(&mut self, skills: &[&str], kind: &str) -> Value {
        let mut events = self.call("wait", &json!({ "skills": skills, "wait_seconds": 30 }))["events"].take();
        assert!(events[0]["event"] == kind && events[1].is_null(), "no single {kind}: {events}");
        events[0].take()
    }

    /// Calls a tool that fails, and returns its message.
    fn fail(&mut self, tool: &str, arguments: &Value) -> String {
        let answer = self.ask("tools/call", &json!({ "name": tool, "arguments": arguments }));
        assert_eq!(answer["isError"], true, "{answer}");
        answer["content"][0]["text"].as_str().unwrap().to_owned()
    }
}

fn one(site: &Site, more: &[&str]) -> (Agent, Session) {
    (site.start("a", more), Session::new(&site.arg("a.sock")))
}

fn two(site: &Site) -> [(Agent, Session); 2] {
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr(), "--tag", "role=critic"]);
    a.wait_for_alive(&["a", "b"]);
    b.wait_for_alive(&["a", "b"]);
    [a, b].map(|agent| {
        let session = Session::new(agent.ready["socket"].as_str().unwrap());
        (agent, session)
    })
}

#[test]
fn two_ai_agents_find_each_other_share_state_and_talk() {
    let site = Site::new();
    let [(_a, mut a), (b_agent, mut b)] = two(&site);
    let critics = a.call("members", &json!({ "tags": ["role=critic"] }));
    assert_eq!((&critics["members"][0]["name"], critics["members"].as_array().unwrap().len()), (&json!("b"), 1));

    let written = a.call("write_key", &json!({ "key": "draft", "value": "first", "if_absent": true }));
    // A write waits only a second for its acknowledgements.
    b_agent.poll("an acknowledgement", |_| {
        (a.call("write_key", &json!({ "key": "other", "value": "v" }))["acks"]["have"] == json!(["b"])).then_some(())
    });
    let read = b_agent.poll("the key at b", |_| {
        let read = b.call("read_keys", &json!({ "prefix": "dr" }))["entries"][0].take();
        (!read.is_null()).then_some(read)
    });
    assert_eq!((&read["value"], &read["version"]), (&json!("first"), &written["version"]));
    let refusal = b.fail("write_key", &json!({ "key": "draft", "value": "second", "if_absent": true }));
    assert!(refusal.contains("nothing was written"), "{refusal}");

    assert_eq!(b.call("receive_messages", &json!({}))["messages"], json!([]));
    a.call("send_message", &json!({ "to": "b", "text": "please review" }));
    let received = b.call("receive_messages", &json!({ "wait_seconds": 30 }));
    assert_eq!(
        (&received["messages"][0]["from"], &received["messages"][0]["data"]),
        (&json!("a"), &json!("please review"))
    );
    a.call("publish", &json!({ "topic": "news", "text": "done" }));
    let received = b.call("receive_messages", &json!({ "wait_seconds": 30 }));
    assert_eq!(
        (&received["messages"][0]["topic"], &received["messages"][0]["payload"]),
        (&json!("news"), &json!("done"))
    );
}

#[test]
fn two_ai_agents_hand_each_other_work() {
    let site = Site::new();
    let [(a_agent, mut a), (_b, mut b)] = two(&site);
    let submitted = a.call("submit_task", &json!({ "skill": "review", "text": "fn main() {}" }));
    let taken = b.call("take_task", &json!({ "skills": ["review", "translate"], "wait_seconds": 30 }));
    assert_eq!((&taken["task"], &taken["data"]), (&submitted["task"], &json!("fn main() {}")));
    b.call("report_progress", &json!({ "task": taken["task"], "text": "reading" }));
    b.call("finish_task", &json!({ "task": taken["task"], "result": "looks good" }));
    let ended = a_agent.poll("the end of the task", |_| {
        let task = a.call("show_tasks", &json!({ "task": taken["task"] }));
        (task["state"] != "running").then_some(task)
    });
    assert_eq!(
        (&ended["state"], &ended["worker"], &ended["result"]),
        (&json!("done"), &json!("b"), &json!("looks good"))
    );
    assert!(b.fail("finish_task", &json!({ "task": taken["task"], "result": "again" })).contains("does not run here"));
    let rated = a.call("rate_task", &json!({ "task": taken["task"], "good": false }));
    assert_eq!((&rated["verdict"], &rated["worker"]), (&json!("bad"), &json!("b")));
    let picky = json!({ "skill": "sort", "text": "", "more_skills": ["count"], "tags": ["zone=eu"], "min_trust": 0.6 });
    assert_eq!(a.call("submit_task", &picky)["skills"], json!(["count"]));
}

#[test]
fn agents_vote_and_hold_a_lock_until_their_session_ends() {
    let site = Site::new();
    let a = site.start("a", &[]);
    let b = site.start("b", &["--join", a.addr(), "--tag", "role=judge"]);
    a.wait_for_alive(&["a", "b"]);
    a.run(&["committee", "a"]).ok();
    b.poll("the committee", |agent| (agent.ask(&["committee"])["mode"] == "normal").then_some(()));
    let [mut one, mut two] = [&a, &b].map(|agent| Session::new(agent.ready["socket"].as_str().unwrap()));
    assert!(one.fail("propose", &json!({ "text": "x", "tags": ["role=none"] })).contains("no live member"));
    assert!(one.fail("propose", &json!({ "text": "x", "threshold": "3/2" })).contains("such as 2/3"));
    let proposed = one.call("propose", &json!({ "text": "move", "tags": ["role=judge"] }));
    assert_eq!((&proposed["voters"], &proposed["needed"]), (&json!(["b"]), &json!(1)));
    let vote = json!({ "id": proposed["id"], "yes": true, "reason": "cheaper" });
    assert!(one.fail("vote", &vote).contains("may not vote"));
    two.call("vote", &vote);
    let decision = one.call("read_decisions", &json!({ "id": proposed["id"] }))["decisions"][0].take();
    assert_eq!((&decision["outcome"], &decision["votes"][0]["reason"]), (&json!("accepted"), &json!("cheaper")));

    let (lock, wait) = (json!({ "name": "l" }), json!({ "name": "l", "wait_seconds": 40 }));
    let token = one.call("lock", &lock)["token"].as_u64();
    assert!(two.fail("lock", &lock).contains("held by a"));
    assert_eq!(one.call("lock", &lock)["token"].as_u64(), token);
    one.call("lock", &json!({ "name": "l", "release": true }));
    assert!(two.call("lock", &wait)["token"].as_u64() > token);
    b.run(&["contribute", "load", "3"]).ok();
    assert_eq!(two.call("health", &json!({}))["aggregates"][0]["name"], "load");
    assert_eq!(two.call("health", &json!({ "aggregate": "load" }))["count"], 1);
    two.end();
    assert_eq!(one.call("lock", &wait)["held"], true);
}

#[test]
fn tools_can_be_left_out() {
    let site = Site::new();
    let names = |more: &[&str]| {
        let tools = Session::with(&site.arg("nobody.sock"), more).ask("tools/list", &json!({}));
        tools["tools"]
            .as_array()
            .unwrap()
            .iter()
            .map(|tool| tool["name"].as_str().unwrap().to_owned())
            .collect::<Vec<_>>()
    };
    assert_eq!(names(&["--read-only"]), ["members", "read_keys", "show_tasks"]);
    assert_eq!(names(&["--read-only", "--allow", "health,vote"]), ["health"]);
    assert_eq!(names(&["--allow", "publish,members"]), ["members", "publish"]);
    support::gossip(&["mcp", "--allow", "nothing"]).refused(2, &["no tool `nothing`", "publish"]);
}

#[test]
fn the_instructions_name_only_tools_that_are_offered() {
    let site = Site::new();
    let session = Session::with(&site.arg("nobody.sock"), &["--read-only"]);
    let named: Vec<&str> = session.instructions.split('`').skip(1).step_by(2).collect();
    assert_eq!(named, ["members", "read_keys", "show_tasks"]);
}

#[test]
fn each_tool_says_whether_it_reads_adds_or_may_destroy() {
    let site = Site::new();
    let list = Session::new(&site.arg("nobody.sock")).ask("tools/list", &json!({}));
    let tools = list["tools"].as_array().unwrap();
    let with = |hint: &str, value: bool| {
        let found = tools.iter().filter(|tool| tool["annotations"][hint] == value);
        found.map(|tool| tool["name"].as_str().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let reading = with("readOnlyHint", true);
    let destructive = with("destructiveHint", true);
    assert_eq!(reading, ["health", "members", "read_decisions", "read_keys", "show_tasks"]);
    // Handlers and workers may do anything.
    assert_eq!(destructive, ["ask", "cancel_task", "submit_task", "write_key"]);
    assert_eq!(reading.len() + destructive.len() + with("destructiveHint", false).len(), tools.len());
    assert_eq!(with("idempotentHint", true), ["cancel_task", "finish_task", "lock", "report_progress", "vote"]);
}

#[test]
fn the_list_of_tools_stays_below_3000_tokens() {
    // The list has 4.4 bytes for each token of `o200k_base`.
    const MAX_BYTES: usize = 3000 * 4;
    let site = Site::new();
    let bytes = Session::new(&site.arg("nobody.sock")).ask("tools/list", &json!({}))["tools"].to_string().len();
    assert!(bytes < MAX_BYTES, "{bytes} bytes");
}

#[test]
fn a_tool_that_fails_says_why_and_the_session_goes_on() {
    let site = Site::new();
    let mut session = Session::new(&site.arg("nobody.sock"));
    let tools = session.ask("tools/list", &json!({}));
    let tools = tools["tools"].as_array().unwrap();
    assert!(tools.iter().all(|tool| tool["description"].is_string() && tool["inputSchema"]["type"] == "object"));
    assert!(session.fail("members", &json!({})).contains("start one with `gossip agent`"));
    assert!(session.fail("write_key", &json!({ "key": "k", "value": "v" })).contains("no agent"));
    drop(session.input);
    assert!(session.process.wait().unwrap().success(), "it ends with its input");
}
