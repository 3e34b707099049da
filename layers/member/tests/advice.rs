//! Faults that look alike get different advice, and the cause comes first. Advice to force, restore or delete
//! something appears only if the member knows of no other cause.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Command, Condition};
use gossip_core::KeyPair;
use gossip_core::access::{Admin, Change, Invite};
use gossip_member::{AccessSettings, Declared, Growth, Kind, Problem, Stored};
use gossip_sim::internal::world::{Application, World};

const SECOND: Duration = Duration::from_secs(1);
const DAY_MS: u64 = 86_400_000;

/// Three seats, each with a disk and an invite of its own.
struct Cluster {
    world: World,
    admin: Admin,
    invites: Vec<Invite>,
    /// Makes each secret unique.
    secrets: u8,
}

impl Cluster {
    fn new() -> Self {
        let world = World::new(1);
        let admin = Admin::new(KeyPair::new(&[1; 32]), "");
        let invites = vec![admin.found(&[2; 32], &[3; 32], world.settings(0).unix_ms)];
        let mut cluster = Self { world, admin, invites, secrets: 3 };
        for member in 0..3 {
            if member > 0 {
                cluster.add_invite(None);
            }
            cluster.world.replace_disk(member, Some(Stored::default()));
            cluster.start(member);
        }
        cluster.world.run(15 * SECOND);
        assert_eq!(cluster.problems(2), []);
        cluster
    }

    fn secret(&mut self) -> [u8; 32] {
        self.secrets += 1;
        [self.secrets; 32]
    }

    fn unix_ms(&self) -> u64 {
        self.world.settings(0).unix_ms
    }

    fn add_invite(&mut self, expires_ms: Option<u64>) {
        let view = self.world.with_member(0, |_, node, _| node.access_view().unwrap());
        let secret = self.secret();
        self.invites.push(self.admin.invite(&view, expires_ms, &secret).unwrap());
    }

    fn start(&mut self, member: usize) {
        let mut settings = self.world.settings(member);
        settings.committee = Some(Declared::Size(Growth { size: 3, tags: BTreeMap::new() }));
        settings.access = Some(AccessSettings::new(self.invites[member].clone(), Some(Vec::new())));
        self.world.start(member, settings, [usize::from(member == 0)]);
    }

    /// Applies a change, which the admin signs with a clock that is `lead_ms` ahead.
    fn change(&mut self, at: usize, change: Change, lead_ms: u64) {
        let key = self.secret();
        let view = self.world.with_member(at, |_, node, _| node.access_view().unwrap());
        let grant = self.admin.change(&view, change, &key, self.unix_ms() + lead_ms).unwrap();
        self.world.with_member(at, |_, node, now| node.change_access(now, grant).unwrap());
    }

    fn problems(&mut self, member: usize) -> Vec<Problem> {
        self.world.with_member(member, |services, node, now| services.problems(node, now))
    }
}

fn advises(problems: &[Problem], words: &[&str]) -> bool {
    problems.iter().any(|problem| words.iter().any(|word| problem.next.contains(word)))
}

fn has_drastic_advice(problems: &[Problem]) -> bool {
    advises(problems, &["force", "restore", "delete", "remove", "cancel"])
}

fn has(problems: &[Problem], kind: Kind) -> bool {
    problems.iter().any(|problem| problem.kind == kind)
}

#[test]
fn suspended_member_names_its_expulsion_first_and_keeps_the_symptoms() {
    let mut cluster = Cluster::new();
    cluster.change(0, Change::Expel { member: cluster.world.id(2), all: false }, 0);
    cluster.world.run(60 * SECOND);

    let problems = cluster.problems(2);
    assert!(problems[0].kind == Kind::Access && problems[0].message.contains("suspended"), "{problems:#?}");
    assert!(has(&problems, Kind::Minority) && has(&problems, Kind::CommitteeReadOnly), "{problems:#?}");
    assert!(!has_drastic_advice(&problems) && !advises(&problems, &["network"]), "{problems:#?}");
    assert!(problems.iter().all(|problem| !problem.next.is_empty()));
}

#[test]
fn partitioned_member_keeps_its_conditional_advice_until_it_finds_a_rival_list() {
    let mut cluster = Cluster::new();
    cluster.world.split_off([2]);
    cluster.change(0, Change::Rotate, 0);
    cluster.change(2, Change::Rotate, 0);
    cluster.world.run(60 * SECOND);
    let problems = cluster.problems(2);
    assert!(advises(&problems, &["force-leave"]) && advises(&problems, &["snapshot restore"]), "{problems:#?}");

    cluster.world.heal();
    cluster.world.run(30 * SECOND);
    let problems = cluster.problems(2);
    assert!(problems[0].next.contains("gossip rotate") && !has_drastic_advice(&problems), "{problems:#?}");
}

#[test]
fn full_disks_come_first_and_get_no_drastic_advice() {
    let mut cluster = Cluster::new();
    for member in 0..3 {
        cluster.world.fill_disk(member);
        cluster.world.with_member(member, |services, node, now| {
            services.handle_room(now, Err("No space left on device (os error 28)".into()));
            let value = Some(b"value".to_vec());
            let write = Command::Write { key: "key".into(), value, condition: Condition::Always };
            services.committee().ask(node, now, &write).unwrap();
        });
    }
    cluster.world.run(60 * SECOND);

    let problems = cluster.problems(2);
    assert!(problems.len() > 1 && problems[0].kind == Kind::Disk, "{problems:#?}");
    assert!(problems[0].next.contains("free space") && !has_drastic_advice(&problems), "{problems:#?}");
}

#[test]
fn unsaved_key_is_a_warning_with_advice_for_its_cause() {
    let mut cluster = Cluster::new();
    for (reason, advice) in
        [("Permission denied (os error 13)", "agent's user"), ("No space left on device (os error 28)", "inodes")]
    {
        cluster.world.with_member(0, |services, _, now| services.handle_access_saved(now, Err(reason.into())));
        let problems = cluster.problems(0);
        let [problem] = &problems[..] else { panic!("{problems:#?}") };
        assert!(problem.kind == Kind::Disk && !problem.is_failure && problem.next.contains(advice), "{problem:?}");
    }
    cluster.world.with_member(0, |services, _, now| services.handle_access_saved(now, Ok(())));
    assert_eq!(cluster.problems(0), []);
}

#[test]
fn refusal_of_a_valid_invite_blames_the_clocks() {
    for (list_lead_ms, contact_lead_ms, blames_clocks) in [(9 * DAY_MS, 0, true), (0, 9 * DAY_MS, true), (0, 0, false)]
    {
        let mut cluster = Cluster::new();
        cluster.change(0, Change::Rotate, list_lead_ms);
        let unix_ms = cluster.unix_ms();
        cluster.world.with_member(0, |_, node, now| node.handle_wall_clock(now, unix_ms + contact_lead_ms));
        cluster.add_invite(Some(if blames_clocks { unix_ms + DAY_MS } else { unix_ms - DAY_MS }));
        cluster.start(3);
        cluster.world.run(5 * SECOND);

        let problems = cluster.problems(3);
        assert_eq!(problems[0].kind, Kind::Access, "{problems:#?}");
        assert_eq!(problems[0].next.contains("clocks"), blames_clocks, "{problems:#?}");
        assert_eq!(problems[0].next.contains("new invite"), !blames_clocks, "{problems:#?}");
    }
}

#[test]
fn postdated_list_is_a_warning_until_the_next_change() {
    let mut cluster = Cluster::new();
    cluster.change(0, Change::Rotate, 9 * DAY_MS);
    cluster.world.run(5 * SECOND);
    let problems = cluster.problems(1);
    assert!(problems[0].message.contains("dated in the future") && !problems[0].is_failure, "{problems:#?}");

    cluster.change(0, Change::Rotate, 0);
    cluster.world.run(5 * SECOND);
    assert_eq!(cluster.problems(1), []);
}

#[test]
fn discarding_the_committee_is_advised_only_if_no_seat_has_its_log() {
    for lost_logs in [2, 3] {
        let mut cluster = Cluster::new();
        (0..3).for_each(|member| _ = cluster.world.crash(member));
        (0..lost_logs).for_each(|member| cluster.world.stored(member).committee = None);
        (0..3).for_each(|member| cluster.start(member));
        cluster.world.run(60 * SECOND);

        let problems = cluster.problems(2);
        assert_eq!(advises(&problems, &["snapshot save"]), lost_logs == 2, "{problems:#?}");
        assert_eq!(advises(&problems, &["delete _committee"]), lost_logs == 3, "{problems:#?}");
    }
}
