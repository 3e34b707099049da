//! Events, as streams and handlers get them.

use std::collections::BTreeMap;

use super::committee::{Mode, Outcome};
use super::keys::KeyChange;
use crate::http::codec::{Invalid, Scalar};

parameters! {
    /// Stream events as they happen: one JSON object per line.
    ///
    /// The first line is the event `start`. All later events follow. If a reader is too slow, the event `lagged` has the
    /// number of missed events.
    #[non_exhaustive]
    pub struct WatchEvents {
        /// Only events of this kind. Repeatable: any may match. `start` and `lagged` are always sent.
        pub kind: Vec<EventKind>,
        /// Include recent past messages, oldest first.
        pub history: bool,
        /// Include the recent messages that were published after this `cursor` of an earlier stream, even if the agent has restarted since. Skip those that you have received by their `version`.
        pub from: Option<String>,
        /// Only messages of this topic. Repeatable: any may match. Other kinds of events, such as `gap`, are not affected.
        pub topic: Vec<String>,
        /// Send each payload of 64 KiB or more without encoding. Its line then has `payload_len` instead of the payload,
        /// and is followed by exactly that many bytes.
        pub raw: bool,
    }
}

words! {
    /// The kind of an event, as in its field `event`.
    pub enum EventKind {
        /// A member joined, changed, was suspected, failed, flapped or left.
        Member = "member",
        /// The network is split, and this member reaches only a part of the others.
        Partition = "partition",
        /// A partition is over.
        Healed = "healed",
        /// Members have lacked writes for longer than a probe interval.
        Diverged = "diverged",
        /// No member lacks writes any more.
        Converged = "converged",
        /// Two live members claim the same id.
        Namesake = "namesake",
        /// Other members see this member at another address than it advertises.
        Address = "address",
        /// A member of another cluster tried to join and was kept out.
        Stranger = "stranger",
        /// An attempt to join through one contact ended.
        Join = "join",
        /// A key was written or deleted.
        Key = "key",
        /// A role has another leader, or none.
        Leader = "leader",
        /// A proposal is open to votes, or has an outcome.
        Decision = "decision",
        /// The committee can decide again, or no longer.
        Mode = "mode",
        /// A broadcast message arrived or was sent here.
        Message = "message",
        /// Messages of a member are missing, and the agent no longer waits for them.
        Gap = "gap",
        /// No member acknowledged a message that was sent here.
        Unacknowledged = "unacknowledged",
        /// The agent reloaded its configuration.
        Reload = "reload",
        /// The agent has left the cluster.
        Left = "left",
        /// Events were dropped because the reader was too slow.
        Lagged = "lagged",
    }

    /// A membership change.
    pub enum MemberChange {
        Up = "up",
        Updated = "updated",
        Flapping = "flapping",
        Suspect = "suspect",
        Down = "down",
        Left = "left",
        Changed = "changed",
    }
}

impl EventKind {
    /// Whether only agents that follow the committee report such events.
    pub const fn is_of_committee(self) -> bool {
        matches!(self, Self::Leader | Self::Decision)
    }

    /// Returns all names, for error messages.
    pub fn names() -> String {
        Self::ALL.iter().map(|kind| kind.name()).collect::<Vec<_>>().join(", ")
    }
}

impl Scalar for EventKind {
    fn parse(_: &str, text: &str) -> Result<Self, Invalid> {
        let hint = || Some(format!("valid kinds are {}", Self::names()));
        Self::named(text).ok_or_else(|| Invalid { message: format!("unknown kind of event `{text}`"), hint: hint() })
    }
}

variants! {
    /// One line of the stream. The `event` field identifies its kind.
    #[serde(tag = "event", rename_all = "lowercase")]
    pub enum Event {
        Start {
            name: String,
            /// The value of `from` that replays this stream's messages. Absent if the stream excludes messages.
            #[serde(skip_serializing_if = "Option::is_none")]
            cursor: Option<String>,
        },
        Member {
            change: MemberChange,
            name: String,
            id: String,
            addr: String,
            generation: u64,
            incarnation: u64,
            #[serde(default)]
            tags: BTreeMap<String, String>,
        },
        Partition(Split),
        Healed(Split),
        Diverged(Divergence),
        Converged(Divergence),
        Namesake {
            name: String,
            id: String,
            /// Address of the member that keeps the id.
            addr: String,
            generation: u64,
            /// Address of the member that stops.
            loser_addr: String,
            loser_generation: u64,
        },
        Address {
            /// Address at which other members see this one.
            observed: String,
            /// Advertised address. Equal to `observed` when the problem is over.
            advertised: String,
        },
        Stranger { id: String, addr: String },
        Join {
            contact: String,
            #[serde(skip_serializing_if = "Option::is_none")]
            members: Option<usize>,
            #[serde(skip_serializing_if = "Option::is_none")]
            error: Option<String>,
        },
        Key(KeyChange),
        Leader {
            role: String,
            /// Null if there is no leader.
            leader: Option<String>,
            /// Fencing token of the leader.
            token: Option<u64>,
        },
        Decision {
            /// Number of the proposal.
            id: u64,
            outcome: Outcome,
        },
        Mode { mode: Mode },
        Message(Message),
        Gap {
            /// Name of the sender.
            from: String,
            generation: u64,
            /// Number of the first missing message.
            first: u64,
            /// Number of the last message that may be missing.
            last: u64,
        },
        Unacknowledged {
            /// Version of the message.
            version: String,
        },
        Reload {
            #[serde(skip_serializing_if = "Option::is_none")]
            changed: Option<Vec<String>>,
            #[serde(skip_serializing_if = "Option::is_none")]
            needs_restart: Option<Vec<String>>,
            /// Reason why nothing was changed.
            #[serde(skip_serializing_if = "Option::is_none")]
            error: Option<String>,
        },
        Left,
        Lagged { missed: u64 },
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

impl Event {
    /// Returns the kind. The first line of a stream has none that is known.
    pub const fn kind(&self) -> EventKind {
        match self {
            Self::Member { .. } => EventKind::Member,
            Self::Partition(_) => EventKind::Partition,
            Self::Healed(_) => EventKind::Healed,
            Self::Diverged(_) => EventKind::Diverged,
            Self::Converged(_) => EventKind::Converged,
            Self::Namesake { .. } => EventKind::Namesake,
            Self::Address { .. } => EventKind::Address,
            Self::Stranger { .. } => EventKind::Stranger,
            Self::Join { .. } => EventKind::Join,
            Self::Key(_) => EventKind::Key,
            Self::Leader { .. } => EventKind::Leader,
            Self::Decision { .. } => EventKind::Decision,
            Self::Mode { .. } => EventKind::Mode,
            Self::Message(_) => EventKind::Message,
            Self::Gap { .. } => EventKind::Gap,
            Self::Unacknowledged { .. } => EventKind::Unacknowledged,
            Self::Reload { .. } => EventKind::Reload,
            Self::Left => EventKind::Left,
            Self::Lagged { .. } => EventKind::Lagged,
            Self::Start { .. } | Self::Unknown => EventKind::Unknown,
        }
    }
}

answers! {
    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct Split {
        /// Number of live members, including this one.
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub reachable: usize,
        /// Number of live members and of those that went down since one minute before the partition began.
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub roster: usize,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct Divergence {
        /// Number of members that are missing writes.
        pub lagging: usize,
        /// Number of members, excluding those that have left.
        pub known: usize,
    }

    #[cfg_attr(feature = "routes", schemars(inline))]
    pub struct Message {
        pub from: String,
        pub version: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub topic: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub topic_hex: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub payload: Option<String>,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub payload_hex: Option<String>,
        /// Number of bytes that follow this line, and are the payload. Only with `raw`.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub payload_len: Option<usize>,
    }
}
