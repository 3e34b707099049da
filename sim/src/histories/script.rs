//! Generates and executes the writes and faults of a random key-value history.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_core::NodeId;
use gossip_core::kv::{KvError, Scope};

use super::cluster::Cluster;
use super::log::{KeyLog, Operation, refusal};
use super::report::Report;
use super::resumptions::Resumptions;
use super::setup::{Hazards, Room, Setup, pick};
use super::values::{Kind, blob, numbers};
use crate::random::{Random, Stream};

const STEPS: usize = 90;
const KEYS: usize = 5;
/// Number of writes of one key. Each needs a bit of a positive `i64`, and the end of a history needs a few.
const MAX_WRITES: usize = 48;

const SHORT: Option<Duration> = Some(Duration::from_secs(4));
const MEDIUM: Option<Duration> = Some(Duration::from_secs(25));
/// Longer than any history.
const LONG: Option<Duration> = Some(Duration::from_secs(24 * 3600));
const TTL_CHOICES: [&[Option<Duration>]; 5] =
    [&[None], &[SHORT, MEDIUM], &[MEDIUM, LONG], &[SHORT, MEDIUM, LONG, LONG], &[SHORT, MEDIUM, LONG, None, None]];

/// The prefixes of the keys that are deleted right after their first write.
pub(super) const CHURN_VALUES: &str = "churn-value/";
pub(super) const CHURN_COUNTS: &str = "churn-count/";
/// The prefix of the keys that fill the small member.
pub(super) const BALLAST: &str = "ballast/";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Churn {
    Values,
    Counters,
    CounterFields,
}

pub(super) struct History {
    pub(super) setup: Setup,
    pub(super) cluster: Cluster,
    pub(super) random: Random,
    pub(super) keys: Vec<KeyLog>,
    pub(super) report: Report,
    /// The members that have crashed and never return.
    pub(super) vanished: Vec<NodeId>,
    pub(super) has_lost_disk: bool,
    /// Whether members may run out of memory for expired keys.
    pub(super) may_evict: bool,
    /// A member that stays down until the end of the history.
    absent: Option<usize>,
    /// The revision of each member's store at its last observation.
    revisions: Vec<u64>,
    resumptions: Resumptions,
}

impl History {
    pub(super) fn new(seed: u64, hazards: Hazards) -> Self {
        let mut random = Random::new(seed, Stream::Weather);
        let setup = Setup::draw(&mut random, hazards);
        Self {
            cluster: setup.cluster(seed),
            keys: (0..KEYS).map(|number| draw_key(&mut random, &setup, number)).collect(),
            report: Report::default(),
            vanished: Vec::new(),
            has_lost_disk: false,
            may_evict: setup.room != Room::Default,
            absent: None,
            revisions: vec![0; setup.size],
            resumptions: Resumptions::default(),
            setup,
            random,
        }
    }

    pub(super) fn play(&mut self) {
        self.begin();
        let ballast_step = self.random.below(STEPS / 6);
        for step in 0..STEPS {
            self.step_and_wait(step == ballast_step);
        }
    }

    /// Plays one step for each seed.
    pub(super) fn play_steps(&mut self, seeds: &[u64]) {
        self.begin();
        for (step, seed) in seeds.iter().enumerate() {
            self.random = Random::new(*seed, Stream::Event(0));
            self.step_and_wait(step == 0);
        }
    }

    fn begin(&mut self) {
        self.note(format!("{:?}", self.setup));
        for member in 0..self.setup.size {
            if member == 0 || self.random.chance(0.8) {
                self.start(member);
            }
        }
        self.wait(Duration::from_secs(2));
    }

    fn step_and_wait(&mut self, has_ballast: bool) {
        if has_ballast && self.setup.small_room.is_some() {
            self.write_ballast();
        }
        self.step();
        let longest = Duration::from_millis(pick(&mut self.random, &[5, 200, 200, 2000, 2000, 10_000]));
        let time = self.random.between(Duration::from_millis(1), longest);
        self.wait(time);
    }

    fn step(&mut self) {
        let writers = self.writers();
        if writers.is_empty() {
            return self.bring_back();
        }
        let writer = pick(&mut self.random, &writers);
        let member = pick(&mut self.random, &self.cluster.running());
        let key = self.random.below(KEYS);

        match self.random.below(100) {
            0..47 => self.write_randomly(writer, key),
            47..50 => self.rewrite_during_absence(writer, member),
            50..52 => self.write_around_absence(writer, member),
            52..64 => {
                let other = pick(&mut self.random, &writers);
                self.write_randomly(writer, key);
                self.write_randomly(other, key);
            }
            64..70 => self.partition(&[member]),
            70..72 => self.partition(&[member, writer]),
            72..76 => self.partition(&[]),
            76..79 => self.pause(member),
            79..82 => self.crash(member),
            82 => self.reboot_around_expiry(writer, member),
            83..89 => self.bring_back(),
            89..91 => {
                self.cluster.net.loss = pick(&mut self.random, &[0.0, 0.05, 0.3]);
                self.note(format!("packet loss is {}", self.cluster.net.loss));
            }
            91 => {
                let keeps_disks = !self.setup.hazards.lost_disks || self.random.chance(0.5);
                self.roll_out(keeps_disks);
            }
            92..94 => self.churn(writer),
            94 => self.wait(Duration::from_secs(80)),
            95..97 => self.strand(writer, self.setup.small_member().unwrap_or(member)),
            _ => self.settle(),
        }
    }

    /// The running members that have room for all keys.
    pub(super) fn writers(&self) -> Vec<usize> {
        self.cluster.running().into_iter().filter(|member| self.setup.small_member() != Some(*member)).collect()
    }

    pub(super) fn note(&mut self, text: String) {
        self.report.note(self.cluster.now(), None, text);
    }

    /// Notes a partition, or that a member stops running.
    fn note_fault(&mut self, text: String) {
        self.note(text);
        self.keys.iter_mut().for_each(|key| key.interrupt_repairs(self.cluster.now()));
    }

    /// Runs the cluster, and checks the keys after each packet or timer that changes a store.
    pub(super) fn wait(&mut self, time: Duration) {
        let ids = self.cluster.ids();
        self.cluster.net.run_until(time, |net| {
            let Some(turn) = net.last_turn else { return false };
            // The readings are still those from before this turn.
            self.resumptions.check(net, &self.keys, &mut self.report);

            let member = turn.host as usize;
            let node = net.node(turn.host);
            if let Some(sender) = turn.sender {
                for key in &mut self.keys {
                    key.handle_packet(net.now, sender as usize, member, node);
                    key.note_stale_copy(net.now, sender as usize, member, node, &ids);
                }
            }
            if self.revisions[member] != node.kv().revision() {
                self.revisions[member] = node.kv().revision();
                let may_evict = self.may_evict || self.setup.small_member() == Some(member);
                for key in &mut self.keys {
                    key.observe(net.now, member, node, &mut self.report);
                    key.review_guard(member, node, &ids, may_evict);
                }
            }
            false
        });
    }

    /// Brings a member's clock up to date, and checks its keys.
    pub(super) fn observe(&mut self, member: usize) {
        let now = self.cluster.now();
        let ids = self.cluster.ids();
        let may_evict = self.may_evict || self.setup.small_member() == Some(member);
        let node = self.cluster.node(member);
        node.handle_timeout(now);
        self.revisions[member] = node.kv().revision();
        for key in &mut self.keys {
            key.observe(now, member, node, &mut self.report);
            key.review_guard(member, node, &ids, may_evict);
        }
    }

    fn write_randomly(&mut self, member: usize, key: usize) {
        self.observe(member);
        let log = &mut self.keys[key];
        if log.writes.len() >= MAX_WRITES {
            return;
        }

        let kind = pick(&mut self.random, &log.kinds);
        let present: Vec<usize> = numbers(log.content_of(member, kind)).collect();
        let operation = match self.random.below(12) {
            _ if present.is_empty() => Operation::Add(kind),
            0 | 1 => Operation::Delete,
            2 | 3 if kind.is_set() => Operation::RemoveElement(kind, pick(&mut self.random, &present)),
            4..7 if log.is_map() => Operation::RemoveField(kind),
            // A plain value is renewed by setting it.
            7 | 8 if log.kinds != [Kind::Register] => Operation::Renew,
            _ => Operation::Add(kind),
        };
        let ttl = pick(&mut self.random, log.ttls).filter(|_| !matches!(operation, Operation::Delete));
        log.write(self.cluster.now(), member, self.cluster.node(member), operation, ttl, &mut self.report);
    }

    fn write_all(&mut self, member: usize) {
        for key in 0..KEYS {
            self.write_randomly(member, key);
        }
    }

    fn write_ballast(&mut self) {
        let Some(&member) = self.writers().first() else { return };
        self.note(format!("m{member} writes more keys than the last member can hold"));
        let now = self.cluster.now();
        let mut kv = self.cluster.node(member).kv_mut(now);
        for number in 0..48 {
            let key = format!("{BALLAST}{number}");
            kv.set(Scope::Shared, key.as_bytes(), &[0; 700]).expect("the writer has default limits");
        }
    }

    /// Writes and deletes new keys or fields, one at a time. Under a limit they are more than the store holds.
    fn churn(&mut self, member: usize) {
        let churn = pick(&mut self.random, &[Churn::Values, Churn::Counters, Churn::CounterFields]);
        let prefix = if churn == Churn::Values { CHURN_VALUES } else { CHURN_COUNTS };
        let rounds = if self.setup.room == Room::Default { 4 } else { 160 };
        self.note(format!("m{member} writes and deletes {rounds} {churn:?}"));

        let start = self.cluster.now().as_micros();
        for round in 0..rounds {
            let key = format!("{prefix}{start}/{}", if churn == Churn::CounterFields { 0 } else { round });
            if let Err(error) = self.write_and_delete(member, churn, key.as_bytes(), round) {
                let verdict = refusal(member, self.cluster.node(member), error);
                return self.report.add(self.cluster.now(), prefix, verdict);
            }
            self.report.outcome.writes += 2;
        }
    }

    fn write_and_delete(&mut self, member: usize, churn: Churn, key: &[u8], round: usize) -> Result<(), KvError> {
        let now = self.cluster.now();
        let mut kv = self.cluster.node(member).kv_mut(now);
        match churn {
            Churn::Values => _ = kv.set(Scope::Shared, key, b"value")?,
            Churn::Counters => _ = kv.update(Scope::Shared, key, |content, pen| content.counter().add(pen, 1))?,
            Churn::CounterFields => {
                kv.update(Scope::Shared, key, |content, pen| {
                    content.map().update(pen, blob(round), |field, pen| field.counter().add(pen, 1));
                })?;
            }
        }
        self.wait(Duration::from_millis(200));

        let now = self.cluster.now();
        let mut kv = self.cluster.node(member).kv_mut(now);
        if churn == Churn::CounterFields {
            kv.update(Scope::Shared, key, |content, pen| content.map().remove(pen, &blob(round))).map(drop)
        } else {
            kv.delete(Scope::Shared, key).map(drop)
        }
    }

    fn partition(&mut self, far_side: &[usize]) {
        let members: BTreeSet<_> = far_side.iter().collect();
        if members.is_empty() {
            self.note("all links work".into());
        } else {
            self.note_fault(format!("only {members:?} are cut off"));
        }
        self.cluster.partition(far_side);
    }

    fn pause(&mut self, member: usize) {
        self.note_fault(format!("m{member} pauses"));
        self.cluster.pause(member);
    }

    /// Writes all keys twice. A reader misses the second writes, and may stay away beyond the TTLs of the first.
    /// It may write the keys itself as soon as it is back.
    fn write_around_absence(&mut self, writer: usize, reader: usize) {
        self.write_all(writer);
        self.wait(Duration::from_secs(1));
        if reader != writer && self.random.chance(0.5) {
            self.pause(reader);
        } else {
            self.partition(&[reader]);
        }

        self.write_all(writer);
        let time = self.random.between(Duration::ZERO, Duration::from_secs(40));
        self.wait(time);
        if self.random.chance(0.5) && self.setup.small_member() != Some(reader) {
            self.partition(&[]);
            self.start(reader);
            self.write_all(reader);
        }
        self.settle();
    }

    /// Writes all keys twice. A member leaves before the second writes, and may return only after they have expired.
    fn reboot_around_expiry(&mut self, writer: usize, member: usize) {
        if writer == member {
            return;
        }
        // Any other absence would keep the expired keys anyway.
        self.bring_back();
        self.settle();

        self.write_all(writer);
        self.wait(Duration::from_secs(1));
        self.leave(member);

        self.write_all(writer);
        let time = self.random.between(Duration::from_secs(10), Duration::from_secs(55));
        self.wait(time);
        self.start(member);
    }

    /// A member writes all keys, and then crashes or is cut off. Another writes them twice, often around their expiry.
    /// The member may renew them during its cut.
    fn rewrite_during_absence(&mut self, writer: usize, member: usize) {
        if writer == member || self.setup.small_member() == Some(member) {
            return;
        }
        self.bring_back();
        self.settle();
        self.write_all(member);
        self.wait(Duration::from_secs(1));
        let is_cut_off = self.random.chance(0.5);
        if is_cut_off {
            self.partition(&[member]);
        } else {
            self.note_fault(format!("m{member} crashes"));
            self.cluster.kill(member);
        }

        for longest in [40, 10] {
            self.write_all(writer);
            if is_cut_off && self.random.chance(0.4) {
                self.write_all(member);
            }
            let time = self.random.between(Duration::ZERO, Duration::from_secs(longest));
            self.wait(time);
        }
        self.start(member);
        self.settle();
    }

    fn leave(&mut self, member: usize) {
        self.note_fault(format!("m{member} leaves"));
        self.keys.iter_mut().for_each(|key| key.handle_leave(member));
        let now = self.cluster.now();
        self.cluster.node(member).leave(now);
        self.wait(self.cluster.machines[member].config.membership.leave_timeout);
        self.cluster.kill(member);
    }

    /// Cuts a writer off with one companion. The writer changes all keys, and crashes.
    fn strand(&mut self, writer: usize, companion: usize) {
        self.partition(&[writer, companion]);
        self.write_all(writer);
        let time = self.random.between(Duration::ZERO, Duration::from_secs(30));
        self.wait(time);
        self.crash(writer);
        if self.random.chance(0.5) {
            self.settle();
        }
    }

    fn crash(&mut self, member: usize) {
        self.note_fault(format!("m{member} crashes"));
        self.cluster.kill(member);
        if self.setup.hazards.lost_disks && self.random.chance(0.6) {
            self.lose_disk(member);
            if self.random.chance(0.3) {
                self.note(format!("m{member} vanishes: the next member at its address has another id"));
                let name = &mut self.cluster.machines[member].name;
                self.vanished.push(NodeId::from_name(name));
                name.push('+');
            }
        }
        if self.absent.is_none() && self.setup.size > 2 && self.random.chance(0.2) {
            self.absent = Some(member);
        }
    }

    fn lose_disk(&mut self, member: usize) {
        self.note(format!("m{member} loses its disk"));
        self.has_lost_disk = true;
        self.cluster.machines[member].disk = None;
        self.keys.iter_mut().for_each(|key| key.handle_lost_disk(member));
    }

    fn bring_back(&mut self) {
        for member in 0..self.setup.size {
            if self.absent != Some(member) && self.random.chance(0.8) {
                self.start(member);
            }
        }
    }

    /// Starts or resumes a member, unless it runs.
    pub(super) fn start(&mut self, member: usize) {
        if self.cluster.is_paused(member) {
            self.note(format!("m{member} resumes"));
            self.resumptions.record(self.cluster.now(), member, &self.keys);
            let pause = self.cluster.resume(member);
            self.keys.iter_mut().for_each(|key| key.handle_resume(self.cluster.now(), pause));
        } else if !self.cluster.running().contains(&member) {
            self.note(format!("m{member} starts"));
            self.cluster.start(member);
            self.keys.iter_mut().for_each(|key| key.handle_start(member));
        }
        self.observe(member);
    }

    /// Restarts the running members, one after another.
    pub(super) fn roll_out(&mut self, keeps_disks: bool) {
        for member in self.cluster.running() {
            self.leave(member);
            if !keeps_disks {
                self.lose_disk(member);
            }
            self.start(member);
            self.wait(Duration::from_secs(1));
        }
    }
}

fn draw_key(random: &mut Random, setup: &Setup, number: usize) -> KeyLog {
    let kinds = match number {
        0 => vec![Kind::Counter],
        1 => vec![Kind::Counter, pick(random, &Kind::ALL), pick(random, &Kind::ALL)],
        2 => vec![pick(random, &[Kind::Register, Kind::Set])],
        _ => vec![pick(random, &Kind::ALL)],
    };
    let name = match kinds[..] {
        [kind] => format!("key{number}-{kind:?}"),
        _ => format!("key{number}-Map"),
    };
    let ttls = if setup.hazards.ttls { pick(random, &TTL_CHOICES) } else { &[None] };
    KeyLog::new(name, kinds, ttls, setup.size)
}
