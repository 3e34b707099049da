//! Merges another member's state of a key into the local store, and emits an event if the key changes.
//!
//! The merge is the *join* of a CRDT: it gives the same result in any order, and repeating it changes nothing.
//!
//! - A write is *stable* when every member is known to have seen it.
//! - A *signed key* has an owner, the only member that may write it. The owner signs each value.
//!
//! See [`crate::kv`] for the other terms, and [`crate::protocol::Cx`] for `cx`.

use core::time::Duration;

use gossip_crdt::{Codec as _, Context, Dot, Stamp};

use super::context::max_writers;
use super::item::{Item, ledger_bytes};
use super::key::Key;
use super::lifetime::{is_hidden, is_shown, start_age};
use crate::config::{Config, Safeguard};
use crate::event::Event;
use crate::identity::Identity;
use crate::kv::forget::room::Claim;
use crate::kv::own::run::keep_last_run;
use crate::kv::repair::futile::Limit;
use crate::kv::retire::max_ledger_bytes;
use crate::kv::{KvEvent, KvState, MAX_ITEM_SIZE_FACTOR, Version};
use crate::peer::Peer;
use crate::protocol::Cx;
use crate::time::Instant;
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

/// The source of an incoming item.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Origin {
    Member,
    Snapshot,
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
        let outcome = self.check_and_merge(cx, key, incoming);
        if outcome == JoinOutcome::Changed {
            #[cfg(feature = "broadcast")]
            while let Some(changed) = self.next_early_change(key) {
                self.check_and_merge(cx, key, &changed);
            }
            self.trim_remains(cx, 0);
        }
        outcome
    }

    fn check_and_merge(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item) -> JoinOutcome {
        if !self.is_by_owner(cx, key, incoming) {
            return JoinOutcome::Rejected;
        }

        let outcome = self.refusal(cx, incoming).unwrap_or_else(|| self.merge(cx, key, incoming, Origin::Member));
        if matches!(outcome, JoinOutcome::Exceeds(_)) {
            cx.stats.kv_dropped += 1;
            for head in incoming.heads() {
                if !self.context.contains(head) {
                    self.note_refusal(cx.now, *head);
                }
            }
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
        if let Some(replaced) = self.store.put_plain(place, key, version.dot(), stamp, value) {
            self.doubts.remove(&replaced);
        }
        true
    }

    /// Merges an item from a snapshot, whatever the memory budget is. The snapshot's context has its writes, so other
    /// members would take a key that is left out for deleted.
    pub(in crate::kv) fn join(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item) -> JoinOutcome {
        self.merge(cx, key, incoming, Origin::Snapshot)
    }

    /// Merges an item into the local one. Emits an event if the key changes.
    #[inline(never)]
    fn merge(&mut self, cx: &mut Cx<'_, P>, key: &Key, incoming: &Item, origin: Origin) -> JoinOutcome {
        self.expire(cx);
        let mut before = self.store.open(key).unwrap_or_default();

        // Expired content must not flow into a key that was written anew. A renewal brings its content itself.
        let mut expired = Item::default();
        if is_outrun(&before, incoming, cx.now) {
            self.drop_and_doubt(cx, key);
            expired = core::mem::take(&mut before);
        } else if is_outrun(incoming, &before, cx.now) || self.is_of_ended_run(cx, key, incoming) {
            self.pass_over(cx, incoming);
            return JoinOutcome::Unchanged;
        }
        // If this node has deleted a signed key that it owns, writes of its earlier runs must not bring the key back.
        self.own.keep_deleted(cx.me.id, key, &mut before, incoming);

        for stamp in incoming.stamps() {
            self.advance_clock(cx, stamp);
        }
        self.mark_covered(cx, incoming, &before);

        let mut after = self.joined(cx, &before, incoming);
        if origin == Origin::Member && key.owner().is_some() {
            keep_last_run(&mut after, [&before, incoming]);
        }
        if is_too_large(&after, cx.config) && after.size() > before.size() {
            return JoinOutcome::Exceeds(Limit::Size);
        }
        if origin == Origin::Member && self.claim_room(cx, Claim::Remote, key, &after).is_err() {
            return JoinOutcome::Exceeds(Limit::Entries);
        }

        if after.heads().is_empty() {
            // The join left no head: each was overwritten by a newer write that this node has not received yet. The
            // item may still hold older values, and without the newer write this node cannot know which of them were
            // removed. So empty the item. The values that still exist will arrive again with the newer write.
            let outcome = self.commit(cx, key, &before, Item::default());
            for dot in &after.dots() {
                self.doubt_skipped((dot.writer, dot.counter, dot.counter));
            }
            return outcome;
        }
        self.mark_covered(cx, incoming, &after);
        self.mark_covered(cx, &expired, &after);
        self.commit(cx, key, &before, after)
    }

    /// Returns the join of two states of a key.
    fn joined(&self, cx: &Cx<'_, P>, local: &Item, incoming: &Item) -> Item {
        let mut item = local.clone();
        // `prune` makes the item forget the writers whose writes are all overwritten. It does so only while all heads
        // are stable, and an incoming head is not stable yet. So prune before the join as well as after it. Otherwise a
        // busy key would remember every generation that ever wrote it.
        self.prune_stable(&mut item);
        // The context keeps a deleted key from coming back. Simulations can turn that safeguard off to show its effect.
        let should_use_context = !local.is_nothing() || cx.config.has_safeguard(Safeguard::Covering);
        let judged = if should_use_context { self.judged(local, incoming) } else { Context::new() };
        item.join(&judged, incoming);
        self.prune(&mut item);

        // Content that survived a delete keeps its TTL, even if it arrives without a new head.
        if !local.is_visible() && incoming.is_visible() && item.is_visible() {
            item.expires = incoming.expires;
        }
        // The same writes have the same lifetime. This node's clock may have stood still.
        if is_hidden(incoming, cx.now) && item.heads() == incoming.heads() {
            item.expires = Some(item.expires.map_or(cx.now, |at| at.min(cx.now)));
        }
        start_age(&mut item, cx.now);
        item
    }

    /// Returns the writes of an incoming item that this node does not take. They are gone, unless `local` holds them.
    pub(in crate::kv) fn judged(&self, local: &Item, incoming: &Item) -> Context<Identity> {
        let dots = incoming.dots().into_iter().filter(|dot| local.covers(dot) || self.is_sure(dot));
        #[cfg_attr(not(feature = "values"), expect(unused_mut, reason = "there are no counters"))]
        let mut judged: Context<Identity> = dots.collect();
        // A later total includes the one that it replaces, and may have expired here. Only a deletion ends their start.
        #[cfg(feature = "values")]
        incoming.content().each_total(&mut |total, start| {
            let Some(start) = start.filter(|_| !local.covers(total)) else { return };
            if !self.is_sure(start) || self.store.holds(start) {
                judged.remove(total);
            } else if !judged.contains(total) && !local.covers(start) {
                // The record of that deletion has expired. Without any base, an older record would apply to the total.
                judged.remove(start);
            }
        });
        judged
    }

    /// Marks those writes of `item` as seen that `newer` covers. Those that it does not show are sure to be gone.
    fn mark_covered(&mut self, cx: &Cx<'_, P>, item: &Item, newer: &Item) {
        let mut covered = item.dots();
        covered.retain(|dot| newer.covers(dot));
        covered.iter().for_each(|dot| self.mark_seen(cx, dot));
        self.end_doubts(&covered, newer);
    }

    /// Makes those of these writes sure that `newer` has replaced.
    fn end_doubts(&mut self, dots: &[Dot<Identity>], newer: &Item) {
        if dots.iter().any(|dot| self.doubts.contains(dot)) {
            let shown: Context<Identity> = newer.dots().into_iter().collect();
            dots.iter().filter(|dot| !shown.contains(dot)).for_each(|dot| self.doubts.remove(dot));
        }
    }

    /// Stores the result of a join, if it differs.
    fn commit(&mut self, cx: &mut Cx<'_, P>, key: &Key, before: &Item, after: Item) -> JoinOutcome {
        // If the join has changed a signed key that this node owns, the node will write its own value again.
        self.own.schedule_rewrite_if_changed((cx.now, cx.me.id), key, before, &after);
        if after == *before {
            return JoinOutcome::Unchanged;
        }

        if after.expires != before.expires {
            self.expiring_by_date.remove(key);
        }
        #[cfg(feature = "values")]
        self.compare_totals(cx, before, &after);
        self.watch_run(cx, key, before, &after);
        self.emit_join_event(cx, key, before, &after);
        self.store_item(cx, key, after);
        JoinOutcome::Changed
    }

    /// Drops an item's record of overwritten writes, as far as they are stable or retired.
    pub(in crate::kv) fn prune(&self, item: &mut Item) {
        self.prune_stable(item);
        if !self.context.records.all.is_empty() {
            item.forget_past(&|dot| self.context.is_retired(dot));
        }
    }

    /// The context replaces the record of a stable item. It cannot do so for skipped writes, which it accepts again.
    fn prune_stable(&self, item: &mut Item) {
        item.prune(|_| false);
        let has_heads_and_past = !item.heads().is_empty() && item.past().next().is_some();
        if has_heads_and_past && item.heads().iter().all(|head| self.stability.is_stable(head)) {
            item.forget_past(&|last| !self.doubts.skipped.has_any_through(last));
        }
    }

    /// Emits the event for a join that turned `before` into `after`, unless heads and content are both unchanged.
    fn emit_join_event(&self, cx: &mut Cx<'_, P>, key: &Key, before: &Item, after: &Item) {
        let visibility = Visibility { before: is_shown(before, cx.now), after: is_shown(after, cx.now) };
        if visibility.before == visibility.after
            && before.heads() == after.heads()
            && before.content() == after.content()
        {
            return;
        }

        // The event names the write that caused the change. If the join added no head, it names the key's last write.
        let new_head = after.heads().iter().find(|head| before.heads().binary_search(head).is_err());
        let Some(head) = new_head.or(before.heads().last()).or(after.heads().last()) else { return };
        self.emit_key_event(cx, key, Version::from(head), visibility);
    }

    /// Replaces the key's item. The writes that the key no longer shows are sure to be gone.
    pub(in crate::kv) fn store_item(&mut self, cx: &Cx<'_, P>, key: &Key, mut item: Item) {
        start_age(&mut item, cx.now);
        if !self.doubts.is_empty() {
            self.end_doubts(&self.store.dots(key), &item);
        }
        if key.is_record() {
            self.note_record(cx, key, &item);
        }
        #[cfg(feature = "values")]
        {
            self.watch_totals(cx, key, &item);
            self.purger.watch(cx, key, &item);
        }

        let check_at = Self::first_check(cx, &item);
        if check_at.is_some() {
            self.expiring_by_date.remove(key);
        }
        self.store.put(key, item, check_at);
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

    /// Returns a refusal unless the context has room for all dots of the item.
    ///
    /// An item must not be stored unless its writes fit into the context. If the key is deleted later and its tombstone
    /// expires, only the context keeps those writes from coming back.
    fn refusal(&self, cx: &mut Cx<'_, P>, item: &Item) -> Option<JoinOutcome> {
        let max_writers = max_writers(cx.config, cx.budget);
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

/// Whether `expired` is hidden, and `other` is a live state with writes that `expired` does not know.
fn is_outrun(expired: &Item, other: &Item, now: Instant) -> bool {
    is_hidden(expired, now) && !is_hidden(other, now) && !other.heads().iter().all(|head| expired.covers(head))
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
            let max_ledger_bytes = max_ledger_bytes(config).saturating_mul(MAX_ITEM_SIZE_FACTOR);
            let size = item.content().size();
            size > max_size && size - ledger_bytes(item).min(max_ledger_bytes) > max_size
        }
    }
}
