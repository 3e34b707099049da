//! Write access to the key-value store.

use core::time::Duration;

use bytes::Bytes;
use gossip_crdt::{Codec as _, Dot, Stamp, Value as _};

use super::data::content::{Blob, Content, LONG};
use super::data::context::first_writes;
use super::data::item::{Held, Item};
use super::data::key::Key;
use super::version::generation_of;
use super::{KvError, KvState, Merge, Pen, Scope, Version, own};
use crate::identity::Identity;
use crate::membership::Membership;
use crate::peer::Peer;
use crate::protocol::{Cx, Protocol as _};
use crate::wire::kv::MAX_KEY;

/// The state of a key that a write requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// The key holds nothing.
    Absent,
    /// This is the last write of the key, and there is no concurrent one.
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

/// Write access to the store, from [`crate::Node::kv_mut`].
#[derive(Debug)]
pub struct KvMut<'a, P: Peer> {
    pub(super) state: &'a mut KvState<P>,
    membership: &'a mut Membership<P>,
    pub(super) cx: Cx<'a, P>,
}

/// Signs a value if own keys are signed.
type Sign<'a> = &'a dyn Fn(Blob) -> Blob;

/// A write that is not stored yet.
struct Draft<R> {
    item: Item,
    /// The writer, perhaps with a new generation.
    me: Identity,
    /// The writer's counter before this write.
    before: u64,
    version: Version,
    /// Whether the key held anything before.
    was: bool,
    /// The item before the write, if it is large.
    #[cfg(feature = "broadcast")]
    large: Option<Item>,
    result: R,
}

impl<'a, P: Peer> KvMut<'a, P> {
    pub(crate) fn new(state: &'a mut KvState<P>, membership: &'a mut Membership<P>, cx: Cx<'a, P>) -> Self {
        Self { state, membership, cx }
    }

    /// Sets a key's value, here at once and soon on all members. It replaces everything that this node sees of the key.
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
        let name = Key::new(scope, key);
        if let Some(version) = self.set_again(&name, value, options) {
            return Ok(version);
        }
        self.set_blob(scope, key, value.into(), options)
    }

    /// Sets a key's value like [`Self::set_with`]. The store holds a value of 1 KiB or more without copying it, unless
    /// it has to sign the value. A slice holds its whole buffer.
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
        if value.len() < LONG {
            return self.set_with(scope, key, &value, options);
        }
        self.check(scope, key, value.len())?;
        self.set_blob(scope, key, value.into(), options)
    }

    fn set_blob(&mut self, scope: Scope, key: &[u8], value: Blob, options: &WriteOptions) -> Result<Version, KvError> {
        let set = |content: &mut Content, pen: &mut Pen<'_>, stamp, sign: Sign<'_>| {
            content.reset(pen);
            content.register().set(pen, stamp, sign(value));
        };
        self.write(scope, key, options, set).map(|(version, ())| version)
    }

    /// The fast path for the usual write: this node has set the key last, in this life. Looks only at what it changes.
    fn set_again(&mut self, key: &Key, value: &[u8], options: &WriteOptions) -> Option<Version> {
        let state = &mut *self.state;
        let is_signed = state.own.are_signed() && matches!(key.scope(), Scope::Own(_));
        if *options != WriteOptions::default() || is_signed {
            return None;
        }
        let writer = state.writer(*self.cx.me);
        let before = state.counter(writer);
        let version = Version::new(writer, before.checked_add(1)?);
        let slot = state.store.last_set_by(key, writer)?;
        let stamp = state.clock.stamp(self.cx.unix_ms());
        state.store.set_again(slot, version.counter, stamp, value);
        state.tell(&mut self.cx, key, version, true, true);
        state.wrote(&mut self.cx, before, version);
        Some(version)
    }

    /// Deletes a key that this node sees. Concurrent writes by other members stay. It may also be an own key of a member
    /// that has left or is forgotten. That takes no write: the result is the removed version, and cannot be awaited.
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
        let is_abandoned =
            is_visible && matches!(scope, Scope::Own(owner) if owner != self.cx.me.id && self.is_gone(owner));
        self.check_key(if is_abandoned { Scope::Shared } else { scope }, key)?;
        if !is_visible {
            self.check_expected(&Item::default(), options)?;
            return Err(KvError::NotFound);
        }
        if is_abandoned {
            return self.remove_abandoned(&Key::new(scope, key), options);
        }
        let options = WriteOptions { expires: None, ..*options };
        self.write(scope, key, &options, |content, pen, _, _| content.reset(pen)).map(|(version, ())| version)
    }

    /// Removes a key without a write, because an own key holds only writes of its owner. Those stay in the context, so
    /// the next comparison removes the key at the other members, as after an expiry.
    fn remove_abandoned(&mut self, key: &Key, options: &WriteOptions) -> Result<Version, KvError> {
        let item = self.state.store.open(key).unwrap_or_default();
        self.check_expected(&item, options)?;
        let version = item.heads().last().map(Version::from).ok_or(KvError::NotFound)?;
        self.state.tell(&mut self.cx, key, version, true, false);
        self.state.put(&self.cx, key, Item::default());
        Ok(version)
    }

    /// Changes what a key holds: counts, adds to a set, writes into a map. `change` gets the current content, which is
    /// empty for a new key, and a pen to write with. Concurrent changes by other members are merged with this one.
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

    /// Changes what a key holds like [`Self::update`], with options.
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
        self.check_kind(scope)?;
        self.write(scope, key, options, |content, pen, _, _| change(content, pen))
    }

    /// Checks whether [`Self::update`] would take a change after `ahead` other versions of this node. Returns how many
    /// versions the change would use. Nothing is written.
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
        self.check_kind(scope)?;
        let change = |content: &mut Content, pen: &mut Pen<'_>, _, _: Sign<'_>| change(content, pen);
        let draft = self.draft(&Key::new(scope, key), ahead, &WriteOptions::default(), change)?;
        Ok(draft.version.counter - draft.before)
    }

    /// Returns a stamp for a register in a map, later than all seen within `kv.max_clock_drift`: see [`Self::update`].
    pub fn stamp(&mut self) -> Stamp {
        self.state.clock.stamp(self.cx.unix_ms())
    }

    /// Sets or deletes several keys of this node, all or none, and returns the last version. The writes are sent
    /// together, but another member may see some of them before the others. Deletions of missing keys are skipped.
    ///
    /// # Errors
    /// The errors of [`Self::set`] for any of the keys, and [`KvError::NotFound`] if there was nothing to write.
    pub fn transact(&mut self, writes: &[(&[u8], Option<&[u8]>)]) -> Result<Version, KvError> {
        let own = Scope::Own(self.cx.me.id);
        let mut new = 0;
        for (key, value) in writes {
            self.check(own, key, value.map_or(0, <[u8]>::len))?;
            new += usize::from(!self.state.store.contains(&Key::new(own, key)));
        }
        let max = self.cx.config.kv.max_entries;
        if self.state.store.len() + new > max {
            return Err(KvError::Full { max });
        }
        let mut last = Err(KvError::NotFound);
        for (key, value) in writes {
            match (value, self.state.store.get(&Key::new(own, key)).is_some_and(Held::is_visible)) {
                (Some(value), _) => last = Ok(self.set(own, key, value)?),
                (None, true) => last = Ok(self.delete(own, key)?),
                (None, false) => (),
            }
        }
        last
    }

    /// Registers the function with which [`Kv::merged`](super::Kv::merged) combines the values of keys that begin with
    /// `prefix`. It replaces the function that was registered for the same prefix. Nothing is written.
    pub fn merge_with(&mut self, prefix: &[u8], merge: Merge) {
        self.state.merges.retain(|(known, _)| known != prefix);
        self.state.merges.push((prefix.to_vec(), merge));
    }

    /// Checks whether [`KvMut::set`] would take a value of `len` bytes. It may still refuse the value if the store is
    /// full or knows too many writers, or if too much remains of the content that the value replaces.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn check(&self, scope: Scope, key: &[u8], len: usize) -> Result<(), KvError> {
        self.check_key(scope, key)?;
        if matches!(scope, Scope::Shared) && key.first() == Some(&b'@') {
            return Err(KvError::ReservedKey);
        }
        let max = self.cx.config.kv.max_value;
        if len > max { Err(KvError::TooLarge { max }) } else { Ok(()) }
    }

    pub(super) fn check_running(&self) -> Result<(), KvError> {
        match () {
            () if !self.cx.config.kv.enabled => Err(KvError::Disabled),
            () if !self.membership.takes_commands() => Err(KvError::Leaving),
            () => Ok(()),
        }
    }

    fn check_key(&self, scope: Scope, key: &[u8]) -> Result<(), KvError> {
        self.check_running()?;
        match scope {
            _ if key.len() > MAX_KEY => Err(KvError::InvalidKey),
            Scope::Own(owner) if owner != self.cx.me.id => Err(KvError::NotOwner),
            _ => Ok(()),
        }
    }

    fn is_gone(&self, member: crate::NodeId) -> bool {
        self.cx.table.find(member).is_none_or(|row| self.cx.table.row(row).status == crate::Status::Left)
    }

    /// Only plain values can be signed.
    fn check_kind(&self, scope: Scope) -> Result<(), KvError> {
        let is_own = matches!(scope, Scope::Own(_));
        if is_own && self.state.own.are_signed() { Err(KvError::OnlyPlain) } else { Ok(()) }
    }

    fn check_expected(&self, known: &Item, options: &WriteOptions) -> Result<(), KvError> {
        let found = known.heads().last().filter(|_| known.is_visible()).map(Version::from);
        let holds = match options.expect {
            None => true,
            Some(Expect::Absent) => found.is_none(),
            Some(Expect::Version(version)) => found == Some(version) && known.heads().len() == 1,
        };
        if holds { Ok(()) } else { Err(KvError::Changed { found }) }
    }

    fn write<R>(
        &mut self,
        scope: Scope,
        key: &[u8],
        options: &WriteOptions,
        change: impl FnOnce(&mut Content, &mut Pen<'_>, Stamp, Sign<'_>) -> R,
    ) -> Result<(Version, R), KvError> {
        let key = Key::new(scope, key);
        let draft = self.draft(&key, 0, options, change)?;
        #[cfg(feature = "broadcast")]
        let large = draft.large;
        let Draft { mut item, me, before, version, was, result, .. } = draft;
        item.expires = options.expires.map(|ttl| self.cx.now + ttl);
        *self.cx.me = me;
        self.membership.settle(&mut self.cx, None);
        self.state.tell(&mut self.cx, &key, version, was, item.is_visible());
        #[cfg(feature = "broadcast")]
        if let Some(large) = large {
            self.state.note_change(&self.cx, &key, before, &large, &item);
        }
        self.state.put(&self.cx, &key, item);
        self.state.wrote(&mut self.cx, before, version);
        Ok((version, result))
    }

    /// Returns the result of a write that comes after `ahead` others of this node. Nothing is stored yet.
    fn draft<R>(
        &mut self,
        key: &Key,
        ahead: u64,
        options: &WriteOptions,
        change: impl FnOnce(&mut Content, &mut Pen<'_>, Stamp, Sign<'_>) -> R,
    ) -> Result<Draft<R>, KvError> {
        let state = &mut *self.state;
        let known = state.store.open(key);
        let max = self.cx.config.kv.max_entries;
        if known.is_none() && state.store.len() >= max {
            return Err(KvError::Full { max });
        }
        let mut item = known.unwrap_or_default();
        self.check_expected(&item, options)?;
        item.prune(|dot| self.state.stability.is_stable(dot));
        let mut me = *self.cx.me;
        if let (Scope::Own(_), Some(last)) = (key.scope(), item.heads().last()) {
            // The last writer had a higher generation, because its clock was ahead. An owned key shows its highest
            // version, so this write needs a generation above that.
            if last.writer.generation > self.state.writer(me).generation {
                me.generation = generation_of(last.writer.generation).saturating_add(1);
            }
        }
        #[cfg(feature = "broadcast")]
        let large = (item.size() >= super::sending::pending::LARGE).then(|| item.clone());
        let stamp = self.state.clock.stamp(self.cx.unix_ms());
        let writer = self.state.writer(me);
        let (before, was) = (self.state.counter(writer).saturating_add(ahead), item.is_visible());
        let max = first_writes(self.cx.config);
        if !self.state.context.has_place(max, writer) {
            return Err(KvError::TooManyWriters { max });
        }
        let dot = Dot::new(writer, before.saturating_add(1));
        let (own, hashes) = (&self.state.own, self.cx.hashes);
        let sign = |value| own.sign(hashes, key, &dot, value);
        let written = item.write(writer, before, |content, pen| change(content, pen, stamp, &sign));
        let (result, counter) = written.ok_or(KvError::Exhausted)?;
        self.check_item(&item)?;
        Ok(Draft {
            item,
            me,
            before,
            version: Version::new(writer, counter),
            was,
            #[cfg(feature = "broadcast")]
            large,
            result,
        })
    }

    /// Checks whether the item is small and flat enough to be sent.
    fn check_item(&self, item: &Item) -> Result<(), KvError> {
        if item.content().is_too_deep() {
            return Err(KvError::TooDeep);
        }
        let len = match item.content().as_register() {
            Some(register) => register.values().map(|(_, _, value)| own::split(value).0.len()).max().unwrap_or(0),
            None => item.content().size(),
        };
        let max = self.cx.config.kv.max_value;
        if len > max && !item.is_deletion() { Err(KvError::TooLarge { max }) } else { Ok(()) }
    }
}
