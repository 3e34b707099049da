//! Disk faults: full, slow or hung disks, and restores from stale backups.

use std::time::Duration;

use super::{Harm, Reached};
use crate::engine::World;
use crate::scenario::spec::Who;

/// Write latencies at which a disk counts as slow and as hung, respectively.
const SLOW: Duration = Duration::from_millis(200);
const HUNG: Duration = Duration::from_secs(20);

impl World<'_> {
    pub(in crate::engine) fn fill_disks(&mut self, event: usize, who: &Who, lasts: Duration) {
        for node in self.draw(event, who) {
            self.members.facts.troubles.add(node, Harm::BadDisk, self.stage.now, lasts);
            let disk = &mut self.members.machines[node].disk;
            disk.full_until = disk.full_until.max(self.stage.now + lasts);
        }
    }

    pub(in crate::engine) fn slow_disks(&mut self, event: usize, who: &Who, takes: Duration, lasts: Duration) {
        for node in self.draw(event, who) {
            self.members.facts.troubles.add(node, Harm::BadDisk, self.stage.now, lasts);
            self.members.machines[node].disk.slow = Some((takes, self.stage.now + lasts));
        }
    }

    /// The time of a write that begins now.
    pub(super) fn time_of_write(&mut self, node: usize, usual: Duration) -> Duration {
        let slow = self.members.machines[node].disk.slow;
        let takes = slow.map_or(usual, |(takes, until)| takes.min(until.since(self.stage.now)).max(usual));
        self.members.facts.count_if((SLOW..HUNG).contains(&takes), Reached::SlowSync);
        self.members.facts.count_if(takes >= HUNG, Reached::HungDisk);
        takes
    }

    /// Copies what a disk has synced, as a backup of its volume does.
    pub(in crate::engine) fn copy_disk(&mut self, event: usize, node: usize) {
        let machine = &mut self.members.machines[node];
        machine.backups.insert(event, machine.disk.backup());
    }

    pub(in crate::engine) fn put_disk_back(&mut self, event: usize, node: usize) {
        let machine = &mut self.members.machines[node];
        let Some(backup) = machine.backups.remove(&event) else { return };
        let facts = &mut self.members.facts;
        facts.has_old_log |= backup.stored.committee.is_some();
        facts.count(Reached::OldCopy);
        machine.disk = backup;
    }
}
