//! Proposals and votes.

use std::time::Duration;

use gossip_api::current::{Ballot, Choice, Decision, Decisions, ListDecisions, Propose, Proposed, Vote, Voted};
use gossip_committee::registry::{Command, Outcome, Poll, Registry, Reply};
use gossip_mesh::internal::CommitteeExt as _;
use tokio::time::Instant;

use super::freshness;
use super::queues::Names;
use super::seats::time;
use crate::agent::api::error::ApiError;
use crate::agent::api::lists::{List, Rendered, with_rows};
use crate::agent::api::names::names_of;
use crate::agent::api::state::State;
use crate::agent::committee::outcome_name;
use crate::profile::parse_tags;

/// Default share of the voters that has to agree to a proposal, in percent: two thirds of up to 49 members.
const PERCENT: u64 = 66;
/// Default time for which a proposal is open: a day.
const OPEN_MS: u64 = 86_400_000;
/// Maximum time that a request for decisions may wait.
const LONGEST_WAIT_MS: u64 = 60_000;

/// Puts a text to the vote.
pub(crate) async fn propose(state: &State, request: Propose) -> Result<Proposed, ApiError> {
    let Propose { text, voters, tags, fraction, percent, open_ms, timeout_ms } = request;
    let voters = state.committee.voters(&voters, &parse_tags(&tags)?)?;
    let percent = match (fraction, percent) {
        (Some(fraction), None) => percent_of(&fraction, voters.len().max(1))
            .ok_or_else(|| ApiError::input(format!("{fraction:?} is not a fraction from 0 to 1, such as 2/3")))?,
        (None, percent) => u8::try_from(percent.unwrap_or(PERCENT)).unwrap_or(u8::MAX),
        _ => return Err(ApiError::input("`fraction` cannot be used with `percent`")),
    };
    let names = state.handle.inspect(|node, _| names_of(&node.members(), &voters));
    let needed = (voters.len() * usize::from(percent)).div_ceil(100);
    let proposal = Command::Propose { text, percent, time: open_ms.unwrap_or(OPEN_MS), voters };
    match state.committee.decide(&proposal, time(timeout_ms)).await? {
        Reply::Done(id) => Ok(Proposed { id, voters: names, needed }),
        Reply::Full => Err(ApiError::failed("too many proposals are open").hint("`gossip decisions` lists them")),
        _ => Err(ApiError::input(
            "a proposal must be at most 8192 bytes long, and its threshold must be from 1 to 100 percent",
        )),
    }
}

/// The whole percentage that needs as many of these voters as a fraction does.
fn percent_of(fraction: &str, voters: usize) -> Option<u8> {
    let (part, whole) = fraction.split_once('/')?;
    let (part, whole): (u16, u16) = (part.trim().parse().ok()?, whole.trim().parse().ok()?);
    let needed = (1..=whole).contains(&part).then(|| (voters * usize::from(part)).div_ceil(whole.into()))?;
    u8::try_from(100 * needed / voters).ok()
}

/// Votes for this agent.
pub(crate) async fn vote(state: &State, request: Vote) -> Result<Voted, ApiError> {
    let Vote { id, yes, reason, timeout_ms } = request;
    match state.committee.decide(&Command::Vote { id, yes, reason }, time(timeout_ms)).await? {
        Reply::Done(_) => Ok(Voted { id, vote: choice(yes) }),
        Reply::Unknown => Err(no_proposal(id)),
        Reply::Closed => Err(ApiError::failed(format!("proposal {id} is decided, or this member may not vote on it"))
            .hint("`gossip decisions` shows its outcome and its voters")),
        _ => Err(ApiError::input("the reason must be at most 512 bytes long")),
    }
}

/// Lists proposals. With `id` only that one; with `wait_ms` once it has an outcome, or after that time.
pub(crate) async fn decisions(state: &State, request: ListDecisions) -> Result<Rendered<Decisions>, ApiError> {
    let (id, wait) = (request.id, request.wait_ms.unwrap_or(0).min(LONGEST_WAIT_MS));
    let deadline = Instant::now() + Duration::from_millis(wait);
    let stale = freshness::refresh(state, request.local).await?;
    let mut changes = state.committee.changes();
    loop {
        let is_decided = state.committee.read(time(None), |registry, _| {
            selected(registry, id).next().is_some()
                && selected(registry, id).all(|(_, poll)| poll.outcome != Outcome::Open)
        });
        if is_decided.await? == Some(true) || tokio::time::timeout_at(deadline, changes.next()).await != Ok(true) {
            break;
        }
    }

    let render = || {
        let found: Vec<_> = state.committee.inspect(|layer, node| {
            let members = node.members();
            let mut names = Names::new(&members);
            let polls = layer.machine().into_iter().flat_map(|registry| selected(registry, id));
            polls.map(|(id, poll)| decision(id, poll, &mut names)).collect()
        });
        match id {
            Some(id) if found.is_empty() => Err(no_proposal(id)),
            _ => Ok(with_rows(&filled!(Decisions { stale }), "decisions", found.into_iter())),
        }
    };
    state.lists.respond(List::Decisions, format!("{stale} {id:?}"), render).await
}

/// Returns the proposal with this id, or all proposals.
fn selected(registry: &Registry, id: Option<u64>) -> impl Iterator<Item = (u64, &Poll)> {
    registry.polls.iter().filter(move |(other, _)| id.is_none_or(|id| id == *other))
}

fn no_proposal(id: u64) -> ApiError {
    ApiError::not_found(format!("there is no proposal {id}")).hint("`gossip decisions` lists recent proposals")
}

fn choice(yes: bool) -> Choice {
    if yes { Choice::Yes } else { Choice::No }
}

fn decision(id: u64, poll: &Poll, names: &mut Names<'_>) -> Decision {
    let by = names.of(poll.by);
    let votes = poll.votes.iter().map(|(voter, ballot)| Ballot {
        member: names.of(*voter),
        vote: ballot.as_ref().map(|ballot| choice(ballot.yes)),
        reason: ballot.as_ref().map(|ballot| ballot.reason.clone()),
    });
    let outcome = outcome_name(poll.outcome);
    Decision { id, by, text: poll.text.clone(), outcome, needed: poll.needed(), votes: votes.collect() }
}
