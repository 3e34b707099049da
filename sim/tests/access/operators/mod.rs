//! Random histories of what operators do to whole members: they expel and readmit machines, reload invites, restore
//! old disks, change a member's id, start members without disks, and install another cluster's invite by mistake.
//!
//! 1. Exactly the tasks that a machine has submitted before its readmission may be cancelled, and all of them are if
//!    it stays expelled.
//! 2. A starting member that reaches an informed contact joins it, and avoids the expelled machines.
//! 3. Every running member is admitted or warned.
//! 4. Data stays in its cluster.
//! 5. After the faults end, all members that were not expelled form one cluster.
//!
//! [`checks`] explains the exceptions, which are counted. Changes are sequential here, except that a restore makes
//! the lost lists concurrent with the later ones. `random` covers concurrent changes and wrong clocks.

mod checks;
mod machines;
mod readmission;
mod steps;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use gossip_core::KeyPair;
use gossip_core::access::{Admin, Change, Invite, InviteId};

use self::checks::{Anomaly, Findings, Submitted};
use self::machines::{Backup, Key, Machines};

const S: Duration = Duration::from_secs(1);

/// The members on which the admin's commands run.
const ADMINS: [usize; 3] = [0, 1, 3];
/// This member's invite has expired before the history begins.
const DATED: usize = 2;
const DISKLESS: usize = 4;
/// The members that are never expelled.
const TRUSTED: Range<usize> = 0..5;
/// The machines that are expelled and readmitted.
const OUTCASTS: Range<usize> = 5..7;
const MEMBERS: Range<usize> = 0..7;
/// A machine without a disk that tries the invite of an expelled one.
const GUEST: usize = 7;
/// The only member of another cluster.
const FOREIGNER: usize = 8;
const CONTACTS: [usize; 4] = [0, 1, 5, 6];

/// Copies of all data directories.
#[derive(Clone)]
struct Backups {
    key: Key,
    /// The keys of all later changes.
    later_keys: Vec<Key>,
    disks: BTreeMap<usize, Backup>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Revocation {
    Invite(InviteId),
    /// The change with this key has revoked all invites, or has merged lists that may have revoked any.
    Unspecified(Key),
}

struct Run {
    machines: Machines,
    admin: Admin,
    /// The key of the admin's last change, or of the copies that were restored since.
    latest_key: Key,
    /// The revocations in the history of each list, by the list's key.
    revocations: BTreeMap<Key, BTreeSet<Revocation>>,
    /// The machines that are expelled now, each with the revocation of its invite.
    expelled: BTreeMap<usize, Revocation>,
    backups: Backups,
    /// The keys that were made between taking copies and restoring them.
    lost_keys: BTreeSet<Key>,
    tasks: Vec<Submitted>,
    findings: Findings,
}

impl Run {
    /// The cluster has a label in every other history.
    fn new(seed: u64) -> Self {
        let mut machines = Machines::new(seed);
        let admin = Admin::new(KeyPair::new(&[1; 32]), if seed.is_multiple_of(2) { "production" } else { "" });
        let first_key = machines.random();
        machines.add(admin.found(&first_key, &[2; 32], machines.unix_ms()), true, &CONTACTS[..2]);
        machines.start(0);

        let mut run = Self {
            machines,
            admin,
            latest_key: first_key,
            revocations: [(first_key, BTreeSet::new())].into(),
            expelled: BTreeMap::new(),
            backups: Backups { key: first_key, later_keys: Vec::new(), disks: BTreeMap::new() },
            lost_keys: BTreeSet::new(),
            tasks: Vec::new(),
            findings: Findings::new(seed),
        };
        for member in 1..=GUEST {
            let expires_ms = (member == DATED).then(|| run.machines.unix_ms() + 4000);
            let invite = run.invite(0, expires_ms);
            run.machines.add(invite, member != DISKLESS && member != GUEST, &CONTACTS);
        }
        MEMBERS.skip(1).for_each(|member| run.machines.start(member));
        run.pass(6 * S);
        run.change(0, Change::Rotate);
        run.pass(2 * S);
        assert!(run.back_up(), "the cluster has not formed");

        run.machines.world.network.loss = 0.03 * (seed % 3) as f64;
        run
    }

    fn below(&mut self, bound: usize) -> usize {
        self.machines.world.below(bound)
    }

    fn admitted(&self) -> Vec<usize> {
        MEMBERS.filter(|member| !self.expelled.contains_key(member)).collect()
    }

    fn is_current(&mut self, member: usize) -> bool {
        self.machines.key(member) == Some(self.latest_key)
    }

    /// Picks a member that can run the admin's commands.
    fn pick_admin(&mut self) -> Option<usize> {
        let first = self.below(ADMINS.len());
        ADMINS.into_iter().cycle().skip(first).take(ADMINS.len()).find(|member| self.is_current(*member))
    }

    fn invite(&mut self, at: usize, expires_ms: Option<u64>) -> Invite {
        let view = self.machines.with(at, |node, _| node.access_view().unwrap()).unwrap();
        self.admin.invite(&view, expires_ms, &self.machines.random()).unwrap()
    }

    /// Gives a member a new invite. Returns `false` if no member can make one.
    fn renew_invite(&mut self, member: usize) -> bool {
        let Some(at) = self.pick_admin() else { return false };
        let invite = self.invite(at, None);
        self.machines.reload(member, &invite);
        true
    }

    fn change(&mut self, at: usize, change: Change) {
        let view = self.machines.with(at, |node, _| node.access_view().unwrap()).unwrap();
        let is_merge = self.machines.status(at).unwrap().has_rival;
        let key = self.machines.random();
        let grant = self.admin.change(&view, change, &key, self.machines.unix_ms()).unwrap();
        println!("{:?}: list {} at {at}, {change:?}", self.machines.world.now(), grant.number());

        let mut revocations = self.revocations[&self.latest_key].clone();
        revocations.extend(grant.closed().map(Revocation::Invite));
        revocations.extend((is_merge || grant.closes_all()).then_some(Revocation::Unspecified(key)));
        self.revocations.insert(key, revocations);
        self.backups.later_keys.push(key);
        self.latest_key = key;
        self.machines.with(at, |node, now| node.change_access(now, grant).unwrap());
    }

    /// Runs for some time. Meanwhile, the operator gives a new invite to each member that was refused at startup.
    fn pass(&mut self, time: Duration) {
        let end = self.machines.world.now() + time;
        while self.machines.world.now() < end {
            for member in self.machines.advance(time.min(S / 2)) {
                if MEMBERS.contains(&member) && !self.expelled.contains_key(&member) {
                    if member != DISKLESS {
                        self.findings.excuse(Anomaly::MemberRefused);
                    }
                    self.renew_invite(member);
                }
            }
        }
    }

    /// Ends the faults, and acts as an operator would: starts members, merges lists and replaces refused invites.
    fn heal(&mut self) {
        self.machines.partition(0);
        self.machines.world.network.loss = 0.0;
        let admitted = self.admitted();
        for _ in 0..40 {
            for &member in &admitted {
                match self.machines.status(member) {
                    None => self.machines.start(member),
                    Some(status) if status.refusal.is_some() => _ = self.renew_invite(member),
                    Some(status) if status.has_rival && ADMINS.contains(&member) && self.is_current(member) => {
                        self.change(member, Change::Rotate);
                    }
                    Some(_) => {}
                }
            }
            self.pass(3 * S);
            if self.is_one_cluster(&admitted) {
                return;
            }
        }
        let statuses: Vec<_> = admitted.iter().map(|member| self.machines.status(*member)).collect();
        panic!("the members stay apart: {statuses:#?}");
    }

    fn is_one_cluster(&mut self, members: &[usize]) -> bool {
        let ids: Vec<_> = members.iter().map(|member| self.machines.all[*member].id).collect();
        members.iter().all(|member| {
            let sees_all = self.machines.with(*member, |node, _| {
                ids.iter().all(|id| node.members().get(*id).is_some_and(|it| it.status.is_live()))
            });
            self.is_current(*member) && sees_all == Some(true)
        })
    }
}

fn run_history(seed: u64) -> Findings {
    let mut run = Run::new(seed);
    for _ in 0..12 {
        run.step();
        let time = [Duration::ZERO, S / 10, S, 4 * S][run.below(4)];
        run.pass(time);
        run.check_warnings();
        run.check_cancelled_tasks();
    }
    run.heal();
    run.check_open_tasks();
    run.check_foreign_invite();
    run.findings
}

#[test]
fn access_survives_the_mistakes_of_operators() {
    const COUNTED_SEEDS: RangeInclusive<u64> = 0..=199;
    let seeds = crate::seeds::seeds(crate::sized(0..=2, COUNTED_SEEDS));
    let histories: Vec<Findings> = seeds.clone().inspect(|seed| println!("seed {seed}")).map(run_history).collect();

    let counts = Anomaly::ALL.map(|(anomaly, name)| (name, histories.iter().map(|it| it.count(anomaly)).sum()));
    let violations: Vec<&str> = histories.iter().flat_map(Findings::violations).collect();
    println!("{counts:?}");
    assert!(violations.is_empty(), "{}", violations.join("\n"));
    if seeds == COUNTED_SEEDS {
        crate::counts::check(&counts);
    }
}
