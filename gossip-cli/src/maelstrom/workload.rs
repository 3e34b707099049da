//! Implements the Maelstrom workloads on top of the replicated key-value store.

use gossip_core::kv::{Scope, Typed};
use serde_json::{Map, Value};

use super::member::Member;
use super::message::Request;
use super::refusal::Refusal;
use crate::args::Workload;

/// Key of the counter.
const COUNTER: &[u8] = b"counter";

/// Carries out a request, and returns the fields of the answer.
pub(super) fn answer(
    member: &mut Member,
    workload: Workload,
    request: &Request<'_>,
) -> Result<Map<String, Value>, Refusal> {
    let with = |name: &str, value: Value| Ok(Map::from_iter([(name.to_string(), value)]));
    match (workload, request.kind()) {
        (Workload::Echo, "echo") => with("echo", request.field("echo")?.clone()),
        (Workload::UniqueIds, "generate") => with("id", unique(member).into()),
        // Neighbours are chosen by broadcast's overlay.
        (Workload::Broadcast, "topology") => Ok(Map::new()),
        (Workload::Broadcast, "broadcast") => add(member, request.field("message")?),
        (Workload::Broadcast, "read") => with("messages", elements(member)),
        (Workload::GSet, "add") => add(member, request.field("element")?),
        (Workload::GSet, "read") => with("value", elements(member)),
        (Workload::GCounter | Workload::PnCounter, "add") => {
            let delta = request.field("delta")?;
            let delta = delta.as_i64().filter(|delta| *delta >= 0 || workload == Workload::PnCounter);
            count(member, delta.ok_or_else(|| Refusal::malformed("`delta` is not a valid increment for this counter"))?)
        }
        (Workload::GCounter | Workload::PnCounter, "read") => with("value", counted(member)?),
        (_, kind) => Err(Refusal::unsupported(format!("the workload does not support `{kind}` requests"))),
    }
}

/// Returns an id that no other call returns: the node's name, and a stamp that is later than all stamps before it.
fn unique(member: &mut Member) -> String {
    let (node, now) = member.node();
    let stamp = node.kv_mut(now).stamp().to_u64();
    format!("{}-{stamp}", member.name())
}

/// Adds an element to the set. Each element is a separate key, so concurrent additions do not conflict.
fn add(member: &mut Member, element: &Value) -> Result<Map<String, Value>, Refusal> {
    let (node, now) = member.node();
    node.kv_mut(now).set(Scope::Shared, element.to_string().as_bytes(), b"")?;
    Ok(Map::new())
}

fn elements(member: &mut Member) -> Value {
    let (node, _) = member.node();
    node.kv()
        .keys(Some(Scope::Shared), b"")
        .filter_map(|entry| serde_json::from_slice::<Value>(entry.key()).ok())
        .collect()
}

fn count(member: &mut Member, delta: i64) -> Result<Map<String, Value>, Refusal> {
    let (node, now) = member.node();
    node.kv_mut(now).update(Scope::Shared, COUNTER, |content, pen| content.counter().add(pen, delta))?;
    Ok(Map::new())
}

fn counted(member: &mut Member) -> Result<Value, Refusal> {
    let (node, _) = member.node();
    let content = node.kv().content(Scope::Shared, COUNTER).unwrap_or_default();
    let counters = content.kinds().filter_map(|typed| match typed {
        Typed::Counter(counter) => Some(counter.get()),
        _ => None,
    });
    i64::try_from(counters.sum::<i128>())
        .map(Value::from)
        .map_err(|_| Refusal::unavailable("the counter does not fit in 64 bits"))
}
