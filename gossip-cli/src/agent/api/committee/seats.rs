//! The members of the committee.

use std::time::Duration;

use gossip_api::current::{self as api, CommitteeMember, Liar, SetCommittee};
use gossip_committee::{Faults, MAX_SEATS, Proof};
use gossip_core::NodeId;
use gossip_mesh::committee::Growth;
use gossip_mesh::internal::CommitteeExt as _;

use crate::agent::api::error::ApiError;
use crate::agent::api::names::{member_named, name_of};
use crate::agent::api::state::State;
use crate::agent::committee::mode_name;
use crate::profile::parse_tags;

/// Default time to wait for a decision, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;

/// Shows the committee, or that there is none. Fails if this agent cannot tell.
pub(crate) fn get(state: &State) -> Result<api::Committee, ApiError> {
    state.committee.check_discovery()?;
    Ok(show(state))
}

/// Shows who is in the committee, and whether it can decide.
fn show(state: &State) -> api::Committee {
    state.committee.inspect(|layer, node| {
        let (members, seats) = (node.members(), layer.seats());
        let named = |id: &NodeId| CommitteeMember {
            name: name_of(&members, *id),
            id: id.to_string(),
            seat: seats.contains(id),
            wanted: layer.wanted().contains(id),
            live: layer.reaches(node, *id),
            participation: layer.participation(*id),
        };
        let liar = |proof: &Proof| Liar { name: name_of(&members, proof.by), height: proof.height() };
        let coming = layer.wanted().iter().filter(|id| !seats.contains(id));
        let stats = layer.stats();
        api::Committee {
            members: seats.iter().chain(coming).map(named).collect(),
            height: layer.moment().height,
            leader: layer.leader().map(|id| name_of(&members, id)),
            mode: mode_name(layer.mode(node)),
            halted: layer.is_halted(),
            byzantine: layer.faults() == Faults::Lies,
            liars: layer.proofs().iter().map(liar).collect(),
            spare: layer.spare(node),
            decisions: stats.decisions,
            rounds: stats.rounds,
            decide_ms: (stats.decisions > 0).then(|| 1e3 * stats.time.as_secs_f64() / stats.decisions as f64),
        }
    })
}

/// Creates the committee, or changes its members.
pub(crate) async fn set(state: &State, request: SetCommittee) -> Result<api::Committee, ApiError> {
    let SetCommittee { members, size, tags, byzantine, timeout_ms, force, .. } = request;
    if !members.is_empty() && (size.is_some() || !tags.is_empty()) {
        return Err(ApiError::input("`members` cannot be used with `size` or `tags`"));
    }
    let limit = size.map_or(MAX_SEATS, |size| usize::try_from(size).unwrap_or(usize::MAX));
    if !(1..=MAX_SEATS).contains(&limit) {
        return Err(ApiError::input(format!("a committee must have 1 to {MAX_SEATS} members")));
    }
    let wish = Growth { size: limit, tags: parse_tags(&tags)? };
    let faults = if byzantine { Faults::Lies } else { Faults::Crashes };
    if size.is_some() {
        state.committee.resize(wish, faults, time(timeout_ms)).await?;
        return Ok(show(state));
    }

    state.committee.joined(time(timeout_ms)).await?;
    let ids = if members.is_empty() {
        state.committee.inspect(|layer, node| wish.fill(layer.wanted(), &node.members()))
    } else {
        members.iter().map(|name| member_named(state, name).map(|(_, id)| id)).collect::<Result<_, _>>()?
    };
    if force {
        state.committee.force_change(&ids, faults, None, time(timeout_ms)).await?;
    } else {
        state.committee.change(&ids, faults, None, time(timeout_ms)).await?;
    }
    Ok(show(state))
}

/// The time to wait for the committee.
pub(crate) fn time(timeout_ms: Option<u64>) -> Duration {
    Duration::from_millis(timeout_ms.unwrap_or(TIMEOUT_MS))
}

/// Waits until this member has a copy of the committee's state, or knows that there is no committee.
pub(crate) async fn await_registry(state: &State) -> Result<(), ApiError> {
    state.committee.read(time(None), |_, _| ()).await?;
    Ok(())
}
