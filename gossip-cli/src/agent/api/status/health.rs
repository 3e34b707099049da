//! Reports the agent's health, with advice for each problem.

use std::cmp::Reverse;
use std::net::SocketAddr;

use gossip_api::current::{
    BytesByProtocol, Condition, Convergence, Health, Lag, LimitUsage, Problem, RecentCoverage, Traffic, millis,
};
use gossip_core::{Node, Stats, Status};

use crate::agent::api::members::list::{count_members, status_of};
use crate::agent::api::names::name_of;
use crate::agent::api::state::State;

/// Maximum number of members that are named in an answer.
const MAX_NAMED: usize = 20;

pub(crate) fn show(state: &State) -> Health {
    let problems = state.mesh.problems();
    let healthy = !problems.iter().any(|problem| problem.is_failure);
    let status = match (healthy, problems.is_empty()) {
        (false, _) => Condition::Failing,
        (true, false) => Condition::Warning,
        (true, true) => Condition::Ok,
    };
    let limits = state.mesh.limits().into_iter();
    let limits = limits.map(|limit| filled!(LimitUsage { name: limit.name.into(), used: limit.used, max: limit.max }));
    let uptime_s = state.started.elapsed().as_secs();
    state.handle.inspect(|node, now| {
        let problems = problems.into_iter().map(|problem| Problem {
            kind: problem.kind.name().into(),
            age_ms: problem.since.map(|since| millis(now.since(since))),
            failure: problem.is_failure,
            problem: problem.message,
            next: problem.next,
        });
        let coverage = node.broadcasts().coverage();
        filled!(Health {
            status,
            healthy,
            name: state.name.clone(),
            uptime_s,
            members: count_members(&node.members()),
            convergence: convergence(node),
            messages: coverage.map(|it| RecentCoverage { have: it.have, asked: it.asked, coverage: it.estimate() }),
            traffic: traffic(node.stats(), uptime_s),
            keys: crate::agent::keyname::count_shown(node),
            problems: problems.collect(),
            limits: limits.collect(),
            expired_bytes: node.kv().expired_bytes(),
            max_expired_bytes: node.kv().max_expired_bytes(),
        })
    })
}

fn convergence(node: &Node<SocketAddr>) -> Convergence {
    let (members, monitor) = (node.members(), node.monitor());
    let mut lags: Vec<_> = monitor.lags().map(|(id, lag)| (name_of(&members, id), id, lag)).collect();
    lags.sort_by(|a, b| (Reverse(a.2.time), &a.0).cmp(&(Reverse(b.2.time), &b.0)));
    let lagging = lags.into_iter().take(MAX_NAMED).map(|(name, id, lag)| {
        let status = status_of(members.get(id).map_or(Status::Left, |member| member.status));
        Lag { name, status, writes: lag.writes, bytes: lag.bytes, lag_ms: millis(lag.time) }
    });
    let (holding, known) = monitor.holding();
    Convergence {
        converged: monitor.is_converged(),
        holding,
        known,
        oldest_ms: monitor.oldest().map(millis),
        staleness_ms: millis(monitor.staleness()),
        lagging: lagging.collect(),
    }
}

fn traffic(stats: &Stats, uptime_s: u64) -> Traffic {
    Traffic {
        bytes_sent: stats.bytes_sent,
        bytes_received: stats.bytes_received,
        sent_per_second: stats.bytes_sent / uptime_s.max(1),
        received_per_second: stats.bytes_received / uptime_s.max(1),
        sent_by_protocol: BytesByProtocol {
            membership: stats.membership_bytes,
            broadcast: stats.broadcast_bytes,
            map: stats.kv_bytes,
            monitor: stats.monitor_bytes,
            aggregates: stats.aggregate_bytes,
            direct: stats.direct_bytes,
        },
    }
}
