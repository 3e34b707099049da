use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Settings for the replicated key-value store. Writes are pushed immediately, and anti-entropy repairs any losses.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct KvConfig {
    /// Whether the key-value store is enabled. If not, the node neither stores nor forwards entries.
    pub enabled: bool,
    /// Number of random members to which a node pushes an entry when it first receives it: 1 to 16, default 3. It
    /// applies only if broadcast is disabled or not in `tree` mode. Otherwise writes are sent as broadcast messages.
    pub fanout: usize,
    /// The batching interval for frequent writes. Infrequent writes are broadcast immediately. Default 10 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub push_interval: Duration,
    /// Minimum interval between anti-entropy requests, except for those that continue a transfer. Default 300 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub sync_interval: Duration,
    /// How far another member's clock may be ahead of this node's. A clock that is further ahead is reported, and does
    /// not advance the local hybrid logical clock. Clocks only determine which of several concurrent values is
    /// returned. 0 to one day, default 500 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub max_clock_drift: Duration,
    /// Minimum time for which tombstones are kept, unless the store runs out of capacity. Default 24 h. A tombstone is
    /// also kept until all members have seen it. Deleted keys are never resurrected, but synchronising a member that
    /// missed a garbage-collected tombstone takes more bandwidth.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub tombstone_ttl: Duration,
    /// Maximum size of a value in bytes: 64 to 1 048 576, default 65 536. For a key that holds a CRDT such as a set or
    /// a map, it is an approximate limit on the size of the key's state. Values that do not fit in a datagram are sent
    /// in parts.
    pub max_value: usize,
    /// Prefixes of the shared keys that a node with an empty store downloads first. You can list up to 16 prefixes of
    /// at most 64 bytes each. The default is none.
    pub priority: Vec<String>,
    /// Maximum number of entries from all members, excluding tombstones: at least 16, default 1 048 576.
    ///
    /// At the limit, local writes to new keys fail with `Full`. Remote entries are dropped and counted, and are
    /// requested again once there is capacity. Restoring a snapshot ignores the limit.
    ///
    /// In addition to the entries, set reconciliation uses four bytes per entry, with a minimum of 1 KiB and a maximum
    /// of 32 KiB.
    pub max_entries: usize,
    /// Number of writers that the store can track in addition to `membership.max_members`: at least 16, default 65 536.
    /// Each generation of a member is a separate writer and uses about 100 bytes.
    ///
    /// At the limit, the first write of a new generation fails with `TooManyWriters`. A writer that has departed is
    /// retired once no key holds a value that it wrote. Each counter key may use up to `32 * max_writers` bytes for the
    /// contributions of retired writers.
    pub max_writers: usize,
    /// Maximum number of local writes that can wait for acknowledgements: 1 to 65 536, default 256. Additional ones
    /// fail with `TooManyAwaited`. Each uses 24 bytes per live member.
    pub max_awaited: usize,
    /// Maximum number of live members for which [aggregates](crate::aggregate) are exact. The default is 1000, and 0
    /// disables exact aggregates. Up to this size, every change to a member's contribution is replicated immediately.
    /// Larger clusters use gossip averaging for changed values, which takes a minute or two to converge.
    pub exact_aggregates: usize,
}

impl Default for KvConfig {
    fn default() -> Self {
        Self {
            enabled: true,
            fanout: 3,
            push_interval: Duration::from_millis(10),
            sync_interval: Duration::from_millis(300),
            max_clock_drift: Duration::from_millis(500),
            tombstone_ttl: Duration::from_secs(24 * 3600),
            max_value: 1 << 16,
            priority: Vec::new(),
            max_entries: 1 << 20,
            max_writers: 1 << 16,
            max_awaited: 256,
            exact_aggregates: 1000,
        }
    }
}

impl KvConfig {
    pub(super) fn validate(&self) -> Result<(), ConfigError> {
        check((1..=16).contains(&self.fanout), "kv.fanout", "be between 1 and 16")?;
        check_interval(self.push_interval, "kv.push_interval")?;
        check_interval(self.sync_interval, "kv.sync_interval")?;
        check(self.max_clock_drift <= Duration::from_secs(86_400), "kv.max_clock_drift", "be at most 1day")?;
        check(self.tombstone_ttl >= Duration::from_secs(60), "kv.tombstone_ttl", "be at least 60s")?;
        check((64..=1 << 20).contains(&self.max_value), "kv.max_value", "be between 64 and 1048576")?;
        let priority = self.priority.len() <= 16 && self.priority.iter().all(|prefix| prefix.len() <= 64);
        check(priority, "kv.priority", "be at most 16 prefixes of at most 64 bytes each")?;
        check(self.max_entries >= 16, "kv.max_entries", "be at least 16")?;
        check(self.max_writers >= 16, "kv.max_writers", "be at least 16")?;
        check((1..=1 << 16).contains(&self.max_awaited), "kv.max_awaited", "be between 1 and 65536")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn max_clock_drift_ranges_from_zero_to_one_day() {
        let drift = |max_clock_drift| KvConfig { max_clock_drift, ..KvConfig::default() }.validate();
        assert_eq!([Duration::ZERO, Duration::from_secs(86_400)].map(drift), [Ok(()), Ok(())]);
        let error = drift(Duration::from_millis(86_400_001)).unwrap_err();
        assert_eq!(error.field, "kv.max_clock_drift");
    }
}
