//! Runs one plan, and checks what the adapter promises.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use fastrand::Rng;
use futures_util::future::join_all;
use gossip_adapter_libp2p::Admission;
use libp2p::Multiaddr;
use libp2p::identity::Keypair;
use libp2p::multiaddr::Protocol;
use tokio::time::{Instant, sleep, timeout_at};

use super::member::{DIAL_TIMEOUT, Incidents, Member, PORT, start_outsider};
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
/// Time for which handshakes are counted after the faults.
const QUIET_TIME: Duration = Duration::from_secs(10);
/// Number of such periods within which the rate must settle. A member that has restarted with a new key competes for
/// slots with its old identity, until that is declared down and its connections have timed out.
const QUIET_PERIODS: usize = 3;
/// Maximum handshakes per member and minute if connections can stay open, and if they cannot. The former allows for
/// the lookups of contact names.
const MAX_HANDSHAKES: usize = 30;
const MAX_HANDSHAKES_WHILE_CLOSING: usize = 180;
/// Size of the messages that must not use a circuit after an upgrade.
const LARGE_MESSAGE: usize = 20_000;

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
    admission: Admission,
    members: Vec<Member>,
    incidents: Arc<Incidents>,
    /// Whether a fault has justified declaring a member down, or failing a direct message.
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
        let keys: Vec<_> = (0..plan.members).map(|_| new_key(&mut rng)).collect();
        let admission = Admission::anyone();
        if plan.has_allow_list {
            admission.allow_only(keys.iter().map(|key| key.public().to_peer_id()));
        }
        let mut run = Self {
            plan,
            rng,
            network,
            keys,
            admission,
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

        self.start_outsiders().await;
        for step in self.plan.faults.clone() {
            self.inject(step).await?;
            self.pause(step).await;
        }
        self.exchange_messages("the faults", RECOVERY_LIMIT).await?;
        self.check_handshakes().await?;
        self.check_connections().await?;
        self.check_incidents()
    }

    fn hosts(&self) -> std::ops::Range<usize> {
        0..self.plan.members
    }

    fn pairs(&self) -> impl Iterator<Item = (usize, usize)> {
        self.hosts().flat_map(|a| self.hosts().map(move |b| (a, b))).filter(|(a, b)| a != b)
    }

    /// Returns the address at which a member listens.
    fn announced(&self, host: usize) -> Multiaddr {
        if self.plan.is_relayed { public(host).with(Protocol::P2pCircuit) } else { public(host) }
    }

    fn start_member(&self, host: usize, contacts: Contacts) -> Member {
        let mut addresses = vec![self.announced(host)];
        addresses.extend(self.plan.has_misleading_addresses.then(|| misleading(host)));
        let interface = self.network.attach(host);
        let member =
            Member::start(&self.plan, &self.keys[host], &self.admission, interface, &addresses, &self.incidents);

        let with_peer = |host: usize| self.announced(host).with_p2p(self.keys[host].public().to_peer_id()).unwrap();
        let live = match contacts {
            Contacts::FirstByAddress => vec![self.announced(0)],
            Contacts::FirstByPeerId => vec![with_peer(0)],
            Contacts::FirstByName => vec![FIRST_NAME.parse().unwrap()],
            Contacts::AllByPeerId => self.hosts().map(with_peer).collect(),
            Contacts::AllByAddress => self.hosts().map(|host| self.announced(host)).collect(),
            Contacts::AllByName => vec![ALL_NAME.parse().unwrap()],
        };
        let silent = (0..self.plan.silent_contacts).map(|number| address("198.51.100", number));
        member.handle.set_contacts(silent.chain(live));
        member
    }

    async fn start_outsiders(&mut self) {
        for number in 0..self.plan.outsiders {
            let interface = self.network.attach(self.plan.members + number);
            start_outsider(&self.plan, &new_key(&mut self.rng), interface, public(0), &self.incidents);
            sleep(SECOND / 5).await;
        }
    }

    async fn inject(&mut self, step: Step) -> Result<(), String> {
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
                self.may_declare_down |= self.plan.blocks_dials() || self.has_hung_connection;
                self.has_hung_connection = true;
                self.network.wires(a, b).iter().for_each(|wire| wire.hang());
            }
            Fault::Upgrade => return self.upgrade(a, b).await,
            Fault::Restart { keeps_key, loses_power } => {
                self.may_declare_down = true;
                if loses_power {
                    self.hosts().flat_map(|other| self.network.wires(a, other)).for_each(|wire| wire.hang());
                }
                if !keeps_key {
                    self.keys[a] = new_key(&mut self.rng);
                    self.admission.allow(self.keys[a].public().to_peer_id());
                }
                // Contacts that name a PeerId cannot find a new key.
                self.members[a] = self.start_member(a, Contacts::AllByAddress);
            }
        }
        Ok(())
    }

    /// Opens a direct connection, and checks that messages in both directions avoid the circuits.
    async fn upgrade(&mut self, a: usize, b: usize) -> Result<(), String> {
        self.exchange_messages("the faults before an upgrade", RECOVERY_LIMIT).await?;
        self.application_dials += 1;
        self.members[a].dial(public(b));
        sleep(2 * SECOND).await;

        let mut circuits = self.network.wires(a, b);
        circuits.retain(|wire| wire.is_relayed);
        let relayed_bytes = || circuits.iter().map(|wire| wire.bytes()).sum::<usize>();
        let before = relayed_bytes();
        for pair in [(a, b), (b, a)] {
            self.send(pair, &[0; LARGE_MESSAGE]).await;
        }
        match relayed_bytes() - before {
            bytes @ LARGE_MESSAGE.. => Err(format!("circuits carried {bytes} bytes after an upgrade")),
            _ => Ok(()),
        }
    }

    /// Waits until the next fault. Meanwhile, the two hosts may exchange messages.
    async fn pause(&self, step: Step) {
        let [a, b] = step.hosts;
        let end = Instant::now() + step.pause;
        while Instant::now() < end {
            if self.plan.has_traffic {
                self.incidents.spawn(self.send((a, b), b"request"));
                self.incidents.spawn(self.send((b, a), b"request"));
            }
            sleep(SECOND / 4).await;
        }
    }

    /// Sends a direct message without retrying it, and counts a failure.
    fn send(&self, (from, to): (usize, usize), data: &[u8]) -> impl Future<Output = ()> + use<> {
        let sending = self.members[from].handle.send_to(self.members[to].handle.id(), PORT, data);
        let incidents = Arc::clone(&self.incidents);
        async move {
            let outcome = async { sending?.await }.await;
            incidents.failed_messages.fetch_add(outcome.is_err().into(), Relaxed);
        }
    }

    fn dial(&mut self, from: usize, to: usize) {
        self.application_dials += 1;
        self.members[from].dial(self.announced(to));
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

    /// Checks that the members have stopped replacing their connections.
    async fn check_handshakes(&self) -> Result<(), String> {
        let max = if self.plan.closes_connections() { MAX_HANDSHAKES_WHILE_CLOSING } else { MAX_HANDSHAKES };
        let mut rates = Vec::new();
        for _ in 0..QUIET_PERIODS {
            let before = self.incidents.handshakes.load(Relaxed);
            sleep(QUIET_TIME).await;
            let handshakes = self.incidents.handshakes.load(Relaxed) - before;

            let rate = handshakes * 60 / QUIET_TIME.as_secs() as usize / self.plan.members;
            if rate <= max {
                join_all(self.pairs().map(|pair| self.send(pair, b"hello"))).await;
                return Ok(());
            }
            rates.push(rate);
        }
        Err(format!("{rates:?} handshakes per member and minute after the faults"))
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
        let verdicts = self.incidents.declared_down.load(Relaxed);
        let failed = self.incidents.failed_messages.load(Relaxed);
        if self.may_declare_down || verdicts + failed == 0 {
            return Ok(());
        }
        Err(format!("live members were declared down {verdicts} times, and {failed} direct messages failed"))
    }
}
