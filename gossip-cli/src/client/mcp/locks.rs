//! The `lock` tool.

use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{self as api, ListLocks};
use rmcp::handler::server::wrapper::Parameters;
use rmcp::model::{CallToolResult, RequestId};
use rmcp::service::RequestContext;
use rmcp::{RoleServer, tool, tool_router};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::super::committee::claim::Wish;
use super::super::committee::held_lock::HeldLock;
use super::answer::{Outcome, answer, stopped};
use super::arguments::Lock;
use super::calls::deadline;
use super::mesh::Mesh;
use crate::exit::{Code, Failure};

/// Minimum time to wait in line for a lock.
const MIN_LOCK_WAIT: Duration = Duration::from_millis(500);
/// Interval at which the session checks whether the committee has released its locks.
const RELEASE_CHECK: Duration = Duration::from_millis(20);
/// Maximum time for which a call waits for that. The lock is released regardless.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum length of an owner, in bytes.
const MAX_OWNER: usize = 255;

/// A lock, and the caller that holds or wants it. Each owner makes its own claim, so the committee arbitrates between
/// the owners of a session as it does between members. All callers that name no owner count as one.
#[derive(PartialEq, Eq, Hash)]
pub(super) struct LockKey {
    name: String,
    owner: Option<String>,
}

#[tool_router(router = lock_router, vis = "pub(super)")]
impl Mesh {
    #[tool(
        description = "Acquires an exclusive cluster-wide lock, held until you release it or your session ends. Call \
                       again to check that you still hold it.",
        annotations(destructive_hint = false, idempotent_hint = true)
    )]
    async fn lock(&self, call: RequestContext<RoleServer>, Parameters(args): Parameters<Lock>) -> CallToolResult {
        answer(self.hold(&call.id, args).await)
    }
}

impl Mesh {
    async fn hold(&self, call: &RequestId, args: Lock) -> Outcome {
        let Lock { name, owner, release, wait_seconds } = args;
        if owner.as_ref().is_some_and(|owner| owner.len() > MAX_OWNER) {
            return Err(Failure::input(format!("`owner` must be at most {MAX_OWNER} bytes")));
        }
        let key = LockKey { name, owner };
        let mut locks = self.locks.lock().await;
        let token = locks.get(&key).map(HeldLock::token);
        if release || token == Some(None) {
            locks.remove(&key);
        }
        drop(locks);

        match token {
            Some(None) => Err(Failure::failed("the lock was lost, so another client may have held it in the meantime")
                .hint("check your work, and acquire the lock again")),
            Some(token) if release => {
                // Otherwise the next caller could still find the lock held.
                _ = timeout(RELEASE_TIMEOUT, self.await_release(&[(key.name.clone(), token)])).await;
                Ok(("The lock was released.".into(), state(&key, None)))
            }
            Some(token) => Ok(("You still hold the lock.".into(), state(&key, token))),
            None if release => Err(Failure::input("you do not hold this lock").hint(
                "pass the `owner` that acquired it; a lock is released when its session ends, so the client must keep \
                 one session open",
            )),
            None => self.acquire(call, key, deadline(wait_seconds)).await,
        }
    }

    async fn acquire(&self, call: &RequestId, key: LockKey, deadline: Instant) -> Outcome {
        self.ensure_committee().await?;
        let client = self.client()?;
        let wait = deadline.saturating_duration_since(Instant::now());
        // A claim with hardly any time would end before the committee has answered. Without time it tries once.
        let timeout = Some(if wait < MIN_LOCK_WAIT { Duration::ZERO } else { wait });
        let wish = Wish { client: &client, name: &key.name, is_role: false, note: "mcp".into(), timeout, json: true };
        let granted = self.calls.wait(Instant::now() + Duration::from_secs(60), wish.granted()).await;
        let (claim, token, valid) = match granted.ok_or_else(stopped)? {
            Ok(grant) => grant,
            Err(failure) if failure.code == Code::Busy && self.has_other_owner(&key).await => {
                return Err(
                    failure.hint("another `owner` in this session holds it; `wait_seconds` sets how long to wait")
                );
            }
            Err(failure) => return Err(failure),
        };

        let state = state(&key, Some(token));
        let held = HeldLock::new(claim, token, valid);
        let locks = Arc::clone(&self.locks);
        // A model that never gets this answer must not have the lock.
        self.calls.on_delivery(call, async move { _ = locks.lock().await.insert(key, held) });
        Ok((
            "You hold the lock until you release it or this session ends. Its fencing token increases with each holder."
                .into(),
            state,
        ))
    }

    async fn has_other_owner(&self, key: &LockKey) -> bool {
        let locks = self.locks.lock().await;
        locks.iter().any(|(other, lock)| other.name == key.name && other.owner != key.owner && lock.token().is_some())
    }

    /// Releases all locks of the session, and waits until the committee has decided that.
    pub(super) async fn release_locks(&self) -> Result<(), Failure> {
        let held: Vec<_> = self.locks.lock().await.drain().map(|(key, lock)| (key.name, lock.token())).collect();
        self.await_release(&held).await
    }

    /// Waits until none of these locks is held with the given token.
    async fn await_release(&self, held: &[(String, Option<u64>)]) -> Result<(), Failure> {
        let is_mine = |lock: &api::Lock| lock.holder.is_some() && held.contains(&(lock.name.clone(), Some(lock.token)));
        while !held.is_empty() && self.request(&ListLocks { local: true }).await?.locks.iter().any(is_mine) {
            sleep(RELEASE_CHECK).await;
        }
        Ok(())
    }
}

fn state(key: &LockKey, token: Option<u64>) -> Value {
    json!({ "name": key.name, "held": token.is_some(), "token": token })
}
