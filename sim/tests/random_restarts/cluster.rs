//! A cluster with a random size, network, encryption and MTUs, and the actions and checks of its random runs.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::time::Duration;

use gossip_core::config::TransportConfig;
use gossip_core::kv::Scope;
use gossip_core::{Event, Identity, KeyPair, Keyring, Node, Roster, Status};
use gossip_sim::internal::world::{Application, WholeMember, World};

/// The contact of all other members. It has no contact itself.
pub(super) const SEED_NODE: usize = 0;
/// High enough for every restart to lower it.
const FIRST_GENERATION: u64 = 10_000;
const OWN_KEY: &[u8] = b"address";
const TOPIC: &[u8] = b"news";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Keys {
    None,
    Ring,
    Pairs,
}

#[derive(Debug)]
struct Setup {
    members: usize,
    keys: Keys,
    has_stream: bool,
    /// Each start of a member draws its MTU from these.
    mtus: &'static [usize],
}

pub(super) struct Cluster {
    pub(super) world: World,
    setup: Setup,
    /// The last value that each member wrote to its own key.
    own_values: BTreeMap<usize, Vec<u8>>,
    /// Makes each value and payload unique.
    serial: u64,
    /// The actions so far, for the message of a failed check.
    history: Vec<String>,
}

pub(super) fn pick<T: Copy>(world: &mut World, choices: &[T]) -> T {
    choices[world.below(choices.len())]
}

fn key_pair(member: usize) -> KeyPair {
    KeyPair::new(&[member as u8; 32])
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        let mut world = World::new(seed);
        world.record_events(|event| matches!(event, Event::Broadcast(message) if message.topic() == TOPIC));
        let (shortest, longest) = pick(&mut world, &[(1, 2), (20, 20), (20, 20), (5, 50)]);
        world.network.latency = (Duration::from_millis(shortest), Duration::from_millis(longest));
        world.network.loss = pick(&mut world, &[0.0, 0.0, 0.03]);

        let setup = Setup {
            members: pick(&mut world, &[2, 3, 3, 3, 4, 4, 5, 6, 8, 16]),
            keys: pick(&mut world, &[Keys::None, Keys::None, Keys::Ring, Keys::Ring, Keys::Pairs]),
            has_stream: world.below(2) == 0,
            mtus: if world.below(3) == 0 { &[1000, 1200, 1200, 1400, 8000] } else { &[1200] },
        };
        if setup.keys == Keys::Pairs {
            world.ids = |member| key_pair(member).id();
        }

        let mut cluster = Self { world, setup, own_values: BTreeMap::new(), serial: 0, history: Vec::new() };
        for member in 0..cluster.setup.members {
            cluster.start(member, FIRST_GENERATION);
        }
        cluster
    }

    /// Starts a member without any saved state. It writes its own key before it sends its first packet.
    pub(super) fn start(&mut self, member: usize, generation: u64) {
        let mtu = pick(&mut self.world, self.setup.mtus);
        self.record(member, &format!("starts with generation {generation} and MTU {mtu}"));

        let mut settings = self.world.settings(member);
        settings.generation = generation;
        settings.config.transport.datagram_mtu = mtu;
        settings.config.transport.stream = self.setup.has_stream.then_some(TransportConfig::FRAME);
        settings.keyring = (self.setup.keys != Keys::None).then(|| Keyring::parse(&Keyring::line(&[1; 32])).unwrap());
        settings.signing = (self.setup.keys == Keys::Pairs).then(|| (key_pair(member), Roster::default()));
        self.world.start(member, settings, None);

        self.write_own_key(member);
        if member != SEED_NODE {
            self.world.with_member(member, |_, node, now| node.join(now, SEED_NODE as u64)).unwrap();
        }
    }

    pub(super) fn leave(&mut self, member: usize) {
        self.record(member, "leaves");
        self.world.stop(member);
        self.run(Duration::from_secs(5));
        self.world.crash(member);
    }

    pub(super) fn write_own_key(&mut self, member: usize) {
        let scope = Scope::Own(self.world.id(member));
        let value = self.unique_bytes(8);
        self.world.with_member(member, |_, node, now| node.kv_mut(now).set(scope, OWN_KEY, &value)).unwrap();
        self.own_values.insert(member, value);
    }

    /// Publishes a message, and returns its payload.
    pub(super) fn publish(&mut self, member: usize, len: usize) -> Vec<u8> {
        self.record(member, &format!("publishes {len} bytes"));
        let payload = self.unique_bytes(len);
        self.world.with_member(member, |_, node, now| node.broadcasts_mut(now).send(TOPIC, &payload)).unwrap();
        payload
    }

    /// Crashes a member after it has sent only some of the packets of a large message.
    pub(super) fn crash_while_publishing(&mut self, member: usize) {
        // The first message of a publisher sets up its routes.
        self.publish(member, 100);
        self.run(Duration::from_secs(1));

        let (len, most_packets) = pick(&mut self.world, &[(10_000, 12), (10_000, 12), (100_000, 80)]);
        let packets_left = Cell::new(1 + self.world.below(most_packets));
        self.world.network.reaches =
            Box::new(move |from, _| from != member || packets_left.replace(packets_left.get().saturating_sub(1)) > 0);
        self.publish(member, len);
        self.run(Duration::from_millis(500));

        self.record(member, "crashes");
        self.world.crash(member);
        self.world.heal();
    }

    /// Runs until a condition holds, or describes the run if that takes more than `seconds`.
    pub(super) fn until(
        &mut self,
        seconds: u64,
        what: &str,
        holds: impl FnMut(&mut Self) -> bool,
    ) -> Result<(), String> {
        match self.try_wait(Duration::from_secs(seconds), holds) {
            Some(_) => Ok(()),
            None => Err(format!("not within {seconds} s: {what}\n  {}", self.describe())),
        }
    }

    /// Whether all running members see each other alive, in their current generations.
    pub(super) fn are_all_pairs_up(&mut self) -> bool {
        let running = self.world.running().into_iter();
        let all: Vec<Identity> = running.map(|it| self.world.with_member(it, |_, node, _| node.identity())).collect();
        self.is_true_everywhere(|_, _, node| {
            all.iter().all(|other| {
                let member = node.members().get(other.id);
                member.is_some_and(|it| it.status == Status::Alive && it.generation == other.generation)
            })
        })
    }

    /// Whether everyone reads the last value that each running member wrote to its own key.
    pub(super) fn are_own_keys_current(&mut self) -> bool {
        self.world.running().into_iter().all(|owner| {
            let scope = Scope::Own(self.world.id(owner));
            let value = self.own_values[&owner].clone();
            self.is_true_everywhere(|_, _, node| node.kv().get(scope, OWN_KEY).is_some_and(|it| *it.value == *value))
        })
    }

    /// Whether all other running members have received a message.
    pub(super) fn has_arrived(&mut self, publisher: usize, payload: &[u8]) -> bool {
        let is_message = |event: &Event<u64>| matches!(event, Event::Broadcast(it) if it.payload() == payload);
        self.is_true_everywhere(|member, layer, _| {
            member == publisher || layer.events().iter().any(|(_, event)| is_message(event))
        })
    }

    fn is_true_everywhere(&mut self, holds: impl Fn(usize, &WholeMember, &Node<u64>) -> bool) -> bool {
        let mut running = self.world.running().into_iter();
        running.all(|member| self.world.with(member, |layer, node, _| holds(member, layer, node)) == Some(true))
    }

    fn unique_bytes(&mut self, len: usize) -> Vec<u8> {
        self.serial += 1;
        self.serial.to_le_bytes().into_iter().cycle().take(len).collect()
    }

    fn record(&mut self, member: usize, action: &str) {
        self.history.push(format!("{} ms: n{member} {action}", self.world.now().as_micros() / 1000));
    }
}

impl Application for Cluster {
    const WAIT_STEP: Duration = Duration::from_millis(100);

    fn world(&mut self) -> &mut World {
        &mut self.world
    }

    fn handle_news(&mut self, member: usize) {
        while self.world.poll(member).is_some() {}
    }

    fn describe(&mut self) -> String {
        let mut lines = vec![format!("{:?}, {:?}", self.setup, self.world.network)];
        lines.extend(self.history.iter().cloned());
        for member in self.world.running() {
            let view: Vec<String> = self.world.with_member(member, |_, node, _| {
                let members = node.members().iter();
                members.map(|it| format!("n{} {:?} {}.{}", it.addr, it.status, it.generation, it.incarnation)).collect()
            });
            lines.push(format!("n{member} sees {}", view.join(", ")));
        }
        lines.join("\n  ")
    }
}
