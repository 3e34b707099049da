//! The parsed form of a scenario: checked values without their text.

use std::time::Duration;

use gossip_core::Config;
pub(crate) use gossip_core::broadcast::Class;

use super::lasting::Handicap;
use super::lifecycle::{Operation, Renewal, Setup};

/// Everything that the engine needs to run a scenario.
#[derive(Clone, Debug)]
pub(crate) struct Spec {
    pub(crate) name: String,
    pub(crate) nodes: usize,
    pub(crate) duration: Duration,
    pub(crate) config: Config,
    pub(crate) network: Network,
    pub(crate) order: Order,
    /// Time that a node is busy with each packet that it reads.
    pub(crate) processing: Duration,
    /// Maximum number of bytes that wait to be read at a node.
    pub(crate) receive_buffer: usize,
    /// Length of a round, if time advances in rounds.
    pub(crate) round: Option<Duration>,
    pub(crate) join: Join,
    /// Lines of the keyring that nodes start with: numbers of keys, and 0 for `unsealed`. Without any they have none.
    pub(crate) keyring: Vec<u8>,
    /// The settings of whole members. Without them the nodes are plain ones.
    pub(crate) member: Option<Member>,
    /// Whether faults may be permanent, with only the healthy nodes being checked.
    pub(crate) is_lasting: bool,
    /// Sorted by time. Events at the same time keep the order of the file.
    pub(crate) events: Vec<Event>,
}

impl Spec {
    /// Number of nodes that may ever exist: those of the beginning and those that events add.
    pub(crate) fn slots(&self) -> usize {
        let late = self.operations().map(|it| if let Operation::Start { count, .. } = it { *count } else { 0 });
        let lasting = self.nodes + late.sum::<usize>();
        let newcomers = self.events.iter().map(|event| match &event.action {
            Action::Churn(churn) => churn.steps(self.nodes),
            Action::Operation(Operation::Script { count, .. }) => *count,
            Action::Operation(Operation::Rollout { renews: Renewal::Name, .. }) => lasting,
            _ => 0,
        });
        lasting + newcomers.sum::<usize>()
    }

    /// The operations of all events.
    pub(crate) fn operations(&self) -> impl Iterator<Item = &Operation> {
        self.events.iter().filter_map(|event| if let Action::Operation(it) = &event.action { Some(it) } else { None })
    }

    /// The workloads of all events.
    pub(crate) fn works(&self) -> impl Iterator<Item = &Work> {
        self.events.iter().filter_map(|event| if let Action::Work(work) = &event.action { Some(work) } else { None })
    }

    /// Time at which all nodes have started, and all faults and workloads of whole members are over.
    /// A fault that stays only has to have begun.
    pub(crate) fn calm(&self) -> Duration {
        let ends = self.events.iter().map(|event| if self.stays(event) { event.at } else { event.end() });
        ends.fold(self.last_join(), Duration::max)
    }

    /// Whether an event goes on until the end of a lasting run.
    pub(crate) fn stays(&self, event: &Event) -> bool {
        let is_loop = matches!(event.action, Action::Restart(Restart { up: Some(_), .. }));
        self.is_lasting && (is_loop || event.end() >= self.duration)
    }

    /// Whether this is a lasting run of plain nodes.
    pub(crate) fn has_lasting_nodes(&self) -> bool {
        self.is_lasting && self.member.is_none()
    }

    /// Time at which the last of the initial nodes starts.
    pub(crate) fn last_join(&self) -> Duration {
        if self.join.warm {
            return Duration::ZERO;
        }
        self.join.every * u32::try_from(self.nodes - 1).unwrap_or(u32::MAX)
    }
}

/// The machines of whole members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Member {
    pub(crate) key_pairs: bool,
    /// Longest time of a write.
    pub(crate) disk: Duration,
    /// Largest share by which a clock is fast or slow.
    pub(crate) drift: f64,
    /// The divisor applied to the retention periods of tasks and permits.
    pub(crate) horizons: std::num::NonZeroU32,
    /// The memory for tasks, if it is not the default.
    pub(crate) task_memory: Option<usize>,
    pub(crate) setup: Setup,
}

/// How the network treats packets.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Network {
    pub(crate) latency: Latency,
    /// Shares of packets that are lost, duplicated and corrupted, from 0 to 1.
    pub(crate) loss: f64,
    pub(crate) duplicate: f64,
    pub(crate) corrupt: f64,
    /// Maximum extra delay, drawn uniformly for each packet. Packets may overtake each other.
    pub(crate) reorder: Duration,
    /// Like `reorder`, but packets from one node to another keep their order.
    pub(crate) jitter: Duration,
    /// Loss in bursts, in addition to `loss`.
    pub(crate) bursts: Option<Bursts>,
    /// Bits per second of each node's uplink.
    pub(crate) rate: Option<u64>,
    /// Bits per second of each node's downlink.
    pub(crate) downlink: Option<u64>,
    /// Bits per second that the nodes of a site share towards all other sites, and again in the other direction.
    pub(crate) site_rate: Option<u64>,
    /// Whether each node has its site as its zone.
    pub(crate) has_zones: bool,
    pub(crate) thin: Option<Thin>,
}

/// A link that all packets of one node cross.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Thin {
    pub(crate) node: usize,
    /// Bits per second in each direction.
    pub(crate) rate: u64,
    /// Time in which the link sends a full queue.
    pub(crate) buffer: Duration,
}

/// The Gilbert-Elliott model: each path, in one direction, alternates between a good and a bad state.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Bursts {
    /// Share of packets that a path loses in the bad state.
    pub(crate) loss: f64,
    /// Mean duration of the bad state, then of the good one.
    pub(crate) lasts: Duration,
    pub(crate) every: Duration,
}

/// One-way latency of packets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Latency {
    Fixed(Duration),
    /// Drawn for each packet.
    Uniform(Duration, Duration),
    /// Drawn once for each pair of nodes, the same in both directions.
    PerPair(Duration, Duration),
    /// Nodes are random points in a square. The first value applies at one point, the second from corner to corner.
    Plane(Duration, Duration),
    /// Nodes belong to sites, which may form larger sites.
    Sites {
        /// Number of sites on each level, outermost first, in each site of the level above.
        counts: Vec<usize>,
        /// Latency ranges between the sites of each level, then between nodes of one site. Drawn once for each pair.
        between: Vec<(Duration, Duration)>,
    },
}

/// Order in which a node handles a packet and a timer that are due at the same instant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Inputs,
    Timers,
    Random,
}

/// How the cluster is formed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Join {
    /// Contacts, by node number.
    pub(crate) via: Vec<usize>,
    /// Time between the starts of two nodes: node i starts at i times this.
    pub(crate) every: Duration,
    /// All nodes start at once and know each other.
    pub(crate) warm: bool,
    /// Size of each node's metadata in bytes.
    pub(crate) metadata: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Event {
    pub(crate) at: Duration,
    pub(crate) action: Action,
}

impl Event {
    /// Time at which a fault or a workload is over. The load of plain nodes disturbs nothing. An operation
    /// may take longer, because it waits for members.
    pub(crate) fn end(&self) -> Duration {
        let lasts = match &self.action {
            Action::Partition(Partition { lasts, .. })
            | Action::Churn(Churn { lasts, .. })
            | Action::Pause(Pause { lasts, .. })
            | Action::Lag(Lag { lasts, .. })
            | Action::Link(Link { lasts, .. })
            | Action::SlowDisk { lasts, .. }
            | Action::Full { lasts, .. } => *lasts,
            Action::Obstacle(obstacle) => obstacle.lasts.unwrap_or_default(),
            Action::Restart(restart) => restart.spread + restart.down,
            Action::Operation(Operation::Stop { spread, down, .. }) => *spread + down.unwrap_or_default(),
            Action::Operation(Operation::Script { lasts, .. }) => *lasts,
            Action::Keyring(rekey) => rekey.spread,
            Action::Work(work) => {
                work.every.saturating_mul(work.times as u32 - 1).saturating_add(work.delay).max(work.waits)
            }
            Action::Crash(_)
            | Action::Leave(_)
            | Action::Loss(_)
            | Action::Clock(_)
            | Action::Handicap(_)
            | Action::Byzantine(_)
            | Action::Operation(_) => Duration::ZERO,
            Action::Subscribe(_) | Action::Broadcast(_) | Action::Kv(_) => return Duration::ZERO,
        };
        self.at.saturating_add(lasts)
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    Crash(Who),
    Restart(Restart),
    Leave(Who),
    Partition(Partition),
    Pause(Pause),
    Lag(Lag),
    Link(Link),
    Obstacle(Obstacle),
    Handicap(Handicap),
    Clock(Clock),
    Churn(Churn),
    Byzantine(Byzantine),
    /// From this time on the network loses this share of all packets.
    Loss(f64),
    Subscribe(Subscribe),
    Keyring(Rekey),
    Broadcast(Broadcast),
    Kv(Kv),
    /// The disks of whole members refuse all writes for this time.
    Full {
        who: Who,
        lasts: Duration,
    },
    Work(Work),
    /// Each write takes this long, but completes no later than the end of the event.
    SlowDisk {
        who: Who,
        takes: Duration,
        lasts: Duration,
    },
    Operation(Operation),
}

/// Calls of an application on whole members.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Work {
    pub(crate) kind: Kind,
    pub(crate) on: From,
    pub(crate) times: usize,
    pub(crate) every: Duration,
    /// Longest value, payload or input.
    pub(crate) bytes: usize,
    /// Number of different locks or keys.
    pub(crate) names: usize,
    /// Longest time for which a lock is held, a proposal is open, or a task runs.
    pub(crate) lasts: Duration,
    /// Whether a task needs the committee's permit.
    pub(crate) once: bool,
    /// Time from the event until there are workers for its tasks.
    pub(crate) waits: Duration,
    /// The time from the submission of a task to its earliest start.
    pub(crate) delay: Duration,
    /// How often a task without `once` may start again.
    pub(crate) retries: u8,
    /// The share of tasks that are cancelled.
    pub(crate) cancels: f64,
    /// Whether a run fails if its worker is cut off.
    pub(crate) needs_network: bool,
    /// The share of runs that fail.
    pub(crate) fails: f64,
    /// Whether some tasks get an expiry, an idempotency key or no retries, and some are cancelled.
    pub(crate) varies: bool,
    /// Whether messages are ordered.
    pub(crate) ordered: bool,
    /// The members that the committee shall have, and whether it tolerates liars.
    pub(crate) seats: Vec<usize>,
    pub(crate) byzantine: bool,
}

impl Work {
    pub(crate) fn needs_committee(&self) -> bool {
        self.once
            || matches!(
                self.kind,
                Kind::Committee | Kind::Lock | Kind::Agreed | Kind::Proposal | Kind::Restore | Kind::Delete
            )
    }
}

/// The kind of a workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Committee,
    Lock,
    Agreed,
    Proposal,
    Task,
    Write,
    Message,
    Expiring,
    Restore,
    Send,
    Delete,
}

/// The nodes that an event affects.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Who {
    pub(crate) pick: Pick,
    /// Select only among nodes that no fault of their own has touched.
    pub(crate) healthy: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Pick {
    Nodes(Vec<usize>),
    Count(usize),
    Fraction(f64),
}

impl Pick {
    /// The number of chosen nodes. Fractions are rounded half up, to at least one node.
    pub(crate) fn count(&self, of: usize) -> usize {
        match self {
            Self::Nodes(nodes) => nodes.len(),
            Self::Count(count) => *count,
            Self::Fraction(fraction) => ((of as f64 * fraction + 0.5).floor() as usize).max(1),
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Restart {
    pub(crate) who: Who,
    pub(crate) down: Duration,
    pub(crate) spread: Duration,
    pub(crate) state: State,
    /// In a crash loop: the time from each start to the next crash.
    pub(crate) up: Option<Duration>,
    /// Whether each new process gets a monotonic clock that starts at zero.
    pub(crate) resets_clock: bool,
}

/// State that a restarted node still has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum State {
    /// Nothing.
    Lost,
    /// The node's snapshot of the moment when it stopped.
    Kept,
    /// A snapshot that was this old when the node stopped, with the generation of that time.
    Old(Duration),
    /// The disk of a whole member, with a flipped bit in the committee's log.
    Damaged,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Partition {
    pub(crate) groups: Groups,
    pub(crate) lasts: Duration,
}

/// The sides of a partition. All nodes that are not listed form one more side.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Groups {
    /// Shares of all nodes.
    Fractions(Vec<f64>),
    Nodes(Vec<Vec<usize>>),
    /// Each node by itself.
    Each,
}

/// Something that keeps some nodes from reaching each other directly.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Obstacle {
    pub(crate) barrier: Barrier,
    /// Until the end of the scenario if absent.
    pub(crate) lasts: Option<Duration>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Barrier {
    /// The groups do not reach each other. Nodes in no group, and those in `except`, reach all.
    Cut { groups: Groups, except: Vec<usize>, one_way: bool },
    /// Each node is behind a NAT of its own, or all are behind a `shared` one.
    Nat { who: Who, nat: Nat, shared: bool },
    /// The nodes receive no datagrams, and accept no connections.
    TcpOnly { who: Who, sends_udp: bool },
    /// Nodes behind a NAT get another outer address.
    Move(Who),
}

/// The behaviour of a NAT.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Nat {
    /// How it changes addresses, and what it lets in.
    pub kind: NatKind,
    /// Time after the last outgoing datagram at which a mapping ends.
    pub expires: Duration,
}

/// The kinds of NAT. All but [`NatKind::OneToOne`] let only answers in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NatKind {
    /// Each mapping has a new outer port.
    Strict,
    /// All peers see the same outer port.
    KeepsPorts,
    /// Everybody reaches the node at its outer address, as in a cloud.
    OneToOne,
    /// The address stays as it is.
    Firewall,
}

/// The transports that a node is limited to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Filter {
    /// The node receives no datagrams, and accepts no connections.
    TcpOnly {
        /// Whether its own datagrams leave.
        sends_udp: bool,
    },
    /// No connection to or from the node is opened.
    UdpOnly,
}

/// Processes that are repeatedly paused and resumed.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Pause {
    pub(crate) who: Who,
    pub(crate) stop: Duration,
    pub(crate) run: Duration,
    pub(crate) lasts: Duration,
}

/// Nodes that read packets late.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Lag {
    pub(crate) who: Who,
    pub(crate) delay: Duration,
    pub(crate) lasts: Duration,
}

/// Nodes whose own links lose packets.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Link {
    pub(crate) who: Who,
    /// Lost shares of the packets that they send and of those sent to them, in addition to network losses.
    pub(crate) egress_loss: f64,
    pub(crate) ingress_loss: f64,
    pub(crate) lasts: Duration,
}

/// A clock jump.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Clock {
    pub(crate) who: Who,
    pub(crate) jump: Jump,
}

/// Size of a clock jump in microseconds, negative if the clock goes back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Jump {
    Wall(i64),
    Monotonic(i64),
}

/// Nodes that leave or crash in turn, and new nodes that replace them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Churn {
    /// Share of the initial nodes that is replaced each minute.
    pub(crate) per_minute: f64,
    pub(crate) lasts: Duration,
}

impl Churn {
    /// Number of nodes that are replaced.
    pub(crate) fn steps(&self, nodes: usize) -> usize {
        (nodes as f64 * self.per_minute * self.lasts.as_secs_f64() / 60.0).round() as usize
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Byzantine {
    pub(crate) who: Who,
    pub(crate) behaviour: Behaviour,
    /// Until the end of the scenario if absent.
    pub(crate) lasts: Option<Duration>,
}

/// The forged packet that a byzantine node sends each second, besides its normal traffic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Behaviour {
    /// A suspicion of a random live member, as old as the format allows.
    ForgeSuspicion,
    /// A down record about a random live member, with the highest incarnation, in the name of another one.
    ForgeVerdict,
}

/// All nodes get another keyring, each at a random time within `spread`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Rekey {
    pub(crate) lines: Vec<u8>,
    pub(crate) spread: Duration,
}

/// From this time on these nodes receive only messages of these topics.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Subscribe {
    pub(crate) who: Who,
    pub(crate) topics: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Broadcast {
    pub(crate) from: From,
    pub(crate) times: usize,
    pub(crate) every: Duration,
    pub(crate) bytes: usize,
    pub(crate) class: Class,
    pub(crate) topic: String,
    pub(crate) warmup: usize,
}

/// The nodes that send or write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum From {
    /// A live node, drawn each time.
    Random,
    /// One of these nodes that is live, drawn each time.
    OneOf(Vec<usize>),
    Node(usize),
    /// Every live node.
    All,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Kv {
    pub(crate) on: From,
    pub(crate) op: Op,
    pub(crate) keys: usize,
    /// Prefix of each key.
    pub(crate) prefix: String,
    /// Length of each key in bytes. If absent, a key is the prefix followed by its number.
    pub(crate) key_bytes: Option<usize>,
    /// Size of each value in bytes.
    pub(crate) values: usize,
    pub(crate) times: usize,
    pub(crate) every: Duration,
    pub(crate) shared: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Op {
    Set,
    Delete,
    /// Adds to a counter.
    Add,
    /// Adds an element to a set, or removes it.
    Insert,
    Remove,
    /// Sets a key on three nodes at once, deletes it on one of them 1 s later, and sets it on another 1 s after that.
    Race,
}
