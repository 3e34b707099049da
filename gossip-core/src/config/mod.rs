//! Node configuration. Each setting documents its unit, range and default, and what happens when a limit is reached.

pub(crate) mod ablation;
mod broadcast;
mod direct;
#[cfg(feature = "serde")]
mod document;
mod kv;
mod membership;
#[cfg(feature = "serde")]
mod serde_duration;
#[cfg(feature = "serde")]
mod setting;
#[cfg(feature = "serde")]
pub(crate) mod units;

use crate::lane::Lane;
use alloc::string::String;
use core::fmt;
use core::time::Duration;

pub(crate) use ablation::Safeguard;
pub use broadcast::{BroadcastConfig, BroadcastMode};
pub use direct::DirectConfig;
pub use kv::KvConfig;
pub use membership::{MembershipConfig, SuspicionConfig};
#[cfg(feature = "serde")]
pub use units::{parse_duration, parse_rate, parse_size};

/// Maximum length of the cluster label in bytes.
pub const MAX_CLUSTER_LABEL: usize = 64;

/// The configuration of a node. Start from a preset and change what you need. [`crate::Node::new`] rejects invalid
/// values.
///
/// ```
/// # use gossip_core::Config;
/// let config = Config { cluster: "search".into(), memory: Some(4_000_000), ..Config::wan() };
/// ```
///
/// Later releases may add fields to this struct and to its parts, so end every struct literal with `..` and a default.
///
/// All members of a cluster must use the same label. Other settings may differ between members, but timeouts and
/// intervals should be of the same order of magnitude.
///
/// # Configuration files
/// With the `serde` feature, a `Config` can be read from TOML, JSON or any other self-describing format, either alone
/// or as a field of your own settings. `preset` selects the [preset](Config::preset), by default `lan`, and the other
/// keys override its values. Unknown keys are rejected. Ranges are checked later, by [`Config::validate`] or when the
/// node is created.
///
/// ```toml
/// preset = "wan"
/// cluster = "search"
/// transport.stream = 0
/// membership.suspicion.patience = "7.5s"
/// extra.memory = "64MB"
/// ```
///
/// The keys are the same as in the agent's file, and `docs/configuration.md` lists them. Each is named after its field,
/// except that [`Config::memory`] is `extra.memory`.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// The cluster label, at most 64 bytes. It is included in every packet's checksum, so packets from other clusters
    /// are dropped and counted. The label prevents accidental cross-talk, and is not a secret.
    pub cluster: String,
    /// Rate limit for outgoing traffic on both lanes, in bytes per second averaged over one second. `0` means no limit.
    ///
    /// Probes, acks and suspicions have the highest priority, followed by membership updates, member table digests and
    /// the other protocols. About half of one second's allowance is reserved for packets of the highest priority. A
    /// full queue drops its lowest-priority packets first. [`crate::Stats::pauses`] counts the delays, and
    /// [`crate::Stats::dropped_intents`] the drops.
    ///
    /// Each protocol is also guaranteed a share of the rate, so a busy protocol cannot starve those of lower priority.
    pub max_bytes_per_second: u64,
    /// Maximum number of events of each kind queued for [`crate::Node::poll_event`], at least 16. The kinds are member
    /// changes, key changes, broadcast messages, direct messages, message outcomes, and everything else. At the limit,
    /// new events of that kind are dropped, and [`crate::Event::Lagged`] reports how many.
    ///
    /// An application that drains the queue at least every two seconds receives bursts without loss. In addition, as
    /// long as the application keeps reading, publishers of broadcast messages are slowed down to its pace. In both
    /// cases, the queue may exceed this limit, and holds up to 16 times `broadcast.history_bytes` bytes of events of
    /// one kind.
    pub max_events: usize,
    /// The memory budget in bytes, covering the node and its heap allocations. The default, `None`, means no budget.
    /// Configuration files and error messages call it `extra.memory`, and files write `None` as 0.
    ///
    /// A budget can lower the other limits but never raises them, and it adds byte limits to stores and queues. The
    /// node rejects or drops data that does not fit, and reports or counts it. With the default datagram size, 128 000
    /// bytes are enough for all protocols. `docs/memory.md` describes how the budget is divided.
    pub memory: Option<usize>,
    /// Packet sizes.
    pub transport: TransportConfig,
    /// Membership and failure detection.
    pub membership: MembershipConfig,
    /// Broadcast messages.
    pub broadcast: BroadcastConfig,
    /// Direct (point-to-point) messages.
    pub direct: DirectConfig,
    /// The replicated key-value store.
    pub kv: KvConfig,
    /// Safeguards disabled by the ablation tests.
    #[cfg(feature = "ablation")]
    #[doc(hidden)]
    pub without: &'static [Safeguard],
}

/// Packet sizes of the transport.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct TransportConfig {
    /// Maximum datagram size in bytes: 508 to 65 507. The default, 1 200, fits every IPv6 path (RFC 8200 §5) and is
    /// also what QUIC uses (RFC 9000 §14). Every member must be able to receive the largest datagram that any other
    /// member sends. Key-value entries that do not fit are sent in parts.
    pub datagram_mtu: usize,
    /// Maximum frame size on the stream lane in bytes: 4 096 to 1 048 576, usually [`TransportConfig::FRAME`].
    /// `Some(0)` disables the stream lane.
    ///
    /// The default, `None`, leaves the choice to the driver. A bare [`Node`](crate::Node) then has no stream lane,
    /// whereas the adapters and `gossip-mesh` enable it.
    ///
    /// Set a size only if the driver polls both lanes, because large packets to members with a stream lane are queued
    /// for that lane. A low `max_bytes_per_second` reduces the frame size.
    pub stream: Option<usize>,
}

impl TransportConfig {
    /// The recommended maximum frame size, 64 KiB.
    pub const FRAME: usize = 64 << 10;
    /// The highest allowed value of `stream`.
    pub const MAX_FRAME: usize = 1 << 20;

    /// Returns the maximum frame size, or `None` if [`stream`](Self::stream) is unset or 0.
    pub fn frame_limit(&self) -> Option<usize> {
        self.stream.filter(|bytes| *bytes > 0)
    }
}

impl Default for Config {
    /// The [`Config::lan`] preset.
    fn default() -> Self {
        Self::lan()
    }
}

impl Config {
    /// Preset for members on one machine, with sub-millisecond round trips and almost no packet loss.
    ///
    /// If an uplink is slower than 2 Mbit/s, use [`Config::lan`] instead. A burst of traffic can saturate such a link
    /// for longer than this preset's timeouts, so a live member may briefly be declared down.
    pub fn local() -> Self {
        Self {
            membership: MembershipConfig {
                probe_interval: Duration::from_millis(400),
                probe_timeout: Duration::from_millis(150),
                gossip_interval: Duration::from_millis(20),
                sync_interval: Duration::from_millis(100),
                reconnect_interval: Duration::from_secs(1),
                join_retry: Duration::from_millis(100),
                join_timeout: Duration::from_secs(5),
                leave_timeout: Duration::from_millis(500),
                suspicion: SuspicionConfig { patience: Duration::from_secs(1), ..SuspicionConfig::default() },
                ..MembershipConfig::default()
            },
            broadcast: BroadcastConfig {
                gossip_interval: Duration::from_millis(20),
                announce_after: Duration::from_millis(50),
                ..BroadcastConfig::default()
            },
            kv: KvConfig {
                push_interval: Duration::from_millis(5),
                sync_interval: Duration::from_millis(50),
                ..KvConfig::default()
            },
            ..Self::lan()
        }
    }

    /// Preset for members in one data centre or region: round trips up to about 100 ms, loss up to a few percent.
    pub fn lan() -> Self {
        Self {
            cluster: String::new(),
            max_bytes_per_second: 0,
            max_events: 4096,
            memory: None,
            transport: TransportConfig { datagram_mtu: 1200, stream: None },
            membership: MembershipConfig::default(),
            broadcast: BroadcastConfig::default(),
            direct: DirectConfig::default(),
            kv: KvConfig::default(),
            #[cfg(feature = "ablation")]
            without: &[],
        }
    }

    /// Preset for members that communicate over the Internet, with round trips up to half a second and bursty loss.
    /// Like memberlist's WAN preset, it probes less often and has a longer suspicion timeout.
    pub fn wan() -> Self {
        Self {
            max_bytes_per_second: 1_000_000,
            membership: MembershipConfig {
                probe_interval: Duration::from_secs(3),
                probe_timeout: Duration::from_millis(1500),
                gossip_interval: Duration::from_millis(300),
                sync_interval: Duration::from_millis(1500),
                reconnect_interval: Duration::from_secs(10),
                join_retry: Duration::from_secs(1),
                join_timeout: Duration::from_secs(30),
                leave_timeout: Duration::from_secs(6),
                suspicion: SuspicionConfig { patience: Duration::from_millis(4500), ..SuspicionConfig::default() },
                ..MembershipConfig::default()
            },
            broadcast: BroadcastConfig {
                gossip_interval: Duration::from_millis(300),
                announce_after: Duration::from_secs(1),
                ..BroadcastConfig::default()
            },
            direct: DirectConfig { timeout: Duration::from_secs(20), ..DirectConfig::default() },
            kv: KvConfig {
                push_interval: Duration::from_millis(50),
                sync_interval: Duration::from_secs(1),
                ..KvConfig::default()
            },
            ..Self::lan()
        }
    }

    /// Returns the preset with this name: `local`, `lan` or `wan`.
    pub fn preset(name: &str) -> Option<Self> {
        match name {
            "local" => Some(Self::local()),
            "lan" => Some(Self::lan()),
            "wan" => Some(Self::wan()),
            _ => None,
        }
    }

    /// Returns the maximum packet size on a lane. With a low `max_bytes_per_second`, frames are limited to a quarter of
    /// a second's allowance, so that they do not block probes.
    pub(crate) fn longest(&self, lane: Lane) -> usize {
        let datagram = self.transport.datagram_mtu;
        match (lane, self.transport.stream) {
            (Lane::Datagram, _) | (Lane::Stream, None) => datagram,
            (Lane::Stream, Some(frame)) if self.max_bytes_per_second == 0 => frame,
            (Lane::Stream, Some(frame)) => {
                let quarter = usize::try_from(self.max_bytes_per_second / 4).unwrap_or(usize::MAX);
                frame.min(quarter.max(datagram))
            }
        }
    }

    /// Validates the configuration with the same checks as [`crate::Node::new`].
    #[cfg_attr(not(feature = "fast"), inline(never))]
    pub fn validate(&self) -> Result<(), ConfigError> {
        if self.cluster.len() > MAX_CLUSTER_LABEL {
            return Err(ConfigError { field: "cluster", must: "be at most 64 bytes long" });
        }
        check(self.max_events >= 16, "max_events", "be at least 16")?;
        check(
            (508..=65_507).contains(&self.transport.datagram_mtu),
            "transport.datagram_mtu",
            "be between 508 and 65507 bytes",
        )?;
        check(
            self.transport.frame_limit().is_none_or(|max| (4096..=TransportConfig::MAX_FRAME).contains(&max)),
            "transport.stream",
            "be 0 (no stream lane) or between 4096 and 1048576 bytes",
        )?;
        check(
            self.max_bytes_per_second == 0 || self.max_bytes_per_second >= 1000,
            "max_bytes_per_second",
            "be 0 (no limit) or at least 1000",
        )?;
        self.membership.validate()?;
        self.broadcast.validate()?;
        self.direct.validate()?;
        self.kv.validate()?;
        self.validate_budget()
    }
}

/// The error for an invalid [`Config`] field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The field's path in a configuration file, such as `membership.probe_interval`.
    pub field: &'static str,
    /// The violated requirement, phrased to follow the word "must".
    pub must: &'static str,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "configuration: {} must {}", self.field, self.must)
    }
}

impl core::error::Error for ConfigError {}

fn check(holds: bool, field: &'static str, must: &'static str) -> Result<(), ConfigError> {
    if holds { Ok(()) } else { Err(ConfigError { field, must }) }
}

/// Checks that an interval is between a millisecond and a day.
fn check_interval(interval: Duration, field: &'static str) -> Result<(), ConfigError> {
    let range = Duration::from_millis(1)..=Duration::from_secs(86_400);
    check(range.contains(&interval), field, "be between 1ms and 1day")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_preset_is_valid() {
        for name in ["local", "lan", "wan"] {
            assert_eq!(Config::preset(name).unwrap().validate(), Ok(()), "{name}");
        }
    }

    #[test]
    fn validation_error_names_the_field() {
        let mut config = Config::lan();
        config.transport.datagram_mtu = 100;
        assert_eq!(config.validate().unwrap_err().field, "transport.datagram_mtu");
    }
}
