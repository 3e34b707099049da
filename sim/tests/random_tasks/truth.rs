//! The facts of a history that no member can know: who was on which side, and who has lost its data.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::Instant;

use super::checker::Limit;

/// A side of the partition. Without a partition, all members are on the large side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    Large,
    /// It has at most half of the members when the partition begins.
    Small,
}

impl Side {
    pub(super) fn other(self) -> Self {
        if self == Self::Large { Self::Small } else { Self::Large }
    }
}

/// How a member disappeared from a side. A quick restart is not a departure, because nobody declares it down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    /// It was killed, or moved to the other side.
    Failed,
    Left,
}

/// What a member remembers, from one loss of its data to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Memory {
    pub(super) member: usize,
    /// Number of earlier losses.
    pub(super) epoch: usize,
}

/// The end of a member's process.
#[derive(Clone, Copy, Debug)]
pub(super) struct Exit {
    pub(super) at: Instant,
    /// `None` for a quick restart.
    pub(super) departure: Option<Departure>,
}

#[derive(Debug)]
pub(super) struct Machine {
    pub(super) side: Side,
    pub(super) has_disk: bool,
    pub(super) is_running: bool,
    pub(super) started_at: Instant,
    pub(super) exits: Vec<Exit>,
    /// The sides whose members it has met since it last lost its data.
    pub(super) known_sides: BTreeSet<Side>,
    /// When it last ran on each side.
    pub(super) seen_on: BTreeMap<Side, Instant>,
    /// How it last departed from each side, since the partition began.
    pub(super) departures: BTreeMap<Side, Departure>,
    /// When it last saw itself in a minority.
    pub(super) in_minority_at: Option<Instant>,
    /// Its side when the partition began, if it was running.
    pub(super) first_side: Option<Side>,
}

#[derive(Debug, Default)]
pub(super) struct Truth {
    pub(super) machines: Vec<Machine>,
    /// When the partition began, while it lasts.
    pub(super) split_at: Option<Instant>,
    pub(super) was_split: bool,
    /// Number of members that had started before the partition.
    pub(super) founders: usize,
    /// When a member with a worker last crashed or changed sides.
    pub(super) worker_failed_at: Option<Instant>,
    /// The sides on which an operator has removed members.
    pub(super) forced_sides: BTreeSet<Side>,
}

impl Truth {
    pub(super) fn add(&mut self, side: Side, has_disk: bool) -> usize {
        self.machines.push(Machine {
            side,
            has_disk,
            is_running: false,
            started_at: Instant::ZERO,
            exits: Vec::new(),
            known_sides: BTreeSet::new(),
            seen_on: BTreeMap::new(),
            departures: BTreeMap::new(),
            in_minority_at: None,
            first_side: None,
        });
        self.machines.len() - 1
    }

    pub(super) fn start(&mut self, now: Instant, member: usize) {
        let machine = &mut self.machines[member];
        if machine.is_running {
            machine.exits.push(Exit { at: now, departure: None });
        }
        if !machine.has_disk {
            machine.known_sides.clear();
        }
        machine.is_running = true;
        machine.started_at = now;
        self.observe(now, member, false);
    }

    pub(super) fn depart(&mut self, now: Instant, member: usize, departure: Departure) {
        let machine = &mut self.machines[member];
        machine.is_running = false;
        machine.exits.push(Exit { at: now, departure: Some(departure) });
        if self.split_at.is_some() {
            machine.departures.insert(machine.side, departure);
        }
    }

    pub(super) fn observe(&mut self, now: Instant, member: usize, is_in_minority: bool) {
        let machine = &mut self.machines[member];
        machine.seen_on.insert(machine.side, now);
        machine.known_sides.insert(machine.side);
        if is_in_minority {
            machine.in_minority_at = Some(now);
        }
    }

    pub(super) fn split(&mut self, now: Instant, small_side: &[usize]) {
        self.split_at = Some(now);
        self.was_split = true;
        self.founders = self.machines.len();
        for (member, machine) in self.machines.iter_mut().enumerate() {
            machine.side = if small_side.contains(&member) { Side::Small } else { Side::Large };
            machine.first_side = machine.is_running.then_some(machine.side);
            machine.known_sides = [Side::Large, Side::Small].into();
            machine.seen_on.clear();
        }
    }

    pub(super) fn change_sides(&mut self, now: Instant, member: usize) {
        let machine = &mut self.machines[member];
        if machine.is_running {
            machine.departures.insert(machine.side, Departure::Failed);
            machine.seen_on.insert(machine.side.other(), now);
        }
        machine.side = machine.side.other();
    }

    pub(super) fn heal(&mut self) {
        self.split_at = None;
        self.machines.iter_mut().for_each(|machine| machine.side = Side::Large);
    }

    /// Returns the memory of a member's running process, or of its last one.
    pub(super) fn memory(&self, member: usize) -> Memory {
        let machine = &self.machines[member];
        let restarts = machine.exits.len() - usize::from(!machine.is_running);
        Memory { member, epoch: if machine.has_disk { 0 } else { restarts } }
    }

    /// Whether a running member still has this memory.
    pub(super) fn is_available(&self, memory: Memory) -> bool {
        self.machines[memory.member].is_running && self.memory(memory.member) == memory
    }

    /// Returns the running members on a side.
    pub(super) fn running_on(&self, side: Side) -> Vec<usize> {
        let is_there = |member: &usize| self.machines[*member].is_running && self.machines[*member].side == side;
        (0..self.machines.len()).filter(is_there).collect()
    }
}

/// The history of a task.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) number: usize,
    pub(super) submitted_at: Instant,
    pub(super) origin: usize,
    /// The origin's side at the submission, or when the partition began.
    pub(super) origin_side: Side,
    /// The members that had a copy of the unfinished task, or were due to get one.
    pub(super) holders: BTreeSet<Memory>,
    /// When each member was first seen with a copy of the unfinished task.
    pub(super) first_copy_at: BTreeMap<Memory, Instant>,
    /// The members that were seen with a copy on each side of the partition.
    pub(super) copies_on: BTreeSet<(usize, Side)>,
    /// The sides that members have enlarged enough to start the task, even if some have left again.
    pub(super) enlarged: BTreeMap<Side, Limit>,
    /// The members that were told of a start.
    pub(super) witnesses: BTreeSet<Memory>,
    /// For each start, the limit that would explain it if there is another one.
    pub(super) starts: Vec<Option<Limit>>,
}

impl Job {
    pub(super) fn new(number: usize, submitted_at: Instant, origin: usize, origin_side: Side) -> Self {
        Self {
            number,
            submitted_at,
            origin,
            origin_side,
            holders: BTreeSet::new(),
            first_copy_at: BTreeMap::new(),
            copies_on: BTreeSet::new(),
            enlarged: BTreeMap::new(),
            witnesses: BTreeSet::new(),
            starts: Vec::new(),
        }
    }

    /// Records that `member` has a copy. If it is the owner, it sends the copy to the other `keepers`.
    pub(super) fn observe_copy(
        &mut self,
        truth: &Truth,
        now: Instant,
        member: usize,
        has_ended: bool,
        keepers: &[usize],
    ) {
        if truth.split_at.is_some() {
            self.copies_on.insert((member, truth.machines[member].side));
        }
        if has_ended {
            self.witnesses.insert(truth.memory(member));
            return;
        }
        self.first_copy_at.entry(truth.memory(member)).or_insert(now);
        let receivers = if keepers.first() == Some(&member) { keepers } else { &keepers[..1] };
        self.holders.extend(receivers.iter().chain([&member]).map(|holder| truth.memory(*holder)));
    }
}
