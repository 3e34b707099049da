//! Changes of the key-value store for a journal, and their replay.
//!
//! A record holds the present state of each changed key and of each changed writer, and its replay replaces the older
//! state. So a key is written once, however often it changed, and a removal needs no tombstone.
//!
//! While keys can expire, the first writer of a record is the date: the id is zero, the generation is the Unix time in
//! milliseconds, and there are no runs. Versions up to 0.1.2 read that as a writer without writes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::time::Duration;

use super::annex::Annex;
use super::{identity, item, put_identity, put_item, skip_item, u64};
use crate::identity::{Identity, NodeId};
use crate::kv::data::item::Item;
use crate::kv::data::join::Visibility;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::{is_hidden, is_shown, start_age};
use crate::kv::{KvState, Version};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::snapshot::{Reader, SnapshotError, list};
use crate::time::Instant;

const DATE: NodeId = NodeId::from_bytes([0; 16]);

/// The place of a snapshot or a record in the history of a node, across all its generations.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Position {
    /// A record leads from its number to that number plus 2. A snapshot lies between two records.
    pub(crate) number: u64,
    /// The time for which the node has run.
    pub(crate) running_ms: u64,
}

impl Position {
    pub(crate) fn put(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.number.to_be_bytes());
        out.extend_from_slice(&self.running_ms.to_be_bytes());
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Option<Self> {
        Some(Self { number: u64(reader)?, running_ms: u64(reader)? })
    }
}

/// The state of a node that keeps a journal.
#[derive(Debug)]
pub(crate) struct Tracking {
    /// The position at the time `began`, with the number of the next record.
    position: Position,
    began: Instant,
    /// The revision of the member table at the last check, and the checksum of the member list in the journal.
    pub(crate) members: (u64, [u8; 8]),
}

impl Tracking {
    /// The position of a record (`ahead` is 0) or a snapshot (`ahead` is 1) that begins now.
    pub(crate) fn position(&self, now: Instant, ahead: u64) -> Position {
        let passed = u64::try_from(now.since(self.began).as_millis()).unwrap_or(u64::MAX);
        let Position { number, running_ms } = self.position;
        Position { number: number.saturating_add(ahead), running_ms: running_ms.saturating_add(passed) }
    }
}

/// The progress of a replay.
#[derive(Debug, Default)]
pub(crate) struct Replay {
    position: Position,
    /// The running time of the snapshot, which the present time stands for until the replay ends.
    first_ms: u64,
    /// Whether records are missing. The writers of later records would cover writes whose keys are missing, which would
    /// count as deleted in the whole cluster. So only their keys are taken.
    pub(crate) has_gap: bool,
    /// Keys that showed a write outside the context. A snapshot reads keys later than the context, and a record may
    /// still replace such a key by an older state. So its writes count as seen only at the end.
    ahead: Vec<Key>,
    /// The running time and the Unix time of the last record with a date.
    date: Option<(u64, u64)>,
}

impl Replay {
    /// Continues after a snapshot.
    pub(crate) fn after(position: Position) -> Self {
        Self { position, first_ms: position.running_ms, ..Self::default() }
    }

    /// Moves past a record. Returns false if the state is newer than the record.
    pub(crate) fn advance(&mut self, record: Position) -> bool {
        let number = record.number.saturating_add(2);
        let is_new = number > self.position.number;
        if is_new {
            self.has_gap |= record.number > self.position.number;
            self.position = Position { number, ..record };
        }
        is_new
    }

    /// Notes the date of a record, from the beginning of its writers.
    pub(crate) fn note_date(&mut self, record: Position, mut writers: Reader<'_>) {
        let first = writers.u32().filter(|count| *count > 0).and_then(|_| identity(&mut writers));
        if let Some(date) = first.filter(|first| first.id == DATE) {
            self.date = Some((record.running_ms, date.generation));
        }
    }

    /// The time since the end of the replayed history, by the dates.
    fn absence(&self, unix_ms: u64) -> Duration {
        let Some((running_ms, then)) = self.date else { return Duration::ZERO };
        let end = then.saturating_add(self.position.running_ms.saturating_sub(running_ms));
        Duration::from_millis(unix_ms.saturating_sub(end))
    }

    fn passed(&self) -> Duration {
        Duration::from_millis(self.position.running_ms.saturating_sub(self.first_ms))
    }
}

impl<P: Peer> KvState<P> {
    pub(crate) fn has_changes(&self) -> bool {
        let has_changed_doubts = self.doubts.lists().iter().flat_map(|list| &list.changed).any(|it| !it.is_empty());
        self.store.changed() > 0
            || self.context.has_changed()
            || has_changed_doubts
            || self.partial.is_unsaved && self.tracking.is_some()
    }

    /// Adds the changed writers and keys to a record, and begins the next one.
    pub(crate) fn put_changes(&mut self, now: Instant, unix_ms: Option<u64>, out: &mut Vec<u8>) {
        let date = unix_ms.filter(|_| self.store.has_expiring()).map(|unix_ms| Identity::new(DATE, unix_ms));
        let writers: Vec<Identity> = date.into_iter().chain(self.context.take_changed().iter().copied()).collect();
        list(out, writers.iter(), |out, writer| {
            put_identity(out, *writer);
            list(out, self.context.runs(*writer).iter(), |out, (first, last)| {
                out.extend_from_slice(&first.to_be_bytes());
                out.extend_from_slice(&last.to_be_bytes());
            });
        });
        let keys = self.store.take_changed();
        let mut annex = Vec::new();
        let count = keys.len() as u32 + Annex::of_changes(self).put(&mut annex);
        out.extend_from_slice(&count.to_be_bytes());
        keys.iter().for_each(|key| put_item(out, now, key, &self.store.view(key).unwrap_or_default()));
        out.extend_from_slice(&annex);
        self.end_record();
    }

    /// Forgets the changes if they are more than the store can hold. Returns whether it did.
    pub(crate) fn shed_changes(&mut self, max_entries: usize) -> bool {
        let is_full = self.store.changed() > max_entries;
        if is_full {
            drop((self.context.take_changed(), self.store.take_changed(), Annex::of_changes(self)));
            self.end_record();
        }
        is_full
    }

    fn end_record(&mut self) {
        if let Some(Tracking { position, .. }) = self.tracking.as_deref_mut() {
            position.number = position.number.saturating_add(2);
        }
    }

    /// Replays the writers and keys of a record, which fill all of the bytes.
    pub(crate) fn replay_changes(
        &mut self,
        cx: &mut Cx<'_, P>,
        replay: &mut Replay,
        mut reader: Reader<'_>,
    ) -> Option<()> {
        for _ in 0..reader.u32()? {
            let (writer, runs) = (identity(&mut reader)?, reader.list(|r| Some((u64(r)?, u64(r)?)))?);
            if !replay.has_gap {
                self.context.replace(cx.hashes, writer, &runs);
            }
        }
        for _ in 0..reader.u32()? {
            self.replay_key(cx, replay, &mut reader).ok()?.then_some(())?;
        }
        reader.rest().is_empty().then_some(())
    }

    /// Replays the context of a snapshot, and returns the number of its keys. Changes nothing if the bytes end early.
    pub(crate) fn replay_runs(&mut self, cx: &mut Cx<'_, P>, reader: &mut Reader<'_>) -> Option<u32> {
        let (runs, keys) = (reader.list(|r| Some((identity(r)?, u64(r)?, u64(r)?)))?, reader.u32()?);
        for (writer, first, last) in runs {
            cx.stats.kv_dropped += u64::from(!self.context.add(cx.hashes, usize::MAX, writer, first, last));
        }
        Some(keys)
    }

    /// Replays the next key. Returns false, and reads nothing, if the bytes end before it does.
    pub(crate) fn replay_key(
        &mut self,
        cx: &mut Cx<'_, P>,
        replay: &mut Replay,
        reader: &mut Reader<'_>,
    ) -> Result<bool, SnapshotError> {
        if skip_item(&mut Reader::new(reader.rest())).is_none() {
            return Ok(false);
        }
        let (key, mut item, ttl) = item(reader).ok_or(SnapshotError::Damaged)?;
        if let Some(annex) = Annex::read(&key, &item) {
            replay.date = annex.unix_ms.map(|unix_ms| (replay.position.running_ms, unix_ms)).or(replay.date);
            self.restore_annex(cx.now, &annex);
            return Ok(true);
        }
        if item.heads().is_empty() {
            item = Item::default();
        }
        item.expires = ttl.map(|ttl| cx.now + ttl);
        start_age(&mut item, cx.now);
        if !is_hidden(&item, cx.now) {
            item.expires = item.expires.map(|at| at + replay.passed());
        }
        for stamp in item.stamps() {
            // Stored stamps say nothing about the clocks of other members.
            _ = self.clock.observe(cx.unix_ms(), stamp);
        }
        if !item.dots().iter().all(|dot| self.context.contains(dot)) {
            replay.ahead.push(key.clone());
        }
        let live = self.store.live();
        let head = item.heads().last().map(Version::from);
        let is_visible = is_shown(&item, cx.now);
        self.watch_run(cx, &key, &Item::default(), &item);
        self.store_item(cx, &key, item);
        if let Some(head) = head {
            let visibility = Visibility { before: self.store.live() < live, after: is_visible };
            self.emit_key_event(cx, &key, head, visibility);
        }
        Ok(true)
    }

    /// Counts the writes of the keys that are still ahead of the context as seen. The journal lacks these keys.
    pub(crate) fn note_ahead(&mut self, cx: &Cx<'_, P>, replay: &mut Replay) {
        for key in core::mem::take(&mut replay.ahead) {
            let dots = self.store.open(&key).unwrap_or_default().dots();
            if !dots.iter().all(|dot| self.context.contains(dot)) {
                dots.iter().for_each(|dot| self.mark_seen(cx, dot));
                self.store.note_changed(&key);
            }
        }
    }

    /// Lets the time pass that the records have covered: lifetimes get shorter, and deletions older.
    fn count_replayed_time(&mut self, cx: &Cx<'_, P>, time: Duration) {
        if time.is_zero() {
            return;
        }
        for key in self.store.expiring_keys() {
            self.store.shorten_lifetime(&key, time, cx.now);
        }
        let counters = self.store.live_after(None).filter(|(_, held)| !held.is_visible()).map(|(key, _)| key);
        let tombstones = self.store.remains().oldest_first().filter(|it| !it.is_hidden).map(|it| &it.key);
        for key in counters.chain(tombstones).cloned().collect::<Vec<_>>() {
            let mut item = self.store.open(&key).unwrap_or_default();
            item.expires = item.expires.map(|at| at.saturating_sub(time));
            self.store_item(cx, &key, item);
        }
    }

    /// Ends a replay. Changes are tracked from now on.
    pub(crate) fn end_replay(&mut self, cx: &mut Cx<'_, P>, mut replay: Replay, members: (u64, [u8; 8])) {
        self.count_replayed_time(cx, replay.passed());
        for list in self.doubts.lists_mut() {
            list.changed = Some(gossip_crdt::Context::new());
        }
        self.store.track_changes();
        self.context.track_changes();
        self.note_ahead(cx, &mut replay);
        self.trusting(cx, |state, cx| state.pass_former_lives(cx));
        self.sample_records(cx);
        let absence = if cx.wall.1 > 0 { replay.absence(cx.unix_ms()) } else { Duration::ZERO };
        let mut keys = self.store.expiring_keys();
        // A record of single writes has counted that time itself.
        keys.retain(|key| !self.expiring_by_date.contains(key));
        self.count_absence(cx, keys, absence);
        self.tracking = Some(Box::new(Tracking { position: replay.position, began: cx.now, members }));
    }
}
