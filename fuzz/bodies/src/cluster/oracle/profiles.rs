//! A member's metadata is only ever shown as it was published, and never goes back to an older version.

use std::collections::{BTreeMap, BTreeSet};

use gossip_core::watch::{LiveMember, MemberUpdate, MemberView};
use gossip_core::{Event, Identity, MemberChange, Members, NodeId, Status};

use super::{Conditions, Scene};
use crate::cluster::setup::MAX_MEMBERS;

#[derive(Default)]
pub(super) struct Profiles {
    /// The metadata that each id has had, oldest first.
    published: BTreeMap<NodeId, Vec<Vec<u8>>>,
    observers: [Observer; MAX_MEMBERS],
}

#[derive(Default)]
struct Observer {
    /// For each peer, the earliest version that its shown metadata can be.
    versions: BTreeMap<Identity, usize>,
    /// A copy of the live members that is updated incrementally.
    view: MemberView<u64>,
    /// The live members according to the updates of `view`.
    updated: BTreeMap<NodeId, LiveMember<u64>>,
    revision: Option<u64>,
    /// The metadata of the live peers at the last step, without the peers that an event has named since.
    unchanged: BTreeMap<NodeId, Vec<u8>>,
}

impl Observer {
    fn refresh(&mut self, members: &Members<'_, u64>) {
        for update in self.view.refresh(members) {
            let status = |member: &LiveMember<u64>| members.get(member.id).map(|row| row.status);
            let is_right = match &update {
                MemberUpdate::Up(member) => self.updated.insert(member.id, member.clone()).is_none(),
                MemberUpdate::Changed(member) => {
                    self.updated.insert(member.id, member.clone()).is_some_and(|old| old != *member)
                }
                MemberUpdate::Down(member) => {
                    self.updated.remove(&member.id).is_some() && status(member) != Some(Status::Left)
                }
                MemberUpdate::Left(member) => {
                    self.updated.remove(&member.id).is_some() && status(member) != Some(Status::Down)
                }
            };
            assert!(is_right, "a view reports {update:?}");
        }
    }
}

impl Profiles {
    pub(super) fn handle_restart(&mut self, at: usize) {
        self.observers[at] = Observer::default();
    }

    pub(super) fn handle_event(&mut self, at: usize, event: &Event<u64>) {
        let Event::Members(changes) = event else { return };
        let named: BTreeSet<NodeId> = changes.iter().map(|change| change.id).collect();
        self.observers[at].unchanged.retain(|id, _| !named.contains(id));
        // The member may be forgotten, and then learned again from a peer that lags behind.
        for change in changes.iter().filter(|it| matches!(it.change, MemberChange::Down | MemberChange::Left)) {
            self.observers[at].versions.remove(&Identity::new(change.id, change.generation));
        }
    }

    pub(super) fn check_turn(&mut self, Scene { at, node, .. }: Scene<'_>) {
        let members = node.members();
        let observer = &mut self.observers[at];
        if observer.revision.replace(members.revision()) == Some(members.revision()) {
            return;
        }

        let own = members.get(node.identity().id).expect("its own row");
        let history = self.published.entry(own.id).or_default();
        if history.last().is_none_or(|last| last != own.metadata) {
            history.push(own.metadata.to_vec());
        }

        for row in members.iter().skip(1).filter(|row| row.status.is_live() && !row.metadata.is_empty()) {
            let version = observer.versions.entry(Identity::new(row.id, row.generation)).or_default();
            let history = self.published.get(&row.id).map_or(&[][..], |history| &history[*version..]);
            let newer = history.iter().position(|metadata| metadata == row.metadata);
            *version += newer.unwrap_or_else(|| panic!("m{at} shows outdated or invented metadata in {row:?}"));
        }
        observer.refresh(&members);
    }

    /// Checks that events have announced new metadata, and that the incremental view of the members equals a new one.
    pub(super) fn check_view(&mut self, Scene { at, node, .. }: Scene<'_>, conditions: &Conditions) {
        let members = node.members();
        self.observers[at].refresh(&members);
        let Observer { view, unchanged, updated, .. } = &mut self.observers[at];
        assert!(view.members().eq(updated.values()), "the updates of m{at} do not describe its view");
        for row in members.iter().skip(1).filter(|row| row.status.is_live()) {
            let is_same = unchanged.insert(row.id, row.metadata.to_vec()).is_none_or(|before| before == row.metadata);
            assert!(is_same || conditions.lagged.contains(at), "m{at} has no event for the metadata of {row:?}");
        }

        let mut fresh = MemberView::new();
        fresh.refresh(&members);
        for member in fresh.members() {
            assert!(view.members().any(|it| it == member), "the view of m{at} lacks {member:?}");
        }
        for member in view.members() {
            let is_live = members.get(member.id).is_some_and(|row| row.status.is_live());
            assert!(is_live, "the view of m{at} keeps {member:?}");
        }
    }
}
