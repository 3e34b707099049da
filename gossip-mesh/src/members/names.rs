//! Finds members by name. With key pairs, an id is not derived from the name, so a search would decode the metadata of
//! every member.

use std::collections::HashMap;

use gossip_core::{Members, NodeId, Peer};
use gossip_member::Profile;

/// An index of the live members by name. It is rebuilt by the first lookup after the member table has changed.
#[derive(Debug, Default)]
pub(crate) struct Names {
    revision: Option<u64>,
    ids: HashMap<String, NodeId>,
}

impl Names {
    /// Returns the live member with this name. If several have it, returns the one with the highest generation.
    pub(super) fn find<P: Peer>(&mut self, members: &Members<'_, P>, name: &str) -> Option<NodeId> {
        if self.revision.replace(members.revision()) != Some(members.revision()) {
            let mut live: Vec<_> = members.iter().filter(|row| row.status.is_live()).collect();
            live.sort_by_key(|row| row.generation);
            self.ids = live.iter().map(|row| (Profile::decode(row.id, row.metadata).name, row.id)).collect();
        }
        self.ids.get(name).copied()
    }
}
