//! Backups of a cluster's data: its shared keys, the committee's agreed keys, and the highest fencing token.
//!
//! A snapshot contains no identities, addresses or votes, so it can be restored into any cluster, any number of times.

mod file;
mod restore;

use std::time::Duration;

use gossip_committee::Faults;
use gossip_committee::registry::Agreed;
use gossip_core::kv::{Content, Scope, StoredKey};
use gossip_core::reserved::agreed::GROWTH;
use gossip_core::{Instant, Node, Peer};

use crate::internal_keys::{is_internal_agreed, is_internal_key};
use crate::profile::Profile;
use crate::seats::Growth;
use crate::services::Services;
pub use file::FileError;
pub use restore::RestoreError;

/// Number of shared keys that [`Snapshot::add_shared`] reads in one call.
const PAGE_SIZE: usize = 1024;

/// A backup of a cluster's data, as seen by one member.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct Snapshot {
    /// When it was saved, as Unix time in milliseconds.
    pub unix_ms: u64,
    /// The name of the member that saved it.
    pub by: String,
    /// The shared keys, in ascending order.
    pub shared: Vec<SharedKey>,
    /// The committee's data, if the cluster had one.
    pub committee: Option<SavedCommittee>,
    /// Whether the member had not joined its cluster, or had dropped keys because of a limit. In that case, shared keys
    /// and the committee may be missing.
    pub is_partial: bool,
}

/// A shared key in a [`Snapshot`].
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct SharedKey {
    /// Its name.
    pub name: Vec<u8>,
    /// Its value.
    pub value: SharedValue,
    /// When it expires, as Unix time in milliseconds.
    pub expires_ms: Option<u64>,
}

/// The value of a [`SharedKey`].
#[derive(Clone, Debug, PartialEq)]
pub enum SharedValue {
    /// A plain value. If there were concurrent values, this is the one that readers saw.
    Plain(Vec<u8>),
    /// A counter, a set or any other type.
    Typed(Box<Content>),
}

/// The committee's part of a [`Snapshot`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SavedCommittee {
    /// Whether a majority confirmed that the saved state was up to date.
    pub is_confirmed: bool,
    /// The highest fencing token or key version issued.
    pub highest_token: u64,
    /// The faults that it tolerated.
    pub faults: Faults,
    /// The names of the members in the target membership.
    pub seats: Vec<String>,
    /// The desired size, if the committee had one.
    pub growth: Option<Growth>,
    /// The agreed keys in ascending order, including task permits.
    pub keys: Vec<(String, Agreed)>,
}

impl SavedCommittee {
    /// The number of agreed keys that applications wrote.
    pub fn user_keys(&self) -> usize {
        self.keys.iter().filter(|(name, _)| !is_internal_agreed(name)).count()
    }
}

impl Snapshot {
    /// Starts a snapshot from this member's committee state. `is_confirmed` is the result of a
    /// [check](gossip_committee::registry::Client::check). Call [`Self::add_shared`] to complete it.
    ///
    /// Returns `None` if the cluster has a committee but this member does not have its state.
    pub fn begin<P: Peer>(
        services: &mut Services<P>,
        node: &Node<P>,
        now: Instant,
        is_confirmed: bool,
    ) -> Option<Self> {
        let name = |id| Profile::of(&node.members(), id).name;
        let committee = services.committee().committee();
        let saved = committee.machine().map(|registry| SavedCommittee {
            is_confirmed,
            highest_token: registry.last_token().max(committee.moment().height),
            faults: committee.faults(),
            seats: committee.wanted().iter().copied().map(name).collect(),
            growth: Growth::of(committee),
            keys: registry
                .keys
                .iter()
                .filter(|(key, _)| *key != GROWTH)
                .map(|(key, it)| (key.into(), it.clone()))
                .collect(),
        });
        let snapshot = Self {
            unix_ms: node.wall_clock(now),
            by: name(node.identity().id),
            shared: Vec::new(),
            committee: saved,
            is_partial: node.has_refused_keys(),
        };
        (snapshot.committee.is_some() || !committee.exists()).then_some(snapshot)
    }

    /// Adds the next page of shared keys, and returns whether there may be more. The member can keep running between
    /// calls.
    pub fn add_shared<P: Peer>(&mut self, node: &Node<P>, now: Instant) -> bool {
        let is_saved = |holding: &StoredKey<'_>| !is_internal_key(Scope::Shared, holding.key());
        let read = |holding| SharedKey::read(holding, node.wall_clock(now));
        let page: Vec<SharedKey> = match self.shared.last() {
            Some(last) => {
                let keys = node.kv().keys_after(Some(Scope::Shared), b"", (Scope::Shared, &last.name));
                keys.filter(is_saved).take(PAGE_SIZE).map(read).collect()
            }
            None => node.kv().keys(Some(Scope::Shared), b"").filter(is_saved).take(PAGE_SIZE).map(read).collect(),
        };
        let is_full = page.len() == PAGE_SIZE;
        self.shared.extend(page);
        self.is_partial |= node.has_refused_keys();
        is_full
    }
}

impl SharedKey {
    fn read(holding: StoredKey<'_>, unix_ms: u64) -> Self {
        let entry = holding.entry().filter(|_| holding.is_plain() || holding.content().as_register().is_some());
        let typed = || SharedValue::Typed(Box::new(holding.content()));
        let millis = |left: Duration| u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        Self {
            name: holding.key().into(),
            value: entry.map_or_else(typed, |entry| SharedValue::Plain(entry.value.into())),
            expires_ms: holding.expires_in().map(|left| unix_ms.saturating_add(millis(left))),
        }
    }
}
