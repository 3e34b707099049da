//! The checks that can reject a local write: permissions, preconditions and limits.

use gossip_crdt::Codec as _;

use super::{Expect, KvMut, WriteOptions};
use crate::identity::Identity;
use crate::kv::data::context::max_writers_for_local_write;
use crate::kv::data::item::{Item, StoredItem, counted_size};
use crate::kv::data::key::Key;
use crate::kv::{KvError, Scope, Version, own};
use crate::peer::Peer;
use crate::wire::kv::MAX_KEY;

impl<P: Peer> KvMut<'_, P> {
    /// Checks whether [`KvMut::set`] would accept this key with a value of `len` bytes. The write may still fail if
    /// the store is full, if the store has reached its limit on the number of writers, or if the key's content is too
    /// large after the write.
    ///
    /// # Errors
    /// See [`KvError`].
    pub fn check(&self, scope: Scope, key: impl AsRef<[u8]>, len: usize) -> Result<(), KvError> {
        self.check_write(scope, key.as_ref(), len)
    }

    fn check_write(&self, scope: Scope, key: &[u8], len: usize) -> Result<(), KvError> {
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
    pub(in crate::kv) fn check_running(&self) -> Result<(), KvError> {
        if !self.cx.config.kv.enabled {
            return Err(KvError::Disabled);
        }
        if !self.membership.accepts_commands() {
            return Err(KvError::Leaving);
        }
        Ok(())
    }

    /// Like [`Self::check_running`], but also fails while the node is draining.
    pub(in crate::kv) fn check_writable(&self) -> Result<(), KvError> {
        self.check_running()?;
        if self.membership.accepts_data() { Ok(()) } else { Err(KvError::Leaving) }
    }

    /// Fails if the store is disabled, if this node is leaving, if the key is too long, or if another member owns it.
    pub(super) fn check_key(&self, scope: Scope, key: &[u8]) -> Result<(), KvError> {
        self.check_writable()?;
        if key.len() > MAX_KEY {
            return Err(KvError::InvalidKey);
        }
        if matches!(scope, Scope::Own(owner) if owner != self.cx.me.id) {
            return Err(KvError::NotOwner);
        }
        Ok(())
    }

    /// Whether `member` has left the cluster, or is neither in this node's member list nor known from before its restart.
    pub(super) fn has_left_or_is_unknown(&self, member: crate::NodeId) -> bool {
        match self.cx.table.find(member) {
            Some(index) => self.cx.table.row(index).status == crate::Status::Left,
            None => !self.membership.is_former_member_missing(member),
        }
    }

    /// Rejects an `update` of a member-owned key if this node signs the keys that it owns. Only plain values can carry
    /// a signature, so counters, sets and maps are not allowed.
    pub(super) fn check_update_allowed(&self, scope: Scope) -> Result<(), KvError> {
        if matches!(scope, Scope::Own(_)) && self.state.own.are_signed() {
            return Err(KvError::OnlyPlain);
        }
        Ok(())
    }

    /// Rejects an `update` that would remove the key's TTL without asking for it.
    ///
    /// The update cannot keep the TTL instead. It would have to replicate the remaining time, and each such write would
    /// extend the TTL by its time in transit.
    pub(super) fn check_ttl_not_dropped(&self, key: &Key, options: &WriteOptions) -> Result<(), KvError> {
        let Some(current) = self.state.store.get(key).filter(|_| options.expires.is_none()) else { return Ok(()) };
        let current = current.view();
        if !current.is_visible() || current.expires.is_none_or(|at| at <= self.cx.now) {
            return Ok(());
        }
        // A compare-and-swap loop needs to see its conflict.
        self.check_precondition(&current, options)?;
        Err(KvError::HasTtl)
    }

    /// Checks that the key's current item is in the state that `options.expect` requires.
    pub(in crate::kv) fn check_precondition(&self, current: &Item, options: &WriteOptions) -> Result<(), KvError> {
        let Some(expect) = options.expect else { return Ok(()) };
        self.state.check_complete(&self.cx, current, expect)?;

        let current_version = current.heads().last().filter(|_| current.is_visible()).map(Version::from);
        let is_met = match expect {
            Expect::Absent => current_version.is_none(),
            Expect::Version(expected) => current_version == Some(expected) && current.heads().len() == 1,
        };
        if is_met { Ok(()) } else { Err(KvError::Changed { found: current_version }) }
    }

    /// Fails if `writer` is new and the limit on writers has been reached.
    ///
    /// Other members accept some writers beyond this limit. Two kinds of write may use half of that headroom, because
    /// deletions and compaction eventually allow writers to be retired:
    ///
    /// - deletions;
    /// - writes made while a key is waiting to be compacted (see `retire`).
    pub(super) fn check_writer_capacity(&self, writer: Identity, is_deletion: bool) -> Result<(), KvError> {
        let max = max_writers_for_local_write(self.cx.config);
        let frees_slots = is_deletion;
        #[cfg(feature = "values")]
        let frees_slots = frees_slots || self.state.context.writers() >= max && self.state.expects_free_slots();
        let reserve = if frees_slots { self.cx.config.membership.max_members / 2 } else { 0 };
        let has_capacity =
            self.is_maintenance || self.state.context.has_writer_capacity(max.saturating_add(reserve), writer);
        if has_capacity { Ok(()) } else { Err(KvError::TooManyWriters { max }) }
    }

    /// Checks that the item's content is neither nested too deeply nor larger than `kv.max_value`.
    ///
    /// Concurrent additions can merge into a set or map beyond that size, so a write that shrinks one is accepted.
    pub(super) fn check_item_limits(&self, key: &Key, item: &Item) -> Result<(), KvError> {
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
        let shrinks = || {
            let stored = self.state.store.get(key).map(StoredItem::view);
            item.content().as_register().is_none()
                && stored.is_some_and(|it| item.content().size() < it.content().size())
        };
        if len > max_value && item.is_visible() && !self.is_maintenance && !shrinks() {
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
