//! Simulated members that run a [`Client`], with a check that no lock has two holders.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use gossip_committee::registry::{Client, ClientNews, Command, Condition, Held, Kind, Name, Reply};
use gossip_committee::{Answer, Faults, Refused, Ticket, Trouble};
use gossip_core::{Config, Instant, Node, NodeId};
use gossip_sim::lab::{Lab, Step};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) type Outcome = Result<Option<Answer<Reply>>, Refused>;

pub(crate) struct World {
    pub(crate) lab: Lab<Client>,
    /// The members on the far side of a split.
    pub(crate) apart: Rc<RefCell<BTreeSet<usize>>>,
    pub(crate) logs: BTreeMap<usize, Vec<u8>>,
    /// The members whose disk refuses writes.
    pub(crate) full: BTreeSet<usize>,
    pub(crate) outcomes: BTreeMap<(usize, Ticket), Outcome>,
    /// The locks of the claims that are not released.
    claims: BTreeMap<(usize, u64), &'static str>,
    starts: u64,
}

impl World {
    /// Starts members that know each other.
    pub(crate) fn new(seed: u64, members: usize) -> Self {
        let (mut lab, apart) = (Lab::new(seed), Rc::new(RefCell::new(BTreeSet::new())));
        let sides = Rc::clone(&apart);
        lab.network.reaches = Box::new(move |from, to| sides.borrow().contains(&from) == sides.borrow().contains(&to));
        let (logs, outcomes, claims) = Default::default();
        let mut world = Self { lab, apart, logs, full: BTreeSet::new(), outcomes, claims, starts: 0 };
        (0..members).for_each(|member| world.start(member));
        world.run(3 * SECOND);
        world
    }

    /// As [`Self::new`], with a committee of the first members.
    pub(crate) fn seated(seed: u64, members: usize, seats: usize) -> Self {
        let mut world = Self::new(seed, members);
        let seats: Vec<usize> = (0..seats).collect();
        world.set_members(0, &seats);
        world.wait_for_votes(&seats);
        world.run(2 * SECOND);
        world
    }

    /// Starts a member, or kills it and starts it again.
    pub(crate) fn start(&mut self, member: usize) {
        self.crash(member);
        self.starts += 1;
        let (contact, now, log) = (self.lab.running().first().copied(), self.lab.now(), self.logs.get(&member));
        self.lab.start(member, self.starts, Config::lan(), contact, |node| {
            Client::open(node, now, log.map(Vec::as_slice), log.map_or(0, Vec::len), None)
        });
    }

    pub(crate) fn crash(&mut self, member: usize) {
        self.lab.crash(member);
        self.outcomes.retain(|(other, _), _| *other != member);
        self.claims.retain(|(other, _), _| *other != member);
    }

    pub(crate) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Client, &mut Node<u64>, Instant) -> R) -> R {
        self.lab.with(member, f).expect("the member runs")
    }

    pub(crate) fn ids(&self, members: &[usize]) -> Vec<NodeId> {
        members.iter().map(|member| self.lab.id(*member)).collect()
    }

    pub(crate) fn set_members(&mut self, member: usize, members: &[usize]) -> Ticket {
        let ids = self.ids(members);
        self.with(member, |client, node, now| client.set_members(node, now, &ids, Faults::Crashes)).unwrap()
    }

    pub(crate) fn ask(&mut self, member: usize) -> Ticket {
        let write = Command::Write { key: "k".into(), value: Some(vec![1]), condition: Condition::Always };
        self.with(member, |client, node, now| client.ask(node, now, &write)).unwrap()
    }

    /// Writes a key, and expects the answer in time.
    pub(crate) fn write(&mut self, member: usize, limit: Duration) {
        let ticket = self.ask(member);
        let outcome = self.outcome(member, ticket, limit);
        assert!(matches!(outcome, Ok(Some(Answer::Machine(Reply::Done(_))))), "{member}: {outcome:?}");
    }

    pub(crate) fn outcome(&mut self, member: usize, ticket: Ticket, limit: Duration) -> Outcome {
        self.wait(limit, |world| world.outcomes.contains_key(&(member, ticket)));
        self.outcomes[&(member, ticket)].clone()
    }

    /// Claims a lock, and waits until the claim has its place.
    pub(crate) fn claim(&mut self, member: usize, lock: &'static str) -> u64 {
        let name = Name { kind: Kind::Lock, text: lock.into() };
        let claimed = self.with(member, |client, node, now| client.claim(node, now, name, String::new()));
        let (number, ticket) = claimed.unwrap();
        self.claims.insert((member, number), lock);
        let outcome = self.outcome(member, ticket, 2 * SECOND);
        assert!(matches!(outcome, Ok(Some(Answer::Machine(Reply::Done(_))))), "{member}: {outcome:?}");
        number
    }

    pub(crate) fn held(&mut self, member: usize, number: u64) -> Held {
        self.with(member, |client, _, now| client.held(number, now))
    }

    pub(crate) fn holds(&mut self, member: usize, number: u64) -> bool {
        matches!(self.held(member, number), Held::Granted(_))
    }

    pub(crate) fn troubles(&mut self, member: usize) -> Vec<Trouble> {
        self.with(member, |client, node, now| client.troubles(node, now))
    }

    pub(crate) fn has_vote(&mut self, member: usize) -> bool {
        self.with(member, |client, _, _| client.committee().has_vote())
    }

    pub(crate) fn wait_for_votes(&mut self, members: &[usize]) {
        self.wait(20 * SECOND, |world| members.iter().all(|member| world.has_vote(*member)));
    }

    /// Waits until no running member has a trouble.
    pub(crate) fn wait_for_health(&mut self, limit: Duration) {
        self.wait(limit, |world| world.lab.running().into_iter().all(|member| world.troubles(member).is_empty()));
    }

    #[track_caller]
    pub(crate) fn wait(&mut self, limit: Duration, mut holds: impl FnMut(&mut Self) -> bool) {
        let end = self.lab.now() + limit;
        while !holds(self) {
            if self.lab.now() >= end {
                let troubles: Vec<_> = self.lab.running().into_iter().map(|it| (it, self.troubles(it))).collect();
                panic!("still not so after {limit:?}: {troubles:?}");
            }
            self.run(Duration::from_millis(10));
        }
    }

    pub(crate) fn run(&mut self, time: Duration) {
        let end = self.lab.now() + time;
        while let Some(Step::News(member)) = self.lab.run_until(end) {
            while let Some(news) = self.with(member, |client, _, _| client.poll_news()) {
                match news {
                    ClientNews::Answer { ticket, answer } => _ = self.outcomes.insert((member, ticket), Ok(answer)),
                    ClientNews::Refused { ticket, why } => _ = self.outcomes.insert((member, ticket), Err(why)),
                    ClientNews::Claim { .. } => self.check_holders(),
                    _ => {}
                }
            }
            let Some(write) = self.with(member, |client, _, _| client.take_write()) else { continue };
            if self.full.contains(&member) {
                self.with(member, |client, _, now| client.write_failed(now, write.number));
                continue;
            }
            let log = self.logs.entry(member).or_default();
            if write.replace {
                log.clear();
            }
            log.extend(write.bytes);
            self.with(member, |client, node, now| client.written(node, now, write.number));
        }
    }

    fn check_holders(&mut self) {
        let mut held = BTreeSet::new();
        for ((member, number), lock) in self.claims.clone() {
            assert!(!self.holds(member, number) || held.insert(lock), "{lock} has two holders");
        }
    }
}
