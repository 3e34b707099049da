//! Restarts of a member's process, with any disk and identity.

use std::time::Duration;

use gossip_core::{Identity, Node, NodeId};

use super::member::{Disk, Member, Start};
use super::network::Cluster;
use super::oracle::{Scene, check_restored, check_restored_ttls};
use crate::input::Input;
use crate::snapshot::mutate;

/// Starting a node costs as much as this many turns.
const START_FUEL: isize = 20;
const DOWNTIMES: [Duration; 4] =
    [Duration::from_millis(100), Duration::from_secs(1), Duration::from_secs(4), Duration::from_secs(12)];

/// What a new process finds on its disk.
pub(super) enum Data {
    /// Everything that the former process had.
    Current,
    /// The same, but the new process starts this much later.
    AfterDowntime(Duration),
    Other(Disk),
}

impl Cluster {
    /// Saves a member's state, or replaces its process. The new one has no data, or data that is current, old, damaged or
    /// another member's.
    pub(super) fn restart(&mut self, at: usize, input: &mut Input<'_>) {
        let data = match input.below(8) {
            0 | 1 => return self.members[at].save(self.now),
            4 if !self.is_honest() => Data::Other(self.damage_disk(at, input)),
            2..=4 => Data::Current,
            5 => Data::Other(Disk::default()),
            6 => Data::Other(self.copy_disk(at, input)),
            _ => Data::Other(self.members[at].disk.clone()),
        };

        let Identity { id, generation } = self.members[at].node().identity();
        let me = match input.below(8) {
            5 if !self.is_honest() => Identity::new(id, generation),
            6 if !self.is_honest() => Identity::new(id, 0),
            7 if !self.security.signs() => Identity::new(NodeId::from_name(&self.next_serial().to_string()), 1),
            _ => Identity::new(id, generation.saturating_add(1)),
        };
        self.must_recover &= me.id != id || me.generation > generation;
        let contact = (input.below(4) < 3).then(|| self.faults.address((at + 1) % self.members.len()));
        if me.id != id && contact.is_none() {
            // It founds a cluster of its own, so the members on its disk reject it.
            self.disturb();
        }
        let data = match data {
            Data::Current if input.escape() => Data::AfterDowntime(DOWNTIMES[input.below(DOWNTIMES.len())]),
            data => data,
        };
        self.replace(at, me, Vec::from_iter(contact), data);
        if contact.is_some() && self.members[at].options.is_managed {
            self.expect_catch_up(at);
        }
    }

    /// Copies any member's disk. A disk is restored in full, so a member keeps its own if that may exceed its budget.
    fn copy_disk(&self, at: usize, input: &mut Input<'_>) -> Disk {
        let other = input.below(self.members.len());
        let budget = |at: usize| self.members[at].options.budget.unwrap_or(usize::MAX);
        self.members[if budget(other) <= budget(at) { other } else { at }].disk.clone()
    }

    fn damage_disk(&mut self, at: usize, input: &mut Input<'_>) -> Disk {
        self.members[at].save(self.now);
        let mut disk = self.members[at].disk.clone();
        let place = input.below(disk.records.len() + 1);
        mutate(disk.records.get_mut(place).unwrap_or(&mut disk.snapshot), input);
        self.must_recover = false;
        disk
    }

    pub(super) fn replace(&mut self, at: usize, me: Identity, contacts: Vec<u64>, data: Data) {
        self.fuel -= START_FUEL;
        let keeps_data = !matches!(data, Data::Other(_));
        let disk = match data {
            Data::Current => {
                self.members[at].save(self.now);
                self.members[at].disk.clone()
            }
            Data::AfterDowntime(downtime) => {
                self.members[at].save(self.now);
                self.stay_down(at, downtime);
                self.members[at].disk.clone()
            }
            Data::Other(disk) => disk,
        };

        let former = &self.members[at];
        let start = Start { now: self.now, me, addr: self.faults.address(at), contacts };
        let member = Member::start(&start, former.options.clone(), former.credentials.clone(), disk);
        if self.is_honest() && keeps_data && member.options.budget.is_none() {
            self.check_restart(at, &member);
        }
        self.tell(at, |oracle, scene, members| {
            oracle.conditions.has_departure |= me.id != scene.node.identity().id;
            oracle.handle_restart(at, keeps_data, members);
        });
        std::mem::replace(&mut self.members[at], member).stop();
    }

    fn stay_down(&mut self, at: usize, downtime: Duration) {
        self.disturb();
        self.members[at].is_paused = true;
        self.run(downtime);
    }

    /// Compares a member's keys with those of the process that is about to replace it.
    fn check_restart(&mut self, at: usize, successor: &Member) {
        let has_skew = self.oracle().conditions.has_skew;
        let scene = Scene { now: self.now, at, node: self.members[at].node() };
        let may_have_forgotten = self.oracle().conditions.may_have_forgotten(scene);
        let former = &mut self.members[at].subject;
        // Opening the store brings its clock up to date.
        former.run(|node| _ = node.kv_mut(self.now));
        check_restored(former.node(), successor.node(), has_skew);
        let is_in_minority = [former.node(), successor.node()].map(Node::is_in_minority);
        assert!(is_in_minority != [true, false] || may_have_forgotten, "a restart ends the minority of m{at}");
        if !has_skew {
            check_restored_ttls(former.node(), successor.node());
        }
    }

    /// Tells the oracle that a member has just started or resumed, unless a fault may keep it from catching up.
    pub(super) fn expect_catch_up(&mut self, at: usize) {
        if !self.faults.are_over() || self.attacker.has_rules() || self.has_rate_limit() {
            return;
        }
        self.tell(at, |oracle, scene, members| {
            if (0..members.len()).all(|other| !members[other].is_paused && !oracle.membership.is_leaving(other)) {
                oracle.replication.expect_catch_up(scene.now, at, members, &oracle.keys);
            }
        });
    }
}
