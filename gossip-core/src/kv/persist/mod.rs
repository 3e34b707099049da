//! Serialises the key-value store, meaning its causal context and its keys, to and from snapshots. The journal
//! batches of versions up to 0.1.8 have the same format, and are restored like a snapshot.

mod changes;
mod trailer;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Codec as _;

pub(crate) use self::changes::{Position, Replay, Tracking};
use self::trailer::Trailer;
use super::data::item::{Item, expires_in, is_of};
use super::data::key::Key;
use super::repair::sync::Range;
use super::version::generation_of;
use super::{KvState, Scope};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::snapshot::{Reader, list};
use crate::time::Instant;
use crate::wire::kv::MAX_KEY;

/// The key-value section of a snapshot. It is fully decoded before any of it is restored.
#[derive(Debug)]
pub(crate) struct Persisted {
    runs: Vec<Range>,
    /// The keys, each with its item and remaining TTL.
    items: Vec<(Key, Item, Option<Duration>)>,
    trailer: Trailer,
}

impl Persisted {
    /// Decodes a store, which must span the entire input. Empty input yields an empty store.
    pub(crate) fn read(mut reader: Reader<'_>) -> Option<Self> {
        if reader.rest().is_empty() {
            return Some(Self { runs: Vec::new(), items: Vec::new(), trailer: Trailer::default() });
        }
        let runs = reader.list(|r| Some((identity(r)?, u64(r)?, u64(r)?)))?;
        let mut items = reader.list(item)?;
        let trailer = items.last().and_then(|(key, item, _)| Trailer::read(key, item));
        items.truncate(items.len() - usize::from(trailer.is_some()));
        reader.rest().is_empty().then_some(Self { runs, items, trailer: trailer.unwrap_or_default() })
    }
}

/// The position from which an incremental snapshot continues.
#[derive(Debug)]
pub(crate) enum SnapshotCursor {
    /// Continue with the keys that have content, starting after the given key, or at the first key if it is `None`.
    Live(Option<Key>),
    /// Continue with the tombstones and expired entries, from this sequence number.
    DeadEntries(u32),
    /// All keys have been written.
    End,
}

impl<P: Peer> KvState<P> {
    /// Appends the causal context to a snapshot.
    pub(crate) fn persist_runs(&self, out: &mut Vec<u8>) {
        let writers = self.context.writers_after(None);
        let runs = writers.flat_map(|(writer, runs)| runs.iter().map(move |run| (writer, run.0, run.1)));
        list(out, runs, put_run);
    }

    /// Appends keys to an incremental snapshot until `out` is at least `end` bytes long. Returns the number of keys
    /// appended.
    ///
    /// The causal context was captured earlier than these keys, which is safe:
    ///
    /// - If a key references a write that the context is missing, restoring the key also adds the write to the context.
    /// - If a deleted key is set again before the snapshot reaches its tombstone, the snapshot omits the key. Restoring
    ///   then treats the key's old writes as deleted, and the new write is recovered from the journal or from other
    ///   members.
    /// - The writes in doubt are saved last, so they include those of any keys that were dropped in the meantime.
    pub(crate) fn persist_keys(
        &self,
        now: Instant,
        date: Option<u64>,
        place: &mut SnapshotCursor,
        end: usize,
        out: &mut Vec<u8>,
    ) -> u32 {
        let mut count = 0;
        if let SnapshotCursor::Live(last) = place {
            let mut next = None;
            for (key, held) in self.store.live_after(last.as_ref()) {
                put_item(out, now, key, &held.open());
                count += 1;
                if out.len() >= end {
                    next = Some(key.clone());
                    break;
                }
            }
            *place = next.map_or(SnapshotCursor::DeadEntries(0), |last| SnapshotCursor::Live(Some(last)));
        }
        if let SnapshotCursor::DeadEntries(first) = *place {
            for (number, dead_entry) in self.store.dead_entries().from(first) {
                if out.len() >= end {
                    *place = SnapshotCursor::DeadEntries(number);
                    return count;
                }
                let mut item = dead_entry.open();
                // The key may have expired after the snapshot started.
                item.expires = if dead_entry.is_expired_entry { Some(now) } else { item.expires };
                put_item(out, now, &dead_entry.key, &item);
                count += 1;
            }
            *place = SnapshotCursor::End;
            count += Trailer::with_unix_ms(date).with_all(self).put(out);
        }
        count
    }

    /// Appends the entire store to a snapshot.
    pub(crate) fn persist(&self, now: Instant, date: Option<u64>, out: &mut Vec<u8>) {
        self.persist_runs(out);
        let mut trailer = Vec::new();
        let count = self.store.len() as u32 + Trailer::with_unix_ms(date).with_all(self).put(&mut trailer);
        // Reserve all the space up front. Otherwise each reallocation would copy the buffer, and briefly keep two
        // copies of a large store in memory.
        let size = |(key, item): (&Key, Item)| 26 + key.as_ref().len() + item.size();
        out.reserve_exact(self.store.iter().map(size).sum::<usize>() + trailer.len() + 16);
        out.extend_from_slice(&count.to_be_bytes());
        self.store.iter().for_each(|(key, item)| put_item(out, now, key, &item));
        out.extend_from_slice(&trailer);
    }

    /// Restores the store from a snapshot. Storage limits are ignored, because any omitted key would be treated as
    /// deleted.
    pub(crate) fn restore(&mut self, cx: &mut Cx<'_, P>, map: Persisted) {
        // Do not count clock skew here, because persisted timestamps say nothing about other members' current clocks.
        let skewed = cx.stats.kv_skewed;
        self.without_verification(cx, |state, cx| state.merge_persisted(cx, map));
        cx.stats.kv_skewed = skewed;
        self.sample_records(cx);
    }

    fn merge_persisted(&mut self, cx: &mut Cx<'_, P>, mut map: Persisted) {
        self.discard_known_doubts(&mut map.trailer);
        let saved_at = map.trailer.unix_ms.filter(|_| cx.wall.1 > 0);
        let downtime = Duration::from_millis(saved_at.map_or(0, |then| cx.unix_ms().saturating_sub(then)));
        let mut keys_with_ttl = Vec::new();
        for (key, mut item, ttl) in map.items {
            item.expires = ttl.map(|ttl| cx.now + ttl);
            self.join(cx, &key, &item);
            if ttl.is_some() && self.store.open(&key).is_some_and(|stored| stored.expires == item.expires) {
                keys_with_ttl.push(key);
            }
        }
        for (writer, first, last) in map.runs {
            if !self.context.add(cx.hashes, usize::MAX, writer, first, last) {
                cx.stats.kv_dropped += 1;
            }
        }
        self.restore_trailer(cx.now, &map.trailer);
        self.apply_downtime(cx, keys_with_ttl, downtime);
        self.skip_used_generations(cx);
    }

    /// Raises this node's generation above every generation that it has used before. Other members may have writes from
    /// a previous run that never reached the disk, so reusing that run's generation could assign the same version
    /// twice.
    fn skip_used_generations(&self, cx: &mut Cx<'_, P>) {
        let last = generation_of(self.context.last_generation(cx.me.id));
        cx.me.generation = cx.me.generation.max(last.saturating_add(1));
    }
}

fn put_run(out: &mut Vec<u8>, (writer, first, last): Range) {
    put_identity(out, writer);
    out.extend_from_slice(&first.to_be_bytes());
    out.extend_from_slice(&last.to_be_bytes());
}

pub(super) fn put_item(out: &mut Vec<u8>, now: Instant, key: &Key, item: &Item) {
    match key.scope() {
        Scope::Shared => out.push(0),
        Scope::Own(owner) => {
            out.push(1);
            out.extend_from_slice(owner.as_bytes());
        }
    }
    put_blob(out, key.name());
    let left = expires_in(item.expires, now).unwrap_or(u64::MAX);
    out.extend_from_slice(&left.to_be_bytes());

    // The length is filled in afterwards, because measuring an item costs as much as encoding it.
    let length_field = out.len()..out.len() + size_of::<u32>();
    out.resize(length_field.end, 0);
    item.encode(&mut |bytes| out.extend_from_slice(bytes));
    let len = (out.len() - length_field.end) as u32;
    out[length_field].copy_from_slice(&len.to_be_bytes());
}

fn put_identity(out: &mut Vec<u8>, identity: Identity) {
    out.extend_from_slice(identity.id.as_bytes());
    out.extend_from_slice(&identity.generation.to_be_bytes());
}

fn put_blob(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend_from_slice(&(bytes.len() as u32).to_be_bytes());
    out.extend_from_slice(bytes);
}

fn u64(reader: &mut Reader<'_>) -> Option<u64> {
    reader.array().map(u64::from_be_bytes)
}

fn identity(reader: &mut Reader<'_>) -> Option<Identity> {
    Some(Identity { id: NodeId::from_bytes(reader.array()?), generation: u64(reader)? })
}

fn blob<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let len = reader.u32()?;
    reader.bytes(usize::try_from(len).ok()?)
}

/// Decodes a key, its item and its TTL, which must span the entire input.
pub(super) fn read_item(bytes: &[u8]) -> Option<(Key, Item, Option<Duration>)> {
    let mut reader = Reader::new(bytes);
    item(&mut reader).filter(|_| reader.rest().is_empty())
}

/// Skips over an encoded item. Returns `None` if it is truncated.
fn skip_item(reader: &mut Reader<'_>) -> Option<()> {
    if reader.array()? == [1] {
        reader.bytes(16)?;
    }
    blob(reader)?;
    u64(reader)?;
    blob(reader).map(drop)
}

fn item(reader: &mut Reader<'_>) -> Option<(Key, Item, Option<Duration>)> {
    let scope = match reader.array()? {
        [0_u8] => Scope::Shared,
        [1] => Scope::Own(NodeId::from_bytes(reader.array()?)),
        _ => return None,
    };
    let key = blob(reader).filter(|key| key.len() <= MAX_KEY)?;
    let ttl = Some(u64(reader)?).filter(|left| *left < u64::MAX).map(Duration::from_millis);
    let is_possible = |item: &Item| match scope {
        Scope::Shared => true,
        Scope::Own(owner) => is_of(item, owner),
    };
    let item = Item::from_bytes(blob(reader)?).ok().filter(is_possible)?;
    Some((Key::new(scope, key), item, ttl))
}
