//! Runs one plan, and checks what the adapter promises.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join_all;
use libp2p::Multiaddr;
use libp2p::identity::Keypair;
use tokio::time::{Instant, sleep, timeout_at};

use super::member::{DIAL_TIMEOUT, Incidents, Member, PORT};
use super::network::{Network, Route};
use super::plan::{Contacts, Fault, Plan, Step};

const SECOND: Duration = Duration::from_secs(1);
/// Time within which all pairs exchange messages after the start. Blocked dials add [`DIAL_TIMEOUT`].
const JOIN_LIMIT: Duration = Duration::from_secs(10);
/// Time within which all pairs exchange messages after the last fault. Closing a hung connection takes 15 s of it.
const RECOVERY_LIMIT: Duration = Duration::from_secs(40);
/// Number of times that the contacts are resolved again at the end, which otherwise happens every 30 s.
const LOOKUPS: usize = 8;
/// Each end of a pair may keep one connection from a lookup, and one that it dialled for packets.
const MAX_PER_PAIR: usize = 4;

const FIRST_NAME: &str = "/dns4/first.test/tcp/1";
const ALL_NAME: &str = "/dns4/all.test/tcp/1";

fn address(subnet: &str, host: usize) -> Multiaddr {
    format!("/ip4/{subnet}.{}/tcp/1", host + 2).parse().unwrap()
}

fn public(host: usize) -> Multiaddr {
    address("192.0.2", host)
}

fn misleading(host: usize) -> Multiaddr {
    address("172.17.0", host)
}

fn new_key(rng: &mut Rng) -> Keypair {
    Keypair::ed25519_from_bytes([(); 32].map(|()| rng.u8(..))).unwrap()
}

pub(super) struct Run {
    plan: Plan,
    rng: Rng,
    network: Arc<Network>,
    keys: Vec<Keypair>,
    members: Vec<Member>,
    incidents: Arc<Incidents>,
    /// Whether a fault has justified declaring a member down.
    may_declare_down: bool,
    has_hung_connection: bool,
    application_dials: usize,
}

impl Run {
    pub(super) fn start(seed: u64, plan: Plan) -> Self {
        let network = Network::new(plan.delay);
        for host in 0..plan.members {
            network.add_route(public(host), Route::Hosts(vec![host]));
            network.add_route(misleading(host), Route::Neighbour((host + 1) % plan.members));
        }
        network.add_route(FIRST_NAME.parse().unwrap(), Route::Hosts(vec![0]));
        network.add_route(ALL_NAME.parse().unwrap(), Route::Hosts((0..plan.members).collect()));

        let mut rng = Rng::with_seed(seed);
        let keys = (0..plan.members).map(|_| new_key(&mut rng)).collect();
        let mut run = Self {
            plan,
            rng,
            network,
            keys,
            members: Vec::new(),
            incidents: Arc::default(),
            may_declare_down: false,
            has_hung_connection: false,
            application_dials: 0,
        };
        run.members = run.hosts().map(|host| run.start_member(host, run.plan.contacts)).collect();
        run
    }

    pub(super) async fn check(mut self) -> Result<(), String> {
        let blocked = if self.plan.blocks_dials() { DIAL_TIMEOUT } else { Duration::ZERO };
        self.exchange_messages("the start", JOIN_LIMIT + blocked).await?;
        self.check_incidents()?;

        for step in self.plan.faults.clone() {
            self.inject(step).await;
            sleep(step.pause).await;
        }
        self.exchange_messages("the faults", RECOVERY_LIMIT).await?;
        self.check_connections().await?;
        self.check_incidents()
    }

    fn hosts(&self) -> std::ops::Range<usize> {
        0..self.plan.members
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.hosts().flat_map(|a| self.hosts().map(move |b| (a, b))).filter(|(a, b)| a != b)
    }

    fn start_member(&self, host: usize, contacts: Contacts) -> Member {
        let mut addresses = vec![public(host)];
        addresses.extend(self.plan.has_misleading_addresses.then(|| misleading(host)));
        let member =
            Member::start(&self.plan, &self.keys[host], self.network.attach(host), &addresses, &self.incidents);

        let with_peer = |host: usize| public(host).with_p2p(self.keys[host].public().to_peer_id()).unwrap();
        let live = match contacts {
            Contacts::FirstByAddress => vec![public(0)],
            Contacts::FirstByPeerId => vec![with_peer(0)],
            Contacts::FirstByName => vec![FIRST_NAME.parse().unwrap()],
            Contacts::AllByPeerId => self.hosts().map(with_peer).collect(),
            Contacts::AllByAddress => self.hosts().map(public).collect(),
            Contacts::AllByName => vec![ALL_NAME.parse().unwrap()],
        };
        let silent = (0..self.plan.silent_contacts).map(|number| address("198.51.100", number));
        member.handle.set_contacts(silent.chain(live));
        member
    }

    async fn inject(&mut self, step: Step) {
        let [a, b] = step.hosts;
        match step.fault {
            Fault::SimultaneousDials => {
                self.dial(a, b);
                self.dial(b, a);
            }
            Fault::Disconnect => {
                self.may_declare_down |= self.plan.blocks_dials() || self.has_hung_connection;
                self.network.wires(a, b).iter().for_each(|wire| wire.cut());
            }
            Fault::HangOne => {
                self.dial(a, b);
                sleep(2 * SECOND).await;
                if let [used, _, ..] = &self.network.wires(a, b)[..] {
                    used.hang();
                    self.has_hung_connection = true;
                }
            }
            Fault::HangAll => {
                self.may_declare_down = true;
                self.network.wires(a, b).iter().for_each(|wire| wire.hang());
            }
            Fault::Restart { keeps_key, loses_power } => {
                self.may_declare_down = true;
                if loses_power {
                    self.hosts().flat_map(|other| self.network.wires(a, other)).for_each(|wire| wire.hang());
                }
                if !keeps_key {
                    self.keys[a] = new_key(&mut self.rng);
                }
                // Contacts that name a PeerId cannot find a new key.
                self.members[a] = self.start_member(a, Contacts::AllByAddress);
            }
        }
    }

    fn dial(&mut self, from: usize, to: usize) {
        self.application_dials += 1;
        self.members[from].dial(public(to));
    }

    /// Waits until each member has delivered a direct message to every other member.
    async fn exchange_messages(&self, after: &str, limit: Duration) -> Result<(), String> {
        let deadline = Instant::now() + limit;
        let outcomes = join_all(self.pairs().map(|pair| timeout_at(deadline, self.deliver(pair)))).await;
        let failed: Vec<_> = self.pairs().zip(outcomes).filter(|(_, it)| it.is_err()).map(|(pair, _)| pair).collect();
        if failed.is_empty() {
            return Ok(());
        }
        self.check_panics()?;
        let live: Vec<_> = self.members.iter().map(|member| member.handle.live_members().len()).collect();
        Err(format!("no message within {limit:?} of {after} for {failed:?}; live members: {live:?}"))
    }

    async fn deliver(&self, (from, to): (usize, usize)) {
        loop {
            if let Ok(sending) = self.members[from].handle.send_to(self.members[to].handle.id(), PORT, b"hello")
                && sending.await.is_ok()
            {
                return;
            }
            sleep(SECOND / 4).await;
        }
    }

    async fn check_connections(&self) -> Result<(), String> {
        for _ in 0..LOOKUPS {
            self.members.iter().for_each(|member| member.handle.set_contacts(member.handle.contacts()));
            sleep(SECOND).await;
        }

        // A lookup in progress has a connection of its own, so the lowest count matters.
        let mut fewest = usize::MAX;
        for _ in 0..12 {
            fewest = fewest.min(self.pairs().map(|(a, b)| self.network.wires(a, b).len()).max().unwrap());
            if fewest <= MAX_PER_PAIR + self.application_dials {
                return Ok(());
            }
            sleep(SECOND / 4).await;
        }
        Err(format!("two members keep {fewest} connections"))
    }

    fn check_panics(&self) -> Result<(), String> {
        if self.incidents.panics.load(Relaxed) == 0 { Ok(()) } else { Err("a task has panicked".into()) }
    }

    fn check_incidents(&self) -> Result<(), String> {
        self.check_panics()?;
        match self.incidents.declared_down.load(Relaxed) {
            count @ 1.. if !self.may_declare_down => Err(format!("live members were declared down {count} times")),
            _ => Ok(()),
        }
    }
}
