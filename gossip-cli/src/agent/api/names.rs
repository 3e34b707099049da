//! Finds members by name, and the names of members.

use std::net::SocketAddr;

use gossip_core::{Members, NodeId};

use super::error::ApiError;
use super::state::State;
use crate::profile::Profile;

/// Finds the member with this name or id.
pub(super) fn member_named(state: &State, named: &str) -> Result<(String, NodeId), ApiError> {
    let found = state.handle.inspect(|node, _| {
        let members = node.members();
        let known = |id| members.get(id).map(|member| Profile::decode(id, member.metadata).name);
        // An agent's id is the hash of its name. Other members are found by the name in their metadata.
        let by_id = [named.parse().ok(), Some(NodeId::from_name(named))].into_iter().flatten();
        let by_id = by_id.into_iter().find_map(|id| known(id).map(|name| (name, id)));
        by_id.or_else(|| {
            let mut rows = members.iter().map(|member| (Profile::decode(member.id, member.metadata).name, member.id));
            rows.find(|(name, _)| name == named)
        })
    });
    found.ok_or_else(|| {
        ApiError::not_found(format!("no member {named:?} is known")).hint("`gossip members --all` shows names and ids")
    })
}

/// A member's name, or the first digits of its id if the member is not known.
pub(super) fn name_of(members: &Members<'_, SocketAddr>, id: NodeId) -> String {
    Profile::decode(id, members.get(id).map_or(&[], |member| member.metadata)).name
}

/// The names of members, sorted.
pub(super) fn names_of(members: &Members<'_, SocketAddr>, ids: &[NodeId]) -> Vec<String> {
    let mut names: Vec<String> = ids.iter().map(|id| name_of(members, *id)).collect();
    names.sort_unstable();
    names
}
