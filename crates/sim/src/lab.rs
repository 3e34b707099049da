//! A simulated cluster whose members run a [`Layer`] above real nodes. The test decides what happens, and when.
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

use crate::engine::queue::Queue;
use crate::random::{Random, Stream};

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
#[derive(Debug)]
pub struct Lab<L> {
    /// Conditions of the network.
    pub network: Network,
    /// Gives each member its id, which is the same in each of its lives. Default: the id of the name `nMEMBER`.
    pub ids: fn(usize) -> NodeId,
    now: Instant,
    random: Random,
    queue: Queue<Due>,
    members: BTreeMap<usize, Member<L>>,
    /// Number of starts so far. It tells the lives of a member apart.
    starts: u64,
    packets: u64,
    bytes: BTreeMap<usize, u64>,
}

#[derive(Debug)]
struct Member<L> {
    life: u64,
    node: Node<u64>,
    layer: L,
    /// The wake-up in the queue that counts.
    wake: Option<Instant>,
}

#[derive(Debug)]
enum Due {
    Packet { from: usize, to: usize, bytes: Box<[u8]> },
    Wake { member: usize, life: u64 },
    Alarm(u64),
}

impl<L: Layer<u64>> Lab<L> {
    /// Creates a cluster without members.
    pub fn new(seed: u64) -> Self {
        Self {
            network: Network::default(),
            ids: |member| NodeId::from_name(&format!("n{member}")),
            now: Instant::ZERO,
            random: Random::new(seed, Stream::Lab),
            queue: Queue::new(),
            members: BTreeMap::new(),
            starts: 0,
            packets: 0,
            bytes: BTreeMap::new(),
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
        let me = Identity::new(self.id(member), generation);
        let mut node = machine::start(me, member, config, self.random.seed(), contact, self.now);
        let layer = layer(&node);
        node.set_inbox_room(layer.port(), usize::MAX);
        self.starts += 1;
        self.members.insert(member, Member { life: self.starts, node, layer, wake: None });
        self.settle(member);
    }

    /// Ends a member without a goodbye, and returns its layer.
    pub fn crash(&mut self, member: usize) -> Option<L> {
        self.members.remove(&member).map(|member| member.layer)
    }

    /// Calls `f` with the layer and the node of a running member. `None` if the member does not run.
    pub fn with<R>(&mut self, member: usize, f: impl FnOnce(&mut L, &mut Node<u64>, Instant) -> R) -> Option<R> {
        let now = self.now;
        let running = self.members.get_mut(&member)?;
        let result = f(&mut running.layer, &mut running.node, now);
        self.settle(member);
        Some(result)
    }

    /// Makes [`Lab::run`] return [`Step::Alarm`] after this time.
    pub fn after(&mut self, delay: Duration, alarm: u64) {
        self.queue.push(self.now + delay, 0, Due::Alarm(alarm));
    }

    /// Runs the cluster until something happens that the test has to act on. Returns `None` once the time is over.
    pub fn run(&mut self, time: Duration) -> Option<Step> {
        self.run_until(self.now + time)
    }

    /// Like [`Lab::run`], up to a moment.
    pub fn run_until(&mut self, end: Instant) -> Option<Step> {
        if let Some((member, _)) = self.members.iter().find(|(_, member)| member.layer.has_news()) {
            return Some(Step::News(*member));
        }
        while let Some((at, due)) = self.queue.pop_until(end) {
            self.now = at;
            let member = match due {
                Due::Alarm(alarm) => return Some(Step::Alarm(alarm)),
                Due::Packet { from, to, mut bytes } => {
                    let Some(member) = self.members.get_mut(&to) else { continue };
                    machine::receive(&mut member.node, at, from, &mut bytes);
                    to
                }
                Due::Wake { member: number, life } => {
                    let Some(member) = self.members.get_mut(&number) else { continue };
                    if member.life != life || member.wake != Some(at) {
                        continue;
                    }
                    member.wake = None;
                    machine::wake(&mut member.node, at);
                    if member.layer.poll_timeout().is_some_and(|deadline| deadline <= at) {
                        member.layer.handle_timeout(&mut member.node, at);
                    }
                    number
                }
            };
            self.settle(member);
            if self.members.get(&member).is_some_and(|member| member.layer.has_news()) {
                return Some(Step::News(member));
            }
        }
        self.now = end;
        None
    }

    /// The time since the run began.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// The id of a member, which is the same in each of its lives.
    pub fn id(&self, member: usize) -> NodeId {
        (self.ids)(member)
    }

    /// The running members, ascending.
    pub fn running(&self) -> Vec<usize> {
        self.members.keys().copied().collect()
    }

    /// Number of packets that all members have sent.
    pub fn packets(&self) -> u64 {
        self.packets
    }

    /// Bytes that a member has sent, over all its lives.
    pub fn bytes(&self, member: usize) -> u64 {
        self.bytes.get(&member).copied().unwrap_or(0)
    }

    /// A random number below `bound`, from the seed of the run.
    pub fn below(&mut self, bound: usize) -> usize {
        self.random.below(bound)
    }

    /// Takes all events and packets of a member, and schedules its next deadline.
    fn settle(&mut self, number: usize) {
        let now = self.now;
        let Some(member) = self.members.get_mut(&number) else { return };
        let mut sent = Vec::new();
        loop {
            while let Some(event) = machine::next_event(&mut member.node) {
                member.layer.handle_event(&mut member.node, now, &event);
            }
            let Some(packet) = machine::next_packet(&mut member.node, now) else { break };
            sent.push(packet);
        }
        let due = machine::deadline(&member.node).into_iter().chain(member.layer.poll_timeout()).min();
        if let Some(due) = due.map(|due| due.max(now)).filter(|due| member.wake.is_none_or(|wake| wake > *due)) {
            member.wake = Some(due);
            self.queue.push(due, 1, Due::Wake { member: number, life: member.life });
        }
        for (to, bytes) in sent {
            self.send(number, to, bytes);
        }
    }

    fn send(&mut self, from: usize, to: usize, bytes: Box<[u8]>) {
        self.packets += 1;
        *self.bytes.entry(from).or_default() += bytes.len() as u64;
        if !(self.network.reaches)(from, to) || self.random.chance(self.network.loss) {
            return;
        }
        let (shortest, longest) = self.network.latency;
        if self.random.chance(self.network.repeated) {
            let at = self.now + self.random.between(shortest, longest);
            self.queue.push(at, 0, Due::Packet { from, to, bytes: bytes.clone() });
        }
        let at = self.now + self.random.between(shortest, longest);
        self.queue.push(at, 0, Due::Packet { from, to, bytes });
    }
}

/// The calls of a node. They do not depend on the layer, so the node is compiled once, in this crate, and not again with the
/// tests of each layer.
mod machine {
    use gossip_core::{Config, Event, Identity, Instant, Lane, Node, Transmit};

    /// Unix time in milliseconds at the start of a run.
    const EPOCH_MS: u64 = 1_700_000_000_000;

    pub(super) fn start(
        me: Identity,
        member: usize,
        config: Config,
        seed: [u8; 32],
        contact: Option<usize>,
        now: Instant,
    ) -> Node<u64> {
        let mut node = Node::new(me, member as u64, config, seed, now).expect("the configuration is valid");
        node.handle_wall_clock(now, EPOCH_MS + now.as_micros() / 1000);
        if let Some(contact) = contact {
            node.join(now, contact as u64).expect("a new node may join");
        }
        node
    }

    pub(super) fn receive(node: &mut Node<u64>, now: Instant, from: usize, packet: &mut [u8]) {
        // The node itself counts invalid packets.
        _ = node.handle_packet(now, Lane::Datagram, &(from as u64), packet);
    }

    pub(super) fn wake(node: &mut Node<u64>, now: Instant) {
        if node.poll_timeout().is_some_and(|deadline| deadline <= now) {
            node.handle_timeout(now);
        }
    }

    #[inline(never)]
    pub(super) fn next_event(node: &mut Node<u64>) -> Option<Event<u64>> {
        node.poll_event()
    }

    pub(super) fn next_packet(node: &mut Node<u64>, now: Instant) -> Option<(usize, Box<[u8]>)> {
        let mut buffer = [0; 1500];
        let Transmit { to, len } = node.poll_transmit(now, Lane::Datagram, &mut buffer)?;
        Some((to as usize, Box::from(&buffer[..len])))
    }

    #[inline(never)]
    pub(super) fn deadline(node: &Node<u64>) -> Option<Instant> {
        node.poll_timeout()
    }
}
