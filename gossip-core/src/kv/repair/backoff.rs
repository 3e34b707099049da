//! Backoff for anti-entropy that cannot succeed, for example because a member's limits are too low for some keys.
//!
//! The fingerprint of such a member never matches those of the other members. If repeated requests change neither
//! store, the difference is a *stalemate*, and further requests back off exponentially. Any change to either store
//! resets the backoff, so new writes and freed capacity take effect immediately.

use core::time::Duration;

use gossip_collections::backoff;
use gossip_collections::map::BTreeMap;

use crate::budget::Budget;
use crate::time::Instant;

/// Anti-entropy starts to back off once this many attempts have failed to repair a difference and `STALEMATE_TIME` has
/// elapsed. Until then, packet loss could explain why the difference persists.
const STALEMATE_ATTEMPTS: u32 = 8;
/// How long a difference must persist before anti-entropy starts to back off.
const STALEMATE_TIME: Duration = Duration::from_secs(10);
/// The initial backoff for a difference that anti-entropy cannot repair.
const FIRST_INTERVAL: Duration = Duration::from_secs(4);
/// Maximum number of times that the backoff doubles. A node with a memory budget allows twice as many doublings.
const MAX_DOUBLINGS: u32 = 4;
/// Maximum number of differing fingerprints that are tracked.
const MAX_DIFFERENCES: usize = 256;
/// Maximum number of causal context fingerprints in `Stalemates::answered`.
const MAX_ANSWERED: usize = 32;
/// Maximum number of rejected keys that are remembered.
const MAX_REJECTED: usize = 4096;
/// The maximum time for which this node avoids downloading a large key again after rejecting it for exceeding a limit.
/// The time is limited because a set or map may fit later, once the local copy has shrunk.
const REJECTION_LIFETIME: Duration = Duration::from_secs(3600);

#[derive(Debug)]
struct Difference {
    since: Instant,
    tries: u32,
    next_try: Instant,
}

/// Tracks a backoff for each differing fingerprint that other members have reported since the local store last changed.
#[derive(Debug, Default)]
pub(in crate::kv) struct Stalemates {
    own_fingerprints: (u64, u64),
    by_fingerprint: BTreeMap<u64, Difference>,
    /// When this node first sent missing writes to a member with a given causal context, keyed by that context's
    /// fingerprint. Changes to the local store do not clear this map.
    answered: BTreeMap<u64, Instant>,
}

impl Stalemates {
    /// Records a response to a member whose causal context has this fingerprint. Returns true if this node has been
    /// responding to the same fingerprint for a long time, which means that the responses are having no effect.
    pub(in crate::kv) fn is_repeated(&mut self, now: Instant, context: u64) -> bool {
        if self.answered.len() > MAX_ANSWERED {
            self.answered.clear();
        }
        // Ignore the fingerprint of an empty context (0), because every new member has that same fingerprint.
        context != 0 && now >= *self.answered.entry(context).or_insert(now) + STALEMATE_TIME
    }

    /// Returns whether the backoff allows a repair with a store whose fingerprint is `theirs`, and if so counts the
    /// attempt.
    pub(in crate::kv) fn try_repair(&mut self, now: Instant, own: (u64, u64), theirs: u64, budget: &Budget) -> bool {
        if self.own_fingerprints != own || self.by_fingerprint.len() > budget.cap(MAX_DIFFERENCES) {
            self.own_fingerprints = own;
            self.by_fingerprint.clear();
        }
        let difference =
            self.by_fingerprint.entry(theirs).or_insert(Difference { since: now, tries: 0, next_try: now });
        if now < difference.next_try {
            return false;
        }

        if difference.tries < STALEMATE_ATTEMPTS {
            difference.tries += 1;
        } else if now >= difference.since + STALEMATE_TIME {
            // A node with a memory budget is expected to be missing keys, so it backs off twice as fast.
            let pace = 1 + u32::from(budget.is_set());
            let doublings = (difference.tries - STALEMATE_ATTEMPTS).saturating_mul(pace);
            difference.next_try = now + backoff(FIRST_INTERVAL, doublings, MAX_DOUBLINGS * pace);
            difference.tries = difference.tries.saturating_add(1);
        }
        true
    }
}

/// The limit that a key exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum ExceededLimit {
    Entries,
    Writers,
    Size,
}

/// The checksums of large keys that were downloaded and then rejected.
#[derive(Debug, Default)]
pub(in crate::kv) struct Rejections {
    by_checksum: BTreeMap<u64, ExceededLimit>,
    forget_at: Instant,
}

impl Rejections {
    pub(in crate::kv) fn insert(&mut self, now: Instant, checksum: u64, limit: ExceededLimit, budget: &Budget) {
        if now >= self.forget_at {
            self.by_checksum.clear();
            self.forget_at = now + REJECTION_LIFETIME;
        }
        if !self.is_full(now, budget) {
            self.by_checksum.insert(checksum, limit);
        }
    }

    pub(in crate::kv) fn is_full(&self, now: Instant, budget: &Budget) -> bool {
        now < self.forget_at && self.by_checksum.len() >= budget.cap_small(MAX_REJECTED)
    }

    /// Whether the key with this checksum would be rejected again.
    pub(in crate::kv) fn holds(&self, now: Instant, checksum: u64, is_store_full: bool) -> bool {
        let limit = self.by_checksum.get(&checksum).filter(|_| now < self.forget_at);
        limit.is_some_and(|limit| *limit != ExceededLimit::Entries || is_store_full)
    }
}
