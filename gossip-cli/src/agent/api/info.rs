//! Shows the agent itself: its identity, its state and its counters.

use std::sync::atomic::Ordering::Relaxed;

use gossip_core::Status;
use serde_json::{Map, Value, json};

use super::answer::Answer;
use super::counters::{COUNTERS, Counter, TRANSPORT};
use super::error::ApiError;
use super::guard::{Access, Port, Refusal};
use super::members::status_name;
use super::state::State;
use crate::agent::hooks::{Counts, Outcome};
use crate::agent::member::DiskState;
use crate::agent::tasks::counts;
use crate::profile::Profile;

pub(super) fn show(state: &State) -> Result<Answer, ApiError> {
    // This comes before the lock, since it asks the file system.
    let disk = state.member.disk().as_ref().map(disk);
    let transport = state.handle.transport();
    let seen_at = state.past.seen_at();
    let tasks: Value = state.tasks.with(|tasks, _, _| counts(tasks)).into_iter().collect();
    let (on_query, query_dropped) = (handlers(state.queries.handlers()), Value::from_iter(state.queries.dropped()));
    let answer = state.handle.with(|node, _| {
        let identity = node.identity();
        let (members, kv, broadcasts) = (node.members(), node.kv(), node.broadcasts());
        let me = members.get(identity.id);
        let mut counts: Map<String, Value> = Map::new();
        for status in [Status::Alive, Status::Suspect, Status::Down, Status::Left] {
            let count = members.iter().filter(|member| member.status == status).count();
            counts.insert(status_name(status).into(), count.into());
        }
        json!({
            "name": state.name,
            "id": identity.id.to_string(),
            "generation": identity.generation,
            "incarnation": me.as_ref().map(|me| me.incarnation),
            "addr": me.as_ref().map(|me| me.addr.to_string()),
            "bind": state.bound.to_string(),
            "cluster": node.config().cluster,
            "cluster_id": node.cluster_id().map(|id| format!("{id:016x}")),
            "seen_at": seen_at.map(|addr| addr.to_string()),
            "tags": me.as_ref().map(|me| Profile::decode(me.id, me.metadata).tags),
            "socket": state.socket.display().to_string(),
            "http": state.http_addr(Port::Full).map(|addr| addr.to_string()),
            "http_read_only": state.http_addr(Port::ReadOnly).map(|addr| addr.to_string()),
            "data_dir": state.data_dir.as_ref().map(|dir| dir.display().to_string()),
            "version": env!("CARGO_PKG_VERSION"),
            "uptime_s": state.started.elapsed().as_secs(),
            "members": counts,
            "kv": {
                "entries": kv.len(),
                "tombstones": kv.tombstones(),
                "fingerprint": format!("{:016x}", kv.fingerprint()),
                "revision": format!("{}-{}", state.run(), state.changes.revision(node)),
            },
            "broadcast": { "history": broadcasts.history_len(), "history_bytes": broadcasts.history_bytes() },
            "disk": disk,
            "stats": counters(COUNTERS, node.stats()),
            "direct": { "pending": node.directs().pending() },
            "tasks": tasks,
            "connections": transport.connections,
            "transport": counters(TRANSPORT, &transport),
            "on_event": handlers(&state.hooks),
            "on_query": on_query,
            "query_dropped": query_dropped,
            "reloads": { "succeeded": state.reloads.succeeded.load(Relaxed), "failed": state.reloads.failed.load(Relaxed) },
            "http_refused": refusals(&state.http),
        })
    });
    Ok(answer.into())
}

fn disk(disk: &DiskState) -> Value {
    json!({
        "bytes": disk.bytes,
        "writes_waiting": disk.stats.waiting,
        "commits": disk.stats.commits,
        "snapshots": disk.stats.snapshots,
        "refusing": disk.refusal.is_some(),
        "last_error": disk.refusal.as_ref().or(disk.stats.last_error.as_ref()),
    })
}

fn handlers(counts: &Counts) -> Value {
    let mut object = Map::new();
    object.insert("running".into(), counts.running().into());
    object.insert("waiting".into(), counts.waiting().into());
    for outcome in Outcome::ALL {
        object.insert(outcome.name().into(), counts.ended(outcome).into());
    }
    object.insert("dropped".into(), counts.dropped().into());
    Value::Object(object)
}

fn refusals(refused: &Access) -> Value {
    let shown = Refusal::ALL.iter().filter(|refusal| !refusal.needs_option() || refused.count(**refusal) > 0);
    shown.map(|refusal| (refusal.name(), refused.count(*refusal))).collect()
}

fn counters<S>(counters: &[Counter<S>], stats: &S) -> Value {
    counters.iter().map(|counter| (counter.field, (counter.read)(stats))).collect()
}
