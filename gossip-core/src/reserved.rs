//! The ports, keys and topics that this project's own protocols use. Applications must choose others.

/// Ports of direct messages.
pub mod port {
    /// Messages of `gossip send`.
    pub const MESSAGES: u8 = 0;
    /// Replies to queries.
    pub const QUERIES: u8 = 1;
    /// Probes and reports of reachability tests.
    pub const REACHABILITY: u8 = 2;
    /// Tasks.
    pub const TASKS: u8 = 3;
    /// The committee.
    pub const COMMITTEE: u8 = 4;
}

/// Keys of the key-value store.
pub mod key {
    /// Shared key that names the members of the committee.
    pub const COMMITTEE: &[u8] = b"_committee";
    /// Own key with the skills of a member's workers.
    pub const WORK: &[u8] = b"work";
    /// Own key with a member's opinions on workers. Lists and watches of keys leave it out.
    pub const OPINIONS: &[u8] = b"_gossip/opinions";
    /// Prefix of the own keys that show by which invites a member has come. Lists and watches of keys leave them out.
    pub const ACCESS: &[u8] = b"_gossip/access/";
    /// Own key with a member's agent card.
    pub const CARD: &[u8] = b"card";
    /// Prefix of the own keys with a member's contributions to aggregates.
    pub const AGGREGATES: &str = "aggregate/";

    /// Whether members write a key for themselves. Lists and watches leave it out.
    #[doc(hidden)]
    pub fn is_internal(is_shared: bool, name: &[u8]) -> bool {
        if is_shared { name == COMMITTEE } else { name == OPINIONS || name.starts_with(ACCESS) }
    }
}

/// Keys that the committee agrees on.
pub mod agreed {
    /// The size to which the committee grows by itself.
    pub const GROWTH: &str = "_committee";
    /// Prefix of the permits to start a task that must start only once.
    pub const PERMITS: &str = "started/";
}

/// Topics of broadcasts.
pub mod topic {
    /// Writes of the key-value store. The application never sees this topic.
    pub const KV: &[u8] = b"\0kv";
    /// Prefix of the topics below.
    pub const PREFIX: &[u8] = b"@gossip/";
    /// Questions of queries.
    pub const QUERY: &[u8] = b"@gossip/query";
    /// Questions of reachability tests.
    pub const REACH: &[u8] = b"@gossip/reach";
    /// Reports of reachability tests that could not be sent to the asking member directly.
    pub const REACH_REPORT: &[u8] = b"@gossip/reach-report";
}
