//! Drives the full members of a `World`: startup, shutdown, disks, events and outputs.
//!
//! A member has no disk until the test gives it one. Writes complete instantly, unless the disk hangs.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::internal::wire::direct::PORTS;
use gossip_core::{Config, Instant, Layer as _, Node};
use gossip_member::{File, Member, Output, Profile, Services, Settings, Stored, Write};

use super::World;
use super::member::{EventFilter, LogWrites, Machines, Recorded, Stop, WholeMember};
use crate::engine::Disk;

/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(1 << 32);

impl<A> World<A> {
    /// The default settings for a member's next start: the name `nMEMBER`, no tags, and [`Config::lan`].
    pub fn settings(&self, member: usize) -> Settings<u64> {
        let profile = Profile::new(&format!("n{member}"), BTreeMap::new()).expect("the name is valid");
        let generation = self.generation(member) + 1;
        let mut settings = Settings::new(profile, generation, member as u64, Config::lan(), self.lab.wall_clock());
        settings.id = Some(self.lab.id(member));
        settings.version = crate::MEMBER_VERSION;
        settings
    }

    /// Starts a member from its disk, if it has one, and joins through the contacts. A running generation crashes first.
    ///
    /// # Panics
    /// If the member cannot start.
    pub fn start(&mut self, member: usize, mut settings: Settings<u64>, contacts: impl IntoIterator<Item = usize>) {
        self.crash(member);
        self.generations.insert(member, settings.generation);
        self.machines.hung_writes.entry(member).and_modify(Vec::clear);

        let now = self.lab.now();
        let disk = self.machines.disks.get_mut(&member);
        settings.first_generation = disk.map(|disk| *disk.first_generation.get_or_insert(settings.generation));
        let stored = self.machines.disks.get(&member).map(|disk| disk.stored.clone());
        let opened = Member::open(settings, stored, self.lab.node_seed(), now);
        let Member { mut node, services } = opened.unwrap_or_else(|error| panic!("n{member} cannot start: {error}"));
        for port in (0..PORTS).filter(|port| services.uses_port(*port)) {
            node.set_inbox_room(port, usize::MAX);
        }
        for contact in contacts {
            node.join(now, self.lab.outer_address(contact)).expect("a new node may join");
        }

        let layer = WholeMember {
            services,
            stop: Stop::NotBegun,
            dropped_events: self.machines.dropped_events.get(&member).copied().unwrap_or(|_| false),
            recorded_events: self.machines.recorded_events,
            events: Vec::new(),
        };
        self.lab.launch(member, node, layer);
    }

    /// Begins an orderly stop. The member hands its work over, leaves, makes its last writes, and ends.
    pub fn stop(&mut self, member: usize) {
        self.lab.with(member, |layer, node, now| {
            layer.stop = Stop::Leaving;
            layer.services.leave(node, now);
        });
    }

    /// Calls `f` with the services and the node of a member.
    ///
    /// # Panics
    /// If the member does not run.
    #[track_caller]
    pub fn with_member<R>(
        &mut self,
        member: usize,
        f: impl FnOnce(&mut Services<u64>, &mut Node<u64>, Instant) -> R,
    ) -> R {
        self.lab.with(member, |layer, node, now| f(&mut layer.services, node, now)).expect("the member runs")
    }

    /// Returns a member's next output for the application. Writes are made here, and not returned.
    pub fn poll(&mut self, member: usize) -> Option<Output<u64>> {
        loop {
            let (output, stop) =
                self.lab.with(member, |layer, node, now| (layer.services.poll(node, now), layer.stop))?;
            match output {
                Some(Output::Write(write)) => self.write(member, write),
                Some(Output::HandedOver) if stop == Stop::Leaving => {
                    self.with_member(member, |_, node, now| node.leave(now));
                    return output;
                }
                None if stop == Stop::Closed => {
                    self.crash(member);
                    return None;
                }
                output => return output,
            }
        }
    }

    /// Takes all outputs of a member, and keeps them for [`World::take_outputs`].
    pub fn record_outputs(&mut self, member: usize) {
        while let Some(output) = self.poll(member) {
            self.machines.outputs.push(Recorded { member, at: self.lab.now(), output });
        }
    }

    /// Takes the outputs that were recorded since the last call, oldest first.
    pub fn take_outputs(&mut self) -> Vec<Recorded> {
        std::mem::take(&mut self.machines.outputs)
    }

    /// Makes the members that start from now on keep these events: see [`WholeMember::events`].
    pub fn record_events(&mut self, filter: EventFilter) {
        self.machines.recorded_events = filter;
    }

    /// Makes a member drop these events before its services see them, also after a restart. Replaces the last filter.
    pub fn drop_events(&mut self, member: usize, filter: EventFilter) {
        self.machines.dropped_events.insert(member, filter);
        self.lab.with(member, |layer, _, _| layer.dropped_events = filter);
    }

    /// Kills a member, and gives it a disk with this content, or no disk.
    pub fn replace_disk(&mut self, member: usize, stored: Option<Stored>) {
        self.crash(member);
        match stored {
            Some(stored) => self.machines.disks.insert(member, Disk::with_content(stored)),
            None => self.machines.disks.remove(&member),
        };
    }

    /// The content of a member's disk. A test may damage it.
    ///
    /// # Panics
    /// If the member has no disk.
    pub fn stored(&mut self, member: usize) -> &mut Stored {
        &mut self.machines.disks.get_mut(&member).expect("the member has a disk").stored
    }

    /// Makes a member's disk refuse all writes, until [`World::free_disks`].
    ///
    /// # Panics
    /// If the member has no disk.
    pub fn fill_disk(&mut self, member: usize) {
        self.machines.disks.get_mut(&member).expect("the member has a disk").full_until = self.lab.now() + FOREVER;
    }

    /// Makes a member's disk finish no write, until [`World::free_disks`]. A crash loses the writes that wait.
    pub fn hang_disk(&mut self, member: usize) {
        self.machines.hung_writes.entry(member).or_default();
    }

    /// Makes all disks accept writes again.
    pub fn free_disks(&mut self) {
        for disk in self.machines.disks.values_mut() {
            disk.full_until = Instant::ZERO;
        }
        for (member, writes) in std::mem::take(&mut self.machines.hung_writes) {
            if self.is_running(member) {
                writes.into_iter().for_each(|write| self.write(member, write));
            }
        }
    }

    /// The writes to the committee's log so far.
    pub fn log_writes(&self) -> LogWrites {
        self.machines.log_writes
    }

    /// Makes a write, and tells the member its outcome.
    fn write(&mut self, member: usize, write: Write) {
        if let Some(waiting) = self.machines.hung_writes.get_mut(&member) {
            return waiting.push(write);
        }
        let now = self.lab.now();
        let file = write.file();
        let log_bytes = if let Write::Committee { bytes, .. } = &write { bytes.len() } else { 0 };
        let snapshot = (file == File::Node).then(|| self.with_member(member, |_, node, _| node.snapshot().to_vec()));

        let Machines { disks, random, log_writes, .. } = &mut self.machines;
        let disk = disks.get_mut(&member).expect("only a member with a disk writes");
        disk.begin(now, write, snapshot).expect("no other write is in flight");
        let result = disk.finish(now, file, random);
        if file == File::Committee && result.is_ok() {
            log_writes.count += 1;
            log_writes.bytes += log_bytes;
        }

        self.with_member(member, |services, node, now| services.handle_written(node, now, file, result));
    }
}
