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
    /// The outcome of a [`crate::Node::join`]. Each contact has an outcome of its own.
    Join {
        /// The address that was given as the contact.
        contact: P,
        /// The number of live members that the contact knows, itself included, or why the join failed.
        result: Result<usize, JoinError>,
    },
    /// Changes in the member table since the last batch: one entry for each member, in the order of their first change.
    Members(Vec<MemberEvent<P>>),
    /// This node may be on one side of a split network. Either it hears nobody any more, or many members went down at
    /// about the same time: three or more that make up a quarter of the known members, or all others if there were two
    /// or more. Reported once the numbers have settled, and again when they change by an eighth of the known members. A
    /// mass crash looks the same. In a cluster of two, only the member's [`MemberChange::Down`] is reported.
    Partition {
        /// Number of live members left, this node included.
        reachable: usize,
        /// Number of members before the split: the live ones, and those declared down since one minute before it began.
        /// Members that left do not count.
        roster: usize,
    },
    /// The split reported by [`Event::Partition`] is over: fewer than an eighth of the known members are missing, or at
    /// most one member. The others came back, left, or were forgotten (`membership.forget_after`).
    Healed {
        /// As in [`Event::Partition`].
        reachable: usize,
        /// As in [`Event::Partition`].
        roster: usize,
    },
    /// A contact sees this node at another address than it advertises. Either the address is translated on the way, or
    /// the advertised one, which other members send to, is wrong. When the two agree again, the event is repeated with
    /// the same address in both fields.
    SeenAt {
        /// The address that packets of this node come from.
        observed: P,
        /// The address that this node advertises.
        advertised: P,
    },
    /// Datagrams of the usual length do not reach a peer. The node sends it shorter ones for ten minutes. Messages that
    /// cannot be divided may not arrive there. A lower `transport.datagram_mtu` on all members helps.
    NarrowPath {
        /// The peer.
        peer: P,
    },
    /// A member of another cluster asked to join and was refused, because neither application had named the other as a
    /// contact. Usually the address of a failed member was used again. [`crate::Node::join`] merges the two clusters.
    Stranger {
        /// The member that was refused.
        id: NodeId,
        /// Its address.
        addr: P,
    },
    /// A packet came that is sealed by a key outside of this node's keyring. Its sender has another keyring, or belongs to
    /// another cluster. Reported at most once a minute.
    #[cfg(feature = "sealed")]
    ForeignKey {
        /// The address of the sender.
        peer: P,
        /// The first two digits of the key's id: [`crate::KeyId::mark`].
        mark: u8,
    },
    /// Two live nodes claim the same id. Both of them report it, and so do members that heard both. The one with the
    /// higher generation keeps the id; if the generations are equal, the one at the lower address. The other stops
    /// without a goodbye and reports [`Event::Left`].
    Namesake {
        /// The id that both claim.
        id: NodeId,
        /// The node that keeps the id.
        winner: Claimant<P>,
        /// The node that gives it up.
        loser: Claimant<P>,
    },
    /// The node has left the cluster. It sends and answers nothing any more.
    Left,
    /// A broadcast message, delivered once.
    #[cfg(feature = "broadcast")]
    Broadcast(Message),
    /// Nobody acknowledged a message of this node although it was sent again, or there is nobody to send it to. Members
    /// that join or come back while the message is kept still receive it; see
    /// [`crate::broadcast::Broadcasts::delivery`]. Reported once for each message.
    #[cfg(feature = "broadcast")]
    Unacknowledged(MessageId),
    /// Some or all broadcast messages in this range are missing, and the node has stopped waiting for them. No history
    /// within reach holds them, later messages arrived without them, an ordered message waited for them too long, or
    /// nobody has their large payloads any more. Messages sent before this member joined are not reported.
    #[cfg(feature = "broadcast")]
    Gap {
        /// The member that sent the messages, and its generation.
        origin: Identity,
        /// The first number that is missing.
        first: u64,
        /// The last number that may be missing.
        last: u64,
    },
    /// A survey of a message has ended: the requested share was reached, or the time is over.
    #[cfg(feature = "broadcast")]
    Coverage(MessageId, Coverage),
    /// A direct message, delivered once.
    #[cfg(feature = "direct")]
    Direct(Direct),
    /// The outcome of a [`crate::Node::send_to`]: the receiver has the message, or why the node gave up.
    #[cfg(feature = "direct")]
    Sent {
        /// The message.
        id: DirectId,
        /// Success, or why the message was not delivered.
        result: Result<(), Undelivered>,
    },
    /// A key's value changed, by a write here or on another member.
    #[cfg(feature = "kv")]
    Kv(KvEvent),
    /// A write has the number of acknowledgements that [`crate::kv::KvMut::await_acks`] asked for.
    #[cfg(feature = "reports")]
    Acknowledged(Version),
    /// The result of a comparison started by [`crate::kv::KvMut::diff`].
    #[cfg(feature = "reports")]
    Compared(Arc<Diff>),
    /// A member has lacked writes of the key-value store for longer than a probe interval, or is silent while writes
    /// are made. [`crate::Node::monitor`] tells which members lack how much.
    #[cfg(feature = "kv")]
    Diverged {
        /// Number of members that lack writes.
        lagging: usize,
        /// Number of all members. Those that left do not count.
        known: usize,
    },
    /// No member lacks writes any more, as far as this node knows. It follows an [`Event::Diverged`].
    #[cfg(feature = "kv")]
    Converged {
        /// As in [`Event::Diverged`].
        known: usize,
    },
    /// Another member's clock is ahead of this node's by more than `kv.max_clock_drift`. Its values win over others
    /// that are written at the same time. Reported at most once a minute.
    #[cfg(feature = "kv")]
    ClockSkew {
        /// The difference in milliseconds.
        ahead_ms: u64,
    },
    /// The application polled too slowly, and this many events of one kind were dropped from this point on. The member
    /// table and the key-value store still hold the current state. [`crate::Config::max_events`] lists the kinds.
    Lagged(u64),
    /// This node has stopped waiting for a member or for a reader there, which now misses messages. Reported once, until
    /// that member has missed none for five minutes. [`crate::broadcast::Broadcasts::laggards`] has the count.
    #[cfg(feature = "broadcast")]
    LeftBehind(NodeId),
    /// [`crate::Node::access_status`] has changed. Store [`crate::Node::saved_access`] now.
    #[cfg(feature = "access")]
    Access,
}

/// One of two nodes that claim the same id.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimant<P> {
    /// The generation under which it claims the id.
    pub generation: u64,
    /// The address where it answers.
    pub addr: P,
}

/// One member's change, as seen by this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEvent<P> {
    /// The member.
    pub id: NodeId,
    /// Its generation.
    pub generation: u64,
    /// Its incarnation after the change.
    pub incarnation: u64,
    /// Its address.
    pub addr: P,
    /// The kind of change.
    pub change: MemberChange,
}

/// The kinds of change that are reported for a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemberChange {
    /// The member is alive: it is new, came back, or is no longer suspected.
    Up,
    /// The member's address, metadata or hints changed.
    Updated,
    /// The member is alive again, but flapping: it failed or nearly failed three times within about ten minutes.
    /// Reported once in place of [`Self::Up`]. Until the member has been well for ten minutes, it may be silent four
    /// times as long, and [`Self::Suspect`] is not reported for it. [`Self::Down`] and [`Self::Up`] still are.
    Flapping,
    /// The member does not answer. It is still a member and may refute the suspicion.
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
    /// The contact did not answer within `membership.join_timeout`. The node remembers it, and while it is alone it
    /// tries again every `membership.reconnect_interval`. If the contact answers, another [`Event::Join`] follows.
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

/// Index of a member's change in the open batch. It may be stale, so compare the id found there.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct BatchPlace(pub(crate) u32);
