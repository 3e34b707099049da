//! Events that a node reports to its application.

#[cfg(feature = "reports")]
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

#[cfg(feature = "broadcast")]
use crate::broadcast::{Coverage, Message, MessageId};
#[cfg(feature = "direct")]
use crate::direct::{Direct, DirectId, Undelivered};
#[cfg(feature = "broadcast")]
use crate::identity::Identity;
use crate::identity::NodeId;
#[cfg(feature = "kv")]
use crate::kv::KvEvent;
#[cfg(feature = "reports")]
use crate::kv::{Diff, Version};

/// An event for the application, from [`crate::Node::poll_event`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Event<P> {
    /// The outcome of a call to [`crate::Node::join`], reported separately for each contact (seed node).
    Join {
        /// The contact's address, as passed to `join`.
        contact: P,
        /// The number of live members that the contact knows, including itself, or the reason why the join failed.
        result: Result<usize, JoinError>,
    },
    /// Changes to the member table since the previous batch, with one entry per member, in order of first change.
    Members(Vec<MemberEvent<P>>),
    /// The network may be partitioned. This is reported in any of these cases:
    ///
    /// - This node no longer receives any packets.
    /// - At least three members, making up at least a quarter of the known members, failed at about the same time.
    /// - This node has two or more peers, and all of them failed at about the same time.
    ///
    /// The event is emitted once the counts have stabilised, and again whenever they change by an eighth of the known
    /// members. A mass failure is indistinguishable from a partition. A two-member cluster reports only
    /// [`MemberChange::Down`].
    Partition {
        /// Number of members that are still reachable, including this node.
        reachable: usize,
        /// The cluster size before the partition: the live members, plus those that were declared down during the
        /// partition or in the minute before it began. Members that left are not counted.
        roster: usize,
    },
    /// The partition reported by [`Event::Partition`] has healed: the number of missing members has fallen to at most
    /// one, or to less than an eighth of the known members. A member stops counting as missing when it returns, leaves
    /// or expires (`membership.forget_after`).
    Healed {
        /// As in [`Event::Partition`].
        reachable: usize,
        /// As in [`Event::Partition`].
        roster: usize,
    },
    /// A contact sees this node at an address other than the advertised one. Either there is NAT between them, or the
    /// advertised address is wrong. Other members send their packets to the advertised address. When the addresses
    /// match again, the event is emitted with the same address in both fields.
    SeenAt {
        /// The source address of this node's packets, as seen by the contact.
        observed: P,
        /// The address that this node advertises.
        advertised: P,
    },
    /// The path MTU to a peer is too small for full-size datagrams, so the node sends smaller datagrams to that peer
    /// for ten minutes. Messages that cannot be split may not reach the peer. To fix this, lower
    /// `transport.datagram_mtu` on all members.
    NarrowPath {
        /// The peer's address.
        peer: P,
    },
    /// A join request from a member of another cluster was rejected, because neither side has the other configured as a
    /// contact. This usually means that a failed member's address has been reused. Call [`crate::Node::join`] to merge
    /// the clusters.
    Stranger {
        /// The id of the rejected member.
        id: NodeId,
        /// The address of the rejected member.
        addr: P,
    },
    /// A packet arrived that is encrypted with a key outside this node's keyring. The sender has a different keyring or
    /// belongs to another cluster. Reported at most once a minute.
    #[cfg(feature = "sealed")]
    ForeignKey {
        /// The address of the sender.
        peer: P,
        /// The first two hexadecimal digits of the key's id; see [`crate::KeyId::mark`].
        mark: u8,
    },
    /// Two live nodes are using the same id. Both report the conflict, as do members that have heard from both.
    ///
    /// The node with the higher generation keeps the id, and the lower address breaks a tie. The other node stops
    /// without announcing a departure, and emits [`Event::Left`].
    Namesake {
        /// The conflicting id.
        id: NodeId,
        /// The node that keeps the id.
        winner: Claimant<P>,
        /// The node that gives up the id.
        loser: Claimant<P>,
    },
    /// The node has left the cluster, and no longer sends or responds to packets.
    Left,
    /// A broadcast message, delivered once.
    #[cfg(feature = "broadcast")]
    Broadcast(Message),
    /// A broadcast message from this node remains unacknowledged: no member responded despite retransmission, or there
    /// are no members to send it to. Members that join or recover while the message is cached still receive it; see
    /// [`crate::broadcast::Broadcasts::delivery`]. Reported once per message.
    #[cfg(feature = "broadcast")]
    Unacknowledged(MessageId),
    /// Some or all broadcast messages in this range were lost, and the node has stopped waiting for them.
    ///
    /// This happens in any of these cases:
    ///
    /// - No reachable member has them cached.
    /// - Later messages arrived without them.
    /// - An ordered message timed out waiting for them.
    /// - Their large payloads are no longer available.
    ///
    /// Messages published before this member joined are not reported.
    #[cfg(feature = "broadcast")]
    Gap {
        /// The publisher's id and generation.
        origin: Identity,
        /// The first missing sequence number.
        first: u64,
        /// The last sequence number that may be missing.
        last: u64,
    },
    /// A coverage survey, which measures how many members have received a broadcast message, has finished. Either the
    /// message has reached the requested share of members, or the survey timed out.
    #[cfg(feature = "broadcast")]
    Coverage(MessageId, Coverage),
    /// A direct message, delivered once.
    #[cfg(feature = "direct")]
    Direct(Direct),
    /// The outcome of a direct message sent with [`crate::Node::send_to`].
    #[cfg(feature = "direct")]
    Sent {
        /// The message's id.
        id: DirectId,
        /// `Ok` if the receiver has the message, or the reason why delivery failed.
        result: Result<(), Undelivered>,
    },
    /// A key's value changed because of a local or remote write.
    #[cfg(feature = "kv")]
    Kv(KvEvent),
    /// A write has received the number of acknowledgements requested with [`crate::kv::KvMut::await_acks`].
    #[cfg(feature = "reports")]
    Acknowledged(Version),
    /// The result of a comparison started by [`crate::kv::KvMut::diff`].
    #[cfg(feature = "reports")]
    Compared(Arc<Diff>),
    /// A member has been missing key-value writes for longer than a probe interval, or is unresponsive while writes are
    /// being made. [`crate::Node::monitor`] shows which members are lagging, and by how much.
    #[cfg(feature = "kv")]
    Diverged {
        /// Number of members that are missing writes.
        lagging: usize,
        /// Total number of members, excluding those that have left.
        known: usize,
    },
    /// As far as this node knows, all members have caught up since the last [`Event::Diverged`].
    #[cfg(feature = "kv")]
    Converged {
        /// As in [`Event::Diverged`].
        known: usize,
    },
    /// Another member's clock is more than `kv.max_clock_drift` ahead of this node's, so its writes win over concurrent
    /// ones. Reported at most once a minute.
    #[cfg(feature = "kv")]
    ClockSkew {
        /// The difference in milliseconds.
        ahead_ms: u64,
    },
    /// Events of one kind were dropped at this point in the stream because the application polled too slowly. The value
    /// is the number of dropped events. The member table and the key-value store are still up to date.
    /// [`crate::Config::max_events`] lists the kinds.
    Lagged(u64),
    /// A member, or a subscriber on that member, reads too slowly, so this node no longer slows down publishing for it.
    /// That member is now missing broadcast messages.
    ///
    /// The event is not repeated until that member has gone five minutes without missing a message.
    /// [`crate::broadcast::Broadcasts::laggards`] reports how many messages it has missed.
    #[cfg(feature = "broadcast")]
    LeftBehind(NodeId),
    /// The status returned by [`crate::Node::access_status`] has changed. Call [`crate::Node::saved_access`] and
    /// persist the result now.
    #[cfg(feature = "access")]
    Access,
}

/// One of two nodes that are using the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimant<P> {
    /// The node's generation.
    pub generation: u64,
    /// The address at which the node responds.
    pub addr: P,
}

/// A change to one member, as seen by this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEvent<P> {
    /// The member's id.
    pub id: NodeId,
    /// The member's generation.
    pub generation: u64,
    /// The member's incarnation after the change.
    pub incarnation: u64,
    /// The member's address.
    pub addr: P,
    /// The kind of change.
    pub change: MemberChange,
}

/// The kinds of change that are reported for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// The member is alive. It has joined or recovered, or is no longer suspected.
    Up,
    /// The member's address, metadata or transport hints changed.
    Updated,
    /// The member is alive again but flapping: it has failed or nearly failed three times in about ten minutes. This is
    /// reported once, instead of [`Self::Up`].
    ///
    /// Until the member has been healthy for ten minutes, its suspicion timeout is four times as long and
    /// [`Self::Suspect`] is suppressed. [`Self::Down`] and [`Self::Up`] are still reported.
    Flapping,
    /// The member is not responding. It is still a member and may refute the suspicion.
    Suspect,
    /// The member failed.
    Down,
    /// The member left gracefully.
    Left,
}

/// Why a join failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum JoinError {
    /// The contact did not respond within `membership.join_timeout`. While the node has no peers, it retries every
    /// `membership.reconnect_interval`. If the contact responds later, another [`Event::Join`] is emitted.
    NoAnswer,
}

impl fmt::Display for JoinError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoAnswer => f.write_str("the contact did not answer"),
        }
    }
}

impl core::error::Error for JoinError {}

/// The index of a member's change in the pending event batch. It may be stale, so verify the id at that index.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchPlace(pub(crate) u32);
