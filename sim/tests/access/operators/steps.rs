//! The faults and operations of a history.

use gossip_core::NodeId;
use gossip_core::access::Change;

use super::checks::Fate;
use super::{Backups, DATED, DISKLESS, GUEST, MEMBERS, OUTCASTS, Revocation, Run, S, TRUSTED};

impl Run {
    pub(super) fn step(&mut self) {
        let [kind, member, bits] = [16, MEMBERS.end, 1 << 30].map(|bound| self.below(bound));
        let outcast = OUTCASTS.start + self.below(OUTCASTS.len());
        println!("{:?}: step {kind}, member {member}, outcast {outcast}", self.machines.world.now());
        match kind {
            0 => self.machines.partition(bits),
            1 => self.machines.partition(0),
            2 => self.crash(member),
            3 => self.restart(member),
            4 => self.submit(member),
            5 => self.rotate(),
            6 | 7 => self.expel_after_outage(outcast),
            8 | 9 if self.expelled.contains_key(&outcast) => self.readmit(outcast),
            8 => self.expel(outcast),
            9 => {
                self.expel(outcast);
                self.pass(S);
                self.readmit(outcast);
            }
            10 => _ = self.renew_invite(bits % TRUSTED.end),
            11 => _ = self.back_up(),
            12 => self.lose_expulsion(outcast),
            13 => self.change_id(bits),
            14 => self.start_without_disk(),
            _ => self.start_stopped_members(),
        }
    }

    fn crash(&mut self, member: usize) {
        self.excuse_interrupted_cancellations(member);
        self.machines.crash(member);
    }

    fn restart(&mut self, member: usize) {
        self.crash(member);
        self.machines.start(member);
    }

    fn start_stopped_members(&mut self) {
        let running = self.machines.world.running();
        MEMBERS.filter(|member| !running.contains(member)).for_each(|member| self.machines.start(member));
    }

    fn rotate(&mut self) {
        if let Some(at) = self.pick_admin() {
            self.change(at, Change::Rotate);
        }
    }

    fn expel(&mut self, outcast: usize) {
        if let Some(at) = self.pick_admin().filter(|_| !self.expelled.contains_key(&outcast)) {
            self.expel_at(at, outcast);
            self.reassess_tasks(outcast, Fate::Cancelled);
        }
    }

    /// Expels a machine, and revokes all its invites in case the member `at` has not seen them in use.
    fn expel_at(&mut self, at: usize, outcast: usize) {
        let machine = &self.machines.all[outcast];
        let invite = machine.invite.ticket.as_ref().unwrap().id();
        let invites = [&machine.former_invites[..], &[invite]].concat();
        self.change(at, Change::Expel { member: machine.id, all: true });
        self.expelled.insert(outcast, Revocation::Invite(invite));
        for invite in invites {
            if !self.revocations[&self.latest_key].contains(&Revocation::Invite(invite)) {
                self.change(at, Change::Revoke { invite, all: true });
            }
        }
    }

    /// A machine is lost together with the replicas of its task. It is expelled, and the key may change again.
    fn expel_after_outage(&mut self, outcast: usize) {
        self.submit(outcast);
        self.pass(S / 2);
        let mut lost = self.holders_of_last_task();
        lost.push(outcast);
        if self.below(2) == 0 {
            lost.iter().for_each(|member| self.crash(*member));
        } else {
            self.machines.partition(lost.iter().fold(0, |sides, member| sides | 1 << member));
            if self.below(2) == 0 {
                // The other side does not learn of this generation.
                self.restart(outcast);
                self.pass(3 * S);
                self.submit(outcast);
            }
        }

        self.expel(outcast);
        for _ in 0..self.below(3) {
            self.pass(S / 2);
            self.rotate();
        }
    }

    fn readmit(&mut self, outcast: usize) {
        if !self.expelled.contains_key(&outcast) || !self.renew_invite(outcast) {
            return;
        }
        self.expelled.remove(&outcast);
        self.reassess_tasks(outcast, Fate::Either);
        if !self.machines.world.is_running(outcast) {
            self.machines.start(outcast);
        }
        self.pass(3 * S);
        self.submit(outcast);
        self.pass(S / 2);
        let other = self.below(TRUSTED.end);
        self.renew_invite(other);
    }

    /// Gives the member with the expired invite a new id, as a new key pair does.
    fn change_id(&mut self, number: usize) {
        self.crash(DATED);
        self.machines.all[DATED].id = NodeId::from_name(&number.to_string());
        self.machines.start(DATED);
        self.pass(3 * S);
    }

    /// Copies all data directories. Returns `false` if a trusted member is stopped or has missed a change.
    pub(super) fn back_up(&mut self) -> bool {
        if !MEMBERS.into_iter().all(|member| self.expelled.contains_key(&member) || self.is_current(member)) {
            return false;
        }
        MEMBERS.for_each(|member| self.excuse_interrupted_cancellations(member));
        let disks =
            MEMBERS.filter(|it| *it != DISKLESS).map(|member| (member, self.machines.back_up(member))).collect();
        self.backups = Backups { key: self.latest_key, later_keys: Vec::new(), disks };
        true
    }

    /// A machine is expelled, and then all others are restored from their copies. The lost expulsions are repeated
    /// before the expelled machines boot again, with keys that the restored members have never seen.
    fn lose_expulsion(&mut self, outcast: usize) {
        for _ in 0..self.below(3) {
            self.rotate();
            self.pass(S);
        }
        self.expel(outcast);
        MEMBERS.for_each(|member| self.crash(member));

        let Backups { key, later_keys, disks } = self.backups.clone();
        self.lost_keys.extend(later_keys);
        self.latest_key = key;
        self.machines.partition(0);
        for (member, backup) in disks.into_iter().filter(|(member, _)| !self.expelled.contains_key(member)) {
            self.machines.restore(member, backup);
            self.machines.start(member);
        }
        self.pass(3 * S);
        for (outcast, revocation) in self.expelled.clone() {
            if !self.revocations[&key].contains(&revocation) {
                let at = self.pick_admin().expect("the restored members are running");
                self.expel_at(at, outcast);
            }
        }
        self.pass(S);

        self.expelled.keys().for_each(|outcast| self.machines.start(*outcast));
        self.pass(3 * S);
        (0..2).for_each(|_| self.start_without_disk());
    }

    /// Starts a member with a new invite, or a guest with the invite of an expelled machine.
    fn start_without_disk(&mut self) {
        let shared_with = self.expelled.keys().next().copied().filter(|_| self.below(4) == 0);
        let member = if shared_with.is_some() { GUEST } else { DISKLESS };
        self.crash(member);
        if let Some(outcast) = shared_with {
            self.machines.all[GUEST].invite = self.machines.all[outcast].invite.clone();
        } else if !self.renew_invite(DISKLESS) {
            return;
        }

        let first = self.below(self.machines.all[member].contacts.len());
        self.machines.all[member].contacts.rotate_left(first);
        // A contact does not count as reachable if its responses are lost.
        let loss = std::mem::take(&mut self.machines.world.network.loss);
        self.check_start(member);
        self.machines.world.network.loss = loss;
        self.machines.crash(GUEST);
    }
}
