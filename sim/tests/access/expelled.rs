//! Expelled machines keep running while the others restart with and without disks, and with old and new invites.
//!
//! These invariants cover every member, including those that have not received the latest access list:
//!
//! 1. Once a process is told that its invite is revoked, it exchanges no data with anyone until it is readmitted.
//! 2. Such a process gives its key to nobody.
//! 3. After the faults end, all expelled machines have been refused and all other members form one cluster, even if
//!    some clocks are still wrong.
//!
//! An expelled machine that has not been refused since it started cannot know of its expulsion, so it is not restricted.
//! Changes are sequential here. Concurrent ones are covered by `random` and `refusals`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use gossip_core::access::{Change, Invite, Refusal};
use gossip_sim::lab::Lab;

use super::cluster::{Cluster, DAY, Key, S};
use crate::seeds::seeds;

/// Members 0 and 1 never lose their disks, and the admin's commands run on them. Member 0 has the right time.
const TRUSTED: Range<usize> = 0..6;
const INTRUDERS: Range<usize> = 6..8;
const ALL: Range<usize> = 0..8;
const DISKLESS: Range<usize> = 3..7;
/// These members share an invite with the first intruder.
const FLEET: [usize; 2] = [4, 5];
const CONTACTS: [usize; 4] = [0, 1, 6, 7];

/// The time since a process was refused.
struct Exclusion {
    /// Identifies the keys that are written on either side during this time.
    id: usize,
    key: Option<Key>,
    has_new_invite: bool,
}

struct Run {
    cluster: Cluster,
    invites: Vec<Invite>,
    latest_key: Key,
    expelled: BTreeSet<usize>,
    exclusions: BTreeMap<usize, Exclusion>,
    next_exclusion: usize,
    /// The keys that refused processes have written, with their authors.
    forbidden: BTreeMap<String, usize>,
    /// For each process without a cluster key, the keys that it could legitimately have been given.
    obtainable: BTreeMap<usize, BTreeSet<Key>>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut cluster = Cluster::new(Lab::new(seed));
        let mut invites = vec![cluster.founding.clone()];
        cluster.start(0, &invites[0], []);
        for member in ALL.skip(1) {
            let expires = (member == 3).then(|| cluster.date() + 100 * DAY);
            invites.push(cluster.invite(0, expires));
        }
        for member in FLEET {
            invites[member] = invites[INTRUDERS.start].clone();
        }
        ALL.skip(1).for_each(|member| cluster.start(member, &invites[member], [0]));
        cluster.run(8 * S);
        // These nodes do not save their cards, so a list must include them before they restart.
        let latest_key = cluster.change(0, Change::Rotate);
        cluster.run(2 * S);

        Self {
            cluster,
            invites,
            latest_key,
            expelled: BTreeSet::new(),
            exclusions: BTreeMap::new(),
            next_exclusion: 0,
            forbidden: BTreeMap::new(),
            obtainable: BTreeMap::new(),
        }
    }

    fn is_running(&self, member: usize) -> bool {
        self.cluster.lab.running().contains(&member)
    }

    fn stop(&mut self, member: usize) {
        self.cluster.crash(member);
        self.exclusions.remove(&member);
        self.obtainable.remove(&member);
    }

    fn restart(&mut self, member: usize) {
        self.stop(member);
        if DISKLESS.contains(&member) {
            self.cluster.erase_disk(member);
        }
        self.cluster.start(member, &self.invites[member], CONTACTS);
        if self.cluster.key(member).is_none() {
            self.obtainable.insert(member, BTreeSet::new());
        }
    }

    fn renew_invite(&mut self, member: usize) {
        self.invites[member] = self.cluster.invite(0, None);
        if self.is_running(member) {
            self.cluster.reload(member, &self.invites[member]);
        }
        if let Some(exclusion) = self.exclusions.get_mut(&member) {
            exclusion.has_new_invite = true;
        }
    }

    /// Applies a change, unless the member is stopped or has missed the previous one.
    fn change(&mut self, at: usize, change: Change) -> bool {
        let is_current = self.cluster.key(at) == Some(self.latest_key);
        if is_current {
            self.latest_key = self.cluster.change(at, change);
        }
        is_current
    }

    fn expel(&mut self, at: usize, intruder: usize) {
        let change = Change::Expel { member: self.cluster.lab.id(intruder), all: false };
        if !self.expelled.contains(&intruder) && self.change(at, change) {
            self.expelled.insert(intruder);
        }
    }

    fn step(&mut self) {
        let [kind, member, choice, bits] = [12, TRUSTED.end, 2, 1 << 30].map(|bound| self.cluster.lab.below(bound));
        match kind {
            0 => self.cluster.lab.network.reaches = Box::new(move |a, b| bits >> a & 1 == bits >> b & 1),
            // Some links fail, so a member may reach both sides of a change.
            1 => self.cluster.lab.network.reaches = Box::new(move |a, b| bits >> ((a + 1) * (b + 1) % 29) & 1 == 0),
            2 => self.cluster.lab.network.reaches = Box::new(|_, _| true),
            3 => self.stop(member),
            4 => self.expel(bits % 2, INTRUDERS.start + choice),
            5 => _ = self.change(choice, Change::Rotate),
            6 if self.is_running(0) => self.renew_invite(member),
            7 if member > 0 && self.is_running(member) => {
                let date = [0, self.cluster.date() - DAY, self.cluster.date() + 400 * DAY][bits % 3];
                self.cluster.with(member, |node, now| node.handle_wall_clock(now, date));
            }
            8 => {
                self.stop(2);
                self.cluster.erase_disk(2);
                self.restart(2);
            }
            9 => self.restart(bits % ALL.end),
            _ => self.restart(member),
        }
    }

    fn watch(&mut self, tenths: usize) {
        self.check();
        for _ in 0..tenths {
            self.cluster.run(S / 10);
            self.check();
        }
    }

    fn check(&mut self) {
        for member in self.cluster.lab.running() {
            self.track_exclusion(member);
        }
        self.check_data();
        self.check_keys();

        // An agent exits if it is refused at startup.
        for member in self.cluster.lab.running() {
            let status = self.cluster.status(member);
            if status.is_shut_out && status.refusal != Some(Refusal::NoDate) {
                self.stop(member);
            }
        }
    }

    fn track_exclusion(&mut self, member: usize) {
        let was_refused = self.cluster.lab.with(member, |it, _, _| std::mem::take(&mut it.was_refused)) == Some(true);
        let key = self.cluster.key(member);
        match self.exclusions.get(&member) {
            Some(exclusion) if exclusion.has_new_invite && exclusion.key != key => {
                self.forbidden.remove(&format!("outside/{}", exclusion.id));
                self.exclusions.remove(&member);
            }
            None if was_refused => {
                let id = self.next_exclusion;
                self.next_exclusion += 1;
                self.exclusions.insert(member, Exclusion { id, key, has_new_invite: false });
                self.cluster.write(member, &format!("outside/{id}"));
                self.forbidden.insert(format!("outside/{id}"), member);
            }
            _ => {}
        }
    }

    fn check_data(&mut self) {
        for member in self.cluster.lab.running() {
            for (name, author) in self.forbidden.iter().filter(|(_, author)| **author != member) {
                assert!(!self.cluster.has(member, name), "{member} has a write that {author} made after its refusal");
            }
            for (excluded, exclusion) in &self.exclusions {
                let name = format!("inside/{}", exclusion.id);
                if *excluded == member {
                    assert!(!self.cluster.has(member, &name), "{member} has read a write made after its refusal");
                } else if !self.cluster.has(member, &name) {
                    self.cluster.write(member, &name);
                }
            }
        }
    }

    fn check_keys(&mut self) {
        for (member, obtainable) in &self.obtainable {
            let is_legitimate = self.cluster.key(*member).is_none_or(|key| obtainable.contains(&key));
            assert!(is_legitimate, "{member} got its key from a refused member");
        }
        self.obtainable.retain(|member, _| self.cluster.key(*member).is_none());

        let offered = self.cluster.keys(ALL.filter(|member| !self.exclusions.contains_key(member)));
        self.obtainable.values_mut().for_each(|keys| keys.extend(offered.iter().flatten()));
    }

    /// Ends the faults, and acts as an operator would: starts stopped members, and replaces revoked invites.
    fn heal(&mut self) {
        self.cluster.lab.network.reaches = Box::new(|_, _| true);
        self.cluster.lab.network.loss = 0.0;
        for member in 0..2 {
            if !self.is_running(member) {
                self.restart(member);
            }
        }

        for _ in 0..40 {
            self.watch(30);
            for member in TRUSTED.skip(2) {
                if !self.is_running(member) {
                    self.renew_invite(member);
                    self.restart(member);
                } else if self.cluster.status(member).refusal == Some(Refusal::Closed) {
                    self.renew_invite(member);
                }
            }
            if self.has_converged() {
                return;
            }
        }
        let statuses: Vec<_> = self.cluster.lab.running().into_iter().map(|it| (it, self.cluster.status(it))).collect();
        panic!("the cluster has not converged: {statuses:#?}");
    }

    fn has_converged(&mut self) -> bool {
        let ids: Vec<_> = TRUSTED.map(|member| self.cluster.lab.id(member)).collect();
        let is_live = |node: &gossip_core::Node<u64>, id| node.members().get(id).is_some_and(|it| it.status.is_live());
        self.expelled.iter().all(|member| !self.is_running(*member) || self.exclusions.contains_key(member))
            && self.cluster.keys(TRUSTED) == [Some(self.latest_key)].into()
            && self
                .cluster
                .lab
                .running()
                .into_iter()
                .filter(|it| TRUSTED.contains(it))
                .all(|it| self.cluster.with(it, |node, _| ids.iter().all(|id| is_live(node, *id))))
    }
}

#[test]
fn expelled_machines_stay_out_while_others_restart() {
    for seed in seeds(0..=crate::sized(5, 39)) {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        run.cluster.lab.network.loss = 0.05 * (seed % 3) as f64;
        for step in 0..16 {
            if step == 1 {
                run.expel(0, INTRUDERS.start + seed as usize % 2);
                run.check();
            }
            run.step();
            let tenths = [0, 1, 10, 50][run.cluster.lab.below(4)];
            run.watch(tenths);
        }
        run.heal();
    }
}
