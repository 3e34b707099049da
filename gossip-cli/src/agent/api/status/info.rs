//! Shows the agent itself: its identity, its state and its counters.

use std::sync::atomic::Ordering::Relaxed;

use gossip_api::current::{BroadcastInfo, Counters, DirectInfo, DiskInfo, Info, KvInfo};
use gossip_core::{CounterInfo, Stats};
use gossip_handle::TransportStats;
use gossip_mesh::health::DiskState;

use crate::agent::api::http::guard::{Port, Refusal};
use crate::agent::api::members::list::count_members;
use crate::agent::api::state::State;
use crate::agent::hooks::{Counts, Outcome};
use crate::agent::tasks::counts;
use crate::profile::Profile;

pub(crate) fn show(state: &State) -> Info {
    // This comes before the lock, since it asks the file system.
    let disk = state.mesh.disk().map(disk);
    let transport = state.handle.transport();
    let seen_at = state.mesh.seen_at();
    let tasks = state.tasks.inspect(|view| counts(view.tasks()));
    let queries = state.mesh.query_stats();
    let on_query = handlers(&state.queries, queries.running, queries.waiting, queries.refused);
    let refusals = Refusal::ALL.iter().filter(|refusal| !refusal.is_optional() || state.http.count(**refusal) > 0);
    let reloads = &state.reloads;
    state.handle.inspect(|node, _| {
        let identity = node.identity();
        let (members, kv, broadcasts) = (node.members(), node.kv(), node.broadcasts());
        let me = members.get(identity.id);
        Info {
            name: state.name.clone(),
            id: identity.id.to_string(),
            generation: identity.generation,
            incarnation: me.as_ref().map(|me| me.incarnation),
            addr: me.as_ref().map(|me| me.addr.to_string()),
            bind: state.bound.to_string(),
            cluster: node.config().cluster.clone(),
            cluster_id: node.cluster_id().map(|id| format!("{id:016x}")),
            seen_at: seen_at.map(|addr| addr.to_string()),
            tags: me.as_ref().map(|me| Profile::decode(me.id, me.metadata).tags),
            socket: state.socket.display().to_string(),
            http: state.http_addr(Port::Full).map(|addr| addr.to_string()),
            http_read_only: state.http_addr(Port::ReadOnly).map(|addr| addr.to_string()),
            http_token_file: state.http_token_file(),
            data_dir: state.data_dir.as_ref().map(|dir| dir.display().to_string()),
            version: env!("CARGO_PKG_VERSION").into(),
            uptime_s: state.started.elapsed().as_secs(),
            members: count_members(&members),
            kv: KvInfo {
                entries: kv.len(),
                tombstones: kv.tombstones(),
                fingerprint: format!("{:016x}", kv.fingerprint()),
                revision: format!("{}-{}", state.run(), state.changes.revision(node)),
            },
            broadcast: BroadcastInfo { history: broadcasts.history_len(), history_bytes: broadcasts.history_bytes() },
            disk,
            stats: counters(Stats::COUNTERS, node.stats()),
            direct: DirectInfo { pending: node.directs().pending() },
            tasks,
            connections: transport.connections,
            transport: counters(TransportStats::COUNTERS, &transport),
            on_event: handlers(&state.hooks, state.hooks.running(), state.hooks.waiting(), state.hooks.dropped()),
            on_query,
            query_dropped: named(queries.dropped),
            reloads: named([("succeeded", reloads.succeeded.load(Relaxed)), ("failed", reloads.failed.load(Relaxed))]),
            http_refused: named(refusals.map(|refusal| (refusal.name(), state.http.count(*refusal)))),
        }
    })
}

fn disk(disk: DiskState) -> DiskInfo {
    DiskInfo {
        bytes: disk.bytes,
        writes_waiting: disk.stats.waiting,
        commits: disk.stats.commits,
        snapshots: disk.stats.snapshots,
        refusing: disk.refusal.is_some(),
        last_error: disk.refusal.or(disk.stats.last_error),
    }
}

fn handlers(counts: &Counts, running: usize, waiting: usize, dropped: u64) -> Counters {
    let load = [("running", running as u64), ("waiting", waiting as u64), ("dropped", dropped)];
    named(Outcome::ALL.map(|outcome| (outcome.name(), counts.ended(outcome))).into_iter().chain(load))
}

fn counters<S>(counters: &[CounterInfo<S>], stats: &S) -> Counters {
    named(counters.iter().map(|counter| (counter.field, (counter.read)(stats))))
}

fn named(counts: impl IntoIterator<Item = (&'static str, u64)>) -> Counters {
    counts.into_iter().map(|(name, count)| (name.into(), count)).collect()
}
