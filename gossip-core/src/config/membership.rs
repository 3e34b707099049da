use alloc::string::String;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Maximum length of a zone's name in bytes.
const MAX_ZONE: usize = 32;

/// Settings of membership and failure detection: SWIM's probes (Das, Gupta, Motivala, DSN 2002), verdicts by quorum,
/// and anti-entropy of the member table.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct MembershipConfig {
    /// SWIM's protocol period, in which one member is pinged. Default 1 s (SWIM §5).
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub probe_interval: Duration,
    /// How long to wait for the answer to a ping before any round trip is measured. Afterwards the wait follows the
    /// round trips (RFC 6298): at least a quarter of this value, and up to some minutes on slow paths. At most half of
    /// `probe_interval`, default 400 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub probe_timeout: Duration,
    /// Number of members asked to probe one that did not answer, SWIM's k: 0 to 16, default 3 (SWIM §3.1).
    pub indirect_probes: usize,
    /// When a silent member is declared down.
    pub suspicion: SuspicionConfig,
    /// Interval at which queued updates are sent. Default 100 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub gossip_interval: Duration,
    /// Number of random members that updates are sent to in each `gossip_interval`: 1 to 16, default 2. With N live
    /// members, a failure or a departure is sent log2 N + 3 times. Other updates are sent once in full and then 7 to 10
    /// times as a short notice, or less often if other members send them, too.
    pub fanout: usize,
    /// Minimum time between two table digests of a node. Default 400 ms. Values above eight times `probe_interval`
    /// count as that, or members would miss each other for too long.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub sync_interval: Duration,
    /// Interval at which the node contacts one member that is declared down, and, if no other member is live, one
    /// contact given at join. It is never shorter than the time an answer takes. Default 4 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub reconnect_interval: Duration,
    /// Interval at which a join request is repeated to each contact. It doubles twice if none answers. Default 300 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub join_retry: Duration,
    /// Time without an answer after which a join is reported as failed. The contact is remembered, and tried again
    /// for as long as it is no member. Default 10 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub join_timeout: Duration,
    /// Maximum duration of a graceful leave: half of it to make sure that another member holds this node's writes, half
    /// to say goodbye. Default 3 s.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub leave_timeout: Duration,
    /// How long members that are down or gone stay in the table, so that old updates cannot revive them. Default 24 h.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub forget_after: Duration,
    /// Maximum number of members in the table, including this node and those that are down or have left: 2 to
    /// 1 048 576, default 16 384. At the limit the member that has been down or gone for longest is removed. If there
    /// is none, unknown members are ignored and counted. The limit also holds for queued updates.
    pub max_members: usize,
    /// Maximum length of a member's metadata in bytes: at most 512, the default.
    pub max_metadata: usize,
    /// The zone that this node is in, such as a data centre or rack: at most 32 bytes, empty (the default) for none.
    /// Members with a zone send three quarters of their gossip within it and one quarter to other zones.
    pub zone: String,
}

/// When a silent member is declared down: enough of its observers must have had no answer for long enough. Observers
/// are chosen by rendezvous hashing, so all members agree on them.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct SuspicionConfig {
    /// How long a member may be silent, counted from the first ping that it did not answer. Default 2.5 s. It doubles
    /// after a refutation and again after a second one; each refutation is forgotten after ten minutes. Where answers
    /// take longer than `probe_timeout`, the difference is added, so failures are detected later there. If more than
    /// half of all pings stay unanswered, the time grows up to threefold. The number of pings that must go unanswered
    /// grows with the square of the loss. A time below 2.5 s grows up to that while any answers wait in queues.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub patience: Duration,
    /// Number of observers of each member: 1 to 8, default 5. They expect its pings, and confirm its silence.
    pub observers: usize,
    /// Number of observers that must confirm the silence: at most `observers`, default 3, or all if fewer are alive.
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
    /// The minimum time between two table digests, with its upper limit applied.
    pub(crate) fn sync_pause(&self) -> Duration {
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
            "be at least 60s: stale news outlive a shorter memory",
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
