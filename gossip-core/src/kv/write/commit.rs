//! Applies a local write to a copy of the key's item, and commits the copy if it passes all checks.

#[cfg(feature = "values")]
use gossip_crdt::internal::CountsExt as _;
use gossip_crdt::internal::{DotAllocatorExt as _, RegisterExt as _};
use gossip_crdt::{Dot, Stamp};

use super::{KvMut, WriteOptions};
use crate::identity::Identity;
use crate::kv::data::content::{Blob, Content};
use crate::kv::data::item::Item;
use crate::kv::data::join::Visibility;
use crate::kv::data::key::Key;
use crate::kv::data::lifetime::{THIS_RUN, is_expired_entry, is_readable};
use crate::kv::gc::capacity::WriteOrigin;
#[cfg(feature = "values")]
use crate::kv::gc::confirmers::may_be_running;
#[cfg(feature = "broadcast")]
use crate::kv::sending::pending::PreviousState;
use crate::kv::version::{Salts, generation_of, writer_of};
use crate::kv::{KvError, Scope, Version, VersionAllocator};
use crate::peer::Peer;
use crate::protocol::Protocol as _;

/// A function that appends this node's signature to a value. It returns the value unchanged if the key needs none.
type SignFn<'a> = &'a dyn Fn(Blob) -> Blob;

/// A function that modifies a key's content, and is called at most once. It is a trait object so that all kinds of
/// write share one copy of the machine code.
type ChangeFn<'a> = &'a mut dyn FnMut(&mut Content, &mut VersionAllocator<'_>, Stamp, SignFn<'_>);

/// A write that has been applied to a copy of the key's item, but is not stored yet.
pub(super) struct PreparedWrite {
    /// The item after the write.
    item: Item,
    /// This node's identity after the write. A write to a key that this node owns may raise the generation: see
    /// [`KvMut::identity_for_write`].
    local_identity: Identity,
    /// The random bits of this node's writer identity after the write: see [`KvMut::salts_after_drop`].
    salts: Salts,
    /// Whether the key has expired and its old content is dropped only on this node, instead of being deleted on all
    /// members. This is the case if another member may have renewed the TTL without this node's knowledge.
    drops_expired_entry: bool,
    /// The writer's counter before this write.
    pub(super) previous_counter: u64,
    pub(super) version: Version,
    /// Whether the key had a value before this write.
    was_visible: bool,
    /// The item before the write, retained only if it is large, so that the broadcast can carry just the change.
    #[cfg(feature = "broadcast")]
    previous_large_item: Option<PreviousState>,
}

impl<P: Peer> KvMut<'_, P> {
    /// Applies `change` to the key's content, stores the result and schedules its replication.
    pub(super) fn write(
        &mut self,
        scope: Scope,
        key: &[u8],
        options: &WriteOptions,
        change: ChangeFn<'_>,
    ) -> Result<Version, KvError> {
        let key = Key::new(scope, key);
        let prepared = self.prepare_write(&key, 0, options, change)?;
        let PreparedWrite { item, previous_counter, version, .. } = prepared;

        // If the write has raised this node's generation, the membership protocol must adopt the new one.
        *self.cx.me = prepared.local_identity;
        self.membership.settle(&mut self.cx, None);
        self.state.salts = prepared.salts;
        if prepared.drops_expired_entry {
            let expired = self.state.store.open(&key).unwrap_or_default();
            self.state.track_rewrite(&self.cx, &key, &expired, &item);
            self.state.drop_and_doubt(&self.cx, &key);
        }

        let visibility = Visibility { before: prepared.was_visible, after: is_readable(&item, self.cx.now) };
        self.state.emit_key_event(&mut self.cx, &key, version, visibility);
        #[cfg(feature = "broadcast")]
        if let Some(previous_item) = prepared.previous_large_item {
            self.state.track_large_change(&self.cx, &key, previous_counter, &previous_item, &item);
        }

        // An ordinary write replaces the key's TTL, so the TTL no longer depends on the wall clock. A background write
        // that retires writers or purges counters preserves the remaining TTL, which may still depend on it.
        if !self.is_maintenance {
            self.state.wall_clock_expiries.remove(&key);
        }
        self.state.store_item(&self.cx, &key, item);
        self.state.on_local_write(&mut self.cx, previous_counter, version);
        self.state.trim_dead_entries(&self.cx, 0);
        Ok(version)
    }

    /// Applies `change` to a copy of the key's item and assigns the write's version, without storing anything.
    ///
    /// The write's counter skips `reserved_versions` values, so that [`Self::check_update`] can validate a write as if
    /// other planned writes had already been made.
    pub(super) fn prepare_write(
        &mut self,
        key: &Key,
        reserved_versions: u64,
        options: &WriteOptions,
        change: ChangeFn<'_>,
    ) -> Result<PreparedWrite, KvError> {
        if options.expires == Some(THIS_RUN) && key.owner().is_none() {
            return Err(KvError::NotOwnKey);
        }
        let mut item = self.state.store.open(key).unwrap_or_default();
        let was_expired = is_expired_entry(&item, self.cx.now);
        let nothing = Item::default();
        self.check_precondition(if was_expired { &nothing } else { &item }, options)?;
        self.state.prune(&mut item);

        let was_visible = item.is_visible() && !was_expired;
        #[cfg(feature = "broadcast")]
        let previous_large_item = PreviousState::new(&item, self.cx.now);

        if was_expired {
            self.state.detect_pause(&mut self.cx);
        }
        let drops_expired_entry = was_expired && self.may_have_missed_renewal(key, &item);
        let mut salts = self.state.salts;
        if drops_expired_entry {
            salts = self.salts_after_drop(&item);
            item = Item::default();
        }

        // Choose the timestamp, the writer and the counter of the write.
        let local_identity = self.identity_for_write(key, &item);
        let stamp = self.state.clock.stamp(self.cx.unix_ms());
        let writer = writer_of(local_identity, salts.current);
        let previous_counter = self.state.last_counter(writer).saturating_add(reserved_versions);

        let first_dot = Dot::new(writer, previous_counter.saturating_add(1));
        let sign = |value| self.state.own.sign(self.cx.hashes, key, &first_dot, value);
        let last_counter = self
            .change_item(&mut item, writer, previous_counter, |content, allocator| {
                change(content, allocator, stamp, &sign);
            })
            .ok_or(KvError::Exhausted)?;
        item.expires = options.expires.filter(|ttl| *ttl != WriteOptions::NEVER).map(|ttl| self.cx.now + ttl);
        self.check_writer_capacity(writer, was_visible && !item.is_visible())?;
        self.check_item_limits(key, &item)?;
        self.state.ensure_capacity(&self.cx, WriteOrigin::Local, key, &item)?;

        Ok(PreparedWrite {
            item,
            local_identity,
            salts,
            drops_expired_entry,
            previous_counter,
            version: Version::new(writer, last_counter),
            was_visible,
            #[cfg(feature = "broadcast")]
            previous_large_item,
        })
    }

    /// Applies `change` as a write by `writer`. Returns the last counter used, or `None` if the counters are
    /// exhausted.
    fn change_item(
        &self,
        item: &mut Item,
        writer: Identity,
        previous_counter: u64,
        change: impl FnOnce(&mut Content, &mut VersionAllocator<'_>),
    ) -> Option<u64> {
        #[cfg(feature = "values")]
        let was_expired = is_expired_entry(item, self.cx.now);
        let first_value = |content: &Content| content.siblings()?.values().next().map(|(dot, ..)| *dot);
        let expiring_value = item.expires.and(item.content().as_register()).and_then(|_| first_value(item.content()));

        let ((), last_counter) = item.write(writer, previous_counter, |content, allocator| {
            allocator.allow_forgetting();
            #[cfg(feature = "values")]
            if was_expired {
                content.delete_expired(allocator, &|other| !may_be_running(&self.cx, *other));
            }
            change(content, allocator);
            // If the key had a plain value with a TTL and the write does not change that value, give the value a new
            // version. A member that misses this write will treat the old version as deleted once the old TTL elapses.
            if expiring_value.is_some() && first_value(content) == expiring_value {
                content.register().renew(allocator);
            }
            #[cfg(feature = "values")]
            self.purge_unconfirmed(content);
        })?;
        Some(last_counter)
    }

    /// Returns the identity under which this node must write the key, which is usually its current identity.
    ///
    /// Readers of a member-owned key see the write with the highest version. If an earlier run of this member had a
    /// higher generation because its clock was ahead, the new write needs a generation above that one.
    fn identity_for_write(&self, key: &Key, item: &Item) -> Identity {
        let mut identity = *self.cx.me;
        let (Scope::Own(_), Some(latest_write)) = (key.scope(), item.heads().last()) else { return identity };
        if latest_write.writer.generation > self.state.writer_identity(identity).generation {
            // A version's generation is capped, so it can be lower than this node's.
            identity.generation = identity.generation.max(generation_of(latest_write.writer.generation) + 1);
        }
        identity
    }
}
