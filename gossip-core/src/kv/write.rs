//! Local writes to the key-value store.
//!
//! A write is validated, applied to a copy of the key's item, and then committed. The commit stores the copy, emits an
//! event, and schedules the write for the other members. A write that fails leaves the key as it was.
//!
//! - An *own key* has the scope [`Scope::Own`]: only one member, its owner, may write it. Any member may write a
//!   *shared* key.
//! - A key's *content* is a register, a counter, a set or a map. A *register* holds the *plain value* that `set`
//!   writes, or several such values after concurrent writes.
//! - A key is *visible* if it has a value that readers can see.
//!
//! See [`crate::kv`] for the other terms, and [`crate::protocol::Cx`] for `cx`.

use core::time::Duration;

use bytes::Bytes;
use gossip_crdt::{Dot, Stamp, Value as _};

use super::data::content::{Blob, Content, MIN_ZERO_COPY_LEN};
use super::data::context::max_writers_for_local_write;
use super::data::item::{Held, Item, counted_size};
use super::data::join::Visibility;
use super::data::key::Key;
use super::data::lifetime::{THIS_RUN, ends_with_run, is_hidden, is_shown};
use super::data::size::Size;
use super::forget::room::Claim;
#[cfg(feature = "values")]
use super::forget::witnesses::may_be_running;
#[cfg(feature = "broadcast")]
use super::sending::pending::PreviousState;
use super::version::{Salts, generation_of, writer_of};
use super::{KvError, KvState, Merge, Pen, Scope, Version, own};
use crate::identity::Identity;
use crate::membership::Membership;
use crate::peer::Peer;
use crate::protocol::{Cx, Protocol as _};
use crate::wire::kv::MAX_KEY;

/// The most that the store counts for setting an own key, besides the key and the value.
const MAX_WRITE_OVERHEAD: usize = 1536;

/// The precondition of a conditional write: the state in which the key must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The key has no value.
    Absent,
    /// The key's latest write has this version, and no other write is concurrent with it.
    Version(Version),
}

/// Options for a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WriteOptions {
    /// Lifetime of the key, unless it is written again. None: it never expires. Members send each other the remaining
    /// lifetime, and each counts it down by its own clock.
    pub expires: Option<Duration>,
    /// Required state of the key on this node. If it differs, nothing is written. None: any state.
    pub expect: Option<Expect>,
}

impl WriteOptions {
    /// A value for [`Self::expires`]: the own key ends with this run of its member. The member deletes it when it leaves,
    /// or in its next run. Other members drop it a minute after they have declared its owner down. They get it back if
    /// that run goes on.
    pub const THIS_RUN: Duration = THIS_RUN;
}

/// Write access to the key-value store, from [`crate::Node::kv_mut`].
#[derive(Debug)]
pub struct KvMut<'a, P: Peer> {
    pub(super) state: &'a mut KvState<P>,
    pub(super) membership: &'a mut Membership<P>,
    pub(super) cx: Cx<'a, P>,
    /// Whether the writes retire writers or purge counters. They make room, so the limits on writers and on sizes do not
    /// stop them.
    pub(super) is_upkeep: bool,
}

/// A function that appends this node's signature to a value. It returns the value unchanged if the key needs none.
type SignFn<'a> = &'a dyn Fn(Blob) -> Blob;

/// A function that changes a key's content. It is called at most once. As a trait object it lets all kinds of write
/// share their code.
type ChangeFn<'a> = &'a mut dyn FnMut(&mut Content, &mut Pen<'_>, Stamp, SignFn<'_>);

/// A write that has been applied to a copy of the key's item, but is not stored yet.
struct PreparedWrite {
    /// The item after the write.
    item: Item,
    /// This node's identity after the write. A write to an own key may raise the generation: see
    /// [`KvMut::identity_for_write`].
    local_identity: Identity,
    /// This node's salts after the write: see [`KvMut::salts_after_drop`].
    salts: Salts,
    /// Whether the key is hidden, and the write drops the expired content locally instead of deleting it.
    drops_hidden_key: bool,
    /// The writer's counter before this write.
    previous_counter: u64,
    version: Version,
    /// Whether the key had a value before this write.
    was_visible: bool,
    /// The item before the write, kept only if it is large. The broadcast can then carry just what the write changed.
    #[cfg(feature = "broadcast")]
    previous_large_item: Option<PreviousState>,
}

impl<'a, P: Peer> KvMut<'a, P> {
    /// Does the upkeep first that is due.
    pub(crate) fn new(state: &'a mut KvState<P>, membership: &'a mut Membership<P>, cx: Cx<'a, P>) -> Self {
        let mut kv = Self { state, membership, cx, is_upkeep: false };
        // A short-lived node may write before its first timeout.
        kv.state.expire(&mut kv.cx);
        if kv.state.retention.is_due(kv.state.store.remains(), kv.cx.now) {
            kv.purge_hidden_keys();
        }
        if kv.state.run_keys.is_due(kv.cx.now) {
            kv.tend_run_keys();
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

    /// Sets a key's value. This node sees it at once, and the other members get it in the background. The value
    /// replaces all values of the key that this node knows.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn set(&mut self, scope: Scope, key: &[u8], value: &[u8]) -> Result<Version, KvError> {
        self.set_with(scope, key, value, &WriteOptions::default())
    }

    /// Sets a key's value like [`Self::set`], with options.
    ///
    /// # Errors
    /// See [`KvError`].
    #[inline(never)]
    pub fn set_with(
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

    /// Sets a key's value like [`Self::set_with`]. The store holds a value of 1 KiB or more without copying it, unless
    /// it has to sign the value. If `value` is a slice of a larger buffer, that whole buffer stays in memory.
    ///
    /// # Errors
    /// See [`KvError`].
    #[inline(never)]
    pub fn set_bytes(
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

    /// Replaces the key's content by one value. This is the general path of `set`, for any key and any options.
    pub(super) fn set_by_general_path(
        &mut self,
        scope: Scope,
        key: &[u8],
        value: Blob,
        options: &WriteOptions,
    ) -> Result<Version, KvError> {
        let mut value = Some(value);
        self.write(scope, key, options, &mut |content, pen, stamp, sign| {
            if let Some(value) = value.take() {
                content.reset(pen);
                content.register().set(pen, stamp, sign(value));
            }
        })
    }

    /// The short path of `set`, for a new key, or one with a plain value that this node wrote in its current run.
    /// Returns `None`, and changes nothing, if the write needs the general path.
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
        if !state.context.has_room_for_writer(max_writers_for_local_write(self.cx.config), writer) {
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

    /// Deletes a key that has a value on this node. Concurrent writes by other members survive the deletion.
    ///
    /// Any member may delete an own key whose owner has left the cluster or is no longer known. Such a deletion gets no
    /// version of its own, so the caller cannot wait for other members to acknowledge it. The call returns the version
    /// of the removed value.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn delete(&mut self, scope: Scope, key: &[u8]) -> Result<Version, KvError> {
        self.delete_with(scope, key, &WriteOptions::default())
    }

    /// Deletes a key like [`Self::delete`], with options. `expires` has no effect.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn delete_with(&mut self, scope: Scope, key: &[u8], options: &WriteOptions) -> Result<Version, KvError> {
        let is_visible = self.state.store.get(&Key::new(scope, key)).is_some_and(Held::is_visible);
        let is_abandoned = is_visible
            && matches!(scope, Scope::Own(owner) if owner != self.cx.me.id && self.has_left_or_is_unknown(owner));
        // Any member may delete a key whose owner is gone, so such a key is checked like a shared one.
        self.check_key(if is_abandoned { Scope::Shared } else { scope }, key)?;

        if !is_visible {
            Self::check_precondition(&Item::default(), options)?;
            return Err(KvError::NotFound);
        }
        if is_abandoned {
            return self.remove_abandoned_key(&Key::new(scope, key), options);
        }

        let options = WriteOptions { expires: None, ..*options };
        self.write(scope, key, &options, &mut |content, pen, _, _| content.reset(pen))
    }

    /// Removes an own key whose owner is gone. Only the owner may write the key, so this node cannot store a tombstone.
    ///
    /// This node still remembers that it has seen the key's writes. A write that a node has seen but does not store
    /// counts as deleted. So the other members remove the key when they next compare their keys with this node's.
    fn remove_abandoned_key(&mut self, key: &Key, options: &WriteOptions) -> Result<Version, KvError> {
        let item = self.state.store.open(key).unwrap_or_default();
        Self::check_precondition(&item, options)?;
        let version = item.heads().last().map(Version::from).ok_or(KvError::NotFound)?;

        self.state.emit_key_event(&mut self.cx, key, version, Visibility { before: true, after: false });
        self.state.store_item(&self.cx, key, Item::default());
        Ok(version)
    }

    /// Changes a key's content in place, for example to increment a counter, add to a set or write into a map.
    /// Concurrent changes by other members are merged with this one.
    ///
    /// `change` gets the current content, which is empty for a new key. It also gets a [`Pen`], which gives each
    /// modification its version.
    ///
    /// ```
    /// # use gossip_core::{Config, Identity, Instant, Node, NodeId, kv::Scope};
    /// # let me = Identity::new(NodeId::from_name("a"), 1);
    /// # let mut node = Node::<u64>::new(me, 1, Config::lan(), [1; 32], Instant::ZERO).unwrap();
    /// let mut kv = node.kv_mut(Instant::ZERO);
    /// kv.update(Scope::Shared, b"visits", |content, pen| content.counter().add(pen, 1))?;
    /// # Ok::<(), gossip_core::kv::KvError>(())
    /// ```
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn update<R>(
        &mut self,
        scope: Scope,
        key: &[u8],
        change: impl FnOnce(&mut Content, &mut Pen<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        self.update_with(scope, key, &WriteOptions::default(), change)
    }

    /// Changes a key's content like [`Self::update`], with options.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn update_with<R>(
        &mut self,
        scope: Scope,
        key: &[u8],
        options: &WriteOptions,
        change: impl FnOnce(&mut Content, &mut Pen<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        self.check(scope, key, 0)?;
        self.check_update_allowed(scope)?;

        let mut change = Some(change);
        let mut result = None;
        let version = self.write(scope, key, options, &mut |content, pen, _, _| {
            result = change.take().map(|change| change(content, pen));
        })?;
        Ok((version, result.expect("a write has applied its change")))
    }

    /// Checks whether [`Self::update`] would accept a change, without writing it. `ahead` is the number of versions
    /// that this node will use for other writes first. Returns the number of versions that the change would use.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn check_update(
        &mut self,
        scope: Scope,
        key: &[u8],
        ahead: u64,
        change: impl FnOnce(&mut Content, &mut Pen<'_>),
    ) -> Result<u64, KvError> {
        self.check(scope, key, 0)?;
        self.check_update_allowed(scope)?;

        let key = Key::new(scope, key);
        let mut change = Some(change);
        let prepared = self.prepare_write(&key, ahead, &WriteOptions::default(), &mut |content, pen, _, _| {
            if let Some(change) = change.take() {
                change(content, pen);
            }
        })?;
        Ok(prepared.version.counter - prepared.previous_counter)
    }

    /// Returns a new timestamp, for setting a register inside a map with [`Self::update`]. It is later than every
    /// timestamp that this node has seen, except those more than `kv.max_clock_drift` ahead of this node's wall clock.
    pub fn stamp(&mut self) -> Stamp {
        self.state.clock.stamp(self.cx.unix_ms())
    }

    /// Sets or deletes several own keys of this node, all or none, and returns the last version. The writes are sent
    /// together, but another member may see some of them before the others. Deletions of missing keys are skipped.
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
        self.state.claim_growth(&self.cx, Claim::Local, growth, unknown_keys)?;

        let mut last_version = None;
        for (key, value) in writes {
            let is_visible = self.state.store.get(&Key::new(scope, key)).is_some_and(Held::is_visible);
            match value {
                Some(value) => last_version = Some(self.set(scope, key, value)?),
                None if is_visible => last_version = Some(self.delete(scope, key)?),
                None => (),
            }
        }
        last_version.ok_or(KvError::NotFound)
    }

    /// Registers the function with which [`Kv::merged`](super::Kv::merged) combines the values of keys that begin with
    /// `prefix`. It replaces the function that was registered for the same prefix. Nothing is written.
    pub fn merge_with(&mut self, prefix: &[u8], merge: Merge) {
        self.state.merge_functions.retain(|(registered_prefix, _)| registered_prefix != prefix);
        self.state.merge_functions.push((prefix.to_vec(), merge));
    }

    /// Checks whether [`KvMut::set`] would accept this key with a value of `len` bytes. The write may still fail if
    /// the store is full, if the store has reached its limit on the number of writers, or if the key's content is too
    /// large after the write.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn check(&self, scope: Scope, key: &[u8], len: usize) -> Result<(), KvError> {
        self.check_key(scope, key)?;
        if matches!(scope, Scope::Shared) && key.first() == Some(&b'@') {
            return Err(KvError::ReservedKey);
        }
        let max_value = self.cx.config.kv.max_value.min(self.cx.budget.value);
        if len > max_value {
            return Err(KvError::TooLarge { max: max_value });
        }
        Ok(())
    }

    /// Fails if the key-value store is disabled, or if this node is leaving the cluster.
    pub(super) fn check_running(&self) -> Result<(), KvError> {
        if !self.cx.config.kv.enabled {
            return Err(KvError::Disabled);
        }
        if !self.membership.accepts_commands() {
            return Err(KvError::Leaving);
        }
        Ok(())
    }

    /// Fails if the store is disabled, if this node is leaving, if the key is too long, or if another member owns it.
    fn check_key(&self, scope: Scope, key: &[u8]) -> Result<(), KvError> {
        self.check_running()?;
        if key.len() > MAX_KEY {
            return Err(KvError::InvalidKey);
        }
        if matches!(scope, Scope::Own(owner) if owner != self.cx.me.id) {
            return Err(KvError::NotOwner);
        }
        Ok(())
    }

    /// Whether `member` has left the cluster, or is not in this node's member list.
    fn has_left_or_is_unknown(&self, member: crate::NodeId) -> bool {
        self.cx.table.find(member).is_none_or(|index| self.cx.table.row(index).status == crate::Status::Left)
    }

    /// Refuses an `update` of an own key if this node signs the values of its own keys. Only a plain value can carry a
    /// signature: a counter, a set or a map cannot.
    fn check_update_allowed(&self, scope: Scope) -> Result<(), KvError> {
        if matches!(scope, Scope::Own(_)) && self.state.own.are_signed() {
            return Err(KvError::OnlyPlain);
        }
        Ok(())
    }

    /// Checks that the key's current item is in the state that `options.expect` requires.
    fn check_precondition(current: &Item, options: &WriteOptions) -> Result<(), KvError> {
        let current_version = current.heads().last().filter(|_| current.is_visible()).map(Version::from);
        let is_met = match options.expect {
            None => true,
            Some(Expect::Absent) => current_version.is_none(),
            Some(Expect::Version(expected)) => current_version == Some(expected) && current.heads().len() == 1,
        };
        if is_met { Ok(()) } else { Err(KvError::Changed { found: current_version }) }
    }

    /// Applies `change` to the key's content, stores the result, and schedules it for the other members.
    fn write(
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
        if prepared.drops_hidden_key {
            self.state.drop_and_doubt(&self.cx, &key);
        }

        let visibility = Visibility { before: prepared.was_visible, after: is_shown(&item, self.cx.now) };
        self.state.emit_key_event(&mut self.cx, &key, version, visibility);
        #[cfg(feature = "broadcast")]
        if let Some(previous_item) = prepared.previous_large_item {
            self.state.track_large_change(&self.cx, &key, previous_counter, &previous_item, &item);
        }

        if ends_with_run(&item, self.cx.now) {
            self.state.note_run_writer(version.writer());
        }
        // Upkeep passes the remaining lifetime on, which may still rest on the date.
        if !self.is_upkeep {
            self.state.expiring_by_date.remove(&key);
        }
        self.state.store_item(&self.cx, &key, item);
        self.state.on_local_write(&mut self.cx, previous_counter, version);
        self.state.trim_remains(&self.cx, 0);
        Ok(version)
    }

    /// Applies `change` to a copy of the key's item, and gives the write its version. Nothing is stored.
    ///
    /// The write's counter skips `reserved_versions` values. [`Self::check_update`] uses that to test a write that will
    /// follow other writes which are not made yet.
    fn prepare_write(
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
        let was_hidden = is_hidden(&item, self.cx.now);
        let nothing = Item::default();
        Self::check_precondition(if was_hidden { &nothing } else { &item }, options)?;
        self.state.prune(&mut item);

        let was_visible = item.is_visible() && !was_hidden;
        #[cfg(feature = "broadcast")]
        let previous_large_item = PreviousState::new(&item, self.cx.now);

        let drops_hidden_key = was_hidden && self.may_have_missed_renewal(key, &item);
        let mut salts = self.state.salts;
        if drops_hidden_key {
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
            .change_item(&mut item, writer, previous_counter, |content, pen| change(content, pen, stamp, &sign))
            .ok_or(KvError::Exhausted)?;
        item.expires = options.expires.map(|ttl| self.cx.now + ttl);
        self.check_room_for_writer(writer, was_visible && !item.is_visible())?;
        self.check_item_limits(&item)?;
        self.state.claim_room(&self.cx, Claim::Local, key, &item)?;

        Ok(PreparedWrite {
            item,
            local_identity,
            salts,
            drops_hidden_key,
            previous_counter,
            version: Version::new(writer, last_counter),
            was_visible,
            #[cfg(feature = "broadcast")]
            previous_large_item,
        })
    }

    /// Applies `change` as a write of `writer`. Returns the last counter that it has used.
    fn change_item(
        &self,
        item: &mut Item,
        writer: Identity,
        previous_counter: u64,
        change: impl FnOnce(&mut Content, &mut Pen<'_>),
    ) -> Option<u64> {
        #[cfg(feature = "values")]
        let was_hidden = is_hidden(item, self.cx.now);
        let first_value = |content: &Content| content.siblings()?.values().next().map(|(dot, ..)| *dot);
        let expiring_value = item.expires.and(item.content().as_register()).and_then(|_| first_value(item.content()));

        let ((), last_counter) = item.write(writer, previous_counter, |content, pen| {
            pen.allow_forgetting();
            #[cfg(feature = "values")]
            if was_hidden {
                content.delete_expired(pen, &|other| !may_be_running(&self.cx, *other));
            }
            change(content, pen);
            // A member that misses this write takes the old plain value for gone when it expires.
            if expiring_value.is_some() && first_value(content) == expiring_value {
                content.register().renew(pen);
            }
            #[cfg(feature = "values")]
            self.purge_unwitnessed(content);
        })?;
        Some(last_counter)
    }

    /// A deletion makes room, and so does a ledger. A write may then use half of the places that the other members keep
    /// beyond the limit.
    fn check_room_for_writer(&self, writer: Identity, is_deletion: bool) -> Result<(), KvError> {
        let max = max_writers_for_local_write(self.cx.config);
        let expects_room = is_deletion;
        #[cfg(feature = "values")]
        let expects_room = expects_room || self.state.context.writers() >= max && self.state.expects_places();
        let reserve = if expects_room { self.cx.config.membership.max_members / 2 } else { 0 };
        let has_room = self.is_upkeep || self.state.context.has_room_for_writer(max.saturating_add(reserve), writer);
        if has_room { Ok(()) } else { Err(KvError::TooManyWriters { max }) }
    }

    /// Returns the identity under which this node must write the key. Usually that is its current identity.
    ///
    /// Readers of an own key see the write with the highest version. An earlier run of this member may have had a
    /// higher generation, because its clock was ahead. The new write then needs a generation above that one.
    fn identity_for_write(&self, key: &Key, item: &Item) -> Identity {
        let mut identity = *self.cx.me;
        let (Scope::Own(_), Some(latest_write)) = (key.scope(), item.heads().last()) else { return identity };
        if latest_write.writer.generation > self.state.writer_identity(identity).generation {
            identity.generation = generation_of(latest_write.writer.generation).saturating_add(1);
        }
        identity
    }

    /// Checks that the item's content is neither nested too deeply nor larger than `kv.max_value`.
    fn check_item_limits(&self, item: &Item) -> Result<(), KvError> {
        if item.content().is_too_deep() {
            return Err(KvError::TooDeep);
        }

        let max_value = self.cx.config.kv.max_value.min(self.cx.budget.value);
        let len = match item.content().as_register() {
            // `kv.max_value` applies to each concurrent value separately. Signatures do not count.
            Some(register) => register.values().map(|(_, _, value)| unsigned_len(value)).max().unwrap_or(0),
            None => counted_size(item, max_value),
        };
        #[cfg(feature = "values")]
        let len = if len > max_value { len.saturating_sub(self.state.reserve_bytes(&self.cx, item)) } else { len };
        if len > max_value && item.is_visible() && !self.is_upkeep {
            return Err(KvError::TooLarge { max: max_value });
        }
        Ok(())
    }
}

/// Returns the length of a value in bytes, without the signature that may follow it.
fn unsigned_len(value: &[u8]) -> usize {
    let (unsigned_value, _signature) = own::split(value);
    unsigned_value.len()
}
