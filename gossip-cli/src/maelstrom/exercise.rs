//! Runs Maelstrom's broadcast exercise in virtual time, so that the results do not depend on the machine. It uses 25
//! nodes, 100 ms of latency and 100 operations per second, half of them reads.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, HashSet};
use std::time::Duration;

use gossip_core::Instant;
use serde_json::{Value, json};

use super::session::{SETTLING, Session};
use crate::args::{MaelstromArgs, Workload};

const NODES: usize = 25;
const LINK: Duration = Duration::from_millis(100);
const OPERATIONS: usize = 600;
const EVERY: Duration = Duration::from_millis(10);

/// The simulated nodes and the messages in flight between them.
struct Network {
    nodes: Vec<Session>,
    wires: BinaryHeap<Reverse<(Instant, usize, usize, String)>>,
    /// Number of messages that nodes sent to each other.
    sent: usize,
    /// Answers to clients that were not taken yet.
    answers: Vec<Value>,
}

impl Network {
    fn turn(&mut self, now: Instant, node: usize, lines: &[String]) {
        let out = self.nodes[node].turn(now, now.as_micros() / 1000, lines).expect("the lines are messages");
        for line in out.lines() {
            let message: Value = serde_json::from_str(line).expect("nodes write JSON");
            match message["dest"].as_str().and_then(|dest| dest.strip_prefix('n')) {
                Some(to) => {
                    self.sent += 1;
                    let to = to.parse().expect("nodes have numbers");
                    self.wires.push(Reverse((now + LINK, self.sent, to, line.to_string())));
                }
                None => self.answers.push(message["body"].clone()),
            }
        }
    }

    /// Sends a request, which is answered at once.
    fn ask(&mut self, now: Instant, node: usize, mut body: Value) -> Value {
        body["msg_id"] = 1.into();
        let message = json!({ "src": "c1", "dest": format!("n{node}"), "body": body });
        self.turn(now, node, &[message.to_string()]);
        self.answers.pop().expect("an answer")
    }

    /// Runs until this time.
    fn run(&mut self, end: Instant) {
        let mut now = Instant::ZERO;
        loop {
            let wire = self.wires.peek().map(|Reverse((at, ..))| *at);
            let timer = (0..NODES).filter_map(|node| Some((self.nodes[node].due()?, node))).min();
            match (wire, timer) {
                (Some(at), _) if at <= end && timer.is_none_or(|(due, _)| at <= due) => {
                    let Some(Reverse((at, _, to, line))) = self.wires.pop() else { return };
                    now = at;
                    self.turn(now, to, &[line]);
                }
                (_, Some((due, node))) if due <= end => {
                    now = due.max(now);
                    self.turn(now, node, &[]);
                }
                _ => return,
            }
        }
    }
}

/// Figures of one run, as Maelstrom counts them.
#[derive(Debug)]
struct Figures {
    /// Messages between nodes for each operation.
    messages: f64,
    /// Median and maximum of the time from which an element is known until the last read that misses it.
    median: Duration,
    most: Duration,
}

fn exercise(seed: u8, hold: Duration) -> Figures {
    let args = MaelstromArgs { workload: Workload::Broadcast, hold };
    let nodes = (0..NODES).map(|node| Session::new(&args, [seed ^ (node as u8 * 8); 32])).collect();
    let mut network = Network { nodes, wires: BinaryHeap::new(), sent: 0, answers: Vec::new() };
    let names: Vec<String> = (0..NODES).map(|node| format!("n{node}")).collect();
    for (node, name) in names.iter().enumerate() {
        let init = json!({ "type": "init", "msg_id": 1, "node_id": name, "node_ids": names });
        let message = json!({ "src": "c1", "dest": name, "body": init });
        network.turn(Instant::ZERO, node, &[message.to_string()]);
    }
    let start = Instant::ZERO + SETTLING;
    network.run(start);
    assert_eq!(network.answers.drain(..).count(), NODES);
    network.sent = 0;
    let (mut known, mut missed) = (BTreeMap::new(), BTreeMap::new());
    let mut random = u64::from(seed);
    for at in 0..OPERATIONS {
        let now = start + EVERY * at as u32;
        network.run(now);
        // A linear congruential generator (Knuth's MMIX) draws node and operation.
        random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let node = (random >> 33) as usize % NODES;
        if random >> 63 == 0 {
            network.ask(now, node, json!({ "type": "broadcast", "message": at }));
            known.insert(at, now);
        } else {
            let answer = network.ask(now, node, json!({ "type": "read" }));
            let read: HashSet<usize> = elements(&answer).collect();
            missed.extend(known.keys().filter(|element| !read.contains(element)).map(|element| (*element, now)));
        }
    }
    let messages = network.sent as f64 / OPERATIONS as f64;
    let end = start + EVERY * OPERATIONS as u32 + Duration::from_secs(10);
    network.run(end);
    for node in 0..NODES {
        let answer = network.ask(end, node, json!({ "type": "read" }));
        assert_eq!(elements(&answer).collect::<HashSet<_>>().len(), known.len(), "n{node} lacks elements");
    }
    let stale =
        |(element, known): (&usize, &Instant)| missed.get(element).map_or(Duration::ZERO, |at| at.since(*known));
    let mut times: Vec<Duration> = known.iter().map(stale).collect();
    times.sort_unstable();
    Figures { messages, median: times[times.len() / 2], most: times[times.len() - 1] }
}

fn elements(answer: &Value) -> impl Iterator<Item = usize> {
    let list = answer["messages"].as_array().expect("a list");
    list.iter().map(|element| element.as_u64().expect("a number") as usize)
}

/// Each level of the exercise limits the messages per operation, and the median and maximum latency in milliseconds.
#[test]
fn the_broadcast_exercise_is_within_its_limits() {
    for (hold, messages, median, most) in [(10, 30.0, 400, 600), (100, 20.0, 1000, 2000)] {
        let figures = exercise(1, Duration::from_millis(hold));
        println!("hold {hold} ms: {figures:?}");
        assert!(figures.messages < messages, "{figures:?}");
        assert!(figures.median < Duration::from_millis(median), "{figures:?}");
        assert!(figures.most < Duration::from_millis(most), "{figures:?}");
    }
}
