//! Configuration limits small enough for a fuzz input to reach, and the memory bounds derived from them.

use std::time::Duration;

use gossip_core::reserved::key::{CARD, OPINIONS, WORK};
use gossip_core::{BroadcastMode, Config};

use crate::input::Input;

/// The own keys that may exceed `kv.max_entries`.
pub(crate) const RESERVED_OWN_KEYS: [&[u8]; 3] = [WORK, CARD, OPINIONS];
/// Minimum size of an entry in a snapshot, in bytes.
const ENTRY_IN_SNAPSHOT: usize = 38;
/// Memory for each byte of a snapshot. Its smallest parts are runs of one counter, each from a different writer.
const RESTORED: usize = 16;
/// Memory for the state of a key, as a multiple of the longest value: eight for long values, more for many small ones.
const ITEM: usize = 32;
/// Memory for a key that arrives in parts, beyond the longest value. Includes the queue of such keys, and new writes.
const FETCHED: usize = 256 << 10;
/// Maximum capacity of the queues for 4096, 8192, 1024 and 4096 intents, and of all small structures, in bytes.
const QUEUES: usize = 3 << 20;
/// Memory for the members that parts are exchanged with, and for the requests in both directions.
const BULK: usize = 512 << 10;
/// Memory for the slots of settled direct messages, as many as one run can create.
const SETTLED: usize = 128 << 10;
/// Memory of the queues before the first packet arrives.
const FEW_INTENTS: usize = 64 << 10;
/// Maximum memory that the intents themselves hold: 128 records, 64 wanted messages and 128 ranges each.
const INTENTS: usize = 4096 * 512 + 8192 * 2048 + 1024 * 5120;
/// Maximum queue capacity for each byte of a packet: a message of a few bytes can lead to four intents.
const ROOM_FOR_A_BYTE: usize = 128;
/// Maximum memory of intents for each byte of a packet: an empty page can lead to 128 ranges.
const INTENTS_FOR_A_BYTE: usize = 512;

/// Broadcast modes that inputs choose from. `Tree`, the default, is twice as likely as the others.
const MODES: [BroadcastMode; 8] = [
    BroadcastMode::Tree,
    BroadcastMode::Tree,
    BroadcastMode::Push,
    BroadcastMode::Pull,
    BroadcastMode::PushPull,
    BroadcastMode::EagerPushPull,
    BroadcastMode::Rumour,
    BroadcastMode::MedianCounter,
];

/// Amount of data that a node has received.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Given {
    /// Size of all snapshots, in bytes.
    pub(crate) restored: usize,
    /// Size of the packets since the node last had nothing to send, in bytes.
    pub(crate) packets: usize,
    /// Highest value that `packets` has had.
    pub(crate) most: usize,
}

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

/// Returns the maximum memory of a node that has nothing to send, in bytes.
pub(crate) fn at_rest(config: &Config, given: Given) -> usize {
    let packet = longest_packet(config);
    // A row with its profile of 512 and 256 bytes, its slots in the indexes, its suspicion and its tombstone.
    let members = config.membership.max_members * 3072;
    // Key and values, slots in two trees, and a tombstone. Each writer may have its own value under each key.
    let writers = config.kv.max_writers + 2 * config.membership.max_members;
    let entries = config.kv.max_entries * (255 + writers * ITEM * config.kv.max_value + 768);
    // The key that is being fetched in parts, and the keys that wait for that.
    let fetched = config.kv.max_value + FETCHED;
    // 1024 runs with gaps between them.
    let writers = writers * (1024 * 32 + 512);
    let origins = config.broadcast.max_origins * 512;
    // The members that a write waits for: their ids, twice, and the times to ask them.
    let awaited = (config.kv.max_awaited + 4) * config.membership.max_members * 64;
    // Messages under way and their slots, slots of those settled before an earlier one, and receive windows.
    let direct = config.direct.max_pending * (packet + 256) + SETTLED + config.direct.max_senders * 512;
    // The limit counts 96 bytes and the content for each message. The slot and the id take twice that.
    let history = config.broadcast.history_bytes * 3;
    // A payload counts three times: as it is, inside its message, and for the bits of its parts. Partners are extra.
    let bulk = config.broadcast.bulk_bytes * 3 + BULK;
    // 16 aggregates, each with what was given to and taken from 96 members: 96 buckets and three sums.
    let averages = 16 * (2 * config.membership.max_members.min(96) + 4) * 2048;
    let events = config.max_events * (255 + packet + 256);
    let queues = QUEUES.min(FEW_INTENTS + given.most * ROOM_FOR_A_BYTE);
    members
        + entries
        + fetched
        + writers
        + awaited
        + direct
        + origins
        + history
        + bulk
        + averages
        + events
        + queues
        + given.restored * RESTORED
}

/// Returns the maximum memory of a node at any time, in bytes.
pub(crate) fn at_work(config: &Config, given: Given) -> usize {
    at_rest(config, given) + INTENTS.min(FEW_INTENTS + given.packets * INTENTS_FOR_A_BYTE)
}

/// Returns the maximum number of entries, including deleted ones. Reserved keys come on top.
pub(crate) fn entries(config: &Config, given: Given) -> usize {
    config.kv.max_entries + given.restored / ENTRY_IN_SNAPSHOT
}

/// Returns the maximum number of reserved keys beyond that: the own ones of each member, and the committee's.
pub(crate) fn reserved_entries(config: &Config) -> usize {
    config.membership.max_members * RESERVED_OWN_KEYS.len() + 1
}
