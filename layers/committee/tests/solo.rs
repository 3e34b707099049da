//! A committee of one member, which the test calls directly.

use std::time::Duration;

use gossip_committee::registry::{Command, Condition, Registry};
use gossip_committee::{Committee, Faults, PORT, Put as _};
use gossip_core::direct::Direct;
use gossip_core::{Config, Event, Identity, Instant, KeyPair, Layer, Node, NodeId};

pub(crate) struct Solo {
    pub(crate) committee: Committee<Registry>,
    pub(crate) node: Node<u64>,
    pub(crate) now: Instant,
    pub(crate) log: Vec<u8>,
}

pub(crate) fn key() -> KeyPair {
    KeyPair::new(&[1; 32])
}

fn node(generation: u64, now: Instant) -> Node<u64> {
    Node::new(Identity::new(key().id(), generation), 1, Config::lan(), [0; 32], now).unwrap()
}

impl Solo {
    pub(crate) fn found(faults: Faults) -> Self {
        let (mut node, now) = (node(1, Instant::ZERO), Instant::ZERO);
        let mut committee = Committee::new(&node);
        committee.set_key_pair(key());
        committee.found(&mut node, now, &[key().id()], faults).unwrap();
        let mut solo = Self { committee, node, now, log: Vec::new() };
        solo.run(Duration::ZERO);
        solo
    }

    /// Starts the member from its log, without a key pair and with a clock that shows `now`.
    pub(crate) fn restart(&mut self, now: Instant) {
        self.restart_as(self.node.identity().generation + 1, now);
    }

    fn restart_as(&mut self, generation: u64, now: Instant) {
        self.node = node(generation, now);
        self.committee = Committee::open(&self.node, &self.log).unwrap();
        self.now = now;
        self.run(Duration::ZERO);
    }

    pub(crate) fn ask(&mut self, command: &Command) {
        self.committee.ask_for(&mut self.node, self.now, &command.to_bytes()).unwrap();
        self.run(Duration::ZERO);
    }

    /// Lets time pass, and writes the log.
    pub(crate) fn run(&mut self, time: Duration) {
        self.now += time;
        while Layer::<u64>::poll_timeout(&self.committee).is_some_and(|due| due <= self.now) {
            self.committee.handle_timeout(&mut self.node, self.now);
        }
        while let Some(write) = self.committee.take_write() {
            if write.replace {
                self.log.clear();
            }
            self.log.extend(write.bytes);
            self.committee.written(&mut self.node, self.now, write.number);
        }
    }
}

#[test]
fn a_member_whose_date_was_corrected_gets_decisions_again() {
    let mut solo = Solo::found(Faults::Crashes);
    for (generation, key) in [(1_000_000, "wrong date"), (5, "right date")] {
        solo.restart_as(generation, solo.now);
        solo.ask(&Command::Write { key: key.into(), value: Some(Vec::new()), condition: Condition::Always });
        for _ in 0..10 {
            solo.run(Duration::from_millis(500));
        }
        assert!(solo.committee.machine().unwrap().keys.get(key).is_some(), "{key}");
    }
}

#[test]
fn a_member_that_was_idle_while_thousands_came_and_went_gets_decisions_again() {
    let mut solo = Solo::found(Faults::Crashes);
    solo.run(Duration::from_secs(1));
    for visitor in 0..4100 {
        let from = Identity::new(NodeId::from_name(&format!("visitor {visitor}")), 1);
        let mut data = solo.committee.id().unwrap().to_le_bytes().to_vec();
        data.push(0);
        data.put_node(from.id);
        // The generation, the number of the first command, and a list of one command that changes nothing.
        data.extend([1, 1, 1, 1, 0]);
        // `Version` ends every datagram.
        data.extend([9, 0]);
        let event = Event::Direct(Direct { from, port: PORT, data: data.into() });
        solo.committee.handle_event(&mut solo.node, solo.now, &event);
    }
    assert!(solo.committee.moment().height > 4100);

    solo.ask(&Command::Write { key: "k".into(), value: Some(Vec::new()), condition: Condition::Always });
    solo.run(Duration::from_secs(1));
    assert!(solo.committee.machine().unwrap().keys.get("k").is_some());
}
