//! Decides when the totals of a key's counters and sketches move into their ledgers.
//!
//! Older members cannot read a ledger. So a key gets its first one only at a limit, where they would refuse to write.
//! Newer members have a *reserve* beyond that limit, and go on writing until the ledger is there.

use alloc::vec::Vec;
use core::time::Duration;

use gossip_crdt::{Census, Codec as _, Dot, Retirement};

use gossip_collections::sort;

use super::roll_call::RESTART_TIME;
use super::upkeep::{MAX_WRITES, is_gone, room};
use super::{HORIZON, Watched, max_ledger_bytes};
use crate::identity::Identity;
use crate::kv::data::item::{Held, Item};
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::is_hidden;
use crate::kv::{KvMut, KvState, Scope, WriteOptions};
use crate::peer::Peer;
use crate::protocol::Cx;

/// Interval at which a full ledger is written, so that it grows older.
const FULL_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Mean time between the turns of two members at a ledger.
const TURN_PER_MEMBER: Duration = Duration::from_secs(10);
/// Maximum number of writers whose keys one look searches.
const MAX_SEARCHED: usize = 64;
/// A key that expires sooner than this is left alone. Other members may have dropped it already.
const MIN_LIFETIME: Duration = Duration::from_secs(10);

fn max_value<P>(cx: &Cx<'_, P>) -> usize {
    cx.config.kv.max_value.min(cx.budget.value)
}

/// Whether a key is about to outgrow `kv.max_value`. Before its first ledger, it is measured as older members do.
fn is_tight<P>(cx: &Cx<'_, P>, watched: &Watched) -> bool {
    let uncounted = if watched.ledger_bytes > 0 { watched.start_bytes } else { 0 };
    watched.value_bytes - uncounted > max_value(cx) / 4 * 3
}

/// Returns the bytes of totals that are worth a write of the whole ledger.
fn batch_bytes<P>(cx: &Cx<'_, P>) -> usize {
    (max_value(cx) / 4).min(2048).min(max_ledger_bytes(cx.config) / 4)
}

/// Returns the writes that hold a writer's totals, ascending.
fn totals_of(item: &Item, writer: Identity) -> Vec<Dot<Identity>> {
    let mut totals = Vec::new();
    item.content().each_total(&mut |total, _| totals.extend(Some(*total).filter(|total| total.writer == writer)));
    sort(&mut totals);
    totals
}

impl<P: Peer> KvState<P> {
    fn census(&self, cx: &Cx<'_, P>, item: &Item) -> Census {
        item.content().census(&self.writer_identity(*cx.me), &|_| true)
    }

    /// Returns the bytes by which a key may exceed `kv.max_value` until its first ledger frees them.
    pub(in crate::kv) fn reserve_bytes(&self, cx: &Cx<'_, P>, item: &Item) -> usize {
        let me = self.writer_identity(*cx.me);
        let gone = item.content().census(&me, &|writer| is_gone(cx, me, *writer));
        let expects_ledger = gone.ledger_bytes == 0 && self.retiring.roll_call.older.is_none();
        if expects_ledger { gone.selected_bytes.min(max_value(cx) / 3) } else { 0 }
    }

    /// Whether a first ledger may free places in the context.
    pub(in crate::kv) fn expects_places(&self) -> bool {
        let is_waiting = |watched: &Watched| watched.ledger_bytes == 0 && watched.is_open;
        self.retiring.roll_call.older.is_none() && self.retiring.watched.values().any(is_waiting)
    }

    /// Notes the new state of a key.
    pub(in crate::kv) fn watch_totals(&mut self, cx: &Cx<'_, P>, key: &Key, item: &Item) {
        let census = self.census(cx, item);
        if census.is_writer_retired {
            self.salts.advance();
        }
        self.retiring.has_had_ledger |= census.ledger_bytes > 0;
        if census.ledger_bytes == 0 && census.selected_bytes < batch_bytes(cx) || is_hidden(item, cx.now) {
            self.retiring.watched.remove(key);
            return;
        }
        self.watch(cx, key, item, &census);
    }

    /// Watches the keys in which the next few writers that are gone have totals, however small those keys are.
    pub(super) fn watch_small_totals(&mut self, cx: &Cx<'_, P>) {
        let me = self.writer_identity(*cx.me);
        let mut found = Vec::new();
        let writers = self.context.writers_after(self.retiring.searched.take()).map(|(writer, _)| writer);
        for (index, writer) in writers.enumerate().filter(|(_, writer)| is_gone(cx, me, *writer)) {
            let written = self.store.written(writer, 1, u64::MAX).take(MAX_WRITES);
            let new =
                written.filter(|(_, key, item)| !self.retiring.watched.contains_key(*key) && item.as_plain().is_none());
            found.extend(new.map(|(_, key, item)| (key.clone(), item.into_owned())));
            if found.len() >= MAX_WRITES || index >= MAX_SEARCHED {
                self.retiring.searched = Some(writer);
                break;
            }
        }
        for (key, item) in found {
            let census = self.census(cx, &item);
            if census.selected_bytes > 0 {
                self.watch(cx, &key, &item, &census);
            }
        }
    }

    fn watch(&mut self, cx: &Cx<'_, P>, key: &Key, item: &Item, census: &Census) {
        let unchanged = self.retiring.watched.get(key).filter(|watched| watched.revision == census.revision);
        let mut watched = Watched {
            revision: census.revision,
            since: unchanged.filter(|_| census.ledger_bytes > 0).map_or(cx.now, |watched| watched.since),
            ledger_bytes: census.ledger_bytes,
            is_open: census.selected_bytes > 0 || census.has_siblings,
            value_bytes: item.content().size() - census.ledger_bytes,
            start_bytes: census.start_bytes,
            reserve_bytes: 0,
        };
        if is_tight(cx, &watched) {
            watched.reserve_bytes = self.reserve_bytes(cx, item);
        }
        self.retiring.watched.insert(key.clone(), watched);
    }

    /// Notes what another member's state has done to the totals of a key.
    pub(in crate::kv) fn compare_totals(&mut self, cx: &Cx<'_, P>, before: &Item, after: &Item) {
        let me = self.writer_identity(*cx.me);
        let totals_before = totals_of(before, me);
        let totals_after = totals_of(after, me);
        // A lost total may be in a ledger that has not arrived yet. A total that began at zero would replace it.
        let is_lost = |total| totals_after.binary_search(total).is_err() && !after.content().has_removed(total);
        // This writer may have counted beyond a total that has come back. Its next total would contradict that one.
        let is_back = |total| totals_before.binary_search(total).is_err();
        if totals_before.iter().any(is_lost) || totals_after.iter().any(is_back) {
            self.salts.advance();
        }

        let before = self.census(cx, before);
        let had_totals = before.selected_bytes + before.ledger_bytes > 0;
        if had_totals && self.census(cx, after).folded_until > before.age && self.retiring.known_record.is_some() {
            self.retiring.missed_horizon_at = Some(cx.now);
        }
    }

    /// A ledger may take seconds to spread. So each member draws its own threshold, or many would write the same one.
    fn is_ledger_due(&self, cx: &Cx<'_, P>, watched: &Watched, census: &Census) -> bool {
        let draw = u32::from(self.salts.first.wrapping_mul(watched.revision as u16 | 1));
        let turn = TURN_PER_MEMBER * cx.table.live().len() as u32 * draw / (1 << 16);
        let waited = cx.now.since(watched.since);
        // One member merges siblings. Two would make new ones, again and again.
        let is_first = || cx.table.rows().all(|row| !row.status.is_live() || row.member.id >= cx.me.id);
        if census.has_siblings && waited >= TURN_PER_MEMBER && is_first() {
            return true;
        }
        if census.ledger_bytes >= max_ledger_bytes(cx.config) {
            return waited >= FULL_INTERVAL + turn;
        }
        // Any total is worth the write of a small ledger if it holds a place that is needed.
        if self.is_crowded(cx) && census.selected_bytes > census.ledger_bytes / 64 {
            return true;
        }

        // A ledger grows older by the time for which its writer has known it. So new members come last.
        let is_new_member = watched.since < self.retiring.started_at + RESTART_TIME;
        let half = batch_bytes(cx) / 2;
        let margin = half * usize::from(is_new_member) + ((half * draw as usize) >> 16);
        census.selected_bytes >= batch_bytes(cx) + if is_tight(cx, watched) { 0 } else { margin }
    }

    /// Returns a key whose ledgers should be written.
    pub(super) fn next_ledger(&self, cx: &Cx<'_, P>) -> Option<(&Key, &Watched)> {
        let me = self.writer_identity(*cx.me);
        let needs_places = self.is_crowded(cx) && self.context.writers() + self.context.records.writers() >= room(cx);
        let may_have_ledger =
            |watched: &Watched| watched.ledger_bytes > 0 || watched.value_bytes > max_value(cx) || needs_places;
        self.retiring.watched.iter().filter(|(_, watched)| watched.is_open && may_have_ledger(watched)).find(
            |(key, watched)| {
                let may_write = !matches!(key.scope(), Scope::Own(owner) if owner != me.id);
                let Some(Held::Rich(item)) = self.store.get(key).filter(|_| may_write) else { return false };
                let census = item.content().census(&me, &|writer| is_gone(cx, me, *writer));
                self.is_ledger_due(cx, watched, &census) && item.expires.is_none_or(|at| at > cx.now + MIN_LIFETIME)
            },
        )
    }
}

impl<P: Peer> KvMut<'_, P> {
    pub(super) fn write_ledgers(&mut self) {
        for _ in 0..MAX_WRITES {
            let Some((key, watched)) = self.state.next_ledger(&self.cx) else { return };
            let key = key.clone();
            let item = self.state.store.open(&key).unwrap_or_default();
            let is_full = watched.ledger_bytes >= max_ledger_bytes(self.cx.config);

            let me = self.state.writer_identity(*self.cx.me);
            let mut present = item.dots();
            present.retain(|dot| !is_gone(&self.cx, me, dot.writer));
            sort(&mut present);
            // A small ledger is never folded, so it is exact after an absence of any length.
            let may_fold = is_full || watched.ledger_bytes > max_value(&self.cx) / 2;
            let terms = Retirement {
                is_gone: &|writer| !is_full && present.binary_search_by_key(writer, |dot| dot.writer).is_err(),
                elapsed: if watched.ledger_bytes > 0 { self.cx.now.since(watched.since).as_secs() } else { 0 },
                max_age: if may_fold { 2 * HORIZON.as_secs() } else { u64::MAX },
            };
            let options = WriteOptions { expires: item.expires.map(|at| at.since(self.cx.now)), expect: None };
            if self.update_with(key.scope(), key.name(), &options, |content, pen| content.retire(pen, &terms)).is_err()
            {
                // It must not hold up the other keys. Its next change brings it back.
                self.state.retiring.watched.remove(&key);
            }
        }
    }
}
