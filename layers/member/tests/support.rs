//! A single-member fixture whose disk writes the test completes manually. Use the simulator for whole clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::kv::Scope;
use gossip_core::{Config, Event, Instant};
use gossip_member::{File, Kind, Member, Output, Profile, Settings, Stored, Write};

pub(crate) fn settings(name: &str, addr: u64, generation: u64) -> Settings<u64> {
    let profile = Profile::new(name, BTreeMap::new()).unwrap();
    Settings::new(profile, generation, addr, Config::local(), 1_800_000_000_000)
}

pub(crate) struct Alone {
    pub(crate) member: Member<u64>,
    pub(crate) now: Instant,
    pub(crate) disk: Stored,
    /// The number of the last batch of tasks.
    task_batches: u64,
    pub(crate) in_flight: BTreeMap<File, Write>,
    pub(crate) news: Vec<Output<u64>>,
    pub(crate) events: Vec<Event<u64>>,
}

impl Alone {
    pub(crate) fn new() -> Self {
        Self::open(settings("a", 1, 1), Stored::default())
    }

    pub(crate) fn open(settings: Settings<u64>, disk: Stored) -> Self {
        let now = Instant::from_micros(77_000_000);
        let member = Member::open(settings, Some(disk.clone()), [1; 32], now).unwrap();
        let task_batches = disk.tasks.len() as u64;
        let mut alone =
            Self { member, now, disk, task_batches, in_flight: BTreeMap::new(), news: Vec::new(), events: Vec::new() };
        alone.poll();
        alone
    }

    /// Starts the next generation from the disk, as after a kill.
    pub(crate) fn restarted(&self) -> Self {
        Self::open(settings("a", 1, self.member.node.identity().generation + 1), self.disk.clone())
    }

    pub(crate) fn poll(&mut self) {
        while let Some(output) = self.member.poll(self.now) {
            match output {
                Output::Write(write) => assert_eq!(self.in_flight.insert(write.file(), write), None),
                Output::Event(event) => self.events.push(event),
                news => self.news.push(news),
            }
        }
    }

    pub(crate) fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.member.poll_timeout().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.member.handle_timeout(self.now);
            self.poll();
        }
        self.now = end;
    }

    /// Sets a key, and returns its ticket.
    pub(crate) fn set(&mut self, key: &str) -> u64 {
        let Member { node, services } = &mut self.member;
        node.kv_mut(self.now).set(Scope::Shared, key.as_bytes(), b"value").unwrap();
        let ticket = services.save().unwrap();
        self.poll();
        ticket
    }

    pub(crate) fn finish(&mut self, file: File) {
        let number = match self.in_flight.remove(&file).expect("a write in flight") {
            Write::Keys { batches, .. } => {
                self.disk.keys.extend(batches);
                self.disk.keys.len() as u64
            }
            Write::Node { .. } => self.disk.node.insert(self.member.node.snapshot().to_vec()).len() as u64,
            Write::Tasks { batches } => {
                self.task_batches += batches.len() as u64;
                self.disk.tasks.extend(batches);
                self.task_batches
            }
            Write::TaskSnapshot { pieces, covered } => {
                self.disk.tasks.drain(..self.disk.tasks.len() - (self.task_batches - covered) as usize);
                self.disk.task_snapshot = Some(pieces.concat());
                0
            }
            Write::Committee { .. } => unreachable!("there is no committee"),
        };
        self.answer(file, Ok(number));
    }

    pub(crate) fn fail(&mut self, file: File) {
        self.in_flight.remove(&file).expect("a write in flight");
        self.answer(file, Err("no room".into()));
    }

    fn answer(&mut self, file: File, result: Result<u64, String>) {
        self.member.services.handle_written(&mut self.member.node, self.now, file, result);
        self.poll();
    }

    pub(crate) fn problems(&self) -> Vec<Kind> {
        self.member.services.problems(&self.member.node, self.now).iter().map(|problem| problem.kind).collect()
    }
}
