//! An application's incremental views of parts of the store, which must always describe it.

use std::collections::BTreeMap;

use gossip_core::kv::{Scope, StoredKey, Version};
use gossip_core::watch::{KeyUpdate, KeyView, MemberState, MemberStateUpdate, MemberStateView};
use gossip_core::{Bytes, Event, Node, NodeId};

const PREFIX: &[u8] = b"a";

/// The views share buffers with the node, so they count as its memory.
pub(super) struct Views {
    states: MemberStateView<u64>,
    /// The members according to the updates of `states`.
    updated: BTreeMap<NodeId, MemberState<u64>>,
    shared: KeyView,
    /// The shared values under the prefix, according to the updates of `shared`.
    values: BTreeMap<Vec<u8>, Bytes>,
}

fn content<'a>(stored: StoredKey<'a>) -> (&'a [u8], &'a [u8]) {
    (stored.key(), stored.entry().map_or(&[], |entry| entry.value))
}

impl Views {
    pub(super) fn new() -> Self {
        let shared = KeyView::new(Some(Scope::Shared), PREFIX);
        Self { states: MemberStateView::new(PREFIX), updated: BTreeMap::new(), shared, values: BTreeMap::new() }
    }

    pub(super) fn handle_event(&mut self, event: &Event<u64>) {
        self.states.handle_event(event);
        self.shared.handle_event(event);
    }

    /// The member must have read all its events.
    pub(super) fn check(&mut self, node: &Node<u64>) {
        let kv = node.kv();
        for update in self.shared.refresh(&kv) {
            match update {
                KeyUpdate::Set(entry) => self.values.insert(entry.key, entry.value),
                KeyUpdate::Deleted { key, .. } => self.values.remove(&key),
            };
        }
        let viewed = self.values.iter().map(|(key, value)| (&key[..], &value[..]));
        let is_same = viewed.eq(kv.keys(Some(Scope::Shared), PREFIX).map(content));
        assert!(is_same, "a view of the shared keys differs from the store: {:?}", self.values.keys());

        for update in self.states.refresh(node) {
            match update {
                MemberStateUpdate::Up(state) | MemberStateUpdate::Changed(state) => {
                    self.updated.insert(state.member.id, state)
                }
                MemberStateUpdate::Down(state) | MemberStateUpdate::Left(state) => {
                    self.updated.remove(&state.member.id)
                }
            };
        }
        assert!(self.states.states().eq(self.updated.values()), "the updates do not describe the view of the members");
        for state in self.states.states() {
            let is_live = node.members().get(state.member.id).is_some_and(|row| row.status.is_live());
            let viewed = state.keys.iter().map(|entry| (&entry.key[..], &entry.value[..]));
            let is_same = viewed.eq(kv.keys(Some(Scope::Own(state.member.id)), PREFIX).map(content));
            // The view keeps describing the previous run until the record and the metadata of a new one have arrived.
            let is_ahead = |version: &Version| version.generation() > state.member.generation;
            let has_new_run = kv
                .keys(Some(Scope::Own(state.member.id)), PREFIX)
                .any(|it| it.ends_with_run() && it.versions().iter().any(is_ahead));
            let may_lag = has_new_run || node.members().awaits_metadata(state.member.id);
            assert!(is_live && (is_same || may_lag), "a view of a member differs from the store: {state:?}");
        }
    }
}
