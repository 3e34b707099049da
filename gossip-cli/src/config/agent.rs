//! Table `[agent]`: settings of the agent itself. Most of them take effect while the agent runs.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use toml::Value;

use super::table::{self, Refusal, within};
use crate::args::{LogFormat, LogLevel};
use crate::declared::DeclaredCommittee;

/// Allowed number of handlers that run at once.
const AT_ONCE: RangeInclusive<usize> = 1..=64;
/// Allowed number of events that wait for a handler.
const WAITING: RangeInclusive<usize> = 1..=65_536;
/// Allowed number of changed keys that are kept for watchers.
const WATCHED: RangeInclusive<usize> = 16..=1_048_576;
/// Allowed running time of a handler, in seconds.
const SECONDS: RangeInclusive<u64> = 1..=3_600;
/// Allowed drain time, in seconds.
const DRAIN_SECONDS: RangeInclusive<u64> = 0..=86_400;

/// Fields of the table. A command-line option with the same meaning overrides a field.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct AgentTable {
    /// `--log`.
    pub(crate) log: LogLevel,
    /// `--log-format`.
    pub(crate) log_format: LogFormat,
    /// `--bind`; empty means its default.
    pub(crate) bind: String,
    /// `--advertise`; empty means its default.
    pub(crate) advertise: String,
    /// `--join`.
    pub(crate) join: Vec<String>,
    /// `--committee`.
    pub(crate) committee: DeclaredCommittee,
    /// `--tag`; an option overrides only the tag with the same key.
    pub(crate) tags: BTreeMap<String, String>,
    /// `--on-event`.
    pub(crate) on_event: Vec<String>,
    /// `--on-query`.
    pub(crate) on_query: Vec<String>,
    pub(crate) on_event_at_once: usize,
    pub(crate) on_event_waiting: usize,
    #[serde(deserialize_with = "seconds")]
    pub(crate) on_event_seconds: u64,
    #[serde(deserialize_with = "seconds")]
    pub(crate) on_event_grace_seconds: u64,
    pub(crate) on_event_history: bool,
    pub(crate) watch_history: usize,
    /// `--drain-time`.
    #[serde(deserialize_with = "seconds")]
    pub(crate) drain_seconds: u64,
    /// Weights for `gossip submit --choose best`.
    pub(crate) task_weights: [u16; 4],
    /// Limit of the traffic that is passed on for other members; 0 means none.
    pub(crate) relay_bytes_per_second: u64,
    /// `--http`; empty means no HTTP port.
    pub(crate) http: String,
    /// `--http-allow-remote`.
    pub(crate) http_allow_remote: bool,
    /// `--http-token-file`; empty means a generated token.
    pub(crate) http_token_file: String,
    /// `--http-read-only`; empty means no such port.
    pub(crate) http_read_only: String,
}

impl Default for AgentTable {
    fn default() -> Self {
        Self {
            log: LogLevel::Info,
            log_format: LogFormat::Text,
            bind: String::new(),
            advertise: String::new(),
            join: Vec::new(),
            committee: DeclaredCommittee::Names(Vec::new()),
            tags: BTreeMap::new(),
            on_event: Vec::new(),
            on_query: Vec::new(),
            on_event_at_once: 4,
            on_event_waiting: 65_536,
            on_event_seconds: 30,
            on_event_grace_seconds: 2,
            on_event_history: false,
            watch_history: 16_384,
            drain_seconds: 5,
            task_weights: [40, 30, 20, 10],
            relay_bytes_per_second: gossip_core::DEFAULT_RELAY_LIMIT,
            http: String::new(),
            http_allow_remote: false,
            http_token_file: String::new(),
            http_read_only: String::new(),
        }
    }
}

impl AgentTable {
    /// Parses and checks the table.
    pub(super) fn read(value: Value) -> Result<Self, Refusal> {
        let read: Self = table::read("agent", value)?;
        within("agent.on_event_at_once", read.on_event_at_once, &AT_ONCE)?;
        within("agent.on_event_waiting", read.on_event_waiting, &WAITING)?;
        within("agent.on_event_seconds", read.on_event_seconds, &SECONDS)?;
        within("agent.on_event_grace_seconds", read.on_event_grace_seconds, &(0..=*SECONDS.end()))?;
        within("agent.watch_history", read.watch_history, &WATCHED)?;
        within("agent.drain_seconds", read.drain_seconds, &DRAIN_SECONDS)?;
        Ok(read)
    }

    pub(crate) fn drain_time(&self) -> Duration {
        Duration::from_secs(self.drain_seconds)
    }

    /// Sets the drain time, rounded up to seconds.
    pub(crate) fn set_drain_time(&mut self, time: Duration) -> Result<(), &'static str> {
        self.drain_seconds = whole_seconds(time);
        if DRAIN_SECONDS.contains(&self.drain_seconds) { Ok(()) } else { Err("must be 24h at most") }
    }
}

/// Reads a number of seconds, or a duration such as "2m", which is rounded up to seconds.
fn seconds<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    match Value::deserialize(deserializer)? {
        Value::String(text) => {
            gossip_cli_common::duration::parse_or_zero(&text).map(whole_seconds).map_err(D::Error::custom)
        }
        number => u64::deserialize(number).map_err(|error| D::Error::custom(error.message())),
    }
}

fn whole_seconds(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}
