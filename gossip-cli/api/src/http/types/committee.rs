//! The committee: its members, locks, votes and agreed keys.

use crate::http::codec::whole;

plain! {
    /// Show the committee, and whether it can make decisions.
    pub struct GetCommittee;

}

parameters! {
    /// List locks and roles.
    pub struct ListLocks {
        /// Respond with this agent's copy even if no majority confirms it. Otherwise that gives status 503.
        pub local: bool,
    }

    /// List proposals, their votes and their outcomes.
    pub struct ListDecisions {
        /// Only this proposal.
        pub id: Option<u64>,
        /// Respond once there is an outcome, or after this time.
        #[cfg_attr(feature = "routes", schemars(range(max = 60_000)))]
        pub wait_ms: Option<u64>,
        /// Respond with this agent's copy even if no majority confirms it. Otherwise that gives status 503.
        pub local: bool,
    }

    /// Read an agreed (linearizable) key.
    pub struct GetAgreed {
        /// The key.
        pub key: String,
        /// Respond immediately with this agent's local value. Otherwise, the response reflects every earlier write.
        pub local: bool,
        /// Maximum time to wait for the committee.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Delete an agreed (linearizable) key.
    pub struct DeleteAgreed {
        /// The key.
        pub key: String,
        /// Delete only if the key has this version.
        pub if_version: Option<u64>,
        /// Maximum time to wait for the committee.
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// List the agreed keys.
    pub struct ListAgreed {
        /// Only keys that start with this prefix.
        pub prefix: Option<String>,
        /// Respond with this agent's copy even if no majority confirms it. Otherwise that gives status 503.
        pub local: bool,
    }
}

bodies! {
    /// Claim a lock or a role for as long as the request lasts.
    pub struct ClaimLock {
        pub name: String,
        /// Claims a role, for which members are elected.
        #[serde(default)]
        pub role: bool,
        /// A human-readable note, at most 256 bytes.
        #[serde(default)]
        pub note: String,
        /// A waiter gets `holder` and `place` instead of `lock`, which lists all waiters. It is much cheaper.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub brief: bool,
        /// Maximum time to wait. Without it there is no limit.
        #[serde(default, deserialize_with = "whole")]
        pub timeout_ms: Option<u64>,
    }

    /// Start a vote on a proposal. The set of voters is fixed at this point, and the committee counts the votes.
    pub struct Propose {
        /// At most 8192 bytes.
        pub text: String,
        /// Names or ids of voters. Without `voters` and `tags`, the seats of the committee vote. At most 64 in all.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub voters: Vec<String>,
        /// The live members with all these tags vote too. Each is KEY=VALUE.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        pub tags: Vec<String>,
        /// Instead of `percent`: a fraction, such as `3/4`.
        pub fraction: Option<String>,
        /// Percentage of the voters that must agree.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 100), extend("default" = 66)))]
        pub percent: Option<u64>,
        /// How long the proposal stays open.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 86_400_000)))]
        pub open_ms: Option<u64>,
        /// Maximum time to wait for the committee.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Cast this agent's vote.
    pub struct Vote {
        pub id: u64,
        pub yes: bool,
        /// At most 512 bytes.
        #[serde(default)]
        pub reason: String,
        /// Maximum time to wait for the committee.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }

    /// Write an agreed (linearizable) key.
    pub struct SetAgreed {
        /// 1 to 256 bytes.
        pub key: String,
        /// At most 8192 bytes.
        pub value: Option<String>,
        /// The value as hexadecimal digits, instead of `value`.
        pub value_hex: Option<String>,
        /// Write only if the key has this version; 0 if it must not exist. Otherwise the status is 412.
        #[serde(default, deserialize_with = "whole")]
        pub if_version: Option<u64>,
        /// Maximum time to wait for the committee.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
    }
}

words! {
    /// `read-only`: too few members of the committee are live for a decision. `none`: there is no committee.
    pub enum Mode {
        None = "none",
        Normal = "normal",
        ReadOnly = "read-only",
    }

    /// The state of a proposal.
    pub enum Outcome {
        Open = "open",
        Accepted = "accepted",
        Rejected = "rejected",
        Expired = "expired",
    }

    /// A member's vote.
    pub enum Choice {
        Yes = "yes",
        No = "no",
    }
}

variants! {
    /// One line about a claim. `since_ms` is the time since the agent wrote the previous line, which lets a reader that
    /// was paused work out how old a line is.
    #[serde(tag = "event", rename_all = "lowercase")]
    pub enum ClaimLine {
        Waiting {
            /// The lock and its holder. Null with `brief`.
            lock: Option<Lock>,
            /// With `brief`: the member that holds the lock.
            #[serde(skip_serializing_if = "Option::is_none")]
            holder: Option<String>,
            /// With `brief`: the position in the queue, where 1 is next.
            #[serde(skip_serializing_if = "Option::is_none")]
            place: Option<usize>,
            #[serde(skip_serializing_if = "Option::is_none")]
            since_ms: Option<u64>,
        },
        Granted {
            /// The fencing token.
            token: u64,
            /// The time after which the holder must stop, unless another line extends it.
            valid_ms: u64,
            #[serde(skip_serializing_if = "Option::is_none")]
            since_ms: Option<u64>,
        },
        Lost {
            /// Whether the agent is stopping. If false, it failed to renew its lease.
            #[serde(default)]
            stopping: bool,
            #[serde(skip_serializing_if = "Option::is_none")]
            since_ms: Option<u64>,
        },
        Timeout,
        /// A line of a newer version.
        #[serde(other)]
        #[cfg_attr(feature = "routes", schemars(skip))]
        Unknown,
    }
}

bodies! {
    /// Create the committee, or change its members.
    #[non_exhaustive]
    pub struct SetCommittee {
        /// Names or ids.
        #[serde(default)]
        #[cfg_attr(feature = "routes", schemars(length(max = 13)))]
        pub members: Vec<String>,
        /// Instead of `members`: the committee grows to this size automatically.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(range(min = 1, max = 13)))]
        pub size: Option<u64>,
        /// Tags that its members must have, as KEY=VALUE. Without `size`, all of them are chosen, once.
        #[serde(default)]
        pub tags: Vec<String>,
        /// Tolerate Byzantine members. This can only be set for a new committee.
        #[serde(default)]
        pub byzantine: bool,
        /// Maximum time to wait for the committee.
        #[serde(default, deserialize_with = "whole")]
        #[cfg_attr(feature = "routes", schemars(extend("default" = 10_000)))]
        pub timeout_ms: Option<u64>,
        /// Change the members even if too few of them are available for a majority. Without `size`, also create a
        /// committee even if this agent has refused keys.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        pub force: bool,
    }
}

answers! {
    #[non_exhaustive]
    pub struct Locks {
        pub locks: Vec<Lock>,
        /// With `local`: set if no majority has confirmed this list, in which case it may be out of date.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub stale: bool,
    }

    #[non_exhaustive]
    pub struct Decisions {
        pub decisions: Vec<Decision>,
        /// With `local`: set if no majority has confirmed this list, in which case it may be out of date.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub stale: bool,
    }

    #[non_exhaustive]
    pub struct AgreedKeys {
        pub entries: Vec<Agreed>,
        /// With `local`: set if no majority has confirmed this list, in which case it may be out of date.
        #[serde(skip_serializing_if = "std::ops::Not::not")]
        pub stale: bool,
    }
}

answers! {
    pub struct Committee {
        pub members: Vec<CommitteeMember>,
        /// The number of the latest decision known to this agent.
        pub height: u64,
        /// The member that proposes the next decision.
        pub leader: Option<String>,
        pub mode: Mode,
        /// Whether the committee decides nothing, whatever its `mode`, because the cluster has a second committee.
        pub halted: bool,
        /// Whether the committee tolerates Byzantine members.
        pub byzantine: bool,
        /// Members with proven Byzantine behaviour.
        pub liars: Vec<Liar>,
        /// Number of additional seat failures that the committee can tolerate. Null if there is no majority.
        pub spare: Option<usize>,
        /// Number of decisions that this agent has taken part in since it started.
        pub decisions: u64,
        /// Number of rounds that those decisions took.
        pub rounds: u64,
        /// Mean duration of those decisions.
        pub decide_ms: Option<f64>,
    }

    pub struct CommitteeMember {
        pub name: String,
        pub id: String,
        /// Whether it may vote.
        pub seat: bool,
        /// Whether it is meant to have a seat. If false and it still has one, it leaves once the new members have
        /// joined.
        pub wanted: bool,
        pub live: bool,
        /// Fraction of recent decisions in which its vote arrived when it was needed. Only seats can measure this.
        pub participation: Option<f64>,
    }

    pub struct Liar {
        pub name: String,
        /// The decision for which it signed two conflicting votes.
        pub height: u64,
    }

    pub struct Lock {
        pub name: String,
        /// Whether it is a role, for which members are elected.
        pub role: bool,
        /// The fencing token, which increases with each holder.
        pub token: u64,
        pub holder: Option<String>,
        pub note: Option<String>,
        /// Waiting claims, in order.
        pub waiting: Vec<Waiter>,
    }

    pub struct Waiter {
        pub member: String,
        pub note: String,
    }

    pub struct Proposed {
        pub id: u64,
        /// Names of the voters.
        pub voters: Vec<String>,
        /// Number of them that have to agree.
        pub needed: usize,
    }

    pub struct Voted {
        pub id: u64,
        pub vote: Choice,
    }

    pub struct Decision {
        pub id: u64,
        pub by: String,
        pub text: String,
        pub outcome: Outcome,
        /// Number of members that have to agree.
        pub needed: usize,
        pub votes: Vec<Ballot>,
    }

    pub struct Ballot {
        pub member: String,
        pub vote: Option<Choice>,
        pub reason: Option<String>,
    }

    pub struct Agreed {
        pub key: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        pub value: Option<String>,
        /// The value as hexadecimal digits, if it is not text.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub value_hex: Option<String>,
        /// Increases with each write.
        pub version: u64,
        /// Member that wrote it.
        pub by: String,
    }

    pub struct AgreedWrite {
        pub key: String,
        /// 0 after a deletion.
        pub version: u64,
    }
}
