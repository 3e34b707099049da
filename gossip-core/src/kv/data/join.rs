//! Merges what other members and snapshots know of keys, and reports the changes to the application.

use core::time::Duration;

use gossip_crdt::{Codec as _, Dot};

use super::context::max_writers;
use super::item::Item;
use super::key::Key;
use crate::config::Safeguard;
use crate::event::Event;
use crate::identity::Identity;
use crate::kv::{KvEvent, KvState, MAX_ITEM, Version};
use crate::peer::Peer;
use crate::protocol::Cx;

/// Minimum time between two `ClockSkew` events.
const SKEW_PERIOD: Duration = Duration::from_secs(60);

/// Maximum number of bytes for a dot and a total beside it.
const DOT: usize = 64;

/// The result of merging what another member knows of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum Joined {
    Changed,
    Known,
    /// There was no room for it.
    Full,
}

impl<P: Peer> KvState<P> {
    /// Merges what another member knows of a key, if there is room for it.
    pub(in crate::kv) fn take(&mut self, cx: &mut Cx<'_, P>, key: &Key, other: &Item) -> Joined {
        if !self.is_by_owner(cx, key, other) || !self.has_room(cx, key, other) {
            return Joined::Full;
        }
        let joined = self.join(cx, key, other);
        cx.stats.kv_dropped += u64::from(joined == Joined::Full);
        joined
    }

    /// Merges what another member or a snapshot knows of a key, and reports the change to the application.
    #[inline(never)]
    pub(in crate::kv) fn join(&mut self, cx: &mut Cx<'_, P>, key: &Key, other: &Item) -> Joined {
        let before = self.store.open(key);
        let known = before.is_some();
        let mut before = before.unwrap_or_default();
        self.own.keep_deleted(cx.me.id, key, &mut before, other);
        for stamp in other.stamps() {
            self.observe(cx, stamp);
        }
        // Writes that were already replaced here count as seen, even if they never arrived.
        let shown = other.dots();
        for dot in shown.iter().filter(|dot| before.covers(dot)) {
            self.note(cx, dot);
        }
        let mut after = before.clone();
        // The new head is not stable yet. Without this step, a key would remember every generation that wrote it.
        after.prune(|dot| self.stability.is_stable(dot));
        let nothing = gossip_crdt::Context::new();
        let covers = known || cx.config.keeps(Safeguard::Covering);
        after.join(if covers { self.context.dots() } else { &nothing }, other);
        after.prune(|dot| self.stability.is_stable(dot));
        if is_too_large(&after, cx.config.kv.max_value) && after.size() > before.size() {
            return Joined::Full;
        }
        if after.heads().is_empty() {
            // No head is left: a write that is not here replaced the last one. Only that write tells which of the
            // remaining values are still live, so mark them as unseen. Those that are live arrive again with it.
            after.dots().iter().for_each(|dot| self.context.forget(cx.hashes, dot));
            after = Item::default();
        }
        after.dots().iter().for_each(|dot| self.note(cx, dot));
        self.own.defend((cx.now, cx.me.id), key, &before, &after);
        if after == before || !known && after.is_nothing() {
            return Joined::Known;
        }
        let is_new = |head: &&Dot<Identity>| before.heads().binary_search(head).is_err();
        let head = after.heads().iter().find(is_new).or(before.heads().last()).or(after.heads().last());
        if let Some(head) = head.filter(|_| before.heads() != after.heads() || before.content() != after.content()) {
            self.tell(cx, key, Version::from(head), before.is_visible(), after.is_visible());
        }
        self.put(cx, key, after);
        Joined::Changed
    }

    pub(in crate::kv) fn put(&mut self, cx: &Cx<'_, P>, key: &Key, item: Item) {
        self.store.put(key, item, cx.now + cx.config.kv.tombstone_ttl);
    }

    pub(in crate::kv) fn note(&mut self, cx: &Cx<'_, P>, dot: &Dot<Identity>) {
        if !self.context.contains(dot) {
            _ = self.context.add(cx.hashes, usize::MAX, dot.writer, dot.counter, dot.counter);
        }
    }

    fn observe(&mut self, cx: &mut Cx<'_, P>, stamp: gossip_crdt::Stamp) {
        let Err(skew) = self.clock.observe(cx.unix_ms(), stamp) else { return };
        cx.stats.kv_skewed += 1;
        let told = self.skew_told.is_some_and(|at| cx.now < at + SKEW_PERIOD);
        // Until the node is given the wall clock time, every stamp looks far ahead.
        if !told && cx.wall.1 > 0 {
            self.skew_told = Some(cx.now);
            cx.events.push(Event::ClockSkew { ahead_ms: skew.ahead_ms });
        }
    }

    pub(in crate::kv) fn tell(&self, cx: &mut Cx<'_, P>, key: &Key, version: Version, was: bool, is: bool) {
        if was || is {
            cx.events.push(Event::Kv(KvEvent { scope: key.scope(), key: key.name().into(), version, deleted: !is }));
        }
    }

    /// Whether the context has room for the writes of an entry. Without that the entry must not be stored: once a later
    /// deletion is forgotten, only the context keeps the entry from coming back.
    fn has_room(&self, cx: &mut Cx<'_, P>, key: &Key, item: &Item) -> bool {
        let max = max_writers(cx.config);
        if self.store.len() >= cx.config.kv.max_entries && !self.store.contains(key)
            || item.dots().iter().any(|dot| !self.context.has_place(max, dot.writer))
        {
            cx.stats.kv_dropped += 1;
            return false;
        }
        let has_room = |dot: &Dot<Identity>| {
            self.context.contains(dot) || self.context.has_room(max, dot.writer, dot.counter, dot.counter)
        };
        let has_room = item.dots().iter().all(has_room);
        cx.stats.kv_postponed += u64::from(!has_room);
        has_room
    }
}

/// Whether a key holds more than this member accepts. Concurrent values count one by one: if a member refused a key
/// that others have accepted, the members would stay different for good.
fn is_too_large(item: &Item, max_value: usize) -> bool {
    match item.content().as_register() {
        Some(register) => register.values().any(|(_, _, value)| value.len() > MAX_ITEM * max_value),
        None => item.content().size() > item.dots().len().max(MAX_ITEM) * (max_value + DOT),
    }
}
