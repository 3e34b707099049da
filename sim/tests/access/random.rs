//! Runs random admin commands concurrently with partitions, packet loss, restarts and wrong wall clocks.
//!
//! 1. Once a member accepts an access list that expels a machine, it never again uses a key that this machine can
//!    obtain, under any name.
//! 2. An expired invite yields no key, and a wrong clock does not lock out a member that is still authorised.
//! 3. After the faults end and all conflicting lists are merged, all members share one key and see each other.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::access::{Change, Invite};
use gossip_sim::lab::Lab;

use super::cluster::{Cluster, DAY, Key, S};
use crate::seeds::seeds;

const HONEST: usize = 5;

/// A machine that gets expelled. It has an invite of its own.
struct Intruder {
    invite: Invite,
    /// The members that it runs.
    names: Vec<usize>,
    keys: BTreeSet<Key>,
    /// The keys of the lists that have expelled it, and the honest members that have taken one.
    expelled_by: BTreeSet<Key>,
    known_to: BTreeSet<usize>,
}

struct Run {
    cluster: Cluster,
    invites: BTreeMap<usize, Invite>,
    intruders: Vec<Intruder>,
    /// The member that tries to join with an expired invite.
    finder: usize,
}

impl Run {
    fn new(seed: u64) -> Self {
        let mut run =
            Self { cluster: Cluster::new(Lab::new(seed)), invites: BTreeMap::new(), intruders: Vec::new(), finder: 0 };
        let founding = run.cluster.founding.clone();
        (0..3).for_each(|_| _ = run.add(&founding));
        let dated = run.cluster.invite(0, Some(run.cluster.date() + 10_000));
        (3..HONEST).for_each(|_| _ = run.add(&dated));
        for _ in 0..2 {
            let invite = run.cluster.invite(0, None);
            let names = vec![run.add(&invite)];
            run.intruders.push(Intruder {
                invite,
                names,
                keys: [].into(),
                expelled_by: [].into(),
                known_to: [].into(),
            });
        }
        run.cluster.run(8 * S);
        // These nodes save no cards, so a list has to name them before they restart.
        run.cluster.change(0, Change::Rotate);
        run.cluster.run(3 * S);
        run.finder = run.add(&dated);
        run
    }

    fn add(&mut self, invite: &Invite) -> usize {
        let member = self.invites.len();
        self.invites.insert(member, invite.clone());
        self.restart(member);
        member
    }

    fn restart(&mut self, member: usize) {
        self.cluster.start(member, &self.invites[&member], 0..HONEST);
    }

    fn step(&mut self) {
        let lab = &mut self.cluster.lab;
        let [kind, member, intruder, bits] = [10, HONEST, 2, 1 << 30].map(|bound| lab.below(bound));
        match kind {
            _ if !lab.running().contains(&member) => self.restart(member),
            0 => lab.network.reaches = Box::new(move |a, b| bits >> a & 1 == bits >> b & 1),
            1 => lab.network.reaches = Box::new(|_, _| true),
            2 => self.cluster.crash(member),
            3 => self.restart(bits % self.invites.len()),
            4 => {
                let date = [0, self.cluster.date() - DAY, self.cluster.date() + 400 * DAY][bits % 3];
                self.cluster.with(member, |node, now| node.handle_wall_clock(now, date));
            }
            5 => {
                let name = self.add(&self.intruders[intruder].invite.clone());
                self.intruders[intruder].names.push(name);
            }
            6 => {
                let invite = self.invites[&member].ticket.as_ref().unwrap().id();
                self.cluster.change(member, Change::Revoke { invite, all: false });
            }
            7 => _ = self.cluster.change(member, Change::Rotate),
            _ => {
                let expel = Change::Expel { member: lab.id(self.intruders[intruder].names[0]), all: true };
                self.intruders[intruder].expelled_by.insert(self.cluster.change(member, expel));
            }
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
        assert_eq!(self.cluster.key(self.finder), None, "an expired invite has got a key");
        for intruder in &mut self.intruders {
            intruder.keys.extend(self.cluster.keys(intruder.names.iter().copied()).into_iter().flatten());
            for (member, key) in (0..HONEST).filter_map(|member| Some((member, self.cluster.key(member)?))) {
                if intruder.expelled_by.contains(&key) || intruder.known_to.contains(&member) {
                    intruder.known_to.insert(member);
                    intruder.expelled_by.insert(key);
                }
            }
            assert!(intruder.keys.is_disjoint(&intruder.expelled_by), "an expelled machine has the key");
        }
    }

    fn heal(&mut self) {
        self.cluster.lab.network.reaches = Box::new(|_, _| true);
        self.cluster.lab.network.loss = 0.0;
        let running = self.cluster.lab.running();
        (0..HONEST).filter(|member| !running.contains(member)).for_each(|member| self.restart(member));
        let ids: Vec<_> = (0..HONEST).map(|member| self.cluster.lab.id(member)).collect();
        for _ in 0..60 {
            self.watch(30);
            let has_rival =
                |member: &usize| self.cluster.with(*member, |node, _| node.access_status().unwrap().has_rival);
            if let Some(member) = (0..HONEST).find(has_rival) {
                self.cluster.change(member, Change::Rotate);
            }
            let sees_all = self
                .cluster
                .with(0, |node, _| ids.iter().all(|id| node.members().get(*id).is_some_and(|it| it.status.is_live())));
            if sees_all && self.cluster.keys(0..HONEST).len() == 1 {
                return;
            }
        }
        let statuses: Vec<_> = (0..HONEST)
            .map(|it| self.cluster.with(it, |node, _| (node.access_status(), node.members().live())))
            .collect();
        panic!("the members stay apart: {statuses:?}");
    }
}

#[test]
fn random_runs_keep_the_invariants() {
    for seed in seeds(0..=crate::sized(2, 7)) {
        println!("seed {seed}");
        let mut run = Run::new(seed);
        run.cluster.lab.network.loss = 0.05 * (seed % 3) as f64;
        for _ in 0..16 {
            run.step();
            let tenths = [0, 1, 10, 80][run.cluster.lab.below(4)];
            run.watch(tenths);
        }
        run.heal();
    }
}
