//! A test cluster of full members, each with a disk and a [`Client`]. It checks that no lock has two holders.

use std::collections::BTreeMap;
use std::time::Duration;

use gossip_committee::registry::{Client, ClientNews, Command, Condition, Held, Kind, Name, Reply};
use gossip_committee::{Answer, Faults, Refused, Ticket, Trouble};
use gossip_core::{Config, Instant, Node, NodeId};
use gossip_member::{Output, Problem, Stored};
use gossip_sim::internal::world::{Application, World};

pub(crate) const SECOND: Duration = Duration::from_secs(1);

pub(crate) type Outcome = Result<Option<Answer<Reply>>, Refused>;

pub(crate) struct Cluster {
    pub(crate) world: World,
    pub(crate) outcomes: BTreeMap<(usize, Ticket), Outcome>,
    /// The locks of the claims that are not released.
    pub(crate) claims: BTreeMap<(usize, u64), &'static str>,
    /// The end of the lease of each lock whose holder has crashed.
    orphans: BTreeMap<&'static str, Instant>,
    /// The last token of each lock.
    tokens: BTreeMap<&'static str, u64>,
    config: Config,
}

impl Cluster {
    /// Starts members that know each other.
    pub(crate) fn new(seed: u64, members: usize) -> Self {
        Self::with_config(seed, members, Config::lan())
    }

    fn with_config(seed: u64, members: usize, config: Config) -> Self {
        let mut cluster = Self {
            world: World::new(seed),
            outcomes: BTreeMap::new(),
            claims: BTreeMap::new(),
            orphans: BTreeMap::new(),
            tokens: BTreeMap::new(),
            config,
        };
        for member in 0..members {
            cluster.world.replace_disk(member, Some(Stored::default()));
            cluster.start(member);
        }
        cluster.run(3 * SECOND);
        cluster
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
        let mut cluster = self;
        let seats: Vec<usize> = (0..seats).collect();
        cluster.set_members(0, &seats);
        cluster.wait_for_votes(&seats);
        cluster.run(2 * SECOND);
        cluster
    }

    /// Starts a member, or kills it and starts it again.
    pub(crate) fn start(&mut self, member: usize) {
        self.crash(member);
        let mut contacts = self.world.running();
        // The first contact is enough, unless it may be beyond a split.
        if !self.world.is_split() {
            contacts.truncate(1);
        }
        self.start_with_contacts(member, contacts);
    }

    pub(crate) fn start_with_contacts(&mut self, member: usize, contacts: Vec<usize>) {
        let mut settings = self.world.settings(member);
        settings.config = self.config.clone();
        self.world.start(member, settings, contacts);
    }

    /// Starts a member with an empty disk.
    pub(crate) fn start_empty(&mut self, member: usize) {
        self.crash(member);
        self.world.replace_disk(member, Some(Stored::default()));
        self.start(member);
    }

    /// The committee's log on a member's disk.
    pub(crate) fn log(&mut self, member: usize) -> &mut Vec<u8> {
        self.world.stored(member).committee.as_mut().expect("it has a log")
    }

    pub(crate) fn crash(&mut self, member: usize) {
        for ((holder, number), lock) in self.claims.clone() {
            if holder == member && self.holds(member, number) {
                let until = self.with(member, |client, _, _| client.valid_until());
                self.orphans.extend(until.map(|until| (lock, until)));
            }
        }
        self.world.crash(member);
        self.outcomes.retain(|(other, _), _| *other != member);
        self.claims.retain(|(other, _), _| *other != member);
    }

    pub(crate) fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut Client, &mut Node<u64>, Instant) -> R) -> R {
        self.world.with_member(member, |services, node, now| f(services.committee(), node, now))
    }

    pub(crate) fn ids(&self, members: &[usize]) -> Vec<NodeId> {
        members.iter().map(|member| self.world.id(*member)).collect()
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
        self.wait(limit, |cluster| cluster.outcomes.contains_key(&(member, ticket)));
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

    /// The first problem that makes a member's status fail.
    pub(crate) fn failure(&mut self, member: usize) -> Option<Problem> {
        let problems = self.world.with_member(member, |services, node, now| services.problems(node, now));
        problems.into_iter().find(|problem| problem.is_failure)
    }

    pub(crate) fn spare(&mut self, member: usize) -> Option<usize> {
        self.with(member, |client, node, _| client.committee().spare(node))
    }

    /// Runs for some time, in which the holders at this member must never be told to stop.
    pub(crate) fn run_holding(&mut self, member: usize, time: Duration) {
        let must_stop = |cluster: &mut Self| {
            cluster.world.with_member(member, |services, _, now| services.time_to_work(now).is_zero())
        };
        assert_eq!(self.try_wait(time, must_stop), None, "the holder at {member} has to stop");
    }

    pub(crate) fn height(&mut self, member: usize) -> u64 {
        self.with(member, |client, _, _| client.committee().moment().height)
    }

    pub(crate) fn has_vote(&mut self, member: usize) -> bool {
        self.with(member, |client, _, _| client.committee().has_vote())
    }

    pub(crate) fn wait_for_votes(&mut self, members: &[usize]) {
        self.wait(20 * SECOND, |cluster| members.iter().all(|member| cluster.has_vote(*member)));
    }

    /// Waits until no running member has a trouble.
    pub(crate) fn wait_for_health(&mut self, limit: Duration) {
        self.wait(limit, |cluster| {
            cluster.world.running().into_iter().all(|member| cluster.troubles(member).is_empty())
        });
    }

    fn granted(&mut self, member: usize, number: u64, token: u64) {
        let Some(&lock) = self.claims.get(&(member, number)) else { return };
        for ((other, claim), _) in self.claims.clone().into_iter().filter(|(_, other)| *other == lock) {
            assert!((other, claim) == (member, number) || !self.holds(other, claim), "{lock} has two holders");
        }
        assert!(self.orphans.get(lock).is_none_or(|until| *until <= self.world.now()), "{lock} has passed on early");
        assert!(self.tokens.insert(lock, token) < Some(token), "the token of {lock} has not risen");
    }
}

impl Application for Cluster {
    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while let Some(output) = self.world.poll(member) {
            let Output::Committee(news) = output else { continue };
            match news {
                ClientNews::Answer { ticket, answer } => _ = self.outcomes.insert((member, ticket), Ok(answer)),
                ClientNews::Refused { ticket, why } => _ = self.outcomes.insert((member, ticket), Err(why)),
                ClientNews::Claim { number, held: Held::Granted(token) } => self.granted(member, number, token),
                _ => {}
            }
        }
    }

    fn describe(&mut self) -> String {
        let troubles: Vec<_> = self.world.running().into_iter().map(|it| (it, self.troubles(it))).collect();
        format!("{troubles:?}")
    }
}
