//! Shows whether everything is all right, and what to do if not.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_core::monitor::Lag;
use gossip_core::{Instant, Node, Status};
use gossip_member::Problem;
use serde_json::{Map, Value, json};

use super::answer::Answer;
use super::error::ApiError;
use super::members::status_name;
use super::names::name_of;
use super::state::State;

/// Maximum number of members that are named in an answer.
const MAX_NAMED: usize = 20;

pub(super) fn show(state: &State) -> Result<Answer, ApiError> {
    let problems = state.member.problems();
    let is_healthy = !problems.iter().any(|problem| problem.is_failure);
    let status = match (is_healthy, problems.is_empty()) {
        (false, _) => "failing",
        (true, false) => "warning",
        (true, true) => "ok",
    };
    let uptime = state.started.elapsed();
    let answer = state.handle.with(|node, now| {
        json!({
            "status": status,
            "healthy": is_healthy,
            "name": state.name,
            "uptime_s": uptime.as_secs(),
            "members": members(node),
            "convergence": convergence(node),
            "messages": messages(node),
            "traffic": traffic(node, uptime),
            "keys": node.kv().len(),
            "problems": problems.iter().map(|it| problem(it, now)).collect::<Vec<_>>(),
        })
    });
    Ok(answer.into())
}

fn problem(problem: &Problem, now: Instant) -> Value {
    json!({
        "kind": problem.kind.name(),
        "failure": problem.is_failure,
        "problem": problem.message,
        "next": problem.next,
        "age_ms": problem.since.map(|since| millis(now.since(since))),
    })
}

fn members(node: &Node<SocketAddr>) -> Value {
    let mut counts = Map::new();
    for status in [Status::Alive, Status::Suspect, Status::Down, Status::Left] {
        let count = node.members().iter().filter(|member| member.status == status).count();
        counts.insert(status_name(status).into(), count.into());
    }
    Value::Object(counts)
}

/// Members that lack writes, the longest lag first.
fn lags(node: &Node<SocketAddr>) -> Vec<(String, Status, Lag)> {
    let members = node.members();
    let status = |id| members.get(id).map_or(Status::Left, |member| member.status);
    let mut lags: Vec<_> = node.monitor().lags().map(|(id, lag)| (name_of(&members, id), status(id), lag)).collect();
    lags.sort_by(|a, b| (b.2.time, &a.0).cmp(&(a.2.time, &b.0)));
    lags
}

fn convergence(node: &Node<SocketAddr>) -> Value {
    let (holding, known) = node.monitor().holding();
    let lagging = lags(node).into_iter().take(MAX_NAMED);
    let lagging = lagging.map(|(name, status, lag)| {
        json!({ "name": name, "status": status_name(status), "writes": lag.writes, "bytes": lag.bytes, "lag_ms": millis(lag.time) })
    });
    json!({
        "converged": node.monitor().is_converged(),
        "holding": holding,
        "known": known,
        "oldest_ms": node.monitor().oldest().map(millis),
        "staleness_ms": millis(node.monitor().staleness()),
        "lagging": lagging.collect::<Vec<_>>(),
    })
}

/// How many members have the messages of the last minutes. Null: there were none.
fn messages(node: &Node<SocketAddr>) -> Value {
    let coverage = node.broadcasts().coverage();
    coverage.map_or(Value::Null, |it| json!({ "have": it.have, "asked": it.asked, "coverage": it.estimate() }))
}

fn traffic(node: &Node<SocketAddr>, uptime: Duration) -> Value {
    let stats = node.stats();
    let rate = |bytes: u64| bytes / uptime.as_secs().max(1);
    json!({
        "bytes_sent": stats.bytes_sent,
        "bytes_received": stats.bytes_received,
        "sent_per_second": rate(stats.bytes_sent),
        "received_per_second": rate(stats.bytes_received),
        "sent_by_protocol": {
            "membership": stats.membership_bytes,
            "broadcast": stats.broadcast_bytes,
            "map": stats.kv_bytes,
            "monitor": stats.monitor_bytes,
            "aggregates": stats.aggregate_bytes,
            "direct": stats.direct_bytes,
        },
    })
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
