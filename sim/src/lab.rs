//! A simulated cluster whose members run a [`Layer`] above real nodes. The test decides what happens, and when.
//! Machines and network are those of scenarios, so a configuration with `transport.stream` has a stream lane.
//!
//! ```
//! use gossip_core::{Config, Event, Instant, Layer, Node};
//! use gossip_sim::lab::{Lab, Step};
//! use std::time::Duration;
//!
//! /// Counts the direct messages that it receives.
//! struct Counter(usize);
//!
//! impl Layer<u64> for Counter {
//!     fn port(&self) -> u8 {
//!         3
//!     }
//!     fn handle_event(&mut self, _: &mut Node<u64>, _: Instant, event: &Event<u64>) -> bool {
//!         let is_ours = matches!(event, Event::Direct(message) if message.port == 3);
//!         self.0 += usize::from(is_ours);
//!         is_ours
//!     }
//!     fn handle_timeout(&mut self, _: &mut Node<u64>, _: Instant) {}
//!     fn poll_timeout(&self) -> Option<Instant> {
//!         None
//!     }
//!     fn has_news(&self) -> bool {
//!         self.0 > 0
//!     }
//! }
//!
//! let mut lab = Lab::new(1);
//! lab.start(0, 1, Config::lan(), None, |_| Counter(0));
//! lab.start(1, 1, Config::lan(), Some(0), |_| Counter(0));
//! lab.after(Duration::from_secs(1), 7);
//! assert_eq!(lab.run(Duration::from_secs(5)), Some(Step::Alarm(7)));
//! let to = lab.id(1);
//! lab.with(0, |_, node, now| node.send_to(now, to, 3, b"hello")).unwrap().unwrap();
//! assert_eq!(lab.run(Duration::from_secs(5)), Some(Step::News(1)));
//! ```

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use gossip_core::{Config, Event, Identity, Instant, Layer, Node, NodeId};

use crate::Scenario;
use crate::engine::host::Host;
use crate::engine::network::Reaches;
use crate::engine::stage::{self, Due, Stage, Trace};
use crate::random::{Random, Stream};
use crate::scenario::Spec;
use crate::scenario::spec::Latency;
pub use crate::scenario::spec::{Filter, Nat, NatKind};
use crate::trace::Cause;

/// The settings of the engine that a test cannot change.
const SCENARIO: &str = r#"
    name = "lab"
    nodes = 1
    duration = "1s"
    network = { latency = { fixed = "0s" } }
    driver = { order = "inputs" }
"#;

/// Conditions of the network. They may be changed at any time.
pub struct Network {
    /// Shortest and longest latency of a packet, each way. Default 5 to 50 ms.
    pub latency: (Duration, Duration),
    /// Share of packets that are lost. Default 0.
    pub loss: f64,
    /// Share of packets that arrive twice. Default 0.
    pub repeated: f64,
    /// Whether packets from the first member reach the second one. Default: always.
    pub reaches: Box<dyn Fn(usize, usize) -> bool>,
}

impl Default for Network {
    fn default() -> Self {
        let latency = (Duration::from_millis(5), Duration::from_millis(50));
        Self { latency, loss: 0.0, repeated: 0.0, reaches: Box::new(|_, _| true) }
    }
}

impl fmt::Debug for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Network").field("latency", &self.latency).field("loss", &self.loss).finish_non_exhaustive()
    }
}

/// A reason why [`Lab::run`] returned before its time was over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The layer of this member [has news](Layer::has_news). Take them with [`Lab::with`].
    News(usize),
    /// The alarm with this number is due.
    Alarm(u64),
}

/// Stands for no layer, in a cluster of plain nodes.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoLayer;

impl Layer<u64> for NoLayer {
    fn port(&self) -> u8 {
        0
    }

    fn handle_event(&mut self, _: &mut Node<u64>, _: Instant, _: &Event<u64>) -> bool {
        false
    }

    fn handle_timeout(&mut self, _: &mut Node<u64>, _: Instant) {}

    fn poll_timeout(&self) -> Option<Instant> {
        None
    }

    fn has_news(&self) -> bool {
        false
    }
}

/// A simulated cluster. The same seed and calls give the same run.
pub struct Lab<L> {
    /// Conditions of the network.
    pub network: Network,
    /// Gives each member its id, which is the same in each of its lives. Default: the id of the name `nMEMBER`.
    pub ids: fn(usize) -> NodeId,
    random: Random,
    spec: Spec,
    stage: Stage,
    hosts: BTreeMap<usize, Host<L>>,
}

impl<L> fmt::Debug for Lab<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Lab").field("network", &self.network).field("now", &self.stage.now).finish_non_exhaustive()
    }
}

impl<L: Layer<u64>> Lab<L> {
    /// Creates a cluster without members.
    pub fn new(seed: u64) -> Self {
        Self::with_settings(seed, &[])
    }

    /// As [`Lab::new`], with settings of a scenario, such as `network.thin`.
    ///
    /// # Panics
    /// If one is invalid.
    pub fn with_settings(seed: u64, settings: &[(&str, &str)]) -> Self {
        let mut scenario = Scenario::parse(SCENARIO, "lab").expect("the scenario is valid");
        scenario.set_all(settings.iter().copied()).expect("the settings are valid");
        let spec = scenario.spec;
        Self {
            network: Network::default(),
            ids: |member| NodeId::from_name(&format!("n{member}")),
            random: Random::new(seed, Stream::Lab),
            stage: Stage::new(&spec, seed, Trace::Nothing),
            spec,
            hosts: BTreeMap::new(),
        }
    }

    /// Starts a member, or starts it again after a crash. It joins through `contact`. The generation must grow with each
    /// start. `layer` creates the protocol above the node.
    ///
    /// # Panics
    /// If the configuration is invalid.
    pub fn start(
        &mut self,
        member: usize,
        generation: u64,
        config: Config,
        contact: Option<usize>,
        layer: impl FnOnce(&Node<u64>) -> L,
    ) {
        let (me, now) = (Identity::new(self.id(member), generation), self.now());
        let mut node =
            Node::new(me, member as u64, config, self.random.seed(), now).expect("the configuration is valid");
        node.handle_wall_clock(now, self.stage.wall_clock());
        if let Some(contact) = contact {
            node.join(now, contact as u64).expect("a new node may join");
        }
        let layer = layer(&node);
        node.set_inbox_room(layer.port(), usize::MAX);
        self.launch(member, node, layer);
    }

    /// Runs a node that the caller has made, in place of the member's running one.
    pub(crate) fn launch(&mut self, member: usize, node: Node<u64>, layer: L) {
        self.crash(member);
        self.hosts.entry(member).or_insert_with(|| Host::new(member, &self.spec));
        self.drive(member, |host, stage| host.run(stage, node, layer));
    }

    /// Kills a member without announcing a leave, and returns its layer.
    pub fn crash(&mut self, member: usize) -> Option<L> {
        self.hosts.get_mut(&member)?.stop(&mut self.stage, Cause::Crash)
    }

    /// Puts members behind one NAT, or none. Each call gives them new outer addresses, as a move to another network does.
    /// Members behind the same NAT reach each other directly.
    pub fn set_nat(&mut self, members: &[usize], nat: Option<Nat>) {
        self.stage.network.obstacles.set_nat(members, nat);
    }

    /// Limits a member to one transport, or lifts the limit.
    pub fn set_filter(&mut self, member: usize, filter: Option<Filter>) {
        self.stage.network.obstacles.set_filter(member, filter);
    }

    /// The address by which others can join through a member. Behind a NAT it is not the member's own.
    pub fn outer_address(&self, member: usize) -> u64 {
        self.stage.network.obstacles.stream_address(member, usize::MAX)
    }

    /// Puts the members at random points of a square. Each pair then has a fixed latency within [`Network::latency`],
    /// which later changes of that field do not affect.
    pub fn place_members(&mut self) {
        let (shortest, longest) = self.network.latency;
        self.stage.network.set_distances(Latency::Plane(shortest, longest.max(shortest)), self.random.number());
    }

    /// The latency between two members, after [`Lab::place_members`].
    pub fn latency(&self, from: usize, to: usize) -> Option<Duration> {
        self.stage.network.between(from, to)
    }

    /// Calls `f` with the layer and the node of a running member. `None` if the member does not run.
    pub fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut L, &mut Node<u64>, Instant) -> R) -> Option<R> {
        let result = self.hosts.get_mut(&member)?.with(&self.stage, f)?;
        self.drive(member, Host::drain);
        Some(result)
    }

    /// Makes [`Lab::run`] return [`Step::Alarm`] after this time.
    pub fn after(&mut self, delay: Duration, alarm: u64) {
        self.stage.schedule(delay, stage::Step::Alarm(alarm));
    }

    /// Runs the cluster until something happens that the test has to act on. Returns `None` once the time is over.
    pub fn run(&mut self, time: Duration) -> Option<Step> {
        self.run_until(self.now() + time)
    }

    /// Like [`Lab::run`], up to a moment.
    pub fn run_until(&mut self, end: Instant) -> Option<Step> {
        if let Some((member, _)) = self.hosts.iter().find(|(_, host)| host.has_news()) {
            return Some(Step::News(*member));
        }
        while let Some((at, due)) = self.stage.queue.pop_until(end) {
            self.stage.now = at;
            match due {
                Due::Step(stage::Step::Alarm(alarm)) => return Some(Step::Alarm(alarm)),
                Due::Step(_) => {}
                Due::At(member, input) => {
                    if self.drive(member, |host, stage| host.handle(stage, input)) {
                        return Some(Step::News(member));
                    }
                }
            }
        }
        self.stage.now = end;
        None
    }

    /// The time since the run began.
    pub fn now(&self) -> Instant {
        self.stage.now
    }

    /// The id of a member, which is the same in each of its lives.
    pub fn id(&self, member: usize) -> NodeId {
        (self.ids)(member)
    }

    /// The running members, ascending.
    pub fn running(&self) -> Vec<usize> {
        self.hosts.iter().filter(|(_, host)| host.is_live()).map(|(member, _)| *member).collect()
    }

    /// Number of packets that all members have sent.
    pub fn packets(&self) -> u64 {
        self.hosts.values().map(|host| host.sent.0).sum()
    }

    /// Bytes that a member has sent, over all its lives.
    pub fn bytes(&self, member: usize) -> u64 {
        self.hosts.get(&member).map_or(0, |host| host.sent.1)
    }

    /// A random number below `bound`, from the seed of the run.
    pub fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound)
    }

    /// Draws the seed of a node.
    pub(crate) fn node_seed(&mut self) -> [u8; 32] {
        self.random.seed()
    }

    /// The Unix time in milliseconds.
    pub(crate) fn wall_clock(&self) -> u64 {
        self.stage.wall_clock()
    }

    /// Lets a member's machine act under the present conditions of the network. Returns whether its layer has news.
    fn drive(&mut self, member: usize, act: impl FnOnce(&mut Host<L>, &mut Stage) -> Result<(), String>) -> bool {
        let Some(host) = self.hosts.get_mut(&member) else { return false };
        let Network { latency: (shortest, longest), loss, repeated, reaches } = &mut self.network;
        let network = &mut self.stage.network;
        if !matches!(network.spec.latency, Latency::Plane(..)) {
            network.spec.latency = Latency::Uniform(*shortest, (*longest).max(*shortest));
        }
        (network.spec.loss, network.spec.duplicate) = (*loss, *repeated);
        // The test owns the function, so the engine only borrows it.
        network.reaches = Some(Reaches(std::mem::replace(reaches, Box::new(|_, _| true))));
        let acted = act(host, &mut self.stage);
        if let Some(lent) = self.stage.network.reaches.take() {
            *reaches = lent.0;
        }
        acted.unwrap_or_else(|what| panic!("{what}"));
        host.has_news()
    }
}
