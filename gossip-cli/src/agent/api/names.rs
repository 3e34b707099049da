//! Finds members by name, and the names of members.

use std::net::SocketAddr;

use gossip_core::{Members, NodeId, Status};

use super::error::ApiError;
use super::gate;
use super::state::State;
use crate::exit::Failure;
use crate::profile::Profile;

/// Finds the member with this name or id. A member with a new key pair shares its name with its former id, so a live
/// member comes first.
pub(super) fn member_named(state: &State, named: &str) -> Result<(String, NodeId), ApiError> {
    member_preferring(state, named, Status::is_live)
}

/// Finds the member with this name or id. Among members of one name, those with a preferred status come first.
pub(super) fn member_preferring(
    state: &State,
    named: &str,
    is_preferred: fn(Status) -> bool,
) -> Result<(String, NodeId), ApiError> {
    let found = state.handle.inspect(|node, _| {
        let members = node.members();
        // The id of an agent without a key pair is the hash of its name. Others have the name only in their metadata.
        let hash = NodeId::from_name(named);
        let by_id = named.parse::<NodeId>().ok().and_then(|id| members.get(id));
        let by_hash = || members.get(hash).filter(|member| is_preferred(member.status));
        let by_name = || {
            let namesakes =
                members.iter().filter(|it| it.id == hash || Profile::decode(it.id, it.metadata).name == named);
            namesakes.max_by_key(|it| (is_preferred(it.status), it.status != Status::Left, it.generation))
        };
        let id = by_id.or_else(by_hash).or_else(by_name)?.id;
        Some((name_of(&members, id), id))
    });
    found.ok_or_else(|| {
        if !gate::knows_members(state) {
            return Failure::incomplete(format!("this agent has not joined yet, so the member {named:?} may exist"))
                .hint("`gossip status` shows why; if its contacts are gone, use `gossip join`")
                .into();
        }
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
