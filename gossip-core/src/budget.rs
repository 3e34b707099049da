//! Divides a memory budget among a node's stores and queues.
//!
//! A fixed amount covers the node itself. The rest is divided by weight among the enabled protocols. Unused capacity is
//! not shared, so an overloaded protocol cannot starve another.

use crate::config::{Config, ConfigError};

/// Memory used by an idle node.
const FIXED_BYTES: usize = 4000 * size_of::<usize>();
/// Additional fixed memory that the broadcast protocol needs for its links and initial table entries.
const FIXED_BROADCAST_BYTES: usize = 32_000;

// The relative weights by which the memory budget is divided. They add up to 100 when all protocols are enabled.
const MEMBERS: usize = 24;
const EVENTS: usize = 15;
const RELAY: usize = 4;
const TABLES: usize = 8;
const HISTORY: usize = 14;
const PAYLOADS: usize = 9;
const KEYS: usize = 17;
const KEY_REPAIR: usize = 6;
const DIRECT: usize = 3;

/// Memory per member, excluding metadata: its table row, its path state and each protocol's state for it.
const MEMBER_BYTES: usize = 80 * size_of::<usize>();
/// Memory per broadcast origin, excluding its sequence number bitmap.
const ORIGIN_BYTES: usize = 400;
/// Memory per key-value writer.
const WRITER_BYTES: usize = 200;
/// Ratio of the message cache's actual memory usage to its own estimate. The cache underestimates the index overhead of
/// short messages.
const HISTORY_FACTOR: usize = 4;
/// Minimum memory per key: its slots in the store's lists and indexes, including spare capacity.
pub(crate) const KEY_SLOT_BYTES: usize = 24 * size_of::<usize>();
/// Memory needed per unit of `Budget::rows`. Several tables of in-flight operations can be full at the same time, so
/// this is the combined size of one entry from each of them.
const ROW_BYTES: usize = 600;
/// The lowest value of `Budget::rows`, regardless of the budget.
const MIN_ROWS: usize = 16;
/// Minimum number of bytes per unit of weight. A memory budget that yields less is rejected as too small.
const MIN_UNIT: usize = 400;

/// Limits that are derived from the memory budget and have no corresponding field in [`Config`].
#[derive(Clone, Copy, Debug)]
#[allow(dead_code, reason = "each feature reads its own limits")]
pub(crate) struct Budget {
    /// Maximum size of the unread events in bytes, or `None` if there is no budget.
    pub(crate) events: Option<usize>,
    /// Maximum size of the key-value store in bytes.
    pub(crate) keys: usize,
    /// Maximum size of a single value in bytes.
    pub(crate) value: usize,
    /// Maximum number of writers in the causal context.
    pub(crate) writers: usize,
    /// Maximum size of the direct messages in flight, in bytes.
    pub(crate) direct: usize,
    /// Maximum size of each relay queue in bytes.
    pub(crate) relay: usize,
    /// Number of sequence numbers tracked per origin, starting at its first missing message.
    pub(crate) sequence_span: usize,
    /// Maximum number of entries in a table of in-flight operations. It is a power of two, to match the table's
    /// allocated capacity.
    pub(crate) rows: usize,
}

impl Budget {
    pub(crate) const NONE: Self = Self {
        events: None,
        keys: usize::MAX,
        value: usize::MAX,
        writers: usize::MAX,
        direct: usize::MAX,
        relay: usize::MAX,
        sequence_span: usize::MAX,
        rows: usize::MAX,
    };

    /// Divides `memory` bytes into shares, and lowers the limits in `config` accordingly.
    pub(crate) fn divide(memory: usize, config: &mut Config) -> Self {
        let unit = unit(memory, config);
        let budget = Self {
            events: Some(unit * EVENTS),
            keys: unit * KEYS,
            value: unit * KEY_REPAIR / 3,
            writers: unit * KEY_REPAIR / WRITER_BYTES,
            direct: unit * DIRECT,
            relay: unit * RELAY / 2,
            sequence_span: 1 << (unit / 8).clamp(1 << 10, 1 << 14).ilog2(),
            rows: 1 << (unit * TABLES / ROW_BYTES).max(MIN_ROWS).ilog2(),
        };

        let origin_bytes = if has_broadcast(config) { ORIGIN_BYTES + budget.sequence_span / 8 } else { 0 };
        let members = unit * MEMBERS / (MEMBER_BYTES + config.membership.max_metadata + origin_bytes);
        lower(&mut config.membership.max_members, members);
        lower(&mut config.kv.max_entries, budget.keys / KEY_SLOT_BYTES);
        lower(&mut config.kv.max_awaited, budget.rows / 4);
        if cfg!(feature = "broadcast") {
            let broadcast = &mut config.broadcast;
            lower(&mut broadcast.max_origins, members);
            lower(&mut broadcast.history_bytes, unit * HISTORY / HISTORY_FACTOR);
            lower(&mut broadcast.ordered_bytes, unit * HISTORY / HISTORY_FACTOR / 2);
            // Use two thirds of the share, because one download can exceed `bulk_bytes` by up to 50 %.
            lower(&mut broadcast.bulk_bytes, unit * PAYLOADS / 3 * 2);
        }
        if cfg!(feature = "direct") {
            lower(&mut config.direct.max_senders, members);
            lower(&mut config.direct.max_payload, budget.direct / 3 * 2);
        }
        budget
    }

    #[cfg(any(feature = "broadcast", feature = "direct", feature = "kv"))]
    pub(crate) fn is_set(&self) -> bool {
        self.events.is_some()
    }

    /// Whether the budget is so small that `rows` is at its minimum. Full tables can then exceed their share of the
    /// budget, so they must release spare capacity.
    pub(crate) fn is_tight(&self) -> bool {
        self.rows == MIN_ROWS
    }

    /// Returns `limit`, lowered to fit the budget, for a table whose entries use about a hundred bytes each.
    pub(crate) fn cap(&self, limit: usize) -> usize {
        limit.min(self.rows)
    }

    /// Returns `limit`, lowered to fit the budget, for a table whose entries use only a few machine words each.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    pub(crate) fn cap_small(&self, limit: usize) -> usize {
        limit.min(self.rows.saturating_mul(4))
    }
}

impl Config {
    /// Fails if the memory budget is too small. The error suggests a sufficient size.
    pub(crate) fn validate_budget(&self) -> Result<(), ConfigError> {
        // A relay queue gets only two units, and must be able to hold one datagram.
        let min_unit = MIN_UNIT.max(self.transport.datagram_mtu / 2);
        if self.memory.is_some_and(|memory| unit(memory, self) < min_unit) {
            let must = "be larger: use 128000 bytes or 100 times transport.datagram_mtu, whichever is greater";
            return Err(ConfigError { field: "extra.memory", must });
        }
        Ok(())
    }
}

/// Returns how many bytes of the memory budget a protocol gets per unit of weight.
fn unit(memory: usize, config: &Config) -> usize {
    let mut fixed = FIXED_BYTES;
    let mut weights = MEMBERS + EVENTS + RELAY + TABLES;
    if has_broadcast(config) {
        fixed += FIXED_BROADCAST_BYTES;
        weights += HISTORY + PAYLOADS;
    }
    if cfg!(feature = "kv") && config.kv.enabled {
        weights += KEYS + KEY_REPAIR;
    }
    if cfg!(feature = "direct") && config.direct.enabled {
        weights += DIRECT;
    }

    memory.saturating_sub(fixed) / weights
}

fn has_broadcast(config: &Config) -> bool {
    cfg!(feature = "broadcast") && config.broadcast.enabled
}

fn lower(limit: &mut usize, share: usize) {
    *limit = share.min(*limit);
}
