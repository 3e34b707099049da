//! Switches that turn off single safeguards, so that a test can show what each is for. They only exist with the feature
//! `ablation`, which nothing but those tests sets.

use super::Config;

/// A safeguard against false verdicts about silent members, or against deleted keys that come back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "ablation"), allow(unreachable_pub, reason = "part of the interface of those tests alone"))]
pub enum Safeguard {
    /// An answer from the suspect to any member ends the suspicion everywhere.
    Veto,
    /// Several observers of a suspect must get no answer before it is declared down.
    Confirmations,
    /// A member that does not hear its helpers either accuses nobody.
    Abstention,
    /// Before a member believes another's verdict, it asks the subject itself.
    Asking,
    /// A version that was seen but is no longer in the key-value store counts as deleted.
    #[cfg(any(feature = "kv", feature = "ablation"))]
    Covering,
    /// A deletion is forgotten when its time is over *and* all members have seen it.
    #[cfg(any(feature = "kv", feature = "ablation"))]
    Stability,
}

impl Config {
    /// Whether the safeguard is on.
    #[cfg(not(feature = "ablation"))]
    pub(crate) const fn keeps(&self, _: Safeguard) -> bool {
        true
    }

    /// Whether the safeguard is on.
    #[cfg(feature = "ablation")]
    pub(crate) fn keeps(&self, safeguard: Safeguard) -> bool {
        !self.without.contains(&safeguard)
    }
}
