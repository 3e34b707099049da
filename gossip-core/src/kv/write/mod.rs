//! Local writes to the key-value store.
//!
//! A write is validated, applied to a copy of the key's state (its *item*), and then committed. The commit stores the
//! copy, emits an event and schedules replication. A failed write leaves the key unchanged.
//!
//! - A *member-owned* key has the scope [`Scope::Own`] and only its owner may write it. Any member may write a *shared*
//!   key.
//! - A key's *content* is a register, counter, set or map. A *register* holds the *plain value* that `set` writes,
//!   or several such values after concurrent writes.
//! - A key is *visible* if it has a value that readers can see.
//!
//! See [`crate::kv`] for the other terms, and [`crate::protocol::Cx`] for `cx`.

mod checks;
mod commit;
mod options;

use bytes::Bytes;
use gossip_crdt::{Stamp, Value as _};

pub use self::options::{Expect, WriteOptions};
use crate::kv::data::content::{Blob, Content, MIN_ZERO_COPY_LEN};
use crate::kv::data::context::max_writers_for_local_write;
use crate::kv::data::item::{Item, StoredItem};
use crate::kv::data::join::Visibility;
use crate::kv::data::key::Key;
use crate::kv::data::size::Size;
use crate::kv::gc::capacity::WriteOrigin;
use crate::kv::{KvError, KvState, Merge, Scope, Version, VersionAllocator};
use crate::membership::Membership;
use crate::peer::Peer;
use crate::protocol::Cx;

/// Upper bound on the memory overhead of setting a member-owned key, in bytes, excluding the key and the value.
const MAX_WRITE_OVERHEAD: usize = 1536;

/// Write access to the key-value store, returned by [`crate::Node::kv_mut`].
#[derive(Debug)]
pub struct KvMut<'a, P: Peer> {
    pub(in crate::kv) state: &'a mut KvState<P>,
    pub(in crate::kv) membership: &'a mut Membership<P>,
    pub(in crate::kv) cx: Cx<'a, P>,
    /// Whether the current write retires writers or purges counters. Such writes free space, so they are exempt from
    /// the limits on the number of writers and on value size.
    pub(in crate::kv) is_maintenance: bool,
}

impl<'a, P: Peer> KvMut<'a, P> {
    /// Creates the handle and runs any background maintenance that is due.
    pub(crate) fn new(state: &'a mut KvState<P>, membership: &'a mut Membership<P>, cx: Cx<'a, P>) -> Self {
        let mut kv = Self { state, membership, cx, is_maintenance: false };
        // Expire keys here too, because a short-lived node may write before its first timer fires.
        kv.state.expire(&mut kv.cx);
        if kv.state.retention.is_due(kv.state.store.dead_entries(), kv.cx.now) {
            kv.purge_expired_entries();
        }
        if kv.state.are_ephemeral_keys_due(kv.cx.now) {
            kv.maintain_ephemeral_keys();
        }
        #[cfg(feature = "values")]
        if kv.state.purger.is_due(kv.cx.now) {
            kv.purge_counters();
        }
        if kv.state.is_retirement_due(kv.cx.now) {
            kv.retire_writers();
        }
        kv
    }

    /// Sets a key's value, replacing all values of the key that this node has seen. The write is visible locally as
    /// soon as the call returns, and is replicated in the background.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn set(&mut self, scope: Scope, key: impl AsRef<[u8]>, value: &[u8]) -> Result<Version, KvError> {
        self.set_with(scope, key.as_ref(), value, &WriteOptions::default())
    }

    /// Sets a key's value like [`Self::set`], with options.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn set_with(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        self.write_value(scope, key.as_ref(), value, options)
    }

    #[inline(never)]
    fn write_value(
        &mut self,
        scope: Scope,
        key: &[u8],
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        self.check(scope, key, value.len())?;
        if let Some(version) = self.try_set_plain(Key::new(scope, key), value, options) {
            return Ok(version);
        }
        self.set_by_general_path(scope, key, value.into(), options)
    }

    /// Sets a key's value like [`Self::set_with`], but avoids copying a value of 1 KiB or more unless it has to be
    /// signed. If `value` is a slice of a larger buffer, the whole buffer stays in memory.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn set_bytes(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        value: Bytes,
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        self.write_bytes(scope, key.as_ref(), value, options)
    }

    #[inline(never)]
    fn write_bytes(
        &mut self,
        scope: Scope,
        key: &[u8],
        value: Bytes,
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        if value.len() < MIN_ZERO_COPY_LEN {
            return self.set_with(scope, key, &value, options);
        }
        self.check(scope, key, value.len())?;
        self.set_by_general_path(scope, key, value.into(), options)
    }

    /// Replaces the key's content with a single value. This is the slow path of `set`, which handles all keys and
    /// options.
    pub(in crate::kv) fn set_by_general_path(
        &mut self,
        scope: Scope,
        key: &[u8],
        value: Blob,
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        let mut value = Some(value);
        self.write(scope, key, options, &mut |content, allocator, stamp, sign| {
            if let Some(value) = value.take() {
                content.reset(allocator);
                content.register().set(allocator, stamp, sign(value));
            }
        })
    }

    /// The fast path of `set`, for a new key or one whose plain value this node wrote in its current run. Returns
    /// `None` without changing anything if the write needs the slow path.
    fn try_set_plain(&mut self, key: Key, value: &[u8], options: &WriteOptions) -> Option<Version> {
        let state = &mut *self.state;
        let needs_signature = state.own.are_signed() && matches!(key.scope(), Scope::Own(_));
        if !cfg!(feature = "fast") || *options != WriteOptions::default() || needs_signature {
            return None;
        }

        let writer = state.writer_identity(*self.cx.me);
        let previous_counter = state.last_counter(writer);
        let version = Version::new(writer, previous_counter.checked_add(1)?);
        let place = state.store.plain_place(&key, &version.dot(), self.cx.config.kv.max_entries)?;
        if !state.context.has_writer_capacity(max_writers_for_local_write(self.cx.config), writer) {
            return None;
        }

        let stamp = state.clock.stamp(self.cx.unix_ms());
        state.emit_key_event(&mut self.cx, &key, version, Visibility::SET);
        if let Some(replaced) = state.store.put_plain(place, key, version.dot(), stamp, value) {
            state.doubts.remove(&replaced);
        }
        state.on_local_write(&mut self.cx, previous_counter, version);
        Some(version)
    }

    /// Deletes a key that exists on this node. Concurrent writes by other members survive the deletion.
    ///
    /// Any member may delete a key whose owner has left the cluster or is no longer known. Such a deletion has no
    /// version of its own, so the call returns the version of the removed value, and you cannot wait for other members
    /// to acknowledge the deletion.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn delete(&mut self, scope: Scope, key: impl AsRef<[u8]>) -> Result<Version, KvError> {
        self.delete_with(scope, key.as_ref(), &WriteOptions::default())
    }

    /// Deletes a key like [`Self::delete`], with options. `expires` has no effect.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn delete_with(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        self.write_deletion(scope, key.as_ref(), options)
    }

    fn write_deletion(&mut self, scope: Scope, key: &[u8], options: &WriteOptions) -> Result<Version, KvError> {
        let is_visible = self.state.store.get(&Key::new(scope, key)).is_some_and(StoredItem::is_visible);
        let is_abandoned =
            matches!(scope, Scope::Own(owner) if owner != self.cx.me.id && self.has_left_or_is_unknown(owner));
        // Any member may delete a key whose owner has departed, so such a key is validated like a shared one.
        self.check_key(if is_abandoned { Scope::Shared } else { scope }, key)?;

        if !is_visible {
            self.check_precondition(&Item::default(), options)?;
            let may_exist = (scope == Scope::Shared || is_abandoned) && !self.state.startup.has_copy();
            return Err(if may_exist { KvError::Incomplete } else { KvError::NotFound });
        }
        if is_abandoned {
            return self.remove_abandoned_key(&Key::new(scope, key), options);
        }

        let options = WriteOptions { expires: None, ..*options };
        self.write(scope, key, &options, &mut |content, allocator, _, _| content.reset(allocator))
    }

    /// Removes a key whose owner has departed. Only the owner may write the key, so this node cannot store a tombstone.
    ///
    /// The key's writes stay in the causal context. A write that is in the context but not in the store counts as
    /// deleted, so other members remove the key during their next key-by-key comparison with this node.
    fn remove_abandoned_key(&mut self, key: &Key, options: &WriteOptions) -> Result<Version, KvError> {
        let item = self.state.store.open(key).unwrap_or_default();
        self.check_precondition(&item, options)?;
        let version = item.heads().last().map(Version::from).ok_or(KvError::NotFound)?;

        self.state.emit_key_event(&mut self.cx, key, version, Visibility { before: true, after: false });
        self.state.store_item(&self.cx, key, Item::default());
        Ok(version)
    }

    /// Modifies a key's content in place, for example to increment a counter, add to a set or write to a map.
    /// Concurrent changes by other members are merged with this one.
    ///
    /// `change` receives the current content, which is empty for a new key, and a [`VersionAllocator`] that allocates a
    /// version for each modification.
    ///
    /// ```
    /// # use gossip_core::{Config, Identity, Instant, Node, NodeId, kv::Scope};
    /// # let me = Identity::new(NodeId::from_name("a"), 1);
    /// # let mut node = Node::<u64>::new(me, 1, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    /// let mut kv = node.kv_mut(Instant::ZERO);
    /// kv.update(Scope::Shared, b"visits", |content, allocator| content.counter().add(allocator, 1))?;
    /// # Ok::<(), gossip_core::kv::KvError>(())
    /// ```
    ///
    /// # Errors
    /// Returns [`KvError::HasTtl`] if the key expires: use [`Self::update_with`] for such a key. See [`KvError`] for the
    /// other errors.
    pub fn update<R>(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut Content, &mut VersionAllocator<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        self.update_with(scope, key.as_ref(), &WriteOptions::default(), change)
    }

    /// Changes a key's content like [`Self::update`], with options. If the key has a TTL, `options.expires` must be a
    /// new TTL or [`WriteOptions::NEVER`].
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn update_with<R>(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        options: &WriteOptions,
        change: impl FnOnce(&mut Content, &mut VersionAllocator<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        let key = key.as_ref();
        self.check(scope, key, 0)?;
        self.check_update_allowed(scope)?;
        self.check_ttl_not_dropped(&Key::new(scope, key), options)?;

        let mut change = Some(change);
        let mut result = None;
        let version = self.write(scope, key, options, &mut |content, allocator, _, _| {
            result = change.take().map(|change| change(content, allocator));
        })?;
        Ok((version, result.expect("a write has applied its change")))
    }

    /// Checks whether [`Self::update_with`] would accept a change with [`WriteOptions::NEVER`], without writing it, and
    /// returns the number of versions that the change would use. `ahead` is the number of versions that this node will
    /// use for other writes before it makes the change.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn check_update(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        ahead: u64,
        change: impl FnOnce(&mut Content, &mut VersionAllocator<'_>),
    ) -> Result<u64, KvError> {
        let key = key.as_ref();
        self.check(scope, key, 0)?;
        self.check_update_allowed(scope)?;

        let key = Key::new(scope, key);
        let mut change = Some(change);
        let prepared = self.prepare_write(&key, ahead, &WriteOptions::default(), &mut |content, allocator, _, _| {
            if let Some(change) = change.take() {
                change(content, allocator);
            }
        })?;
        Ok(prepared.version.counter - prepared.previous_counter)
    }

    /// Returns a new timestamp, for setting a register inside a map with [`Self::update`]. It is later than every
    /// timestamp that this node has seen, except those more than `kv.max_clock_drift` ahead of this node's wall clock.
    pub fn stamp(&mut self) -> Stamp {
        self.state.clock.stamp(self.cx.unix_ms())
    }

    /// Sets or deletes several of this node's own keys, and returns the version of the last write. Either all writes
    /// are applied or none is. They are replicated together, but another member may see some before others. Deletions
    /// of keys that do not exist are skipped.
    ///
    /// # Errors
    /// The errors of [`Self::set`] for any of the keys, and [`KvError::NotFound`] if there was nothing to write.
    pub fn transact(&mut self, writes: &[(&[u8], Option<&[u8]>)]) -> Result<Version, KvError> {
        let scope = Scope::Own(self.cx.me.id);

        // Validate all writes before the first one is made.
        let mut growth = Size::default();
        let mut unknown_keys = 0;
        for (name, value) in writes {
            self.check(scope, name, value.map_or(0, <[u8]>::len))?;
            let Some(value) = value else { continue };
            let key = Key::new(scope, name);
            growth.keys += usize::from(self.state.store.get(&key).is_none());
            growth.bytes += 2 * name.len() + value.len() + MAX_WRITE_OVERHEAD;
            unknown_keys += usize::from(!self.state.store.contains(&key));
        }
        self.state.ensure_capacity_for_growth(&self.cx, WriteOrigin::Local, growth, unknown_keys)?;

        let mut last_version = None;
        for (key, value) in writes {
            let is_visible = self.state.store.get(&Key::new(scope, key)).is_some_and(StoredItem::is_visible);
            match value {
                Some(value) => last_version = Some(self.set(scope, key, value)?),
                None if is_visible => last_version = Some(self.delete(scope, key)?),
                None => (),
            }
        }
        last_version.ok_or(KvError::NotFound)
    }

    /// Registers the function that combines the concurrent values of keys that start with `prefix`, replacing any
    /// function for the same prefix. It writes nothing, and affects only [`Kv::merged`](super::Kv::merged) and
    /// [`KeyEntry::merged`](crate::watch::KeyEntry::merged).
    pub fn merge_with(&mut self, prefix: impl AsRef<[u8]>, merge: Merge) {
        self.register_merge(prefix.as_ref(), merge);
    }

    fn register_merge(&mut self, prefix: &[u8], merge: Merge) {
        self.state.merge_functions.retain(|(registered_prefix, _)| registered_prefix != prefix);
        self.state.merge_functions.push((prefix.to_vec(), merge));
    }
}
