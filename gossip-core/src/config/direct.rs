use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Settings for direct (point-to-point) messages, which are retransmitted until acknowledged and delivered at most
/// once.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct DirectConfig {
    /// Whether direct messages are enabled. If not, the node neither sends nor acknowledges them.
    pub enabled: bool,
    /// Delivery timeout for a message, default 5 s. The timer resets whenever an earlier message is delivered. For a
    /// message sent as a frame (stream packet) over a slow link, the timeout is up to twice as long.
    ///
    /// A datagram is first retransmitted after the measured round-trip time, but no sooner than half of
    /// `membership.probe_timeout`. The delay then doubles each time, up to `membership.probe_interval`. A frame is
    /// retransmitted only if it is known to be lost.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub timeout: Duration,
    /// Maximum number of messages in flight to other members: 1 to 65 536, default 1 024. Additional messages are
    /// rejected.
    pub max_pending: usize,
    /// Maximum number of messages in flight to one member: 1 to 512, default 256. Additional messages are rejected.
    pub max_pending_per_peer: usize,
    /// Maximum message size in bytes, default 65 536. Larger messages are rejected. A message must also fit in one
    /// datagram, or in one frame if both members have a stream lane.
    pub max_payload: usize,
    /// Maximum number of senders tracked for deduplication: at least 16, default 16 384. At the limit, a sender that
    /// has been idle for twice `timeout` is evicted. If there is no such sender, messages from new senders are
    /// rejected.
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
