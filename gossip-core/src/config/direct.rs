use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Settings of messages to a single member. They are repeated until they are acknowledged, and delivered at most once.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct DirectConfig {
    /// Whether the node takes part. If not, it neither sends nor acknowledges direct messages.
    pub enabled: bool,
    /// How long a message is tried before the node gives up. The time begins anew whenever a message ahead of it
    /// arrives. A frame on a slow link gets up to twice as long. Default 5 s.
    ///
    /// A datagram is repeated after the measured round trip, but at least half of `membership.probe_timeout`. Each
    /// further wait doubles, up to `membership.probe_interval`. A frame is repeated only if it is known to be lost.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub timeout: Duration,
    /// Maximum number of messages in flight to all members: 1 to 65 536, default 1 024. Further ones are refused.
    pub max_pending: usize,
    /// Maximum number of messages in flight to one member: 1 to 512, default 256. Further ones are refused.
    pub max_pending_per_peer: usize,
    /// Maximum length of a message in bytes, default 65 536; longer ones are refused. A message must also fit in one
    /// datagram, or in one frame if both ends have a stream lane.
    pub max_payload: usize,
    /// Maximum number of senders remembered to detect duplicates: at least 16, default 16 384. At the limit a sender
    /// that was silent for twice `timeout` is forgotten. If there is none, new senders are refused.
    pub max_senders: usize,
}

impl Default for DirectConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            timeout: Duration::from_secs(5),
            max_pending: 1024,
            max_pending_per_peer: 256,
            max_payload: 65_536,
            max_senders: 16_384,
        }
    }
}

impl DirectConfig {
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        check_interval(self.timeout, "direct.timeout")?;
        check((1..=1 << 16).contains(&self.max_pending), "direct.max_pending", "be between 1 and 65536")?;
        check((1..=512).contains(&self.max_pending_per_peer), "direct.max_pending_per_peer", "be between 1 and 512")?;
        check(self.max_senders >= 16, "direct.max_senders", "be at least 16")
    }
}
