//! Counts writes that only diskless members hold because the members with a disk are gone, so that the last member to
//! stop can report their loss.

use gossip_core::kv::Scope;
use gossip_core::{Event, Member, MemberChange, Node, Peer};

use crate::placement::Placement;

#[derive(Debug, Default)]
pub(crate) struct UnsavedWrites {
    /// Changes to shared keys since a member with a disk last left or failed. `None` if none has.
    count: Option<u64>,
}

impl UnsavedWrites {
    pub(crate) fn handle_event<P: Peer>(&mut self, node: &Node<P>, event: &Event<P>) {
        match event {
            Event::Kv(change) if change.scope == Scope::Shared => self.count = self.count.map(|count| count + 1),
            Event::Members(changes) => {
                let gone = changes.iter().filter(|it| matches!(it.change, MemberChange::Left | MemberChange::Down));
                if gone.filter_map(|it| node.members().get(it.id)).any(|member| has_disk(&member)) {
                    self.count = Some(0);
                }
            }
            _ => {}
        }
    }

    /// Returns the number of writes that will be lost when this member stops, because no other member is staying or has
    /// a disk.
    pub(crate) fn owed<P: Peer>(&self, node: &Node<P>) -> u64 {
        let me = node.identity().id;
        let mut others = node.members().iter().filter(|member| member.id != me && member.status.is_live());
        let are_kept = others.any(|member| has_disk(&member) || !Placement::of(&member).is_draining);
        if are_kept { 0 } else { self.count.unwrap_or(0) }
    }
}

fn has_disk<P>(member: &Member<'_, P>) -> bool {
    Placement::of(member).has_disk == Some(true)
}
