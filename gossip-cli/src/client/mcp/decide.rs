//! The tools that need the committee: proposals, votes and locks.

use std::sync::Arc;
use std::time::Duration;

use gossip_api::{self as api, ListDecisions, millis};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::json;
use tokio::time::Instant;

use super::super::committee::claim::Wish;
use super::super::committee::held_lock::HeldLock;
use super::answer::{List, Outcome, answer, stopped};
use super::arguments::{Lock, Propose, ReadDecisions, Vote};
use super::calls::deadline;
use super::mesh::Mesh;
use crate::exit::Failure;

#[tool_router(router = decide_router, vis = "pub(super)")]
impl Mesh {
    #[tool(description = "Puts a text to the vote of some members. They find it with read_decisions.")]
    async fn propose(&self, Parameters(args): Parameters<Propose>) -> CallToolResult {
        let Propose { text, voters, tags, threshold, open_seconds } = args;
        let fraction = threshold.or_else(|| Some("2/3".into()));
        let open_ms = open_seconds.filter(|time| *time > 0).map(|time| time.saturating_mul(1000));
        let request = api::Propose { text, voters, tags, fraction, open_ms, ..api::Propose::default() };
        answer(self.request(&request).await.map(|it| (format!("Proposal {} is open.", it.id), it.json)))
    }

    #[tool(description = "Votes on an open proposal. A later vote replaces this one, until there is an outcome.")]
    async fn vote(&self, Parameters(Vote { id, yes, reason }): Parameters<Vote>) -> CallToolResult {
        let request = api::Vote { id, yes, reason, timeout_ms: None };
        answer(self.request(&request).await.map(|it| ("The vote is counted.".into(), it.json)))
    }

    #[tool(
        description = "Shows proposals, the newest first, with their outcome, votes and reasons.",
        annotations(read_only_hint = true)
    )]
    async fn read_decisions(&self, Parameters(args): Parameters<ReadDecisions>) -> CallToolResult {
        let id = args.id.filter(|id| *id > 0);
        let wait = id.map_or(Duration::ZERO, |_| deadline(args.wait_seconds) - Instant::now());
        let request = ListDecisions { id, wait_ms: Some(millis(wait)) };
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

    #[tool(
        description = "Takes a lock that one client in the cluster has at a time, until you release it or your session ends. Call again to check that you still have it."
    )]
    async fn lock(&self, call: RequestContext<RoleServer>, Parameters(args): Parameters<Lock>) -> CallToolResult {
        answer(self.hold(&call.id, args).await)
    }
}

impl Mesh {
    async fn hold(&self, call: &RequestId, args: Lock) -> Outcome {
        let Lock { name, release, wait_seconds } = args;
        let mut locks = self.locks.lock().await;
        let token = locks.get(&name).map(HeldLock::token);
        if release || token == Some(None) {
            locks.remove(&name);
        }
        drop(locks);
        let state = |token: Option<u64>| json!({ "name": name, "held": token.is_some(), "token": token });
        match token {
            Some(None) => {
                return Err(Failure::failed("the lock was lost, so another client may have had it meanwhile")
                    .hint("check your work, and take the lock again"));
            }
            Some(_) if release => return Ok(("The lock is released.".into(), state(None))),
            Some(token) => return Ok(("You still have the lock.".into(), state(token))),
            None if release => return Err(Failure::input("you do not have this lock")),
            None => {}
        }
        let (client, wait) = (self.client()?, deadline(wait_seconds).saturating_duration_since(Instant::now()));
        let wish =
            Wish { client: &client, name: &name, is_role: false, note: "mcp".into(), timeout: Some(wait), json: true };
        let granted = self.calls.wait(Instant::now() + Duration::from_secs(60), wish.granted()).await;
        let (claim, token, valid) = granted.ok_or_else(stopped)??;
        let kept = HeldLock::new(claim, token, valid);
        let locks = Arc::clone(&self.locks);
        let key = name.clone();
        // A model that never gets this answer must not have the lock.
        self.calls.on_delivery(call, async move { _ = locks.lock().await.insert(key, kept) });
        Ok(("You have the lock. Its token is higher for each holder.".into(), state(Some(token))))
    }
}
