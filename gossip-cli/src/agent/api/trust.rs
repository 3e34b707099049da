//! Handlers for rating task results, reading trust scores, and finding the members that own a routing key.

use gossip_api::current::{self as api, GetOwners, GetTrust, Owner, Owners, RateTask, Rated, TrustScore, TrustScores};
use gossip_core::NodeId;
use gossip_tasks::{RateError, Score, Verdict};

use super::error::ApiError;
use super::names::{member_named, name_of};
use super::state::State;
use super::tasks::{locate, needs, not_found};
use crate::agent::tasks::rounded;
use crate::mesh_error::failure;
use crate::profile::parse_tags;

/// Default for the number of owners.
const OWNERS: u64 = 3;

pub(super) async fn rate(state: &State, RateTask { task, verdict }: RateTask) -> Result<Rated, ApiError> {
    let judged = match verdict {
        api::Rating::Good => Verdict::Good,
        api::Rating::Bad => Verdict::Bad,
        api::Rating::Unknown => return Err(ApiError::input("`verdict` must be good or bad")),
    };
    let id = locate(&state.tasks, &task).await?;
    let worker = state.tasks.rate(id, judged).await.map_err(|error| match error {
        RateError::Unknown => not_found(&state.tasks, id),
        _ => ApiError::failed(format!("{task}: {error}"))
            .hint("a failed task counts against its worker automatically, so it does not need a rating"),
    })?;
    let score = rounded(state.mesh.trust(worker).value);
    let worker = state.handle.inspect(|node, _| name_of(&node.members(), worker));
    Ok(Rated { task, verdict, worker, score })
}

pub(super) fn scores(state: &State, request: &GetTrust) -> Result<TrustScores, ApiError> {
    let named = request.member.as_deref().map(|named| member_named(state, named)).transpose()?;
    let mut members = state.tasks.inspect(|view| {
        let members = view.node.members();
        if let Some((name, id)) = named {
            let score = view.score(id);
            let opinions = view.tasks().trust().opinions_on(view.now, id).into_iter().map(|it| api::Opinion {
                from: name_of(&members, it.author),
                score: rounded(it.score),
                weight: rounded(it.weight),
                rated: it.is_rated,
            });
            return vec![TrustScore { opinions: opinions.collect(), ..row(name, id, &score) }];
        }
        let workers: Vec<NodeId> = view.tasks().workers().map(|(id, ..)| id).collect();
        let shown = members.iter().filter_map(|member| {
            let score = view.score(member.id);
            let is_known = score.own.is_some() || score.others.is_some() || score.has_lied;
            (is_known || workers.contains(&member.id)).then(|| row(name_of(&members, member.id), member.id, &score))
        });
        shown.collect()
    });
    members.sort_by(|one, other| one.score.total_cmp(&other.score).then_with(|| one.name.cmp(&other.name)));
    Ok(TrustScores { members })
}

fn row(name: String, id: NodeId, score: &Score) -> TrustScore {
    let gossip_tasks::Experience { done, failed, good, bad, .. } = score.experience;
    let [done, failed, good, bad] = [done, failed, good, bad].map(rounded);
    TrustScore {
        name,
        id: id.to_string(),
        score: rounded(score.value),
        avoided: score.is_avoided,
        lied: score.has_lied,
        own: score.own.map(rounded),
        experience: api::Experience { done, failed, good, bad },
        others: score.others.map(rounded),
        others_weight: rounded(score.others_weight),
        opinions_count: score.opinions,
        opinions: Vec::new(),
    }
}

pub(super) fn owners(state: &State, request: GetOwners) -> Result<Owners, ApiError> {
    let GetOwners { key, can, tag, share, limit } = request;
    let share = share.map(|share| u8::try_from(share).unwrap_or(u8::MAX));
    let needs = needs(can.get(1..).unwrap_or_default(), share, parse_tags(&tag)?, Some(key.clone()))?;
    let mut members = match can.first() {
        Some(skill) => state.mesh.workers_for(skill, &needs).map_err(failure)?,
        None => state.mesh.owners(&key),
    };
    members.retain(|member| needs.tags.iter().all(|(key, value)| member.tags.get(key) == Some(value)));
    members.truncate(usize::try_from(limit.unwrap_or(OWNERS)).unwrap_or(usize::MAX));
    Ok(Owners { key, owners: members.into_iter().map(|it| Owner { id: it.id.to_string(), name: it.name }).collect() })
}
