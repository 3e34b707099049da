//! The tools for proposals and votes, and the bootstrapping of the committee that they and locks need.

use std::time::Duration;

use gossip_api::current::{
    self as api, Decision, GetCommittee, GetConfig, GetInfo, ListDecisions, ListMembers, Mode, millis,
};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::CallToolResult;
use rmcp::{tool, tool_router};
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::answer::{List, Outcome, answer, stopped};
use super::arguments::{Propose, ReadDecisions, Vote, milliseconds};
use super::calls::deadline;
use super::member;
use super::mesh::{Agent, Mesh};
use crate::exit::Failure;

/// Number of seats of a committee that a tool founds. It begins with the members that are there, and grows.
const SEATS: u64 = 3;
/// Time to learn of a committee that was just bootstrapped elsewhere, which a second bootstrap request would resize.
const FOUNDING_DELAY: Duration = Duration::from_secs(1);
/// Maximum time for the founding, in milliseconds. A member that is alone waits 8 s for others.
const FOUNDING_TIMEOUT_MS: u64 = 20_000;

#[tool_router(router = decide_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Starts a vote on a proposal. `wait` notifies the voters, and later gives you the outcome.",
        annotations(destructive_hint = false)
    )]
    async fn propose(&self, Parameters(args): Parameters<Propose>) -> CallToolResult {
        answer(self.open_proposal(args).await)
    }

    #[tool(
        description = "Votes on an open proposal. You can change your vote until it is decided.",
        annotations(destructive_hint = false, idempotent_hint = true)
    )]
    async fn vote(&self, Parameters(args): Parameters<Vote>) -> CallToolResult {
        answer(self.cast(args).await)
    }

    #[tool(
        description = "Lists proposals, newest first, with their outcome, votes and reasons.",
        annotations(read_only_hint = true)
    )]
    async fn read_decisions(&self, Parameters(args): Parameters<ReadDecisions>) -> CallToolResult {
        let id = args.id.filter(|id| *id > 0);
        let wait = id.map_or(Duration::ZERO, |_| deadline(args.wait_seconds) - Instant::now());
        let request = ListDecisions { id, wait_ms: Some(millis(wait)), local: false };
        let found = self.calls.wait(Instant::now() + Duration::from_secs(60), self.request(&request)).await;
        answer(found.unwrap_or_else(|| Err(stopped())).map(|mut found| {
            found.json["decisions"].as_array_mut().into_iter().for_each(|all| all.reverse());
            let list = List::of(found.json.get("decisions"), args.offset);
            let note = match (id, found.decisions.first()) {
                (Some(id), Some(one)) => format!("Proposal {id} is {}.", one.outcome),
                _ => list.note("proposals", args.offset),
            };
            (note, json!({ "decisions": list.items, "more": list.more }))
        }))
    }
}

impl Mesh {
    /// Bootstraps a committee if there is no sign of an existing or pending one. Only a session with its own member
    /// does this, because the operator chooses the seats of a long-lived cluster.
    pub(super) async fn ensure_committee(&self) -> Result<(), Failure> {
        let is_missing = async || Ok::<_, Failure>(self.request(&GetCommittee).await?.mode == Mode::None);
        // An agent that is still joining cannot tell yet, so only the second check may fail.
        if is_missing().await.is_ok_and(|is_missing| !is_missing) {
            return Ok(());
        }
        sleep(FOUNDING_DELAY).await;
        let declared = self.request(&GetConfig).await?.typed.config["agent"]["committee"].take();
        let is_declared = declared.is_number() || declared.as_array().is_some_and(|names| !names.is_empty());
        if !is_missing().await? {
            return Ok(());
        }

        let obstacle = if is_declared {
            "the declared one waits for its members to join"
        } else if self.agent == Agent::Shared {
            "the operator of this agent must create one"
        } else {
            let mut request = api::SetCommittee::default();
            request.size = Some(self.committee_size().await?);
            request.timeout_ms = Some(FOUNDING_TIMEOUT_MS);
            return self.request(&request).await.map(drop);
        };
        Err(Failure::failed(format!("there is no committee yet: {obstacle}"))
            .hint("call `health` for details; try again later"))
    }

    /// MCP sessions exit often, and frequently together, so they get seats only if no member has a data directory.
    async fn committee_size(&self) -> Result<u64, Failure> {
        let members = self.request(&ListMembers::default()).await?.typed.members;
        let lasting = members.iter().filter(|member| member.has_data_dir == Some(true)).count();
        Ok(if (1..SEATS).contains(&(lasting as u64)) { 1 } else { SEATS })
    }

    async fn open_proposal(&self, args: Propose) -> Outcome {
        let Propose { text, voters, tags, threshold, open_seconds } = args;
        let mut request = api::Propose { text, voters, tags, ..api::Propose::default() };
        if self.agent == Agent::Own && request.voters.is_empty() && request.tags.is_empty() {
            request.tags.push(member::TAG.into());
        }
        request.open_ms = milliseconds(open_seconds);
        let threshold = threshold.unwrap_or_else(|| "2/3".into());
        match threshold.trim().parse::<f64>() {
            Ok(share) if (0.01..=1.0).contains(&share) => request.percent = Some((share * 100.0).round() as u64),
            _ => request.fraction = Some(threshold),
        }

        self.ensure_committee().await?;
        let me = self.request(&GetInfo).await?.typed.name;
        let proposed = self.request(&request).await?;
        self.proposals.note_known(proposed.id).await;
        let reminder = if proposed.voters.contains(&me) { " You are a voter too: call `vote`." } else { "" };
        Ok((format!("Proposal {} is open.{reminder}", proposed.id), proposed.json))
    }

    async fn cast(&self, Vote { id, yes, reason }: Vote) -> Outcome {
        let me = self.request(&GetInfo).await?.typed.name;
        let before = self.decision(id).await?;
        check_voter(&before, &me)?;
        self.proposals.note_known(id).await;
        let voted = match self.request(&api::Vote { id, yes, reason, timeout_ms: None }).await {
            Ok(voted) => voted,
            Err(failure) => {
                // Another vote may just have decided the proposal.
                let now = self.decision(id).await.unwrap_or(before);
                return Err(check_voter(&now, &me).err().unwrap_or(failure));
            }
        };
        let earlier = before.votes.iter().find(|ballot| ballot.member == me).and_then(|ballot| ballot.vote);
        let note = match earlier {
            Some(earlier) => format!("Your vote was recorded. It replaces this member's earlier vote ({earlier})."),
            None => "Your vote was recorded.".into(),
        };
        Ok((note, voted.json))
    }

    async fn decision(&self, id: u64) -> Result<Decision, Failure> {
        let found =
            self.request(&ListDecisions { id: Some(id), wait_ms: None, local: false }).await?.typed.decisions.pop();
        found.ok_or_else(|| Failure::failed(format!("there is no proposal {id}")))
    }
}

/// Names the reason why a member cannot vote on a proposal, if there is one.
fn check_voter(decision: &Decision, me: &str) -> Result<(), Failure> {
    let Decision { id, outcome, .. } = decision;
    if !decision.votes.iter().any(|ballot| ballot.member == me) {
        return Err(Failure::failed(format!("this member may not vote on proposal {id}: it is not one of the voters"))
            .hint("`read_decisions` lists the voters"));
    }
    if *outcome != api::Outcome::Open {
        return Err(Failure::failed(format!("proposal {id} was {outcome} already, so the vote does not count"))
            .hint("if the reason matters, tell the proposer with `send_message`"));
    }
    Ok(())
}
