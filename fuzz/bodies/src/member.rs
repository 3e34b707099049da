//! Fuzz target for whole members: packets, commands, time, the outcomes of writes, and kills, in any order.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use gossip_committee::Faults;
use gossip_committee::registry::{ClientNews, Command, Condition, Kind, Name};
use gossip_core::kv::Scope;
use gossip_core::wire::ClusterKey;
use gossip_core::{Config, Instant, Lane, NodeId};
use gossip_member::{Member, Output, Profile, Settings, Stored, Write};
use gossip_tasks::{News, Task};

use crate::fix_checksum;
use crate::input::Input;

const NAMES: [&str; 2] = ["a", "b"];
/// Maximum number of steps of an input.
const STEPS: usize = 64;
/// Maximum number of outputs, packets or timer calls at one moment. More than that means an endless loop.
const MAX_BURST: usize = 10_000;

struct Machine {
    member: Member<u64>,
    stored: Stored,
    /// Numbers of the last batches of keys and of tasks.
    last: (u64, u64),
    writes: VecDeque<Write>,
    sent: VecDeque<Vec<u8>>,
    answers: usize,
}

/// Takes the input as events in the lives of two members. Returns the number of decisions and results that they reported.
///
/// # Panics
/// If a member panics, cannot start from its own disk, has two writes of a file in flight, or never comes to rest.
pub fn member(bytes: &[u8]) -> usize {
    let (mut input, mut now) = (Input(bytes), Instant::from_micros(1 << 40));
    let mut pair = [0, 1].map(|at| {
        let (stored, last, writes, sent) = Default::default();
        Machine { member: open(at, 1, &stored, now), stored, last, writes, sent, answers: 0 }
    });
    for _ in 0..STEPS {
        if input.is_empty() {
            break;
        }
        let at = input.below(2);
        match input.below(16) {
            0..=2 => (0..input.below(64)).for_each(|_| run(&mut pair, &mut now)),
            3 => now = now + Duration::from_millis(input.number().min(100_000_000)),
            4 => pair[at].finish_write(now, input.flag()),
            5 => {
                let generation = pair[at].member.node.identity().generation.saturating_add(1);
                pair[at].member = open(at, generation, &pair[at].stored, now);
                pair[at].writes.clear();
            }
            6 | 7 => {
                // The packet is lost, or arrives with other bytes from some place on.
                if let Some(mut packet) = pair[at].sent.pop_front().filter(|_| input.flag()) {
                    packet.iter_mut().skip(input.below(256)).zip(input.bytes(16)).for_each(|(old, new)| *old = *new);
                    fix_checksum(&ClusterKey::new(""), &mut packet);
                    _ = pair[1 - at].member.node.handle_packet(now, Lane::Datagram, &(at as u64), &mut packet);
                }
            }
            _ => command(&mut pair[at].member, at, now, &mut input),
        }
        pair.iter_mut().for_each(|machine| machine.poll(now));
    }
    pair.iter().map(|machine| machine.answers).sum()
}

fn open(at: usize, generation: u64, stored: &Stored, now: Instant) -> Member<u64> {
    let profile = Profile::new(NAMES[at], BTreeMap::new()).expect("a valid name");
    let mut settings = Settings::new(profile, generation, at as u64, Config::lan(), now.as_micros() / 1000);
    settings.contacts = vec![(1 - at).to_string()];
    Member::open(settings, Some(stored.clone()), [generation as u8; 32], now).expect("a member can read its own disk")
}

/// Lets 100 ms pass, with a sound network and sound disks.
fn run(pair: &mut [Machine; 2], now: &mut Instant) {
    *now = *now + Duration::from_millis(100);
    for at in (0..MAX_BURST).map(|turn| turn % 2) {
        pair[at].poll(*now);
        pair[at].finish_write(*now, true);
        if let Some(mut packet) = pair[1 - at].sent.pop_front() {
            _ = pair[at].member.node.handle_packet(*now, Lane::Datagram, &(1 - at as u64), &mut packet);
        }
        pair[at].poll(*now);
        if at == 1 && pair.iter().all(|machine| machine.sent.is_empty() && machine.writes.is_empty()) {
            return;
        }
    }
    panic!("no end of packets or writes at one moment");
}

/// Makes a call of an application. The member may refuse it.
fn command(Member { node, services }: &mut Member<u64>, at: usize, now: Instant, input: &mut Input<'_>) {
    let (ids, skill) = (NAMES.map(NodeId::from_name), || "s".parse().expect("a word"));
    match input.below(9) {
        0 => _ = services.committee().set_members(node, now, &ids[input.below(2)..], Faults::Crashes),
        1 => _ = services.committee().claim(node, now, Name { kind: Kind::Lock, text: "l".into() }, String::new()),
        2 => services.committee().release(node, now, input.below(4) as u64),
        3 => {
            let (value, condition) = (Some(input.bytes(255).to_vec()), Condition::Always);
            _ = services.committee().ask(node, now, &Command::Write { key: "k".into(), value, condition });
        }
        4 => _ = services.tasks().work(node, now, &[skill()], 1),
        5 => _ = services.tasks().submit(node, now, Task { needs_permit: input.flag(), ..Task::new(skill(), b"in") }),
        // The key may be a reserved one.
        6 => {
            let scope = if input.flag() { Scope::Shared } else { Scope::Own(ids[at]) };
            if node.kv_mut(now).set(scope, input.bytes(32), input.bytes(255)).is_ok() {
                services.save();
            }
        }
        7 => _ = node.broadcasts_mut(now).send(input.bytes(32), input.bytes(255)),
        _ => _ = node.send_to(now, ids[1 - at], input.below(8) as u8, input.bytes(255)),
    }
}

impl Machine {
    /// Handles due timers, and takes all outputs and packets.
    fn poll(&mut self, now: Instant) {
        let mut buffer = [0; 1200];
        for _ in 0..MAX_BURST {
            if let Some(output) = self.member.poll(now) {
                self.take(now, output);
            } else if let Some(sent) = self.member.node.poll_transmit(now, Lane::Datagram, &mut buffer) {
                self.sent.push_back(buffer[..sent.len].to_vec());
            } else if self.member.poll_timeout().is_some_and(|due| due <= now) {
                self.member.handle_timeout(now);
            } else {
                return drop(self.member.services.problems(&self.member.node, now));
            }
        }
        panic!("a member never comes to rest");
    }

    fn take(&mut self, now: Instant, output: Output<u64>) {
        let Member { node, services } = &mut self.member;
        match output {
            Output::Write(write) => {
                assert!(self.writes.iter().all(|other| other.file() != write.file()), "two writes of one file");
                self.writes.push_back(write);
            }
            Output::Lookup(name) => services.handle_resolved(node, now, &name, Ok(name.parse().into_iter().collect())),
            Output::Task(News::Run { id, .. }) => services.tasks().end(node, now, id, Ok(b"out")),
            Output::Task(News::Ended(_)) | Output::Committee(ClientNews::Answer { .. }) => self.answers += 1,
            _ => {}
        }
    }

    /// Ends the oldest write in flight.
    fn finish_write(&mut self, now: Instant, succeeds: bool) {
        let Some(write) = self.writes.pop_front() else { return };
        let file = write.file();
        let result = if succeeds { Ok(self.store(write)) } else { Err("the disk is full".to_owned()) };
        self.member.services.handle_written(&mut self.member.node, now, file, result);
    }

    fn store(&mut self, write: Write) -> u64 {
        let stored = &mut self.stored;
        let append = |journal: &mut Vec<_>, last: &mut u64, batches: Vec<_>| {
            *last += batches.len() as u64;
            journal.extend(batches);
            *last
        };
        match write {
            Write::Keys { batches, .. } => return append(&mut stored.keys, &mut self.last.0, batches),
            Write::Tasks { batches } => return append(&mut stored.tasks, &mut self.last.1, batches),
            Write::Node { cluster, .. } => {
                stored.cluster = cluster;
                return stored.node.insert(self.member.node.snapshot().to_vec()).len() as u64;
            }
            Write::TaskSnapshot { pieces, covered } => {
                stored.task_snapshot = Some(pieces.concat());
                stored.tasks.drain(..stored.tasks.len() - (self.last.1 - covered) as usize);
            }
            Write::Committee { bytes, replace } => {
                let log = stored.committee.get_or_insert_default();
                log.truncate(if replace { 0 } else { log.len() });
                log.extend(bytes);
                stored.committee_synced = log.len();
            }
        }
        0
    }
}
