use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use super::{ConfigError, check, check_interval};

/// Settings of the replicated key-value map. Writes are pushed at once; anti-entropy repairs losses.
#[derive(Clone, Debug, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(deny_unknown_fields))]
pub struct KvConfig {
    /// Whether the node takes part. If not, it neither holds nor relays entries.
    pub enabled: bool,
    /// Number of random members that a new entry is pushed to when it is first received: 1 to 16, default 3. Only used
    /// if broadcast is off or its mode is not `tree`; otherwise writes travel as broadcast messages.
    pub fanout: usize,
    /// Interval at which frequent writes are pushed together. Rare ones are broadcast at once. Default 10 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub push_interval: Duration,
    /// Minimum time between two anti-entropy requests, unless the second continues the first. Default 300 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub sync_interval: Duration,
    /// Maximum lead of another member's clock over this node's. A clock further ahead is reported and not followed.
    /// Clocks only decide which of several values written at the same time is shown. 0 to a day, default 500 ms.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub max_clock_drift: Duration,
    /// Minimum time that a deletion is remembered while there is room, default 24 h. It is kept until all members have
    /// seen it. A deleted key never comes back, but a member that missed a forgotten deletion takes more bytes to update.
    #[cfg_attr(feature = "serde", serde(with = "super::serde_duration"))]
    pub tombstone_ttl: Duration,
    /// Maximum length of a value in bytes, and about that of a key with another kind of value: 64 to 1 048 576, default
    /// 65 536. Values that do not fit in a datagram are sent in parts.
    pub max_value: usize,
    /// Prefixes of the shared keys that an empty node requests first: none by default, at most 16 of 64 bytes each.
    pub priority: Vec<String>,
    /// Maximum number of entries of all members, without tombstones: at least 16, default 1 048 576. At the limit
    /// local writes of new keys are refused with `Full`. Entries of others are ignored, counted, and requested again
    /// once there is room. A snapshot is restored in any case. Comparing maps takes four more bytes for each entry,
    /// between 1 KiB and 32 KiB in total.
    pub max_entries: usize,
    /// Maximum number of writers remembered, in addition to one for each of `membership.max_members`: at least 16,
    /// default 65 536. Each generation of a member is a writer of its own and takes about 100 bytes. At the limit a
    /// member that has not written in its generation is refused with `TooManyWriters`. Writers that are gone are
    /// retired once no key holds their values. The counters of a key have 32 times as many bytes for those.
    pub max_writers: usize,
    /// Maximum number of local writes that await acknowledgements: 1 to 65 536, default 256. Further ones are refused
    /// with `TooManyAwaited`. Each takes 24 bytes for each live member.
    pub max_awaited: usize,
    /// Maximum number of live members whose numbers all members get at once, so that [aggregates](crate::aggregate) are
    /// exact: default 1000, 0 for never. Larger clusters average changed numbers, which takes a minute or two.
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
    fn clocks_may_drift_by_nothing_or_up_to_a_day() {
        let drift = |max_clock_drift| KvConfig { max_clock_drift, ..KvConfig::default() }.validate();
        assert_eq!([Duration::ZERO, Duration::from_secs(86_400)].map(drift), [Ok(()), Ok(())]);
        let error = drift(Duration::from_millis(86_400_001)).unwrap_err();
        assert_eq!(error.field, "kv.max_clock_drift");
    }
}
