//! A committee of one member, which the test calls directly.

use std::time::Duration;

use gossip_committee::registry::{Command, Registry};
use gossip_committee::{Committee, Faults};
use gossip_core::{Config, Identity, Instant, KeyPair, Layer, Node};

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
        self.node = node(self.node.identity().generation + 1, now);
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
        self.now = self.now + time;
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
