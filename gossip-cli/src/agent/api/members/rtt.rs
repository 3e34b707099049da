//! Shows the round-trip times between members.

use gossip_api::current::{Distance, Distances, GetRtt};
use gossip_core::NodeId;

use crate::agent::api::error::ApiError;
use crate::agent::api::names::{member_named, name_of};
use crate::agent::api::state::State;

/// Shows the round-trip times from one member to another, or to all live ones. By default they begin at this member.
pub(crate) fn show(state: &State, request: &GetRtt) -> Result<Distances, ApiError> {
    let id_of =
        |name: &Option<String>| name.as_deref().map(|name| member_named(state, name).map(|it| it.1)).transpose();
    let (origin, to) = (id_of(&request.from)?.unwrap_or(state.me), id_of(&request.to)?);
    let (from, mut rows) = state.handle.inspect(|node, _| {
        let members = node.members();
        let chosen: Vec<NodeId> = match to {
            Some(id) => vec![id],
            None => members.iter().filter(|row| row.status.is_live() && row.id != origin).map(|row| row.id).collect(),
        };
        let row = |id| (members.rtt(origin, id), name_of(&members, id), id);
        (name_of(&members, origin), chosen.into_iter().map(row).collect::<Vec<_>>())
    });
    // Members without a known round-trip time come last.
    rows.sort_by(|a, b| (a.0.is_none(), a).cmp(&(b.0.is_none(), b)));
    let members = rows.into_iter().map(|(rtt, name, id)| Distance {
        name,
        id: id.to_string(),
        rtt_ms: rtt.map(|rtt| rtt.as_micros() as f64 / 1e3),
    });
    Ok(Distances { from, members: members.collect() })
}
