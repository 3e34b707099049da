//! The ports, keys and topics reserved for the built-in protocols. Applications must not use them.

/// Reserved direct message ports.
pub mod port {
    /// Messages sent with `gossip send`.
    pub const MESSAGES: u8 = 0;
    /// Replies to queries.
    pub const QUERIES: u8 = 1;
    /// Probes and reports of reachability tests.
    pub const REACHABILITY: u8 = 2;
    /// The task queue.
    pub const TASKS: u8 = 3;
    /// The committee (consensus group).
    pub const COMMITTEE: u8 = 4;
}

/// Reserved keys in the key-value store. Each is either in one member's own namespace or *shared* (writable by any
/// member).
pub mod key {
    /// Shared key that lists the committee's members.
    pub const COMMITTEE: &[u8] = b"_committee";
    /// Key in each member's own namespace that lists the skills (task types) of its workers.
    pub const WORK: &[u8] = b"work";
    /// Key in each member's own namespace that holds its ratings of workers. It is hidden from key listings and
    /// watches.
    pub const OPINIONS: &[u8] = b"_gossip/opinions";
    /// Prefix of the keys in each member's own namespace that record the invites through which it joined. These keys
    /// are hidden from key listings and watches.
    pub const ACCESS: &[u8] = b"_gossip/access/";
    /// Key in each member's own namespace that holds its agent card, which describes its skills to Agent2Agent (A2A)
    /// clients.
    pub const CARD: &[u8] = b"card";
    /// Prefix of the keys in each member's own namespace that hold its contributions to aggregates.
    pub const AGGREGATES: &str = "aggregate/";

    /// Whether a key is for internal use, and therefore hidden from key listings and watches.
    pub fn is_internal(is_shared: bool, name: &[u8]) -> bool {
        if is_shared { name == COMMITTEE } else { name == OPINIONS || name.starts_with(ACCESS) }
    }
}

/// Reserved keys in the committee's linearizable store.
pub mod agreed {
    /// Key that holds the size to which the committee grows automatically.
    pub const GROWTH: &str = "_committee";
    /// Prefix of the permits that authorise starting an at-most-once task.
    pub const PERMITS: &str = "started/";
}

/// Reserved broadcast topics.
pub mod topic {
    /// Key-value writes. This topic is never delivered to the application.
    pub const KV: &[u8] = b"\0kv";
    /// Common prefix of the query and reachability topics.
    pub const PREFIX: &[u8] = b"@gossip/";
    /// Query requests.
    pub const QUERY: &[u8] = b"@gossip/query";
    /// Reachability test requests.
    pub const REACH: &[u8] = b"@gossip/reach";
    /// Reachability reports that could not be sent directly to the requester.
    pub const REACH_REPORT: &[u8] = b"@gossip/reach-report";
}
