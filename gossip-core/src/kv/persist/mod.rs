//! The key-value store in a snapshot: the causal context and the keys. Single writes have the same form, for a journal
//! beside it.

mod annex;
mod changes;

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::Codec as _;

use self::annex::Annex;
pub(crate) use self::changes::{Position, Replay, Tracking};
use super::data::item::{Item, expires_in, is_of};
use super::data::key::Key;
use super::repair::sync::Range;
use super::version::generation_of;
use super::{Kv, KvState, Scope, Version};
use crate::identity::{Identity, NodeId};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::snapshot::{Reader, begin, list, seal};
use crate::time::Instant;
use crate::wire::kv::MAX_KEY;

/// The store of a snapshot, read completely before any of it is restored.
#[derive(Debug)]
pub(crate) struct Persisted {
    runs: Vec<Range>,
    /// Keys with their remaining lifetime.
    items: Vec<(Key, Item, Option<Duration>)>,
    annex: Annex,
}

impl Persisted {
    /// Reads a map that fills all of the bytes. Without any bytes the store is empty.
    pub(crate) fn read(mut reader: Reader<'_>) -> Option<Self> {
        if reader.rest().is_empty() {
            return Some(Self { runs: Vec::new(), items: Vec::new(), annex: Annex::default() });
        }
        let runs = reader.list(|r| Some((identity(r)?, u64(r)?, u64(r)?)))?;
        let mut items = reader.list(item)?;
        let annex = items.last().and_then(|(key, item, _)| Annex::read(key, item));
        items.truncate(items.len() - usize::from(annex.is_some()));
        reader.rest().is_empty().then_some(Self { runs, items, annex: annex.unwrap_or_default() })
    }
}

/// How far a snapshot that is read piece by piece has come.
#[derive(Debug)]
pub(crate) enum SnapshotCursor {
    /// After this key, among those with content.
    Live(Option<Key>),
    /// At the remains with this number.
    Remains(u32),
    End,
}

impl<P: Peer> KvState<P> {
    /// Adds the causal context to a snapshot.
    pub(crate) fn persist_runs(&self, out: &mut Vec<u8>) {
        let writers = self.context.writers_after(None);
        let runs = writers.flat_map(|(writer, runs)| runs.iter().map(move |run| (writer, run.0, run.1)));
        list(out, runs, put_run);
    }

    /// Adds the next keys to a snapshot until it has `end` bytes. Returns how many were added.
    ///
    /// The context was read before these keys, and that is safe. If a key holds a write that this context lacks,
    /// restoring adds both. If a deleted key was set again before its tombstone was read, it is missing. Restoring then
    /// takes its old writes for deleted, and the new write comes from the journal or from other members. The doubts
    /// come last, so they include the keys that were dropped meanwhile.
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
            *place = next.map_or(SnapshotCursor::Remains(0), |last| SnapshotCursor::Live(Some(last)));
        }
        if let SnapshotCursor::Remains(first) = *place {
            for (number, remnant) in self.store.remains().from(first) {
                if out.len() >= end {
                    *place = SnapshotCursor::Remains(number);
                    return count;
                }
                let mut item = remnant.open();
                // The key may have expired since the first piece.
                item.expires = if remnant.is_hidden { Some(now) } else { item.expires };
                put_item(out, now, &remnant.key, &item);
                count += 1;
            }
            *place = SnapshotCursor::End;
            count += Annex::of_date(date).with_all(self).put(out);
        }
        count
    }

    /// Adds the whole map to a snapshot.
    pub(crate) fn persist(&self, now: Instant, date: Option<u64>, out: &mut Vec<u8>) {
        self.persist_runs(out);
        let mut annex = Vec::new();
        let count = self.store.len() as u32 + Annex::of_date(date).with_all(self).put(&mut annex);
        // Reserve all space now. A large map would be copied, and held twice, each time the vector grows.
        let size = |(key, item): (&Key, Item)| 26 + key.as_ref().len() + item.size();
        out.reserve_exact(self.store.iter().map(size).sum::<usize>() + annex.len() + 16);
        out.extend_from_slice(&count.to_be_bytes());
        self.store.iter().for_each(|(key, item)| put_item(out, now, key, &item));
        out.extend_from_slice(&annex);
    }

    /// Restores the store of a snapshot. The limits do not apply, because anything left out would count as deleted.
    pub(crate) fn restore(&mut self, cx: &mut Cx<'_, P>, map: Persisted) {
        // Stored stamps say nothing about the clocks of other members.
        let skewed = cx.stats.kv_skewed;
        self.trusting(cx, |state, cx| state.merge_persisted(cx, map));
        cx.stats.kv_skewed = skewed;
        self.sample_records(cx);
    }

    fn merge_persisted(&mut self, cx: &mut Cx<'_, P>, mut map: Persisted) {
        self.keep_own_judgement(&mut map.annex);
        let saved_at = map.annex.unix_ms.filter(|_| cx.wall.1 > 0);
        let absence = Duration::from_millis(saved_at.map_or(0, |then| cx.unix_ms().saturating_sub(then)));
        let mut dated = Vec::new();
        for (key, mut item, ttl) in map.items {
            item.expires = ttl.map(|ttl| cx.now + ttl);
            self.join(cx, &key, &item);
            if ttl.is_some() && self.store.open(&key).is_some_and(|stored| stored.expires == item.expires) {
                dated.push(key);
            }
        }
        for (writer, first, last) in map.runs {
            if !self.context.add(cx.hashes, usize::MAX, writer, first, last) {
                cx.stats.kv_dropped += 1;
            }
        }
        self.restore_annex(cx.now, &map.annex);
        self.count_absence(cx, dated, absence);
        self.pass_former_lives(cx);
    }

    /// Other members may remember more of a former life than the disk does, so its generation is not used again.
    fn pass_former_lives(&self, cx: &mut Cx<'_, P>) {
        let last = generation_of(self.context.last_generation(cx.me.id));
        cx.me.generation = cx.me.generation.max(last.saturating_add(1));
    }
}

/// Collects writes of this node for a journal on disk. [`crate::Node::restore`] restores the bytes that were taken,
/// with the same versions and stamps. Restore the last snapshot first, then what was taken since, in the same order.
#[derive(Debug)]
pub struct Writes {
    runs: Vec<Range>,
    /// Each in the form that it has in a snapshot.
    items: Vec<u8>,
    count: u32,
    /// The last write that was added, even if it was taken since.
    last: (Identity, u64),
    /// The Unix time in milliseconds of the last write with a lifetime.
    date: Option<u64>,
}

impl Default for Writes {
    fn default() -> Self {
        let nobody = Identity::new(NodeId::from_bytes([0; 16]), 0);
        Self { runs: Vec::new(), items: Vec::new(), count: 0, last: (nobody, 0), date: None }
    }
}

impl Writes {
    /// Adds a write, and all writes of the same life since the last one that was added. So the last write of a
    /// transaction adds all of them. Returns whether the write was still there. It is if this is called right after the
    /// write, before the node handles anything else.
    pub fn push(&mut self, kv: Kv<'_>, version: Version) -> bool {
        if kv.store.find(&version).is_none() {
            return false;
        }
        let (writer, last) = (version.writer(), version.counter);
        let first = if self.last.0 == writer { last.min(self.last.1.saturating_add(1)) } else { 1 };
        for (_, key, item) in kv.store.written(writer, first, last) {
            put_item(&mut self.items, kv.now, key, &item);
            self.count += 1;
            if item.is_visible() && item.expires.is_some() {
                self.date = kv.date;
            }
        }
        match self.runs.last_mut() {
            Some(run) if run.0 == writer && run.2.checked_add(1) == Some(first) => run.2 = last,
            _ => self.runs.push((writer, first, last)),
        }
        self.last = (writer, last);
        true
    }

    /// Whether there is nothing to take.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Returns the number of writes to take.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Takes the writes as a snapshot that contains nothing else.
    pub fn take(&mut self) -> Vec<u8> {
        let Self { runs, mut items, mut count, date, .. } =
            core::mem::replace(self, Self { last: self.last, ..Self::default() });
        count += Annex::of_date(date).put(&mut items);
        let mut out = begin();
        list(&mut out, core::iter::empty::<()>(), |_, ()| ());
        list(&mut out, runs.into_iter(), put_run);
        out.extend_from_slice(&count.to_be_bytes());
        out.extend_from_slice(&items);
        seal(out)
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

/// Reads an item that fills all of the bytes.
pub(super) fn read_item(bytes: &[u8]) -> Option<(Key, Item, Option<Duration>)> {
    let mut reader = Reader::new(bytes);
    item(&mut reader).filter(|_| reader.rest().is_empty())
}

/// Skips an item. Returns `None` if the bytes end before it does.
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
