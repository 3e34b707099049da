//! The trace of a run: everything that happened, in order of time. Metrics see nothing else, so a test can write a
//! trace by hand and know the right result.

use std::time::Duration;

use gossip_core::{MemberChange, Queues, Status};

use crate::scenario::spec::Class;

/// A single observation. Nodes are identified by number.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Observation<'a> {
    /// A process started and joins. Its member table is empty, except for the [`Observation::Row`]s that follow.
    Started { node: usize, generation: u64, memory: Memory },
    /// A node raised its own generation.
    GenerationRaised { node: usize, generation: u64 },
    /// A node was asked to leave. Its process still runs, but no longer counts as live.
    Leaving { node: usize },
    /// A process ended.
    Stopped { node: usize, cause: Cause },
    /// A fault affects a node from now on.
    FaultBegan { node: usize, fault: Fault },
    /// The fault no longer affects the node.
    FaultEnded { node: usize, fault: Fault },
    /// A process was suspended: it neither reads nor sends.
    Halted { node: usize },
    /// The process runs again.
    Woke { node: usize },
    /// A network partition began. It affects every node.
    PartitionBegan,
    /// The partition ended.
    PartitionEnded,
    /// The packet loss rate changed.
    LossChanged,
    /// The first packet since the end of the partition crossed its former border.
    Reunited,
    /// The row of the subject in the observer's member table, from now on. `None` if there is none.
    Row { observer: usize, subject: usize, held: Option<Held> },
    /// The observer's application received this event about the subject.
    Reported { observer: usize, subject: usize, generation: u64, incarnation: u64, change: MemberChange },
    /// A node sent a packet. The network may still lose it.
    Sent { node: usize, bytes: usize, of: Parts },
    /// A sent packet carries this many payload bytes of a message.
    Payload { message: usize, bytes: usize },
    /// A node broadcast a message. Messages are numbered in this order, from 0. Unmeasured ones are warm-up.
    Broadcast { node: usize, bytes: usize, class: Class, measured: bool },
    /// A node refused a broadcast or a write because a limit of its configuration was reached.
    Refused { write: bool },
    /// Nodes that do not want the topic of the latest broadcast, ascending, without its sender.
    Unwanted { by: &'a [usize] },
    /// Like `Payload`, with both ends of the packet. Reported only if the scenario restricts topics.
    Carried { message: usize, from: usize, to: usize, bytes: usize },
    /// A message was delivered to a node's application.
    Delivered { message: usize, node: usize, hops: u32 },
    /// A node accepted a write. `deleted` means that the key is empty there afterwards, and `seen` is the write of the
    /// key that it held right before. A write of one `piece` leaves all other pieces of the key unchanged.
    Written { write: usize, key: usize, node: usize, deleted: bool, seen: Option<usize>, piece: Option<Piece> },
    /// Size of key and value of the next write, and whether the scenario's first `kv` event makes it. Reported only if
    /// the plan has a newcomer or sites.
    Weighed { bytes: usize, is_first: bool },
    /// A packet was sent to another site.
    Crossed { into: u64, bytes: usize },
    /// A packet was sent between two nodes. Reported only if the plan has a newcomer.
    Exchanged { between: [usize; 2], bytes: usize },
    /// A node now holds this newest write of its key. Concurrent writes of a key are reported one by one.
    Applied { write: usize, node: usize },
    /// A node holds nothing of a key any more. `write` is any write of that key.
    Gone { write: usize, node: usize },
    /// Neighbours of a node in the broadcast overlay, from now on.
    Neighbours { node: usize, of: &'a [usize] },
    /// Fill levels of a node's queues, when it stopped or at the end of the run.
    Queues(Queues),
    /// Fill levels of the uplink queues, if uplinks have a rate.
    Uplinks(Uplinks),
    /// A node's estimate of the round trip between two others at the end of the run, and the true value.
    Estimated { estimate: Option<Duration>, actual: Duration },
    /// All live entries of a node at the end of the run, as the ascending numbers of their writes.
    Contents { node: usize, writes: &'a [usize] },
}

/// The queues in front of the uplinks, over the whole run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Uplinks {
    /// Largest number of bytes queued in front of any uplink.
    pub(crate) peak_bytes: u64,
    pub(crate) limit_bytes: u64,
    /// Packets dropped because a queue was full.
    pub(crate) dropped: u64,
}

/// A part of a key's value: an element of its set, or one addition to its counter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Piece {
    /// Number of the piece within its key.
    pub(crate) number: usize,
    /// Whether the write removed the piece.
    pub(crate) removed: bool,
}

/// Bytes of a packet by protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Parts {
    /// Sections of the key-value map.
    pub(crate) kv: usize,
    /// The whole packet if it was made for broadcast, otherwise only its broadcast sections. Payload is included.
    pub(crate) broadcast: usize,
}

/// One row of a member table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Held {
    pub(crate) status: Status,
    pub(crate) generation: u64,
    pub(crate) incarnation: u64,
}

/// State that a process kept from its previous life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Memory {
    /// None: this is its first life, or its state was lost.
    Lost,
    /// All of it.
    Kept,
    /// An old snapshot, taken some time before the previous life ended.
    Old,
}

/// Why a process ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// A crash without restart.
    Crash,
    /// A crash caused by a churn event.
    Churn,
    /// A restart: the process starts again later.
    Restart,
    /// The end of a graceful leave.
    Left,
}

/// A fault that does not end the node's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    /// The process stops and runs in turn.
    Pause,
    /// The node reads packets late.
    Lag,
    /// The node's link loses packets that it sends or should receive.
    Link,
    /// One of the node's clocks jumped.
    Clock,
    /// The node sends forged packets.
    Byzantine,
}

impl Fault {
    /// Whether the fault may make the node look dead to others.
    pub(crate) fn slows(self) -> bool {
        matches!(self, Self::Pause | Self::Lag | Self::Link)
    }
}
