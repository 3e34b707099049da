//! A test cluster whose nodes are managed with an admin key and persist their access control state.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use gossip_core::access::{AccessStatus, Admin, Change, Grant, Invite, View};
use gossip_core::kv::Scope;
use gossip_core::{Config, Instant, KeyPair, Node};
use gossip_sim::lab::Lab;

use super::Observer;

pub(super) const S: Duration = Duration::from_secs(1);
/// A day in milliseconds.
pub(super) const DAY: u64 = 86_400_000;
/// The Unix time in milliseconds at which each run begins.
const BEGIN: u64 = 1_800_000_000_000;

pub(super) type Key = [u8; 32];

pub(super) struct Cluster {
    pub(super) lab: Lab<Observer>,
    pub(super) config: Config,
    pub(super) founding: Invite,
    admin: Admin,
    /// The last generation of each member, and its saved access.
    disks: BTreeMap<usize, (u64, Vec<u8>)>,
}

impl Cluster {
    pub(super) fn new(lab: Lab<Observer>) -> Self {
        let admin = Admin::new(KeyPair::new(&[1; 32]), "");
        Self {
            lab,
            config: Config::lan(),
            founding: admin.found(&[2; 32], &[3; 32], BEGIN),
            admin,
            disks: BTreeMap::new(),
        }
    }

    pub(super) fn date(&self) -> u64 {
        BEGIN + self.lab.now().since(Instant::ZERO).as_millis() as u64
    }

    pub(super) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Node<u64>, Instant) -> R) -> R {
        self.lab.with(member, |_, node, now| f(node, now)).expect("the member runs")
    }

    pub(super) fn crash(&mut self, member: usize) {
        if let Some(saved) = self.lab.with(member, |_, node, _| node.saved_access()).flatten() {
            self.disks.entry(member).or_default().1 = saved.to_vec();
        }
        self.lab.crash(member);
    }

    pub(super) fn start(&mut self, member: usize, invite: &Invite, contacts: impl IntoIterator<Item = usize>) {
        self.crash(member);
        let disk = self.disks.entry(member).or_default();
        disk.0 += 1;
        let (generation, saved) = disk.clone();
        let date = self.date();
        self.lab.start(member, generation, self.config.clone(), None, |_| Observer::default());
        self.with(member, |node, now| {
            node.set_relay_limit(gossip_core::DEFAULT_RELAY_LIMIT);
            node.handle_wall_clock(now, date);
            node.set_access(now, invite, Some(&saved)).unwrap();
            contacts.into_iter().filter(|it| *it != member).for_each(|it| node.join(now, it as u64).unwrap());
        });
    }

    /// Deletes the saved access state of a stopped member.
    pub(super) fn erase_disk(&mut self, member: usize) {
        self.disks.entry(member).or_default().1.clear();
    }

    pub(super) fn reload(&mut self, member: usize, invite: &Invite) {
        self.with(member, |node, now| node.set_access(now, invite, None)).unwrap();
    }

    pub(super) fn status(&mut self, member: usize) -> AccessStatus {
        self.with(member, |node, _| node.access_status()).unwrap()
    }

    pub(super) fn write(&mut self, member: usize, name: &str) {
        self.with(member, |node, now| node.kv_mut(now).set(Scope::Shared, name.as_bytes(), b"").map(drop)).unwrap();
    }

    pub(super) fn has(&mut self, member: usize, name: &str) -> bool {
        self.with(member, |node, _| node.kv().get(Scope::Shared, name.as_bytes()).is_some())
    }

    pub(super) fn view(&mut self, member: usize) -> View {
        View::decode(&self.with(member, |node, _| node.access_view()).unwrap().encode()).unwrap()
    }

    fn random(&mut self) -> Key {
        std::array::from_fn(|_| self.lab.below(256) as u8)
    }

    pub(super) fn invite(&mut self, at: usize, expires_ms: Option<u64>) -> Invite {
        let view = self.view(at);
        let random = self.random();
        self.admin.invite(&view, expires_ms, &random).unwrap()
    }

    pub(super) fn change(&mut self, at: usize, change: Change) -> Key {
        let view = self.view(at);
        let key = self.random();
        let grant = self.admin.change(&view, change, &key, self.date()).unwrap();
        self.with(at, |node, now| node.change_access(now, Grant::decode(&grant.expose()).unwrap())).unwrap();
        key
    }

    /// The key that a running member was given.
    pub(super) fn key(&mut self, member: usize) -> Option<Key> {
        self.lab
            .with(member, |_, node, _| node.access_status()?.number.and(node.keyring()?.expose().next()?.copied()))?
    }

    pub(super) fn keys(&mut self, members: impl Iterator<Item = usize>) -> BTreeSet<Option<Key>> {
        members.map(|member| self.key(member)).collect()
    }

    pub(super) fn run(&mut self, time: Duration) {
        let end = self.lab.now() + time;
        while self.lab.run_until(end).is_some() {}
    }

    #[track_caller]
    pub(super) fn wait(&mut self, limit: Duration, mut holds: impl FnMut(&mut Self) -> bool) -> Duration {
        let began = self.lab.now();
        while !holds(self) {
            assert!(self.lab.now() < began + limit, "still not so after {limit:?}");
            self.run(S / 10);
        }
        self.lab.now().since(began)
    }
}
