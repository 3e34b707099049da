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
    pub(crate) claims: BTreeMap<(usize, u64), &'static str>,
    /// The end of the lease of each lock whose holder has crashed.
    orphans: BTreeMap<&'static str, Instant>,
    /// The last token of each lock.
    tokens: BTreeMap<&'static str, u64>,
    /// Number of writes of all members, and their length.
    pub(crate) written: (usize, usize),
    config: Config,
    starts: u64,
}

impl World {
    /// Starts members that know each other.
    pub(crate) fn new(seed: u64, members: usize) -> Self {
        Self::with_config(seed, members, Config::lan())
    }

    fn with_config(seed: u64, members: usize, config: Config) -> Self {
        let (mut lab, apart) = (Lab::new(seed), Rc::new(RefCell::new(BTreeSet::new())));
        let sides = Rc::clone(&apart);
        lab.network.reaches = Box::new(move |from, to| sides.borrow().contains(&from) == sides.borrow().contains(&to));
        let (logs, outcomes, claims, orphans, tokens, written) = Default::default();
        let mut world = Self {
            lab,
            apart,
            logs,
            full: BTreeSet::new(),
            outcomes,
            claims,
            orphans,
            tokens,
            written,
            config,
            starts: 0,
        };
        (0..members).for_each(|member| world.start(member));
        world.run(3 * SECOND);
        world
    }

    /// As [`Self::new`], with a committee of the first members.
    pub(crate) fn seated(seed: u64, members: usize, seats: usize) -> Self {
        Self::new(seed, members).found(seats)
    }

    /// As [`Self::seated`], with a stream lane.
    pub(crate) fn with_lane(seed: u64, members: usize, seats: usize) -> Self {
        let mut config = Config::lan();
        config.transport.stream = Some(64 << 10);
        Self::with_config(seed, members, config).found(seats)
    }

    fn found(self, seats: usize) -> Self {
        let mut world = self;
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
        let (running, now, log) = (self.lab.running(), self.lab.now(), self.logs.get(&member));
        let contact = running.first().copied();
        self.lab.start(member, self.starts, self.config.clone(), contact, |node| {
            Client::open(node, now, log.map(Vec::as_slice), log.map_or(0, Vec::len), None)
        });
        // The first contact may be beyond a split.
        for other in running.into_iter().skip(1).filter(|_| !self.apart.borrow().is_empty()) {
            self.lab.with(member, |_, node, now| node.join(now, other as u64).unwrap());
        }
    }

    pub(crate) fn crash(&mut self, member: usize) {
        for ((holder, number), lock) in self.claims.clone() {
            if holder == member && self.holds(member, number) {
                let until = self.with(member, |client, _, _| client.valid_until());
                self.orphans.extend(until.map(|until| (lock, until)));
            }
        }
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

    pub(crate) fn ask_for_lock(&mut self, member: usize, lock: &'static str) -> Result<(u64, Ticket), Refused> {
        let name = Name { kind: Kind::Lock, text: lock.into() };
        let (number, ticket) = self.with(member, |client, node, now| client.claim(node, now, name, String::new()))?;
        self.claims.insert((member, number), lock);
        Ok((number, ticket))
    }

    pub(crate) fn release(&mut self, member: usize, number: u64) {
        self.claims.remove(&(member, number));
        self.with(member, |client, node, now| client.release(node, now, number));
    }

    /// Claims a lock, and waits until the claim has its place.
    pub(crate) fn claim(&mut self, member: usize, lock: &'static str) -> u64 {
        let (number, ticket) = self.ask_for_lock(member, lock).unwrap();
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

    pub(crate) fn height(&mut self, member: usize) -> u64 {
        self.with(member, |client, _, _| client.committee().moment().height)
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
                    ClientNews::Claim { number, held: Held::Granted(token) } => self.granted(member, number, token),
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
            self.written = (self.written.0 + 1, self.written.1 + write.bytes.len());
            log.extend(write.bytes);
            self.with(member, |client, node, now| client.written(node, now, write.number));
        }
    }

    fn granted(&mut self, member: usize, number: u64, token: u64) {
        let Some(&lock) = self.claims.get(&(member, number)) else { return };
        for ((other, claim), _) in self.claims.clone().into_iter().filter(|(_, other)| *other == lock) {
            assert!((other, claim) == (member, number) || !self.holds(other, claim), "{lock} has two holders");
        }
        assert!(self.orphans.get(lock).is_none_or(|until| *until <= self.lab.now()), "{lock} has passed on early");
        assert!(self.tokens.insert(lock, token) < Some(token), "the token of {lock} has not risen");
    }
}
