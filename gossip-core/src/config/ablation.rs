//! Switches that disable individual safeguards, so that ablation tests can show why each is needed. They require the
//! `ablation` feature, which only those tests enable.

use super::Config;

/// A safeguard against false failure detection, or against the resurrection of deleted keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "ablation"), allow(unreachable_pub, reason = "part of the interface of those tests alone"))]
pub enum Safeguard {
    /// An ack from the suspect to any member cancels the suspicion on all members.
    Veto,
    /// Several observers must fail to reach a suspect before it is declared down.
    Confirmations,
    /// A member does not report a failed probe if the members that it asked to probe indirectly do not reply either.
    Abstention,
    /// A member pings a peer itself before it accepts a report that the peer is down.
    Asking,
    /// A version that has been seen but is no longer in the key-value store is treated as deleted.
    #[cfg(any(feature = "kv", feature = "ablation"))]
    Covering,
    /// A tombstone is garbage-collected only when its TTL has expired *and* all members have seen it.
    #[cfg(any(feature = "kv", feature = "ablation"))]
    Stability,
}

impl Config {
    /// Whether the safeguard is enabled.
    #[cfg(not(feature = "ablation"))]
    pub(crate) const fn has_safeguard(&self, _: Safeguard) -> bool {
        true
    }

    /// Whether the safeguard is enabled.
    #[cfg(feature = "ablation")]
    pub(crate) fn has_safeguard(&self, safeguard: Safeguard) -> bool {
        !self.without.contains(&safeguard)
    }
}
