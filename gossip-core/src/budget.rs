//! Divides a memory budget among the stores and queues of a node.
//!
//! A fixed part covers the node itself. The rest is divided by weights, and a protocol that is off leaves its share to
//! the others. Shares do not lend to each other, so a flood in one protocol takes nothing from another.

use crate::config::{Config, ConfigError, ExtraConfig};

/// Memory of an idle node, and that which broadcast adds for its links and the first entries of its tables.
const FIXED_BYTES: usize = 4000 * size_of::<usize>();
const FIXED_BROADCAST_BYTES: usize = 32_000;

// The weights of the shares. With all protocols they are percentages.
const MEMBERS: usize = 24;
const EVENTS: usize = 15;
const RELAY: usize = 4;
const TABLES: usize = 8;
const HISTORY: usize = 14;
const PAYLOADS: usize = 9;
const KEYS: usize = 17;
const KEY_REPAIR: usize = 6;
const DIRECT: usize = 3;

/// Memory of a member besides its metadata: its row, its path, and the records that protocols keep for it.
const MEMBER_BYTES: usize = 80 * size_of::<usize>();
/// Memory of an origin of messages, besides the bitmap of its numbers.
const ORIGIN_BYTES: usize = 400;
/// Memory of a writer of keys.
const WRITER_BYTES: usize = 200;
/// Memory of the history for each byte that it counts. Short messages take more for their indexes than it assumes.
const HISTORY_FACTOR: usize = 4;
/// The least memory of a key: its slots in the store's lists and indexes, with their spare capacity.
pub(crate) const KEY_SLOT_BYTES: usize = 24 * size_of::<usize>();
/// Memory of one entry in each of the tables for work in progress, as far as they are full at the same time.
const ROW_BYTES: usize = 600;
const MIN_ROWS: usize = 16;
/// The least memory for one unit of weight.
const MIN_UNIT: usize = 400;

/// The limits that follow from a budget, as far as [`Config`] has no field for them.
#[derive(Clone, Copy, Debug)]
#[allow(dead_code, reason = "each feature reads its own limits")]
pub(crate) struct Budget {
    /// Bytes of unread events. `None` without a budget.
    pub(crate) events: Option<usize>,
    /// Bytes of the key-value store, and of one value.
    pub(crate) keys: usize,
    pub(crate) value: usize,
    /// Number of writers in the causal context.
    pub(crate) writers: usize,
    /// Bytes of direct messages in flight.
    pub(crate) direct: usize,
    /// Bytes in each queue of relayed packets.
    pub(crate) relay: usize,
    /// Number of sequence numbers that are tracked for an origin, from its first missing message on.
    pub(crate) sequence_span: usize,
    /// Number of entries in a table for work in progress. It is a power of two, as the capacity of a full table is.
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

    /// Divides `memory` bytes, and lowers the limits of `config` to their shares. An error leaves `config` as it was.
    pub(crate) fn divide(memory: usize, config: &mut Config) -> Result<Self, ConfigError> {
        let unit = unit(memory, config)?;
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
            // One payload of half the limit may be fetched beyond it.
            lower(&mut broadcast.bulk_bytes, unit * PAYLOADS / 3 * 2);
        }
        if cfg!(feature = "direct") {
            lower(&mut config.direct.max_senders, members);
            lower(&mut config.direct.max_payload, budget.direct / 3 * 2);
        }
        Ok(budget)
    }

    pub(crate) fn is_set(&self) -> bool {
        self.events.is_some()
    }

    /// Whether the tables have only their least size. That may exceed their share, so they cannot all keep spare capacity.
    pub(crate) fn is_tight(&self) -> bool {
        self.rows == MIN_ROWS
    }

    /// Lowers the limit of a table whose entries take about a hundred bytes.
    pub(crate) fn cap(&self, limit: usize) -> usize {
        limit.min(self.rows)
    }

    /// Lowers the limit of a table whose entries take a few words.
    #[cfg(any(feature = "broadcast", feature = "kv"))]
    pub(crate) fn cap_small(&self, limit: usize) -> usize {
        limit.min(self.rows.saturating_mul(4))
    }
}

impl ExtraConfig {
    /// Checks whether a node with `config` can run with these settings, as [`crate::Node::set_extra`] does.
    ///
    /// # Errors
    /// If the memory budget is too small. The error names a size that works.
    pub fn validate(&self, config: &Config) -> Result<(), ConfigError> {
        self.memory.map_or(Ok(()), |memory| unit(memory, config).map(drop))
    }
}

/// Returns the bytes for one unit of weight.
fn unit(memory: usize, config: &Config) -> Result<usize, ConfigError> {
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

    let unit = memory.saturating_sub(fixed) / weights;
    // The smallest shares have two units, and must hold a datagram.
    if unit < MIN_UNIT.max(config.transport.datagram_mtu / 2) {
        let must = "be larger: 128000 bytes are enough, or 100 times transport.datagram_mtu if that is more";
        return Err(ConfigError { field: "extra.memory", must });
    }
    Ok(unit)
}

fn has_broadcast(config: &Config) -> bool {
    cfg!(feature = "broadcast") && config.broadcast.enabled
}

fn lower(limit: &mut usize, share: usize) {
    *limit = share.min(*limit);
}
