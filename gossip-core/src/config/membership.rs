use alloc::string::String;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Maximum length of a zone's name in bytes.
const MAX_ZONE: usize = 32;

/// Settings for membership and failure detection: SWIM probes (Das, Gupta, Motivala, DSN 2002), quorum-based failure
/// declarations, and anti-entropy for the member table.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct MembershipConfig {
    /// SWIM's protocol period. The node pings one member per period. Default 1 s (SWIM §5).
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub probe_interval: Duration,
    /// The initial ack timeout: at most half of `probe_interval`, default 400 ms. Once a round-trip time has been
    /// measured, the timeout adapts as in RFC 6298. It can fall to a quarter of this value, or grow to several minutes
    /// on slow paths.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub probe_timeout: Duration,
    /// Number of members asked to probe an unresponsive member indirectly: 0 to 16, default 3 (`k` in SWIM §3.1).
    pub indirect_probes: usize,
    /// The conditions for declaring an unresponsive member down.
    pub suspicion: SuspicionConfig,
    /// The interval at which queued membership updates are gossiped. Default 100 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub gossip_interval: Duration,
    /// Number of random members that receive updates in each `gossip_interval`: 1 to 16, default 2.
    ///
    /// With N live members, a failure or departure is transmitted log2 N + 3 times. Other updates are sent once in full
    /// and then 7 to 10 times as a short notice, or fewer times if other members are also gossiping them.
    pub fanout: usize,
    /// Minimum interval between a node's anti-entropy digests of the member table. Default 400 ms. It is capped at
    /// eight times `probe_interval`, so that members do not remain unaware of each other for too long.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub sync_interval: Duration,
    /// The interval between reconnection attempts. In each attempt, the node tries to reach one member that is down. If
    /// the node has no live peers, it also tries one of its contacts (seed nodes). The effective interval is never
    /// shorter than the response timeout. Default 4 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub reconnect_interval: Duration,
    /// The retry interval for join requests to each contact. If no contact responds, the interval backs off to four
    /// times this value. Default 300 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub join_retry: Duration,
    /// How long to wait for a response before a join is reported as failed. The node keeps retrying in the background
    /// until the contact appears as a member. Default 10 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub join_timeout: Duration,
    /// Maximum duration of a graceful leave. Half of it is for handing off this node's writes to another member, and
    /// half for announcing the departure. The adapters and the agent wait up to 10 s longer while writes or messages
    /// are unconfirmed. Default 3 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub leave_timeout: Duration,
    /// How long members that are down or have left stay in the table, so that stale updates cannot revive them. Default
    /// 24 h.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub forget_after: Duration,
    /// Maximum size of the member table, including this node and members that are down or have left: 2 to 1 048 576,
    /// default 16 384. At the limit, the member that failed or left longest ago is evicted. If all members are live,
    /// new members are ignored and counted. The limit also applies to the update queue.
    pub max_members: usize,
    /// Maximum size of a member's metadata in bytes. The default, 512, is also the highest allowed value.
    pub max_metadata: usize,
    /// This node's zone, such as a data centre or rack: at most 32 bytes, or empty (the default) for none. A member
    /// with a zone sends three quarters of its gossip within the zone, and one quarter to other zones.
    pub zone: String,
}

/// The conditions for declaring a member down: enough of its observers must fail to reach it for long enough. Observers
/// are selected by rendezvous hashing, so all members agree on them.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct SuspicionConfig {
    /// The suspicion timeout: how long a member may be unresponsive, measured from the first unacknowledged ping.
    /// Default 2.5 s.
    ///
    /// The effective timeout adapts to the member and the network:
    ///
    /// - It doubles each time that the member refutes a suspicion, up to four times the configured value. A refutation
    ///   stops counting after ten minutes.
    /// - If acks take longer than `probe_timeout`, the difference is added, so failures are detected later on slow
    ///   paths.
    /// - If more than half of all pings are lost, the timeout grows up to threefold. The number of pings that must fail
    ///   also grows with the square of the loss rate.
    /// - If you configure less than 2.5 s, the timeout can grow to 2.5 s while responses are delayed by queueing.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub patience: Duration,
    /// Number of observers per member: 1 to 8, default 5. Observers monitor the member's heartbeats and confirm its
    /// failure.
    pub observers: usize,
    /// Number of observers that must confirm a failure: at most `observers`, default 3. If fewer observers than this
    /// are alive, all of them must confirm.
    pub confirmations: usize,
}

impl Default for MembershipConfig {
    fn default() -> Self {
        Self {
            probe_interval: Duration::from_secs(1),
            probe_timeout: Duration::from_millis(400),
            indirect_probes: 3,
            suspicion: SuspicionConfig::default(),
            gossip_interval: Duration::from_millis(100),
            fanout: 2,
            sync_interval: Duration::from_millis(400),
            reconnect_interval: Duration::from_secs(4),
            join_retry: Duration::from_millis(300),
            join_timeout: Duration::from_secs(10),
            leave_timeout: Duration::from_secs(3),
            forget_after: Duration::from_secs(24 * 3600),
            max_members: 16_384,
            max_metadata: 512,
            zone: String::new(),
        }
    }
}

impl Default for SuspicionConfig {
    fn default() -> Self {
        Self { patience: Duration::from_millis(2500), observers: 5, confirmations: 3 }
    }
}

impl MembershipConfig {
    /// Returns `sync_interval`, capped at eight probe intervals.
    pub(crate) fn effective_sync_interval(&self) -> Duration {
        self.sync_interval.min(self.probe_interval * 8)
    }

    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        for (interval, field) in [
            (self.probe_interval, "membership.probe_interval"),
            (self.probe_timeout, "membership.probe_timeout"),
            (self.gossip_interval, "membership.gossip_interval"),
            (self.sync_interval, "membership.sync_interval"),
            (self.reconnect_interval, "membership.reconnect_interval"),
            (self.join_retry, "membership.join_retry"),
            (self.join_timeout, "membership.join_timeout"),
            (self.leave_timeout, "membership.leave_timeout"),
        ] {
            check_interval(interval, field)?;
        }
        check(
            self.probe_timeout * 2 <= self.probe_interval,
            "membership.probe_timeout",
            "be at most half of membership.probe_interval",
        )?;
        check(self.indirect_probes <= 16, "membership.indirect_probes", "be at most 16")?;
        check((1..=16).contains(&self.fanout), "membership.fanout", "be between 1 and 16")?;
        check((2..=1 << 20).contains(&self.max_members), "membership.max_members", "be between 2 and 1048576")?;
        check(self.max_metadata <= 512, "membership.max_metadata", "be at most 512 bytes")?;
        check(self.zone.len() <= MAX_ZONE, "membership.zone", "be at most 32 bytes")?;
        check(
            self.forget_after >= Duration::from_secs(60),
            "membership.forget_after",
            "be at least 60s, so that members are remembered for longer than stale updates circulate",
        )?;
        let suspicion = &self.suspicion;
        check_interval(suspicion.patience, "membership.suspicion.patience")?;
        check(
            suspicion.patience >= self.probe_interval,
            "membership.suspicion.patience",
            "be at least membership.probe_interval",
        )?;
        check((1..=8).contains(&suspicion.observers), "membership.suspicion.observers", "be between 1 and 8")?;
        check(
            (1..=suspicion.observers).contains(&suspicion.confirmations),
            "membership.suspicion.confirmations",
            "be between 1 and membership.suspicion.observers",
        )
    }
}
