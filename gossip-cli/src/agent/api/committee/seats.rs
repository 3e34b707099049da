//! The committee, its locks and its elections.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_api::{self as api, Ballot, Choice, ClaimLine, ClaimLock, CommitteeMember, Decision, Decisions, Liar};
use gossip_api::{ListDecisions, Locks, Propose, Proposed, SetCommittee, Vote, Voted, Waiter, millis};
use gossip_committee::registry::{ClaimId, Command, Kind, Lock, Name, Outcome, Poll, Registry, Reply};
use gossip_committee::{Faults, MAX_SEATS, Proof};
use gossip_committee_handle::{Claim, Held};
use gossip_core::{Members, NodeId};
use gossip_mesh::committee::{Committee, Growth};
use tokio::time::Instant;

use crate::agent::api::error::ApiError;
use crate::agent::api::http::stream::{self, Sender, Stream};
use crate::agent::api::names::{member_named, name_of};
use crate::agent::api::state::State;
use crate::agent::committee::{mode_name, outcome_name};
use crate::profile::parse_tags;
use crate::task;

/// Default time to wait for a decision, in milliseconds.
const TIMEOUT_MS: u64 = 10_000;
/// Default share of the committee that has to agree to a proposal, in percent: two thirds of up to 49 members.
const PERCENT: u64 = 66;
/// Default time for which a proposal is open: a day.
const OPEN_MS: u64 = 86_400_000;
/// Maximum time that a request for decisions may wait.
const LONGEST_WAIT_MS: u64 = 60_000;
/// Maximum number of lines that wait for a reader.
const WAITING: usize = 16;
/// Time that remains of a lease when the holder is told to stop: it needs some to end its work.
const GRACE: Duration = Duration::from_secs(3);

/// Shows who is in the committee, and whether it can decide.
pub(crate) fn show(state: &State) -> api::Committee {
    state.committee.with(|layer, node, _| {
        let (members, seats) = (node.members(), layer.seats());
        let named = |id: &NodeId| CommitteeMember {
            name: name_of(&members, *id),
            id: id.to_string(),
            seat: seats.contains(id),
            wanted: layer.wanted().contains(id),
            live: layer.reaches(node, *id),
        };
        let liar = |proof: &Proof| Liar { name: name_of(&members, proof.by), height: proof.height() };
        let coming = layer.wanted().iter().filter(|id| !seats.contains(id));
        api::Committee {
            members: seats.iter().chain(coming).map(named).collect(),
            height: layer.moment().height,
            leader: layer.leader().map(|id| name_of(&members, id)),
            mode: mode_name(layer.mode(node)),
            byzantine: layer.faults() == Faults::Lies,
            liars: layer.proofs().iter().map(liar).collect(),
        }
    })
}

/// Creates the committee, or changes its members.
pub(crate) async fn set(state: &State, request: SetCommittee) -> Result<api::Committee, ApiError> {
    let SetCommittee { members, size, tags, byzantine, timeout_ms } = request;
    let mut ids =
        members.iter().map(|name| member_named(state, name).map(|(_, id)| id)).collect::<Result<Vec<_>, _>>()?;
    if !ids.is_empty() && (size.is_some() || !tags.is_empty()) {
        return Err(ApiError::input("`members` cannot be used with `size` or `tags`"));
    }
    let mut growth = None;
    if ids.is_empty() {
        let size = size.map_or(MAX_SEATS, |size| usize::try_from(size).unwrap_or(usize::MAX));
        if !(1..=MAX_SEATS).contains(&size) {
            return Err(ApiError::input(format!("a committee has 1 to {MAX_SEATS} members")));
        }
        let wish = growth.insert(Growth { size, tags: parse_tags(&tags)? });
        ids = state.committee.with(|layer, node, _| wish.fill(layer.wanted(), &node.members()));
    }
    let faults = if byzantine { Faults::Lies } else { Faults::Crashes };
    state.committee.change(&ids, faults, growth.as_ref().filter(|_| size.is_some()), time(timeout_ms)).await?;
    Ok(show(state))
}

/// Lists locks and roles, with those that have them and those that wait.
pub(crate) async fn locks(state: &State) -> Result<Locks, ApiError> {
    let locks = state.committee.read(time(None), |registry, members| {
        registry.locks.iter().map(|(name, lock)| described(name, lock, members)).collect::<Vec<_>>()
    });
    Ok(Locks { locks: locks.await?.unwrap_or_default() })
}

/// The time to wait for the committee.
pub(crate) fn time(timeout_ms: Option<u64>) -> Duration {
    Duration::from_millis(timeout_ms.unwrap_or(TIMEOUT_MS))
}

fn described(name: &Name, lock: &Lock, members: &Members<'_, SocketAddr>) -> api::Lock {
    let claim = |id: &ClaimId| name_of(members, id.member);
    let waiting = lock.claims.iter().skip(1);
    api::Lock {
        name: name.text.clone(),
        role: name.kind == Kind::Role,
        token: lock.token,
        holder: lock.claims.front().map(|first| claim(&first.id)),
        note: lock.claims.front().map(|first| first.note.clone()),
        waiting: waiting.map(|other| Waiter { member: claim(&other.id), note: other.note.clone() }).collect(),
    }
}

/// Claims a lock or a role, and streams what becomes of it. The claim ends with the request.
pub(crate) async fn lock(state: &State, request: ClaimLock) -> Result<Stream<ClaimLine>, ApiError> {
    let ClaimLock { name, role, note, timeout_ms } = request;
    if name.is_empty() {
        return Err(ApiError::input("the name is empty"));
    }
    let deadline = timeout_ms.map(|limit| Instant::now() + Duration::from_millis(limit));
    let name = Name { kind: if role { Kind::Role } else { Kind::Lock }, text: name };
    let limit = timeout_ms.map_or(Duration::MAX, Duration::from_millis);
    let claim = state.committee.claim_for(name.clone(), note, limit).await?;
    let (to, lines) = stream::channel(WAITING);
    task::spawn(report(state.committee.clone(), name, claim, deadline, to));
    Ok(lines)
}

/// Tells a program about its claim, until the claim ends or the program goes away.
async fn report(
    committee: Committee,
    name: Name,
    mut claim: Claim<SocketAddr>,
    deadline: Option<Instant>,
    to: Sender<ClaimLine>,
) {
    let mut changes = committee.changes();
    let now = || Instant::now() + gossip_committee_handle::suspended();
    let (mut told, mut written) = (None, now());
    loop {
        let held = claim.state();
        let lock = |layer: &gossip_committee::Committee<Registry>| {
            layer.machine()?.locks.get(&name).filter(|lock| !claim.is_first(lock)).cloned()
        };
        // A new holder is news for those that wait, and a longer lease for the holder. Others that come and go are not.
        let news = Some(match held {
            Held::Waiting => (held, None, committee.with(|layer, _, _| lock(layer).map(|lock| lock.token))),
            _ => (held, claim.valid_until(), None),
        });
        if told != news {
            told = news;
            // An agent that stops ends its claims first, and the changes right after.
            let closed = async { while changes.next().await {} };
            let stopping = held == Held::Ended && tokio::time::timeout(Duration::from_millis(50), closed).await.is_ok();
            // The time is taken before the lease is read, so that a reader never counts on more than is left.
            let before = std::mem::replace(&mut written, now());
            let since_ms = Some(millis(written.saturating_duration_since(before)));
            let line = match held {
                Held::Granted(token) => {
                    let left =
                        claim.valid_until().map(|until| until.saturating_duration_since(std::time::Instant::now()));
                    ClaimLine::Granted {
                        token,
                        valid_ms: millis(left.unwrap_or_default().saturating_sub(GRACE)),
                        since_ms,
                    }
                }
                Held::Ended => ClaimLine::Lost { stopping, since_ms },
                Held::Waiting => committee.with(|layer, node, _| ClaimLine::Waiting {
                    lock: lock(layer).map(|lock| described(&name, &lock, &node.members())),
                    since_ms,
                }),
            };
            if !to.send(&line).await || held == Held::Ended {
                return;
            }
        }
        let is_waiting = held == Held::Waiting;
        tokio::select! {
            () = claim.changed() => {}
            _ = changes.next(), if is_waiting => {}
            () = to.closed() => return,
            () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if is_waiting && deadline.is_some() => {
                to.send(&ClaimLine::Timeout).await;
                return;
            }
        }
    }
}

/// Puts a text to the vote of the committee's members.
pub(crate) async fn propose(state: &State, request: Propose) -> Result<Proposed, ApiError> {
    let Propose { text, percent, open_ms, timeout_ms } = request;
    let percent = u8::try_from(percent.unwrap_or(PERCENT)).unwrap_or(u8::MAX);
    let voters = state.committee.with(|layer, _, _| layer.seats());
    let proposal = Command::Propose { text, percent, time: open_ms.unwrap_or(OPEN_MS), voters };
    match state.committee.decide(&proposal, time(timeout_ms)).await? {
        Reply::Done(id) => Ok(Proposed { id }),
        Reply::Full => Err(ApiError::failed("too many proposals are open").hint("`gossip decisions` lists them")),
        _ => Err(ApiError::input("a proposal has at most 8192 bytes, and a threshold from 1 to 100 percent")),
    }
}

/// Votes for this agent.
pub(crate) async fn vote(state: &State, request: Vote) -> Result<Voted, ApiError> {
    let Vote { id, yes, reason, timeout_ms } = request;
    match state.committee.decide(&Command::Vote { id, yes, reason }, time(timeout_ms)).await? {
        Reply::Done(_) => Ok(Voted { id, vote: choice(yes) }),
        Reply::Unknown => Err(no_proposal(id)),
        Reply::Closed => {
            Err(ApiError::failed(format!("proposal {id} is decided, or this member may not vote about it"))
                .hint("`gossip decisions` shows its outcome and its voters"))
        }
        _ => Err(ApiError::input("a reason has at most 512 bytes")),
    }
}

/// Lists proposals. With `id` only that one; with `wait_ms` once it has an outcome, or after that time.
pub(crate) async fn decisions(state: &State, request: ListDecisions) -> Result<Decisions, ApiError> {
    let (id, wait) = (request.id, request.wait_ms.unwrap_or(0).min(LONGEST_WAIT_MS));
    let deadline = Instant::now() + Duration::from_millis(wait);
    let mut changes = state.committee.changes();
    loop {
        let known = state.committee.read(time(None), |registry, members| {
            let chosen: Vec<_> = registry.polls.iter().filter(|(other, _)| id.is_none_or(|id| id == *other)).collect();
            let is_open = chosen.iter().any(|(_, poll)| poll.outcome == Outcome::Open);
            (chosen.into_iter().map(|(id, poll)| decision(id, poll, members)).collect::<Vec<_>>(), is_open)
        });
        let (found, is_open) = known.await?.unwrap_or_default();
        let ends = !is_open && !found.is_empty();
        if ends || tokio::time::timeout_at(deadline, changes.next()).await.is_err() {
            return match id {
                Some(id) if found.is_empty() => Err(no_proposal(id)),
                _ => Ok(Decisions { decisions: found }),
            };
        }
    }
}

fn no_proposal(id: u64) -> ApiError {
    ApiError::not_found(format!("there is no proposal {id}")).hint("`gossip decisions` lists the last ones")
}

fn choice(yes: bool) -> Choice {
    if yes { Choice::Yes } else { Choice::No }
}

fn decision(id: u64, poll: &Poll, members: &Members<'_, SocketAddr>) -> Decision {
    let votes = poll.votes.iter().map(|(voter, ballot)| Ballot {
        member: name_of(members, *voter),
        vote: ballot.as_ref().map(|ballot| choice(ballot.yes)),
        reason: ballot.as_ref().map(|ballot| ballot.reason.clone()),
    });
    let (by, outcome) = (name_of(members, poll.by), outcome_name(poll.outcome));
    Decision { id, by, text: poll.text.clone(), outcome, needed: poll.needed(), votes: votes.collect() }
}
