//! A write that is skipped if it would change nothing.

use super::data::item::Item;
use super::data::key::Key;
use super::data::lifetime::ends_with_run;
use super::{Completeness, KvError, KvMut, Scope, Version, WriteOptions, own};
use crate::peer::Peer;

impl<P: Peer> KvMut<'_, P> {
    /// Like [`Self::set_with`], but writes nothing and returns `None` if the key already has this value and lifetime. A
    /// skipped write causes no traffic and no event, and does not override a concurrent write by another member.
    ///
    /// The write is never skipped if it has a TTL, which it renews, or if the key has concurrent values. It is not
    /// skipped either if a later value may exist elsewhere: for an own key that an earlier run wrote, or for a shared
    /// key while the replica is [incomplete](crate::Node::kv_completeness).
    ///
    /// # Errors
    /// Returns the same errors as [`Self::set_with`], even if the value is unchanged.
    pub fn set_if_changed(
        &mut self,
        scope: Scope,
        key: impl AsRef<[u8]>,
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Option<Version>, KvError> {
        self.set_unless_unchanged(scope, key.as_ref(), value, options)
    }

    fn set_unless_unchanged(
        &mut self,
        scope: Scope,
        key: &[u8],
        value: &[u8],
        options: &WriteOptions,
    ) -> Result<Option<Version>, KvError> {
        self.check(scope, key, value.len())?;
        if let Some(item) = self.state.store.view(&Key::new(scope, key))
            && self.is_unchanged(scope, &item, value, options)
        {
            return self.check_precondition(&item, options).map(|()| None);
        }
        self.set_with(scope, key, value, options).map(Some)
    }

    fn is_unchanged(&self, scope: Scope, item: &Item, value: &[u8], options: &WriteOptions) -> bool {
        let is_own = scope != Scope::Shared;
        let mut values = item.content().as_register().into_iter().flat_map(|register| register.values());
        let has_value = values.next().is_some_and(|(_, _, stored)| own::payload(is_own, stored) == value);

        let has_lifetime = match options.expires {
            None | Some(WriteOptions::NEVER) => item.expires.is_none(),
            Some(WriteOptions::THIS_RUN) => is_own && ends_with_run(item, self.cx.now),
            Some(_) => false,
        };
        let is_latest = if is_own {
            self.state.ephemeral_keys.is_of_this_run(item)
        } else {
            self.state.completeness(self.cx.table.live().len() > 1, false) == Completeness::Complete
        };
        has_value && values.next().is_none() && has_lifetime && is_latest
    }
}
