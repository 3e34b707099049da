//! A view of the live members together with their own keys.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{KeyEntry, LiveMember, MemberUpdate, MemberView};
use crate::event::Event;
use crate::identity::NodeId;
use crate::kv::{Kv, Scope};
use crate::node::Node;
use crate::peer::Peer;
use crate::reserved;

/// A live member with the keys in its own namespace.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MemberState<P> {
    /// The member.
    pub member: LiveMember<P>,
    /// The member's keys under the watched prefix, in ascending order. The ephemeral ones belong to the run that
    /// [`Self::member`] describes.
    pub keys: Vec<KeyEntry>,
}

impl<P> MemberState<P> {
    /// Returns the entry of a key. `key` is the full key, including the prefix.
    pub fn get(&self, key: impl AsRef<[u8]>) -> Option<&KeyEntry> {
        let index = self.keys.binary_search_by(|entry| entry.key.as_slice().cmp(key.as_ref())).ok()?;
        self.keys.get(index)
    }
}

/// A change to the live members or their keys.
// Exhaustive: it has the variants of `MemberUpdate`.
#[derive(Clone, Debug, PartialEq)]
pub enum MemberStateUpdate<P> {
    /// The member was added to the list.
    Up(MemberState<P>),
    /// One of the member's fields or keys has changed. After a restart, the member has a higher generation.
    Changed(MemberState<P>),
    /// The member was declared down. Contains its last reported state.
    Down(MemberState<P>),
    /// The member left the cluster. Contains its last reported state.
    Left(MemberState<P>),
}

/// Tracks changes to the live members, including this node, and to their own keys under a prefix, for one reader.
///
/// The view keeps a copy of these keys, and each update contains all of one member's keys. To follow thousands of keys
/// per member, use a [`KeyView`](super::KeyView).
#[derive(Debug)]
pub struct MemberStateView<P> {
    prefix: Vec<u8>,
    members: MemberView<P>,
    states: BTreeMap<NodeId, MemberState<P>>,
    /// The members in `states` whose keys may have changed since the last refresh.
    changed: BTreeSet<NodeId>,
}

impl<P: Peer> MemberStateView<P> {
    /// Creates a view of the keys under `prefix`. Its first refresh reports every live member as
    /// [`MemberStateUpdate::Up`].
    pub fn new(prefix: impl AsRef<[u8]>) -> Self {
        let prefix = prefix.as_ref().to_vec();
        Self { prefix, members: MemberView::new(), states: BTreeMap::new(), changed: BTreeSet::new() }
    }

    /// Processes an event and returns whether it affects the keys in this view. You must call this for every event of
    /// the node.
    pub fn handle_event(&mut self, event: &Event<P>) -> bool {
        match event {
            Event::Kv(change) if change.key.starts_with(&self.prefix) => match change.scope {
                Scope::Own(id) if self.states.contains_key(&id) => _ = self.changed.insert(id),
                _ => return false,
            },
            Event::Lagged(_) => self.changed.extend(self.states.keys()),
            _ => return false,
        }
        true
    }

    /// Returns the changes since the last call, at most one per member, with removals first.
    pub fn refresh(&mut self, node: &Node<P>) -> Vec<MemberStateUpdate<P>> {
        let kv = node.kv();
        let mut updates = Vec::new();
        for update in self.members.refresh(&node.members()) {
            updates.extend(match update {
                MemberUpdate::Up(member) | MemberUpdate::Changed(member) => self.update(&kv, member),
                MemberUpdate::Down(member) => self.states.remove(&member.id).map(MemberStateUpdate::Down),
                MemberUpdate::Left(member) => self.states.remove(&member.id).map(MemberStateUpdate::Left),
            });
        }

        while let Some(id) = self.changed.pop_first() {
            let member = self.states.get(&id).map(|state| state.member.clone());
            updates.extend(member.and_then(|member| self.update(&kv, member)));
        }
        updates
    }

    /// Returns the live members with their keys as of the last refresh, sorted by id.
    pub fn states(&self) -> impl Iterator<Item = &MemberState<P>> {
        self.states.values()
    }

    /// Reads a member's keys, and returns an update unless the reader already has this state.
    fn update(&mut self, kv: &Kv<'_>, member: LiveMember<P>) -> Option<MemberStateUpdate<P>> {
        let id = member.id;
        self.changed.remove(&id);
        let state = MemberState { keys: self.read_keys(kv, &member), member };
        if self.states.get(&id) == Some(&state) {
            return None;
        }
        let is_new = self.states.insert(id, state.clone()).is_none();
        Some(if is_new { MemberStateUpdate::Up(state) } else { MemberStateUpdate::Changed(state) })
    }

    /// Returns a member's keys. If an ephemeral key is of a later generation, it keeps its reported value until that
    /// generation is reported, because the new run may have another address or other metadata.
    fn read_keys(&self, kv: &Kv<'_>, member: &LiveMember<P>) -> Vec<KeyEntry> {
        let reported = self.states.get(&member.id).filter(|state| state.member.generation == member.generation);
        let keys = kv.keys(Some(Scope::Own(member.id)), &self.prefix);
        keys.filter(|held| !reserved::key::is_internal(false, held.key()))
            .filter_map(|held| {
                let entry = KeyEntry::of(kv, &held)?;
                let is_ahead = held.ends_with_run() && entry.version.generation() > member.generation;
                if is_ahead { reported?.get(held.key()).cloned() } else { Some(entry) }
            })
            .collect()
    }
}
