//! Bounds a node's memory by what it holds: members, keys, messages, queued work and unread events.
//!
//! Each term uses the largest amount so far, because containers keep their capacity. Each weight is at least three
//! times the size of an item, because a container that doubles briefly has both its old and its new allocation.

use gossip_core::Node;
use gossip_core::internal::{NodeExt as _, NodeKeysExt as _};

/// Memory of an idle node, and of the tables whose sizes it does not report.
const BASE: usize = 64 << 10;
/// Memory that one call may use for temporary values, in addition to copies of what the node holds.
const SCRATCH: usize = 64 << 10;

/// Memory for each member or tombstone, with its profile and each protocol's state for it.
const MEMBER: usize = 3072;
/// Memory for each key's slots in the indexes, and for each writer.
const KEY: usize = 768;
/// Memory for each byte of the node's snapshot, which has its keys, values and runs of versions.
const STORED_BYTE: usize = 6;
/// Additional memory for each of those bytes that is not a plain value. Counters, sets and causal contexts keep a small
/// allocation for every few bytes.
const STRUCTURED_BYTE: usize = 24;
/// Memory for each byte of the large keys that are being downloaded.
const DOWNLOADED_BYTE: usize = 2;
/// Memory for each byte that the node reports for its message cache, reorder buffer and large payloads.
const MESSAGE_BYTE: usize = 4;
/// Memory for what the store remembers of an expired key after dropping it, and the total without a memory budget.
const EXPIRED_KEY: usize = 1024;
const MAX_EXPIRED: usize = 10 << 20;
/// Memory for each received part of a large payload that waits to be announced, and the node's limit on those.
const ANNOUNCED_PART: usize = 24;
const MAX_ANNOUNCED_PARTS: usize = 8192;
/// The node's limit on parts that arrive before their manifest. It does not report them, so each long input counts.
const MAX_EARLY_BYTES: usize = 128 << 10;
const MIN_EARLY_PART_LEN: usize = 256;
/// Memory for each byte that the node has relayed, and the limit of the queue in which those wait for the uplink.
const RELAYED_BYTE: usize = 4;
const MAX_RELAYED_BYTES: usize = 2 << 20;
/// Memory for the first and last sequence numbers of each publisher.
const PUBLISHER: usize = 384;
/// Memory for each response that a rate limit may hold back, and the sum of the limits of the queues that the node does
/// not report: those for direct messages, keys, large payloads and aggregates.
const DEFERRED_RESPONSE: usize = 288;
const MAX_DEFERRED_RESPONSES: usize = 4096 + 1024 + 1024 + 512;
/// The queue for keys also fills without any request, because a timer adds pushes to it.
const MAX_DEFERRED_PUSHES: usize = 1024;
/// Memory for each direct message that the application has not saved yet, and the node's limit on those.
const UNSAVED_DIRECT: usize = 192;
const MAX_UNSAVED_DIRECTS: usize = 4096;
/// Memory for each entry of a queue.
const QUEUED: usize = 512;
/// Memory for each byte of input whose responses or events have not been polled.
const UNPOLLED_BYTE: usize = 8;
/// Number of bytes that an input counts as while its events are unread, because even the shortest can cause an event.
const MIN_UNREAD_LEN: usize = 48;
/// Memory for each unread event about a key. One short packet can change dozens of keys.
const KEY_EVENT: usize = 264;
/// During a burst, the node may exceed `max_events` by this multiple of `broadcast.history_bytes`, and counts at least
/// this many bytes for each event.
const BURST_WINDOWS: usize = 16;
const MIN_EVENT_LEN: usize = 192;
/// Memory for each byte of the longest input, which the node may keep while it reassembles, relays or retransmits.
const LONGEST_BYTE: usize = 8;
/// Memory for each byte of a restored snapshot. Its smallest parts are runs of one counter, each from another writer.
const RESTORED_BYTE: usize = 16;

/// The memory that a node has allocated, and what justifies it.
#[derive(Debug, Default)]
pub(super) struct Memory {
    /// Number of bytes that are allocated.
    pub(super) held: i64,
    /// Number of allocations so far.
    pub(super) allocations: u64,
    /// Bytes of input since the node last had nothing to send.
    unanswered: usize,
    /// Bytes of input since the node last had no events.
    unread: usize,
    /// The store's revision when the node last had no events.
    read_revision: u64,
    peaks: Peaks,
}

#[derive(Debug, Default)]
struct Peaks {
    members: usize,
    keys: usize,
    stored_bytes: usize,
    structured_bytes: usize,
    downloaded_bytes: usize,
    has_expired_keys: bool,
    expired_bytes: usize,
    message_bytes: usize,
    announced_parts: usize,
    early_bytes: usize,
    relayed_bytes: usize,
    publishers: usize,
    deferred_responses: usize,
    queued: usize,
    directs: usize,
    has_deferred_port: bool,
    unsaved_directs: usize,
    unpolled_bytes: usize,
    key_events: usize,
    longest_input: usize,
    restored_bytes: usize,
}

impl Memory {
    /// Records a packet or a command's payload that the node is about to receive.
    pub(super) fn add_input(&mut self, len: usize) {
        self.unanswered += len;
        self.unread += len.max(MIN_UNREAD_LEN);
        raise(&mut self.peaks.unpolled_bytes, self.unanswered + self.unread);
        raise(&mut self.peaks.longest_input, len);
        if len >= MIN_EARLY_PART_LEN {
            self.peaks.early_bytes = (self.peaks.early_bytes + len).min(MAX_EARLY_BYTES);
        }
    }

    pub(super) fn add_snapshot(&mut self, len: usize) {
        self.peaks.restored_bytes += len;
    }

    pub(super) fn on_port_deferred(&mut self) {
        self.peaks.has_deferred_port = true;
    }

    pub(super) fn on_drained(&mut self) {
        self.unanswered = 0;
    }

    pub(super) fn on_events_read(&mut self, node: &Node<u64>) {
        self.unread = 0;
        self.read_revision = node.kv().revision();
    }

    /// Adds the allocations of one call, and checks them against the bound.
    pub(super) fn record(&mut self, node: &Node<u64>, call: &allocation_counter::AllocationInfo) {
        let most = self.held + call.bytes_max as i64;
        self.held += call.bytes_current;
        self.allocations += call.count_total;
        if call.count_total == 0 {
            return;
        }

        self.peaks.update(node);
        raise(&mut self.peaks.key_events, unread_key_events(node, self.read_revision));
        if !self.is_within_bound(most) {
            self.peaks.measure_store(node);
        }
        let Self { held, peaks, .. } = &*self;
        assert!(
            self.is_within_bound(most),
            "{held} bytes in memory and {most} during the call, but {} allowed for {peaks:?}",
            peaks.bound()
        );
    }

    /// Returns by how many bytes the memory is below its bound.
    pub(super) fn headroom(&mut self, node: &Node<u64>) -> i64 {
        self.peaks.measure_store(node);
        self.peaks.bound() as i64 - self.held
    }

    fn is_within_bound(&self, most: i64) -> bool {
        let bound = self.peaks.bound() as i64;
        self.held <= bound && most <= 2 * bound + SCRATCH as i64
    }
}

impl Peaks {
    fn update(&mut self, node: &Node<u64>) {
        let queues = node.queues();
        let broadcast = queues.broadcast;
        let lists = [queues.intents, broadcast.intents, broadcast.outbox, broadcast.flights, broadcast.announced];
        self.members = queues.members.peak + queues.graves.peak;
        self.queued = lists.iter().map(|fill| fill.peak).sum::<usize>() + broadcast.fetched.peak;

        let kv = node.kv();
        let message_bytes = broadcast.history_bytes.peak + broadcast.ordered_bytes.peak;
        raise(&mut self.keys, kv.len() + kv.tombstones());
        raise(&mut self.stored_bytes, kv.expired_bytes());
        raise(&mut self.downloaded_bytes, node.kv_download_bytes());
        raise(&mut self.message_bytes, message_bytes + node.broadcasts().bulk_bytes());
        raise(&mut self.directs, node.directs().pending());

        let stats = node.stats();
        raise(&mut self.publishers, node.known_publishers());
        self.announced_parts = (stats.bulk_parts as usize).min(MAX_ANNOUNCED_PARTS);
        self.relayed_bytes = (stats.relay_forwarded_bytes as usize).min(MAX_RELAYED_BYTES);
        if self.has_deferred_port {
            self.unsaved_directs = (stats.direct_received as usize).min(MAX_UNSAVED_DIRECTS);
        }
        if node.config().max_bytes_per_second > 0 {
            self.deferred_responses =
                (stats.packets_received as usize + MAX_DEFERRED_PUSHES).min(MAX_DEFERRED_RESPONSES);
        }

        self.has_expired_keys |= kv.expired_bytes() > 0;
        if self.has_expired_keys {
            let limit = node.memory_of_keys().map_or(MAX_EXPIRED, |(_, share)| share);
            self.expired_bytes = limit.min(kv.revision() as usize * EXPIRED_KEY);
        }
    }

    /// This takes time in proportion to the store, so it is called only when the result matters.
    fn measure_store(&mut self, node: &Node<u64>) {
        let stored = node.snapshot().to_vec().len();
        let plain_keys = node.kv().keys(None, b"").filter(|key| key.is_plain());
        let plain: usize = plain_keys.filter_map(|key| Some(key.entry()?.value.len())).sum();
        raise(&mut self.stored_bytes, stored);
        raise(&mut self.structured_bytes, stored.saturating_sub(plain));
    }

    fn bound(&self) -> usize {
        BASE + self.members * MEMBER
            + self.keys * KEY
            + self.stored_bytes * STORED_BYTE
            + self.structured_bytes * STRUCTURED_BYTE
            + self.downloaded_bytes * DOWNLOADED_BYTE
            + self.expired_bytes
            + self.message_bytes * MESSAGE_BYTE
            + self.announced_parts * ANNOUNCED_PART
            + self.early_bytes
            + self.relayed_bytes * RELAYED_BYTE
            + self.publishers * PUBLISHER
            + self.deferred_responses * DEFERRED_RESPONSE
            + self.queued * QUEUED
            + self.directs * (QUEUED + self.longest_input)
            + self.unsaved_directs * UNSAVED_DIRECT
            + self.unpolled_bytes * UNPOLLED_BYTE
            + self.key_events * KEY_EVENT
            + self.longest_input * LONGEST_BYTE
            + self.restored_bytes * RESTORED_BYTE
    }
}

/// Returns how many events about keys may be queued, if the queue was last empty at `read_revision`.
fn unread_key_events(node: &Node<u64>, read_revision: u64) -> usize {
    let config = node.config();
    let limit = config.max_events + config.broadcast.history_bytes / MIN_EVENT_LEN * BURST_WINDOWS;
    limit.min(node.kv().revision().saturating_sub(read_revision) as usize)
}

fn raise(peak: &mut usize, value: usize) {
    *peak = value.max(*peak);
}

#[cfg(test)]
mod tests {
    use gossip_core::kv::Scope;
    use gossip_core::{Config, Instant};

    use crate::subject::Subject;

    #[test]
    #[should_panic = "bytes in memory"]
    fn a_leak_of_4_kib_per_packet_exceeds_the_bound_within_32_packets() {
        let mut subject = Subject::new(1, &Config::lan());
        for _ in 0..32 {
            subject.expect_input(100);
            subject.run(|_| _ = vec![1_u8; 4096].leak());
        }
    }

    #[test]
    #[should_panic = "remain after the node was dropped"]
    fn a_small_leak_is_found_when_the_node_stops() {
        let mut subject = Subject::new(1, &Config::lan());
        subject.run(|_| _ = vec![1_u8; 8].leak());
        subject.stop();
    }

    #[test]
    fn containers_may_double_and_keep_their_capacity() {
        let mut subject = Subject::new(1, &Config::lan());
        let keys = (0..5000_u32).map(u32::to_be_bytes);
        for key in keys.clone() {
            subject.run(|node| node.kv_mut(Instant::ZERO).set(Scope::Shared, key, &key)).unwrap();
            subject.read_events(|_, _| ());
        }
        for key in keys {
            subject.run(|node| node.kv_mut(Instant::ZERO).delete(Scope::Shared, key)).unwrap();
            subject.read_events(|_, _| ());
        }
        assert!(subject.held() > 4 * super::BASE as i64, "the base does not explain {}", subject.held());
        subject.stop();
    }
}
