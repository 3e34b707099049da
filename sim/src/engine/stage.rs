//! State shared by all nodes: event queue, network, ledger and metrics.

use std::collections::HashMap;
use std::time::Duration;

use gossip_core::broadcast::MessageId;
use gossip_core::internal::wire::ClusterKey;
use gossip_core::{Instant, Lane, NodeId};

use super::flood::Flood;
use super::ledger::Ledger;
use super::network::{Leg, Network};
use super::obstacles::node_of;
use super::queue::Queue;
use super::rounds::Rounds;
use super::streams::Streams;
use super::{inspect, rounds};
use crate::metrics::{Metrics, Plan};
use crate::random::{Random, Stream};
use crate::scenario::Spec;
use crate::scenario::spec::{Action, Op, Order, State};
use crate::trace::{Observation, Parts};

/// The Unix time in milliseconds at the beginning of every run.
const WALL_CLOCK_MS: u64 = 1_700_000_000_000;
/// Maximum number of packet buffers kept for reuse.
const SPARE_BUFFERS: usize = 1024;
/// The time that a message may spend in links and sockets, which its reported age does not include.
const TRANSIT_ALLOWANCE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) now: Instant,
    pub(crate) queue: Queue<Due>,
    pub(crate) network: Network,
    pub(super) trace: Trace,
    pub(super) streams: Streams,
    pub(super) ledger: Ledger,
    metrics: Metrics,
    plan: Plan,
    /// Whether the scenario restricts the topics of some nodes.
    topics: bool,
    /// Whether the age of each delivered message is compared with its true age.
    checks_ages: bool,
    ids: Vec<NodeId>,
    /// Looked up only, never iterated: a run must not depend on the order.
    numbers: HashMap<NodeId, usize>,
    cluster: ClusterKey,
    order: Order,
    rounds: Option<Rounds>,
    flood: Flood,
    random: Random,
    spare: Vec<Vec<u8>>,
}

/// The part of a run that is reported to the metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Trace {
    /// All events and state of the nodes, which run without layers.
    All,
    /// Nothing, but a flood of packets ends the run. Workloads watch the members.
    Floods,
    /// Nothing: a test watches the nodes and their layers.
    Nothing,
}

/// Something due at an instant.
#[derive(Debug)]
pub(crate) enum Due {
    /// A step of the scenario.
    Step(Step),
    /// An input of this machine.
    At(usize, Input),
}

/// Something that a machine has to handle.
#[derive(Debug)]
pub(crate) enum Input {
    /// A packet on its way to the machine, with the addresses that the network sees.
    Packet { from: u64, to: u64, bytes: Vec<u8>, leg: Leg, lane: Lane },
    /// Its stream may send more.
    Pump { to: usize },
    /// It learns that its stream to this address failed.
    NoStream { to: u64 },
    /// A packet that is queued there may be read.
    Read,
    /// Its next deadline has come.
    Wake,
}

/// A step of the scenario. `event` is the index of its event.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Join(usize),
    /// An alarm of a test or a workload, with its number.
    Alarm(u64),
    /// The regular checks of whole members, or of a healthy part.
    Watch,
    /// A rollout may take its next step.
    Roll,
    Begin {
        event: usize,
    },
    Snapshot {
        event: usize,
        node: usize,
    },
    Stop {
        event: usize,
        node: usize,
    },
    Start {
        event: usize,
        node: usize,
        state: State,
    },
    /// A process that is paused in turn is suspended again.
    Halt {
        event: usize,
        node: usize,
    },
    Resume {
        event: usize,
        node: usize,
    },
    /// A driver that runs at intervals has its turn.
    Turn {
        event: usize,
        node: usize,
    },
    /// An application repeats the calls that its node has refused.
    Retry {
        node: usize,
    },
    /// A node gets another keyring.
    Rekey {
        event: usize,
        node: usize,
    },
    /// An event with a duration ends.
    End {
        event: usize,
    },
    Round {
        event: usize,
        round: usize,
    },
    /// A later write in a race for a key.
    Race {
        event: usize,
        round: usize,
        index: usize,
        node: usize,
        op: Op,
    },
}

/// Whether a scenario restarts clocks at zero, and has no fault that hides elapsed time from a node.
fn checks_ages(spec: &Spec) -> bool {
    let actions = || spec.events.iter().map(|event| &event.action);
    let hides_time =
        |action: &Action| matches!(action, Action::Pause(_) | Action::Lag(_) | Action::Clock(_) | Action::Handicap(_));
    actions().any(|action| matches!(action, Action::Restart(restart) if restart.resets_clock))
        && !actions().any(hides_time)
}

impl Stage {
    pub(crate) fn new(spec: &Spec, seed: u64, trace: Trace) -> Self {
        // Ids differ by seed, because many decisions of nodes follow from them, such as the root of a broadcast tree.
        let ids = (0..spec.slots()).map(|node| NodeId::from_name(&format!("{seed}/n{node}"))).collect::<Vec<_>>();
        let plan = Plan::new(spec);
        Self {
            now: Instant::ZERO,
            queue: Queue::new(),
            network: Network::new(&spec.network, ids.len(), seed),
            trace,
            streams: Streams::new(seed),
            ledger: Ledger::default(),
            metrics: Metrics::new(&plan),
            topics: spec.events.iter().any(|event| matches!(event.action, Action::Subscribe(_))),
            checks_ages: checks_ages(spec),
            plan,
            numbers: ids.iter().enumerate().map(|(number, id)| (*id, number)).collect(),
            ids,
            cluster: ClusterKey::new(&spec.config.cluster),
            order: spec.order,
            rounds: spec.round.map(Rounds::new),
            flood: Flood::new(spec),
            random: Random::new(seed, Stream::Driver),
            spare: Vec::new(),
        }
    }

    /// Schedules a step. Steps come before packets and timers due at the same time, and keep their order.
    pub(crate) fn schedule(&mut self, after: Duration, step: Step) {
        self.queue.push(self.now + after, 0, Due::Step(step));
    }

    /// Moves time forward to the next thing that is due.
    pub(super) fn advance(&mut self, at: Instant, is_timer: bool) {
        self.now = at;
        if let Some(rounds) = &mut self.rounds {
            rounds.advance(at, is_timer);
            self.network.begin_round(rounds.number());
        }
    }

    /// Time at which a timer with this deadline fires.
    pub(super) fn wakes_at(&self, deadline: Instant) -> Instant {
        let deadline = deadline.max(self.now);
        self.rounds.as_ref().map_or(deadline, |rounds| rounds.wakes_at(deadline))
    }

    pub(super) fn schedule_wake(&mut self, at: Instant, node: usize) {
        let rank = self.rank(false);
        self.queue.push(at, rank, Due::At(node, Input::Wake));
    }

    pub(super) fn schedule_read(&mut self, at: Instant, node: usize) {
        let rank = self.rank(true);
        self.queue.push(at, rank, Due::At(node, Input::Read));
    }

    /// Whether a resumed node reads queued packets before it handles its timers.
    pub(super) fn reads_first(&mut self) -> bool {
        match self.order {
            Order::Inputs => true,
            Order::Timers => false,
            Order::Random => self.random.chance(0.5),
        }
    }

    pub(super) fn rank(&mut self, is_input: bool) -> u64 {
        match self.order {
            _ if self.rounds.is_some() => rounds::TIMERS,
            Order::Inputs => 1 + u64::from(!is_input),
            Order::Timers => 1 + u64::from(is_input),
            Order::Random => 1 + (self.random.number() >> 1),
        }
    }

    /// Hands a packet from a node to the network. `plain` is the packet without its seal.
    pub(super) fn transmit(
        &mut self,
        from: usize,
        to: u64,
        lane: Lane,
        packet: &[u8],
        plain: &[u8],
    ) -> Result<(), String> {
        let is_planned = self.trace != Trace::Nothing;
        if is_planned {
            self.flood.count(self.now)?;
        }
        let kv = if self.plan.kv { inspect::kv_bytes(plain) } else { 0 };
        let broadcast = if self.plan.broadcast { self.observe_broadcast(from, to, plain) } else { 0 };
        let broadcast = if broadcast == plain.len() { packet.len() } else { broadcast };
        self.observe(&Observation::Sent { node: from, bytes: packet.len(), of: Parts { kv, broadcast } });
        let (address, to) = (to, node_of(to));
        if is_planned && to >= self.ids.len() {
            return Ok(());
        }
        if self.plan.sites && self.network.site(from) != self.network.site(to) {
            self.observe(&Observation::Crossed { into: self.network.site(to), bytes: packet.len() });
        }
        if self.plan.newcomer.is_some() {
            self.observe(&Observation::Exchanged { between: [from, to], bytes: packet.len() });
        }
        if lane == Lane::Stream && self.rounds.is_none() {
            self.send_frame(from, address, packet);
            return Ok(());
        }
        let Some(source) = self.network.obstacles.leave(self.now, from, address) else { return Ok(()) };
        for delivery in self.network.send(self.now, from, to, packet.len()).into_iter().flatten() {
            let mut bytes = self.spare.pop().unwrap_or_default();
            bytes.clear();
            bytes.extend_from_slice(packet);
            if let Some(bit) = delivery.flipped {
                bytes[bit / 8] ^= 1 << (bit % 8);
            }
            let (at, rank) = match &self.rounds {
                Some(rounds) => rounds.arrival(inspect::is_content(plain)),
                None => (delivery.at, self.rank(true)),
            };
            self.queue.push(
                at,
                rank,
                Due::At(to, Input::Packet { from: source, to: address, bytes, leg: delivery.leg, lane }),
            );
        }
        Ok(())
    }

    /// Returns the key of the cluster's hashes, if a metric needs the contents of packets.
    pub(super) fn reads_packets(&self) -> Option<&ClusterKey> {
        (self.plan.kv || self.plan.broadcast).then_some(&self.cluster)
    }

    /// Reports the messages in a packet. Returns how many of its bytes belong to broadcast.
    fn observe_broadcast(&mut self, from: usize, to: u64, packet: &[u8]) -> usize {
        let Self { now, metrics, ledger, cluster, ids, topics, .. } = self;
        inspect::broadcast(cluster, ids[from], packet, |name, bytes| {
            if let Some(message) = ledger.message(name) {
                metrics.observe(*now, &Observation::Payload { message, bytes });
                if *topics {
                    metrics.observe(*now, &Observation::Carried { message, from, to: node_of(to), bytes });
                }
            }
        })
    }

    /// Keeps the buffer of a packet for reuse.
    pub(super) fn recycle(&mut self, buffer: Vec<u8>) {
        if self.spare.len() < SPARE_BUFFERS {
            self.spare.push(buffer);
        }
    }

    pub(super) fn observe(&mut self, seen: &Observation<'_>) {
        if self.trace == Trace::All {
            self.metrics.observe(self.now, seen);
        }
    }

    /// Records a broadcast message.
    pub(super) fn sent(&mut self, id: MessageId, topic: &str, bytes: usize, salt: u64) -> Result<(), String> {
        self.ledger.sent(self.now, &self.cluster, id, topic, bytes, salt)
    }

    /// Checks that a node does not consider an old message to be new. `age` is the age that the node reports.
    pub(super) fn check_age(&self, message: usize, age: Duration) -> Result<(), String> {
        let true_age = self.now - self.ledger.sent_at(message);
        if self.checks_ages && true_age > age * 2 + TRANSIT_ALLOWANCE {
            return Err(format!("reported the age {age:?} for a message that was sent {true_age:?} ago"));
        }
        Ok(())
    }

    pub(super) fn cluster(&self) -> &ClusterKey {
        &self.cluster
    }

    /// Whether a metric needs the sizes of writes.
    pub(super) fn weighs_writes(&self) -> bool {
        self.plan.newcomer.is_some() || self.plan.sites
    }

    /// Whether the neighbours of nodes are measured.
    pub(super) fn watches_neighbours(&self) -> bool {
        self.plan.broadcast && self.plan.crash
    }

    pub(super) fn id(&self, node: usize) -> NodeId {
        self.ids[node]
    }

    pub(super) fn number(&self, id: NodeId) -> Option<usize> {
        self.numbers.get(&id).copied()
    }

    pub(super) fn nodes(&self) -> usize {
        self.ids.len()
    }

    /// Current Unix time in milliseconds.
    pub(crate) fn wall_clock(&self) -> u64 {
        WALL_CLOCK_MS + self.now.as_micros() / 1000
    }

    pub(super) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    pub(super) fn into_metrics(self) -> Metrics {
        self.metrics
    }
}
