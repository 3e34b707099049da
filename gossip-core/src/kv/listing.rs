//! Lists the keys that start with a prefix.

use alloc::boxed::Box;
use alloc::vec::Vec;

use gossip_reconcile::KeyRange;

use super::data::key::Key;
use super::{Entry, Kv, Scope, StoredKey};

/// An `impl Iterator` would capture the type of the prefix, and so could not outlive a borrowed one.
type Listing<'a, T> = Box<dyn Iterator<Item = T> + Send + Sync + 'a>;

impl<'a> Kv<'a> {
    /// Returns the keys in `scope` that start with `prefix`, in ascending order.
    ///
    /// If `scope` is `None`, all scopes are searched: shared keys come first, then the others grouped by owner.
    pub fn keys(&self, scope: Option<Scope>, prefix: impl AsRef<[u8]>) -> Listing<'a, StoredKey<'a>> {
        self.list_keys(scope, prefix.as_ref(), None)
    }

    /// Like [`Self::keys`], but starts after `last`. Use this to read a large store in pages, so that the node can
    /// do other work in between.
    pub fn keys_after(
        &self,
        scope: Option<Scope>,
        prefix: impl AsRef<[u8]>,
        last: (Scope, &[u8]),
    ) -> Listing<'a, StoredKey<'a>> {
        self.list_keys(scope, prefix.as_ref(), Some(last))
    }

    /// Returns the entries whose key starts with `prefix`, in ascending key order.
    pub fn prefix(&self, scope: Scope, prefix: impl AsRef<[u8]>) -> Listing<'a, Entry<'a>> {
        self.list_entries(scope, prefix.as_ref())
    }

    fn list_entries(&self, scope: Scope, prefix: &[u8]) -> Listing<'a, Entry<'a>> {
        Box::new(self.holdings(&Key::range(scope, prefix)).filter_map(|key| key.entry()))
    }

    fn list_keys(
        &self,
        scope: Option<Scope>,
        prefix: &[u8],
        last: Option<(Scope, &[u8])>,
    ) -> Listing<'a, StoredKey<'a>> {
        let start = last.map(|(scope, key)| [Key::new(scope, key).as_ref(), &[0]].concat()).unwrap_or_default();
        match scope {
            Some(scope) => Box::new(self.holdings(&range_from(&start, scope, prefix))),
            None if prefix.is_empty() => Box::new(self.holdings(&KeyRange { low: start, high: None })),
            None => {
                // Seek to the prefix in each scope, so that other keys cost nothing.
                let kv = *self;
                let prefix = prefix.to_vec();
                let next_scope = move |scope: &Scope| kv.first_scope_from(Key::range(*scope, b"").high?);
                let scopes = core::iter::successors(kv.first_scope_from(start.clone()), next_scope);
                Box::new(scopes.flat_map(move |scope| kv.holdings(&range_from(&start, scope, &prefix))))
            }
        }
    }

    /// Returns the scope of the first key that is not below the encoded key `low`.
    fn first_scope_from(&self, low: Vec<u8>) -> Option<Scope> {
        self.store.range(&KeyRange { low, high: None }).next().map(|(key, _)| key.scope())
    }
}

/// Returns the range of the keys in `scope` that start with `prefix` and are not below the encoded key `start`.
fn range_from(start: &[u8], scope: Scope, prefix: &[u8]) -> KeyRange {
    let mut range = Key::range(scope, prefix);
    if *range.low < *start {
        range.low = start.to_vec();
    }
    range
}
