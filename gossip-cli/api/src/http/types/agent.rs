//! The agent itself: its identity, health, counters and configuration.

use std::collections::BTreeMap;

use super::members::Status;

/// Counters by name.
pub type Counters = BTreeMap<String, u64>;

/// A JSON object whose form is defined elsewhere.
#[derive(Clone, Debug, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "routes", derive(schemars::JsonSchema))]
#[cfg_attr(feature = "routes", schemars(inline))]
pub struct Object(
    #[cfg_attr(feature = "routes", schemars(with = "serde_json::Map<String, serde_json::Value>"))] pub serde_json::Value,
);

json_for!(Object);

plain! {
    /// Show the live status page.
    pub struct GetPage;

    /// Show the agent's identity, address, state and counters.
    pub struct GetInfo;

    /// Show the agent's health, and how to fix any problems.
    pub struct GetStatus;

    /// Show the configuration in effect.
    pub struct GetConfig;

    /// Show which members use each key in the keyring, and the next step of a key rotation.
    pub struct GetKeyring;

    /// Show the agent card of this member, as in the A2A protocol.
    pub struct GetCard;

    /// Show counters and gauges in the Prometheus text format.
    pub struct GetMetrics;

    /// Show this document.
    pub struct GetOpenApi;
}

words! {
    /// `warning`: the agent is working, but there are problems. `failing`: the agent cannot operate correctly.
    pub enum Condition {
        Ok = "ok",
        Warning = "warning",
        Failing = "failing",
    }
}

answers! {
    /// The response body for any status other than 200. If only the wait for `wait` or `wait_coverage` has failed, the
    /// kind is `unconfirmed`, and the body also has the fields of the usual response, with `acks` or `coverage`.
    #[non_exhaustive]
    pub struct Error {
        pub error: String,
        pub hint: Option<String>,
        /// Exit code for the command that sent the request.
        pub exit: u8,
        /// Machine-readable error kind, such as `not_found`. Later versions may add kinds.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub kind: Option<String>,
        /// With the kind `unknown_field`: the name of the parameter or field.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub field: Option<String>,
        /// With the kind `task_not_safe`: the id of the task, which exists.
        #[serde(skip_serializing_if = "Option::is_none")]
        pub task: Option<String>,
    }

    #[non_exhaustive]
    pub struct Health {
        pub status: Condition,
        /// False if this agent cannot operate correctly. Intended for health checks.
        pub healthy: bool,
        pub name: String,
        pub uptime_s: u64,
        pub members: MemberCounts,
        pub convergence: Convergence,
        /// How many members have received the messages of the last few minutes. Null if there were none.
        pub messages: Option<RecentCoverage>,
        pub traffic: Traffic,
        pub keys: usize,
        pub problems: Vec<Problem>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        pub limits: Vec<LimitUsage>,
        /// Memory of the expired keys that are retained for absent members.
        pub expired_bytes: usize,
        /// The limit on `expired_bytes`, above which the oldest keys are evicted.
        pub max_expired_bytes: usize,
    }
}

answers! {
    pub struct Info {
        pub name: String,
        pub id: String,
        pub generation: u64,
        pub incarnation: Option<u64>,
        /// Address at which other members reach this one.
        pub addr: Option<String>,
        /// Address that the agent is bound to.
        pub bind: String,
        /// Label of the cluster.
        pub cluster: String,
        /// Identity of the cluster; null if the member has never been in one.
        pub cluster_id: Option<String>,
        /// Address at which other members see this one, if it differs from `addr`.
        pub seen_at: Option<String>,
        pub tags: Option<BTreeMap<String, String>>,
        pub socket: String,
        /// Address of the HTTP port.
        pub http: Option<String>,
        /// Address of the read-only HTTP port.
        pub http_read_only: Option<String>,
        /// File with the token of the HTTP port, if the agent has generated it.
        pub http_token_file: Option<String>,
        pub data_dir: Option<String>,
        pub version: String,
        pub uptime_s: u64,
        /// Number of members by status.
        pub members: MemberCounts,
        pub kv: KvInfo,
        pub broadcast: BroadcastInfo,
        /// State of the data directory; null without one.
        pub disk: Option<DiskInfo>,
        /// Counters of the node.
        pub stats: Counters,
        pub tasks: TaskCounts,
        /// Number of open connections of the stream lane.
        pub connections: u64,
        /// Counters of the transport.
        pub transport: Counters,
        pub direct: DirectInfo,
        /// Event handlers: running, waiting events, runs by result, and dropped events.
        pub on_event: Counters,
        /// Query handlers: running, waiting queries, runs by result, and dropped queries.
        pub on_query: Counters,
        /// Dropped query requests and replies, by reason.
        pub query_dropped: Counters,
        /// Reloads of the configuration, by result.
        pub reloads: Counters,
        /// Requests and connections that were rejected without being read, by reason.
        pub http_refused: Counters,
    }

    pub struct MemberCounts {
        pub alive: usize,
        pub suspect: usize,
        pub down: usize,
        pub left: usize,
    }

    /// Task counts: tasks waiting or running on this agent, and the outcomes of tasks submitted to it.
    pub struct TaskCounts {
        pub waiting: usize,
        pub running: usize,
        pub started: u64,
        pub submitted: u64,
        pub done: u64,
        pub failed: u64,
        pub lost: u64,
        pub cancelled: u64,
        pub expired: u64,
    }

    pub struct KvInfo {
        pub entries: usize,
        pub tombstones: usize,
        /// Equal on members that have the same entries.
        pub fingerprint: String,
        /// Current revision of the keys, as used by `from` in /v1/watch.
        pub revision: String,
    }

    pub struct BroadcastInfo {
        pub history: usize,
        pub history_bytes: usize,
    }

    pub struct DirectInfo {
        /// Number of direct messages awaiting acknowledgement.
        pub pending: usize,
    }

    pub struct DiskInfo {
        /// Size of the files in bytes.
        pub bytes: u64,
        pub writes_waiting: usize,
        /// Number of writes to the journal since the start.
        pub commits: u64,
        /// Number of snapshots since the start.
        pub snapshots: u64,
        /// Whether writes are currently rejected because they cannot be stored on disk.
        pub refusing: bool,
        pub last_error: Option<String>,
    }

    /// A limit that can be reached in normal use. It is reported as a problem once usage reaches 80 %.
    #[non_exhaustive]
    pub struct LimitUsage {
        /// For example, `keys` or `delayed_tasks`. Later versions may add names.
        pub name: String,
        /// The amount in use. It may exceed `max`.
        pub used: u64,
        pub max: u64,
    }

    pub struct Convergence {
        /// Whether all members have all writes, as far as this agent knows.
        pub converged: bool,
        /// Number of members that have all writes.
        pub holding: usize,
        /// Number of members, excluding those that have left.
        pub known: usize,
        /// How long the oldest write has been missing on a member. Null if no writes are missing.
        pub oldest_ms: Option<u64>,
        /// Maximum staleness of this agent's data, relative to the members that it can reach.
        pub staleness_ms: u64,
        /// Up to 20 members that are missing writes, longest lag first.
        pub lagging: Vec<Lag>,
    }

    pub struct Lag {
        pub name: String,
        pub status: Status,
        pub writes: u64,
        /// Approximate length of these writes.
        pub bytes: u64,
        pub lag_ms: u64,
    }

    pub struct RecentCoverage {
        /// Number of spot checks in which the member had the message.
        pub have: usize,
        /// Number of spot checks that were answered. A member may be checked several times.
        #[cfg_attr(feature = "routes", schemars(range(min = 1)))]
        pub asked: usize,
        #[cfg_attr(feature = "routes", schemars(range(min = 0, max = 1)))]
        pub coverage: f64,
    }

    pub struct Traffic {
        pub bytes_sent: u64,
        pub bytes_received: u64,
        /// Average since the start.
        pub sent_per_second: u64,
        /// Average since the start.
        pub received_per_second: u64,
        pub sent_by_protocol: BytesByProtocol,
    }

    /// Bytes sent, excluding packet headers.
    pub struct BytesByProtocol {
        pub membership: u64,
        pub broadcast: u64,
        pub map: u64,
        pub monitor: u64,
        pub aggregates: u64,
        pub direct: u64,
    }

    pub struct Problem {
        /// The kind of the problem, as in the metric `gossip_problems`.
        pub kind: String,
        /// How long the problem has lasted, if known.
        pub age_ms: Option<u64>,
        /// Whether the problem prevents this agent from operating correctly.
        pub failure: bool,
        pub problem: String,
        /// The next step.
        pub next: String,
    }

    pub struct Configuration {
        /// Fields as listed by `gossip config default`.
        #[cfg_attr(feature = "routes", schemars(extend("$ref" = "#/components/schemas/Config")))]
        pub config: serde_json::Value,
        /// Dotted paths of the fields that the command line overrides.
        pub command_line: Vec<String>,
    }

    pub struct Keyring {
        /// The lines of this agent's keyring, the preferred one first.
        pub lines: Vec<KeyringLine>,
        /// The next step.
        pub next: String,
    }

    pub struct Invite {
        /// The secret string for GOSSIP_INVITE or --invite-file.
        pub invite: String,
        /// The contacts listed in the invite.
        pub contacts: Vec<String>,
        /// Whether a new member also needs a key pair of its own.
        pub needs_key_pair: bool,
    }

    pub struct KeyringLine {
        /// Id of the key, or `unsealed`.
        pub key: String,
        /// Names of the live members whose packets are sent using this keyring line.
        pub members: Vec<String>,
    }
}

impl Configuration {
    /// Returns a number such as `kv.max_value`, if this agent has such a key.
    pub fn number(&self, table: &str, key: &str) -> Option<u64> {
        self.config.get(table)?.get(key)?.as_u64()
    }
}
