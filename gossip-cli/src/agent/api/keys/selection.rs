//! Selects the keys of a request: those with a prefix, of all members or of this one only.

use std::net::SocketAddr;

use gossip_core::Node;
use gossip_core::kv::{Kv, Scope, StoredKey};
use gossip_core::{Members, NodeId};

use crate::agent::api::error::ApiError;
use crate::agent::api::state::State;
use crate::agent::keyname::{self, Shown};

/// Maximum number of keys read under one lock of the node.
const PAGE: usize = 512;
/// Number of copied bytes at which a page ends earlier.
pub(super) const PAGE_BYTES: usize = 64 << 10;
/// A position after the last shared key: the empty key of an id that no member has.
const AFTER_SHARED_KEYS: (Scope, &[u8]) = (Scope::Own(NodeId::from_bytes([0; 16])), b"");

/// Selects keys by their shown form: `prefix` for shared keys, `@NAME/` for a member's own ones, and all if it is
/// empty.
#[derive(Debug)]
pub(crate) struct Selection {
    prefix: String,
    /// Selects only own keys of this member, by their bare names.
    own: Option<NodeId>,
}

impl Selection {
    pub(crate) fn new(state: &State, prefix: Option<String>, own: bool) -> Result<Self, ApiError> {
        let prefix = prefix.unwrap_or_default();
        if !own {
            check_owner(state, &prefix)?;
        }
        Ok(Self { prefix, own: own.then_some(state.me) })
    }

    /// The keys after `last` that may be selected, in the order of the store. [`Self::holds`] has to check each.
    fn keys<'a>(&self, kv: Kv<'a>, last: Option<&(Scope, Vec<u8>)>) -> impl Iterator<Item = StoredKey<'a>> + use<'a> {
        let (scope, prefix) = self.in_store();
        let last = last.map(|(of, key)| (*of, key.as_slice()));
        // A prefix such as `@` or `@web` selects own keys of several members. These sort after all shared keys.
        let is_own_only = scope.is_none() && !self.prefix.is_empty();
        let (all, rest) = match last.max(is_own_only.then_some(AFTER_SHARED_KEYS)) {
            None => (Some(kv.keys(scope, prefix.as_bytes())), None),
            Some(last) => (None, Some(kv.keys_after(scope, prefix.as_bytes(), last))),
        };
        all.into_iter().flatten().chain(rest.into_iter().flatten())
    }

    /// Whether a key is selected.
    pub(crate) fn holds(&self, scope: Scope, key: &[u8], members: &Members<'_, SocketAddr>, shown: &mut Shown) -> bool {
        match self.scope() {
            _ if gossip_member::is_internal_key(scope, key) => false,
            Some(only) => scope == only && key.starts_with(self.prefix.as_bytes()),
            None if self.prefix.is_empty() => true,
            None => scope != Scope::Shared && shown.key(scope, key, members).starts_with(&self.prefix),
        }
    }

    /// A scope and a prefix that all selected keys have in the store. `None` stands for all scopes.
    pub(crate) fn in_store(&self) -> (Option<Scope>, &str) {
        if let Some(scope) = self.scope() {
            return (Some(scope), &self.prefix);
        }
        let Some((owner, shown)) = self.split_owner() else {
            return (None, "");
        };
        // This character also stands for any bytes that are not UTF-8.
        let prefix = shown.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        (Some(Scope::Own(keyname::owner_named(owner))), prefix)
    }

    /// The owner and the rest of a prefix `@OWNER/…`.
    fn split_owner(&self) -> Option<(&str, &str)> {
        self.prefix.strip_prefix('@').filter(|_| self.own.is_none())?.split_once('/')
    }

    /// The scope of the selected keys, if they all have the same.
    fn scope(&self) -> Option<Scope> {
        match self.own {
            Some(me) => Some(Scope::Own(me)),
            None if self.prefix.is_empty() || self.prefix.starts_with('@') => None,
            None => Some(Scope::Shared),
        }
    }
}

/// Fails for a key or a prefix that names a member with a key pair by its name. The hint has the right form.
pub(super) fn check_owner(state: &State, text: &str) -> Result<(), ApiError> {
    if !text.starts_with('@') {
        return Ok(());
    }
    let forms = state.handle.inspect(|node, _| keyname::forms_by_id(text, &node.members()));
    if forms.is_empty() {
        return Ok(());
    }
    Err(ApiError::not_found(format!("no key {text:?}: if a member has a key pair, its keys are addressed by its id"))
        .hint(format!("write {}", forms.join(" or "))))
}

/// Reads the selected keys page by page, so that a large map is neither copied nor locked for long. No key comes twice.
/// A key that is written or deleted meanwhile may be missing.
pub(crate) struct Pages {
    pub(crate) selection: Selection,
    pub(crate) shown: Shown,
    /// The last key that was read.
    pub(crate) last: Option<(Scope, Vec<u8>)>,
}

impl Pages {
    /// Starts after the position `last`, or at the first key.
    pub(crate) fn new(selection: Selection, last: Option<(Scope, Vec<u8>)>) -> Self {
        let shown = Shown::with_owner(selection.split_owner().map(|(owner, _)| owner));
        Self { selection, shown, last }
    }

    /// Passes the keys of the next page to `take` until it returns `false`. Returns whether there was such a page.
    pub(crate) fn next(
        &mut self,
        node: &Node<SocketAddr>,
        mut take: impl FnMut(String, StoredKey<'_>) -> bool,
    ) -> bool {
        let members = node.members();
        let mut last = None;
        for entry in self.selection.keys(node.kv(), self.last.as_ref()).take(PAGE) {
            last = Some((entry.scope(), entry.key()));
            if self.selection.holds(entry.scope(), entry.key(), &members, &mut self.shown)
                && !take(self.shown.key(entry.scope(), entry.key(), &members), entry)
            {
                break;
            }
        }
        let last = last.map(|(scope, key)| (scope, key.to_vec()));
        last.map(|last| self.last = Some(last)).is_some()
    }
}
