//! Nodes of `gossip maelstrom` on a network that delays and cuts links. The histories are checked by the rules of
//! Maelstrom's documentation: <https://github.com/jepsen-io/maelstrom/blob/main/doc/workloads.md>.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, ChildStdin, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use crate::sized;
use crate::support::{PATIENCE, gossip_with_input};
use gossip_conformance::child::child_command;
use serde_json::{Value, json};

/// An operation of a client.
struct Operation {
    node: usize,
    request: Value,
    answer: Option<Value>,
}

/// Runs nodes as processes, and carries their messages.
struct Cluster {
    nodes: Vec<(Child, ChildStdin)>,
    lines: Receiver<String>,
    /// Time that a message between two nodes takes.
    delay: Duration,
    /// Messages under way, with their times of arrival and their numbers.
    wires: BinaryHeap<Reverse<(Instant, usize, usize, String)>>,
    /// The side of each node. Messages between two sides are lost.
    sides: Vec<usize>,
    /// Number of messages that nodes sent to each other, which keeps those of one moment in order.
    sent: usize,
    history: Vec<Operation>,
}

impl Cluster {
    /// Starts a number of nodes, and waits until all have begun.
    fn start(nodes: usize, delay: Duration, args: &[&str]) -> Self {
        let (to, lines) = channel();
        let start = |_| {
            let mut command = child_command(env!("CARGO_BIN_EXE_gossip"));
            let command = command.arg("maelstrom").args(args).stdin(Stdio::piped()).stdout(Stdio::piped());
            let mut child = command.spawn().expect("the binary starts");
            let (stdout, to) = (BufReader::new(child.stdout.take().expect("piped")), to.clone());
            std::thread::spawn(move || stdout.lines().map_while(Result::ok).try_for_each(|line| to.send(line)));
            let stdin = child.stdin.take().expect("piped");
            (child, stdin)
        };
        let sides = vec![0; nodes];
        let nodes = (0..nodes).map(start).collect();
        let (wires, history) = (BinaryHeap::new(), Vec::new());
        let mut cluster = Self { nodes, lines, delay, wires, sides, sent: 0, history };
        let names: Vec<String> = (0..cluster.nodes.len()).map(|node| format!("n{node}")).collect();
        for (node, name) in names.iter().enumerate() {
            cluster.invoke(node, json!({ "type": "init", "node_id": name, "node_ids": names }));
        }
        cluster.finish();
        cluster.history.clear();
        cluster
    }

    /// Sends a request of a client to a node.
    fn invoke(&mut self, node: usize, mut request: Value) {
        request["msg_id"] = self.history.len().into();
        let message = json!({ "src": "c1", "dest": format!("n{node}"), "body": request });
        self.history.push(Operation { node, request, answer: None });
        writeln!(self.nodes[node].1, "{message}").expect("the node runs");
    }

    /// Carries messages until this time.
    fn run_until(&mut self, end: Instant) {
        loop {
            let now = Instant::now();
            while let Some(Reverse((_, _, to, line))) = self.wires.peek().filter(|wire| wire.0.0 <= now) {
                writeln!(self.nodes[*to].1, "{line}").expect("the node runs");
                self.wires.pop();
            }
            if now >= end {
                return;
            }
            let next = self.wires.peek().map_or(end, |wire| wire.0.0.min(end));
            if let Ok(line) = self.lines.recv_timeout(next.saturating_duration_since(now)) {
                self.carry(line);
            }
        }
    }

    fn carry(&mut self, line: String) {
        let message: Value = serde_json::from_str(&line).expect("nodes write JSON");
        let node = |field: &str| message[field].as_str()?.strip_prefix('n')?.parse::<usize>().ok();
        let from = node("src").expect("a node sent it");
        let Some(to) = node("dest") else {
            let number = message["body"]["in_reply_to"].as_u64().expect("an answer has the number of its request");
            self.history[number as usize].answer = Some(message["body"].clone());
            return;
        };
        self.sent += 1;
        if self.sides[from] == self.sides[to] {
            self.wires.push(Reverse((Instant::now() + self.delay, self.sent, to, line)));
        }
    }

    /// Carries messages until all operations have an answer.
    fn finish(&mut self) {
        let deadline = Instant::now() + PATIENCE;
        while self.history.iter().any(|operation| operation.answer.is_none()) {
            assert!(Instant::now() < deadline, "an operation has no answer");
            self.run_until(Instant::now() + Duration::from_millis(1));
        }
    }

    /// Reads from all nodes until all answers fit.
    fn final_reads(&mut self, fits: impl Fn(&Value) -> bool) {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let first = self.history.len();
            (0..self.nodes.len()).for_each(|node| self.invoke(node, json!({ "type": "read" })));
            self.finish();
            let wrong = self.history[first..].iter().find(|read| !read.answer.as_ref().is_some_and(&fits));
            let Some(wrong) = wrong else { return };
            assert!(Instant::now() < deadline, "n{} answers {:?}", wrong.node, wrong.answer);
            self.run_until(Instant::now() + 20 * self.delay);
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for (child, _) in &mut self.nodes {
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Elements of an answer to `read`.
fn elements(answer: &Value) -> BTreeSet<i64> {
    let list = answer.get("messages").unwrap_or(&answer["value"]).as_array().expect("a list");
    list.iter().map(|element| element.as_i64().expect("an element that was added")).collect()
}

#[test]
fn a_node_echoes_and_its_ids_are_unique() {
    let mut cluster = Cluster::start(1, Duration::ZERO, &["echo"]);
    cluster.invoke(0, json!({ "type": "echo", "echo": { "text": "grün", "list": [1, null] } }));
    cluster.invoke(0, json!({ "type": "generate" }));
    cluster.finish();
    let answers: Vec<&Value> = cluster.history.iter().map(|operation| operation.answer.as_ref().unwrap()).collect();
    assert_eq!(answers[0]["echo"], cluster.history[0].request["echo"]);
    assert_eq!((&answers[1]["type"], &answers[1]["code"]), (&json!("error"), &json!(10)));
    let mut cluster = Cluster::start(3, Duration::ZERO, &["unique-ids"]);
    let count = sized(99, 999);
    (0..count).for_each(|at| cluster.invoke(at % 3, json!({ "type": "generate" })));
    cluster.finish();
    let ids = cluster.history.iter().map(|operation| operation.answer.as_ref().unwrap()["id"].to_string());
    assert_eq!(ids.collect::<BTreeSet<_>>().len(), count);
}

#[test]
fn partitions_lose_nothing() {
    let test = |workload: &str| {
        let mut cluster = Cluster::start(5, Duration::from_millis(5), &[workload]);
        let is_set = matches!(workload, "broadcast" | "g-set");
        let mut sum = 0;
        let phase = sized(5, 10);
        for at in 0..6 * phase {
            // Three ways to cut the nodes in two, and the whole network in between.
            cluster.sides =
                (0..5).map(|node| if at / phase % 2 == 0 { (node >> (at / (2 * phase))) & 1 } else { 0 }).collect();
            let delta = if workload == "pn-counter" { 3 * phase - at } else { at };
            sum += delta;
            let request = match workload {
                "broadcast" => json!({ "type": "broadcast", "message": at }),
                "g-set" => json!({ "type": "add", "element": at }),
                _ => json!({ "type": "add", "delta": delta }),
            };
            cluster.invoke(at as usize % 5, request);
            cluster.run_until(Instant::now() + Duration::from_millis(10));
        }
        cluster.finish();
        let refused = cluster.history.iter().find(|operation| operation.answer.as_ref().unwrap()["type"] == "error");
        assert!(refused.is_none(), "{workload}: {:?}", refused.unwrap().answer);
        cluster.sides.fill(0);
        let all: BTreeSet<i64> = (0..6 * phase).collect();
        cluster.final_reads(|answer| if is_set { elements(answer) == all } else { answer["value"] == sum });
    };
    std::thread::scope(|scope| {
        for workload in ["broadcast", "g-set", "g-counter", "pn-counter"] {
            scope.spawn(move || test(workload));
        }
    });
}

#[test]
fn a_line_that_is_no_message_is_refused() {
    gossip_with_input(&["maelstrom", "echo"], "hello\n").refused(2, &["hello", "`src`"]);
    let init = json!({ "src": "c1", "dest": "n1", "body": { "type": "init", "msg_id": 1, "node_id": "n1" } });
    gossip_with_input(&["maelstrom", "echo"], format!("{init}\n")).refused(2, &["node_ids"]);
    let early = json!({ "src": "c1", "dest": "n1", "body": { "type": "echo", "msg_id": 1, "echo": 1 } });
    let answer = gossip_with_input(&["maelstrom", "echo"], format!("{early}\n")).ok().json();
    assert_eq!((&answer["body"]["code"], &answer["body"]["in_reply_to"]), (&json!(11), &json!(1)));
}
