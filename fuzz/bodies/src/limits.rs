//! Configuration limits small enough for a fuzz input to reach.

use std::time::Duration;

use gossip_core::reserved::key::{CARD, OPINIONS, WORK};
use gossip_core::{BroadcastMode, Config};

use crate::input::Input;

/// The own keys that may exceed `kv.max_entries`.
pub(crate) const RESERVED_OWN_KEYS: [&[u8]; 3] = [WORK, CARD, OPINIONS];
/// Minimum size of an entry in a snapshot, in bytes.
const ENTRY_IN_SNAPSHOT: usize = 38;

/// Broadcast modes that inputs choose from. `Tree`, the default, is twice as likely as the others.
pub(crate) const MODES: [BroadcastMode; 8] = [
    BroadcastMode::Tree,
    BroadcastMode::Tree,
    BroadcastMode::Push,
    BroadcastMode::Pull,
    BroadcastMode::PushPull,
    BroadcastMode::EagerPushPull,
    BroadcastMode::Rumour,
    BroadcastMode::MedianCounter,
];

pub(crate) fn small_config(input: &mut Input<'_>) -> Config {
    let mut config = [Config::local(), Config::lan(), Config::wan()][input.below(3)].clone();
    (config.transport.datagram_mtu, config.transport.stream) = [(1200, None), (508, Some(4096))][input.below(2)];
    config.max_bytes_per_second = [0, 10_000][input.below(2)];
    config.max_events = 16;
    config.membership.max_members = 12;
    config.membership.forget_after = Duration::from_secs(3600);
    config.kv.max_entries = 16;
    config.kv.max_writers = 16;
    config.kv.max_awaited = 4;
    config.kv.max_value = 1024;
    config.direct.max_pending = 8;
    config.direct.max_pending_per_peer = 4;
    config.direct.max_senders = 16;
    config.kv.tombstone_ttl = Duration::from_secs(3600);
    config.broadcast.max_origins = 16;
    config.broadcast.mode = MODES[input.below(MODES.len())];
    config.broadcast.history_bytes = 64 << 10;
    config.broadcast.bulk_bytes = 64 << 10;
    config
}

/// Returns the maximum length of a packet on either lane.
pub(crate) fn longest_packet(config: &Config) -> usize {
    config.transport.stream.unwrap_or(config.transport.datagram_mtu)
}

/// Returns the maximum number of entries, including deleted ones. Reserved keys come on top.
pub(crate) fn entries(config: &Config, restored_bytes: usize) -> usize {
    config.kv.max_entries + restored_bytes / ENTRY_IN_SNAPSHOT
}

/// Returns the maximum number of reserved keys beyond that: the own ones of each member, and the committee's.
pub(crate) fn reserved_entries(config: &Config) -> usize {
    config.membership.max_members * RESERVED_OWN_KEYS.len() + 1
}
