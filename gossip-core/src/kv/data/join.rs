//! Merges another member's state of a key into the local store, and emits an event if the key changes.
//!
//! The merge is the *join* of a CRDT: it gives the same result in any order, and repeating it changes nothing.
//!
//! - A write is *stable* when every member is known to have seen it.
//! - A *signed key* has an owner, the only member that may write it. The owner signs each value.
//!
//! See [`crate::kv`] for the other terms, and [`crate::protocol::Cx`] for `cx`.

use core::time::Duration;

use gossip_crdt::{Codec as _, Dot, Stamp};

use super::context::max_writers;
use super::item::{Item, ledger_bytes};
use super::key::Key;
use super::room::Claim;
use crate::config::{Config, Safeguard};
use crate::event::Event;
use crate::identity::Identity;
use crate::kv::repair::futile::Limit;
use crate::kv::retire::max_ledger_bytes;
use crate::kv::{KvEvent, KvState, MAX_ITEM_SIZE_FACTOR, Version};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::wire::kv::{Entry, State};

/// Minimum time between two `ClockSkew` events.
const SKEW_EVENT_INTERVAL: Duration = Duration::from_secs(60);

/// Bytes that each write may add to an item besides its value: its dot and, if the key holds a counter, the sum that
/// its writer has counted.
const MAX_OVERHEAD_PER_WRITE: usize = 64;

/// The result of merging another member's state of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::kv) enum JoinOutcome {
    /// The local item has changed.
    Changed,
    /// The other member's item had nothing that this node needs to store.
    Unchanged,
    /// The item was not stored, because its owner's signature could not be verified, or earlier writes are missing.
    Rejected,
    /// The item was not stored, because it exceeds a limit.
    Exceeds(Limit),
}

impl JoinOutcome {
    pub(in crate::kv) fn is_rejected(self) -> bool {
        matches!(self, Self::Rejected | Self::Exceeds(_))
    }
}

/// Whether a key had a value that readers can see, before a change and after it.
#[derive(Clone, Copy, Debug)]
pub(in crate::kv) struct Visibility {
    pub(in crate::kv) before: bool,
    pub(in crate::kv) after: bool,
}

impl Visibility {
    /// The key has got a value. Its event does not depend on the state before.
    pub(in crate::kv) const SET: Self = Self { before: false, after: true };
}

impl<P: Peer> KvState<P> {
    /// Merges an item that came from another member, after checking its signatures and the limits of the store.
    pub(in crate::kv) fn join_remote(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item) -> JoinOutcome {
        if !self.is_by_owner(cx, key, incoming) {
            return JoinOutcome::Rejected;
        }

        let outcome =
            self.refusal(cx, key, incoming).unwrap_or_else(|| self.merge(cx, key, incoming, Some(Claim::Remote)));
        if matches!(outcome, JoinOutcome::Exceeds(_)) {
            cx.stats.kv_dropped += 1;
        }
        outcome
    }

    /// The short path of [`Self::join_remote`], for an unseen plain value that needs no merge. Returns false, and changes
    /// nothing, for any other entry. The caller has to add the write to the context.
    pub(in crate::kv) fn try_join_plain(&mut self, cx: &mut Cx<'_, P>, key: Key, entry: &Entry<'_>) -> bool {
        let State::Value { stamp, value } = entry.state else { return false };
        let needs_checks = entry.own && self.own.are_signed() || value.len() > cx.config.kv.max_value;
        if needs_checks || entry.expires.is_some() {
            return false;
        }
        let version = Version::new(entry.writer, entry.counter);
        let Some(place) = self.store.plain_place(&key, &version.dot(), cx.config.kv.max_entries) else { return false };

        let stamp = Stamp::from_u64(stamp);
        self.advance_clock(cx, stamp);
        self.emit_key_event(cx, &key, version, Visibility::SET);
        self.store.put_plain(place, key, version.dot(), stamp, value);
        true
    }

    /// Merges an item from a snapshot, whatever the memory budget is. The snapshot's context has its writes, so other
    /// members would take a key that is left out for deleted.
    pub(in crate::kv) fn join(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item) -> JoinOutcome {
        self.merge(cx, key, incoming, None)
    }

    /// Merges an item into the local one, if there is room for `claim`. Emits an event if the key changes.
    #[inline(never)]
    fn merge(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item, claim: Option<Claim>) -> JoinOutcome {
        let stored = self.store.open(key);
        let was_stored = stored.is_some();
        let mut before = stored.unwrap_or_default();
        // If this node has deleted a signed key that it owns, writes of its earlier runs must not bring the key back.
        self.own.keep_deleted(cx.me.id, key, &mut before, incoming);

        for stamp in incoming.stamps() {
            self.advance_clock(cx, stamp);
        }
        // An incoming write that the local item has already superseded will not be stored, but it counts as seen.
        for dot in incoming.dots().iter().filter(|dot| before.covers(dot)) {
            self.mark_seen(cx, dot);
        }

        let mut after = before.clone();
        // `prune` makes the item forget the writers whose writes are all overwritten. It does so only while all heads
        // are stable, and an incoming head is not stable yet. So prune before the join as well as after it. Otherwise a
        // busy key would remember every generation that ever wrote it.
        after.prune(|dot| self.stability.is_stable(dot));
        // The context keeps a deleted key from coming back. Simulations can turn that safeguard off to show its effect.
        let should_use_context = was_stored || cx.config.keeps(Safeguard::Covering);
        if should_use_context {
            self.join_unseen(&mut after, incoming);
        } else {
            after.join(&gossip_crdt::Context::new(), incoming);
        }
        self.prune(&mut after);

        if is_too_large(&after, cx.config) && after.size() > before.size() {
            return JoinOutcome::Exceeds(Limit::Size);
        }
        let has_room = claim.is_none_or(|claim| self.make_room(cx, claim, self.store.growth(key, &after)));
        let is_new_deletion = after.is_deletion() && !(was_stored && before.is_deletion());
        if !has_room && !is_new_deletion {
            return JoinOutcome::Exceeds(Limit::Entries);
        }

        if after.heads().is_empty() {
            // The join left no head: each was overwritten by a newer write that this node has not received yet. The
            // item may still hold older values, and without the newer write this node cannot know which of them were
            // removed. So empty the item, and remove its dots from the context. The values that still exist will arrive
            // again together with the newer write.
            for dot in &after.dots() {
                self.context.forget(cx.hashes, dot);
            }
            after = Item::default();
        }
        for dot in &after.dots() {
            self.mark_seen(cx, dot);
        }

        // If the join has changed a signed key that this node owns, the node will write its own value again.
        self.own.schedule_rewrite_if_changed((cx.now, cx.me.id), key, &before, &after);
        if after == before || (!was_stored && after.is_nothing()) {
            return JoinOutcome::Unchanged;
        }

        #[cfg(feature = "values")]
        self.compare_totals(cx, &before, &after);
        self.emit_join_event(cx, key, &before, &after);
        // Without room for its tombstone, the context alone keeps a deleted value from coming back.
        self.store_item(cx, key, if has_room { after } else { Item::default() });
        JoinOutcome::Changed
    }

    /// Joins another state of a key, without its writes that were seen here and are gone.
    fn join_unseen(&self, item: &mut Item, incoming: &Item) {
        if self.context.records.all.is_empty() {
            return item.join(self.context.active(), incoming);
        }
        let mut seen = gossip_crdt::Context::new();
        for dot in incoming.dots().iter().filter(|dot| self.context.contains(dot)) {
            seen.insert(dot);
        }
        item.join(&seen, incoming);
    }

    /// Drops an item's record of overwritten writes, as far as they are stable or retired.
    pub(in crate::kv) fn prune(&self, item: &mut Item) {
        item.prune(|dot| self.stability.is_stable(dot));
        if !self.context.records.all.is_empty() {
            item.forget_past(&|dot| self.context.is_retired(dot));
        }
    }

    /// Emits the event for a join that turned `before` into `after`, unless heads and content are both unchanged.
    fn emit_join_event(&self, cx: &mut Cx<'_, P>, key: &Key, before: &Item, after: &Item) {
        if before.heads() == after.heads() && before.content() == after.content() {
            return;
        }

        // The event names the write that caused the change. If the join added no head, it names the key's last write.
        let new_head = after.heads().iter().find(|head| before.heads().binary_search(head).is_err());
        let Some(head) = new_head.or(before.heads().last()).or(after.heads().last()) else { return };
        let visibility = Visibility { before: before.is_visible(), after: after.is_visible() };
        self.emit_key_event(cx, key, Version::from(head), visibility);
    }

    /// Replaces the key's item. If the item is a deletion, its tombstone stays for at least `kv.tombstone_ttl`.
    pub(in crate::kv) fn store_item(&mut self, cx: &Cx<'_, P>, key: &Key, item: Item) {
        if key.is_record() {
            self.note_record(cx, key, &item);
        }
        #[cfg(feature = "values")]
        self.watch_totals(cx, key, &item);
        self.store.put(key, item, cx.now + cx.config.kv.tombstone_ttl);
    }

    /// Adds a write to the context, even if the context already tracks the maximum number of writers.
    pub(in crate::kv) fn mark_seen(&mut self, cx: &Cx<'_, P>, dot: &Dot<Identity>) {
        if !self.context.contains(dot) {
            _ = self.context.add(cx.hashes, usize::MAX, dot.writer, dot.counter, dot.counter);
        }
    }

    /// Advances the hybrid logical clock to the timestamp of an incoming write, but no further than
    /// `kv.max_clock_drift` ahead of the wall clock. A timestamp beyond that limit is reported as clock skew.
    fn advance_clock(&mut self, cx: &mut Cx<'_, P>, stamp: Stamp) {
        let Err(skew) = self.clock.observe(cx.unix_ms(), stamp) else { return };
        cx.stats.kv_skewed += 1;

        let was_reported_recently = self.skew_reported_at.is_some_and(|at| cx.now < at + SKEW_EVENT_INTERVAL);
        // `last_unix_ms` is 0 until the code that runs this node supplies the wall clock time. Until then every
        // timestamp looks far ahead, so no event is emitted.
        let (_, last_unix_ms) = cx.wall;
        if !was_reported_recently && last_unix_ms > 0 {
            self.skew_reported_at = Some(cx.now);
            cx.events.push(Event::ClockSkew { ahead_ms: skew.ahead_ms });
        }
    }

    /// Emits the event that a key has changed, unless the key had no value before the change and has none now.
    pub(in crate::kv) fn emit_key_event(
        &self,
        cx: &mut Cx<'_, P>,
        key: &Key,
        version: Version,
        visibility: Visibility,
    ) {
        if (visibility.before || visibility.after) && !key.is_record() {
            let event = KvEvent { scope: key.scope(), key: key.name().into(), version, deleted: !visibility.after };
            cx.events.push(Event::Kv(event));
        }
    }

    /// Returns a refusal unless the store has room for the key, and the context has room for all dots of the item.
    ///
    /// An item must not be stored unless its writes fit into the context. If the key is deleted later and its tombstone
    /// expires, only the context keeps those writes from coming back.
    fn refusal(&self, cx: &mut Cx<'_, P>, key: &Key, item: &Item) -> Option<JoinOutcome> {
        let max_writers = max_writers(cx.config, cx.budget);
        let is_store_full = self.store.len() >= cx.config.kv.max_entries && !self.store.contains(key);
        if is_store_full {
            return Some(JoinOutcome::Exceeds(Limit::Entries));
        }
        if item.dots().iter().any(|dot| !self.context.has_room_for_writer(max_writers, dot.writer)) {
            return Some(JoinOutcome::Exceeds(Limit::Writers));
        }

        // The context stores a writer's counters as ranges, and limits the number of ranges. An item that needs one
        // range too many is not stored now. It counts as postponed, because it will fit when it arrives again after the
        // missing writes have closed the gaps.
        let fits_context = item.dots().iter().all(|dot| {
            self.context.contains(dot) || self.context.has_room(max_writers, dot.writer, dot.counter, dot.counter)
        });
        if !fits_context {
            cx.stats.kv_postponed += 1;
        }
        (!fits_context).then_some(JoinOutcome::Rejected)
    }
}

/// Whether a merged item is larger than this node accepts.
///
/// In a register, which holds plain values, the size limit applies to each value. For a counter, set or map, it grows
/// with the number of writes that the item holds. With a fixed limit, a member might refuse a write that others
/// accepted in another order, and the members would never converge.
fn is_too_large(item: &Item, config: &Config) -> bool {
    let max_value = config.kv.max_value;
    match item.content().as_register() {
        Some(register) => register.values().any(|(_, _, value)| value.len() > MAX_ITEM_SIZE_FACTOR * max_value),
        None => {
            let max_size = item.dots().len().max(MAX_ITEM_SIZE_FACTOR) * (max_value + MAX_OVERHEAD_PER_WRITE);
            let ledger_bytes = ledger_bytes(item).min(max_ledger_bytes(config).saturating_mul(MAX_ITEM_SIZE_FACTOR));
            item.content().size() - ledger_bytes > max_size
        }
    }
}
