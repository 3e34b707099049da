//! Retires the writers that are gone, so that the store follows its live data and its present members.
//!
//! - A writer of which no key shows anything moves from the causal context into a *record* (see `records`).
//! - A writer's total in a counter or sketch moves into the *ledger* of that value (see `ledgers`).
//!
//! Both moves are ordinary writes, and lose no information. So any member may make them, and none has to be sure that a
//! writer is gone. Information is dropped only after the [`HORIZON`].

#[cfg(feature = "fast")]
mod filter;
#[cfg(feature = "values")]
mod ledgers;
#[cfg(feature = "values")]
mod older;
pub(super) mod records;
pub(super) mod roll_call;
mod upkeep;

use core::time::Duration;

#[cfg(feature = "values")]
use gossip_collections::BTreeMap;

use self::roll_call::RollCall;
#[cfg(feature = "values")]
use super::data::key::Key;
use crate::config::Config;
use crate::identity::NodeId;
use crate::time::Instant;

/// The time within which each write has to reach each member that is to return.
pub(super) const HORIZON: Duration = Duration::from_secs(30 * 24 * 3600);
/// Bytes that the ledgers of a key may take for each of `kv.max_writers`. An entry of a counter takes about 14.
const LEDGER_BYTES_PER_WRITER: usize = if cfg!(feature = "values") { 32 } else { 0 };

/// Returns the size from which the ledgers of a key take no further writers.
pub(super) fn max_ledger_bytes(config: &Config) -> usize {
    config.kv.max_writers.saturating_mul(LEDGER_BYTES_PER_WRITER)
}

/// The room for writers, from [`Node::writers`](crate::Node::writers). Each run of a member that writes is a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Writers {
    /// The number of writers that are not retired.
    pub active: usize,
    /// The number of them at which a new writer is refused.
    pub max_active: usize,
    /// About the number of retired writers that are still remembered.
    pub retired: usize,
    /// The size of the largest key whose counters or sketches have many writers. Its limit is `kv.max_value`.
    pub value_bytes: usize,
    /// The most bytes that retired writers take in the counters and sketches of one key.
    pub ledger_bytes: usize,
    /// The size from which that key retires no further writer.
    pub max_ledger_bytes: usize,
    /// A member of version 0.1.3 or older, beside which no writer is retired.
    pub waits_for: Option<NodeId>,
    /// When this node found that it was away for so long that the others have forgotten writers which it may know.
    /// It has kept all its data. So it may have brought back deleted keys, and counted old additions again.
    pub missed_horizon_at: Option<Instant>,
}

/// A key whose counters or sketches have many writers.
#[cfg_attr(not(feature = "values"), expect(dead_code, reason = "there are no counters"))]
#[derive(Debug)]
struct Watched {
    /// The revision of its ledgers, and since when this node has it.
    revision: u64,
    since: Instant,
    ledger_bytes: usize,
    /// The size of its content without the ledgers. Older members count all of it against the limit.
    value_bytes: usize,
    /// The parts of that size which this node does not count.
    start_bytes: usize,
    reserve_bytes: usize,
    /// Whether it has totals outside of its ledgers, or sibling ledgers.
    is_open: bool,
}

/// The state of retirement at one node.
#[derive(Debug, Default)]
pub(super) struct Retiring {
    started_at: Instant,
    /// The earliest time of the next look for work. It sets no timer.
    check_at: Instant,
    pub(super) roll_call: RollCall,
    /// The highest number of a record that this node had on its disk, or at `sampled_at`. None while the node is new.
    known_record: Option<u64>,
    sampled_at: Instant,
    missed_horizon_at: Option<Instant>,
    #[cfg(feature = "values")]
    watched: BTreeMap<Key, Watched>,
    #[cfg(feature = "values")]
    pub(super) has_had_ledger: bool,
    /// The last writer whose keys were searched for small counters.
    #[cfg(feature = "values")]
    searched: Option<crate::Identity>,
    /// The members that have joined since, and whether they are older ones. None until they have said so.
    #[cfg(feature = "values")]
    joiners: BTreeMap<crate::Identity, Option<bool>>,
}

impl Retiring {
    /// Returns the highest of one size among the watched keys.
    fn largest(&self, size: fn(&Watched) -> usize) -> usize {
        #[cfg(feature = "values")]
        let watched = self.watched.values();
        #[cfg(not(feature = "values"))]
        let watched = core::iter::empty();
        watched.map(size).max().unwrap_or(0)
    }

    pub(super) fn new(now: Instant) -> Self {
        Self { started_at: now, sampled_at: now, ..Self::default() }
    }
}
