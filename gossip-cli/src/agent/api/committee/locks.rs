//! Locks and elections.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use gossip_api::current::{ClaimLine, ClaimLock, Locks, millis};
use gossip_committee::registry::{Kind, Lock, Name};
use gossip_core::Members;
use gossip_mesh::committee::{Claim, Held};
use gossip_mesh::committee::{Committee, TIME_TO_STOP};
use gossip_mesh::internal::CommitteeExt as _;
use hyper::body::Bytes;
use tokio::time::Instant;

use super::freshness;
use super::queues::{Names, Queues, described};
use super::seats::await_registry;
use crate::agent::api::error::ApiError;
use crate::agent::api::http::stream::{self, Sender, Stream};
use crate::agent::api::lists::{List, Rendered, with_rows};
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;
use crate::task;

/// Minimum interval between checks of a contended lock, for brief and full reports respectively.
const PAUSE: (Duration, Duration) = (Duration::from_secs(1), Duration::from_millis(250));
/// Maximum number of lines that wait for a reader.
const WAITING: usize = 16;
/// Length from which a rendered queue is sent as a chunk of its own, instead of being copied into each client's line.
const SHARED_FROM: usize = 16 << 10;

/// Lists locks and roles, with those that have them and those that wait.
pub(crate) async fn locks(state: &State, local: bool) -> Result<Rendered<Locks>, ApiError> {
    let stale = freshness::refresh(state, local).await?;
    await_registry(state).await?;
    let render = || {
        let locks: Vec<_> = state.committee.inspect(|layer, node| {
            let members = node.members();
            let mut names = Names::new(&members);
            let locks = layer.machine().into_iter().flat_map(|registry| registry.locks.iter());
            locks.map(|(name, lock)| described(name, lock, &mut names)).collect()
        });
        Ok(with_rows(&filled!(Locks { stale }), "locks", locks.into_iter()))
    };
    state.lists.respond(List::Locks, stale.to_string(), render).await
}

/// Claims a lock or a role, and streams what becomes of it. The claim ends with the request.
pub(crate) async fn lock(state: &State, request: ClaimLock) -> Result<Stream<ClaimLine>, ApiError> {
    let ClaimLock { name, role, note, brief, timeout_ms } = request;
    if name.is_empty() {
        return Err(ApiError::input("the name is empty"));
    }
    let deadline = timeout_ms.map(|limit| Instant::now() + Duration::from_millis(limit));
    let name = Name { kind: if role { Kind::Role } else { Kind::Lock }, text: name };
    let limit = timeout_ms.map_or(Duration::MAX, Duration::from_millis);
    let claim = state.committee.claim_for(name.clone(), note, limit).await?;
    let (to, lines) = stream::channel(WAITING);
    task::spawn(report(state.committee.clone(), Arc::clone(&state.lock_queues), name, claim, brief, deadline, to));
    Ok(lines)
}

/// Calls `f` with the lock of a claim, if another claim holds it.
fn ahead<R>(
    committee: &Committee,
    name: &Name,
    claim: &Claim<SocketAddr>,
    f: impl FnOnce(&Lock, &Members<'_, SocketAddr>) -> R,
) -> Option<R> {
    committee.inspect(|layer, node| {
        layer.machine()?.locks.get(name).filter(|lock| !claim.is_first(lock)).map(|lock| f(lock, &node.members()))
    })
}

/// Tells a program about its claim, until the claim ends or the program goes away.
async fn report(
    committee: Committee,
    queues: Arc<Queues>,
    name: Name,
    mut claim: Claim<SocketAddr>,
    brief: bool,
    deadline: Option<Instant>,
    to: Sender<ClaimLine>,
) {
    // Election candidates that want a full report must see every leader, so they are not throttled.
    let pause = match (brief, name.kind) {
        (true, _) => PAUSE.0,
        (false, Kind::Lock) => PAUSE.1,
        (false, Kind::Role) => Duration::ZERO,
    };
    let mut changes = committee.changes();
    let now = || Instant::now() + gossip_handle::suspended();
    let (mut told, mut written) = (None, now());
    let mut queue = None;
    loop {
        let held = claim.state();
        // Notify waiters of a new holder, and the holder of a lease renewal. Other waiters joining or leaving matter
        // only if they change the queue position in a brief report.
        let news = Some(match held {
            Held::Waiting => (
                held,
                None,
                ahead(&committee, &name, &claim, |lock, _| (lock.token, claim.place(lock).filter(|_| brief))),
            ),
            _ => (held, claim.valid_until(), None),
        });
        if told != news {
            told = news;
            // An agent that stops ends its claims first, and the changes right after.
            let closed = async { while changes.next().await {} };
            let stopping = held == Held::Ended && tokio::time::timeout(Duration::from_millis(50), closed).await.is_ok();
            // Read the clock before the lease, so that the client never overestimates the remaining time.
            let before = std::mem::replace(&mut written, now());
            let since_ms = Some(millis(written.saturating_duration_since(before)));
            let mut lock = None;
            let line = match held {
                Held::Granted(token) => {
                    let left =
                        claim.valid_until().map(|until| until.saturating_duration_since(std::time::Instant::now()));
                    ClaimLine::Granted {
                        token,
                        valid_ms: millis(left.unwrap_or_default().saturating_sub(TIME_TO_STOP)),
                        since_ms,
                    }
                }
                Held::Ended => ClaimLine::Lost { stopping, since_ms },
                Held::Waiting if brief => {
                    let first = |lock: &Lock, members: &Members<'_, SocketAddr>| {
                        Some((name_of(members, lock.claims.front()?.id.member), claim.place(lock)?))
                    };
                    let (holder, place) = ahead(&committee, &name, &claim, first).flatten().unzip();
                    ClaimLine::Waiting { lock: None, holder, place, since_ms }
                }
                Held::Waiting => {
                    lock = queue.get_or_insert_with(|| queues.get(&name)).render(&committee, &name, &claim).await;
                    ClaimLine::Waiting { lock: None, holder: None, place: None, since_ms }
                }
            };
            if !send(&to, &line, lock).await || held == Held::Ended {
                return;
            }
        }
        let is_waiting = held == Held::Waiting;
        // Without the pause each hand-over would wake all waiters.
        let decided = async {
            tokio::time::sleep(pause).await;
            changes.next().await
        };
        tokio::select! {
            () = claim.changed() => {}
            _ = decided, if is_waiting => {}
            () = to.closed() => return,
            () = tokio::time::sleep_until(deadline.unwrap_or_else(Instant::now)), if is_waiting && deadline.is_some() => {
                to.send(&ClaimLine::Timeout).await;
                return;
            }
        }
    }
}

/// Sends a line, with `lock` as the value of its field of that name. Returns false if the client has disconnected.
async fn send(to: &Sender<ClaimLine>, line: &ClaimLine, lock: Option<Bytes>) -> bool {
    const PLACEHOLDER: &str = "null";
    let Some(lock) = lock else { return to.send(line).await };
    let text = stream::text(line) + "\n";
    let (before, after) = text.split_once(PLACEHOLDER).unwrap_or_default();
    if lock.len() < SHARED_FROM {
        return to.send_text([before.as_bytes(), &lock, after.as_bytes()].concat().into()).await;
    }
    to.send_text(before.to_owned().into()).await
        && to.send_text(lock).await
        && to.send_text(after.to_owned().into()).await
}
