//! Shows whether everything is all right, and what to do if not.

use std::net::SocketAddr;
use std::time::Duration;

use gossip_committee::Mode;
use gossip_core::monitor::Lag;
use gossip_core::{Node, Status};
use serde_json::{Map, Value, json};

use super::answer::Answer;
use super::error::ApiError;
use super::members::status_name;
use super::names::name_of;
use super::state::State;

/// Maximum number of members that are named in an answer.
const MAX_NAMED: usize = 20;

/// Minimum number of members whose answers show a problem with messages.
const ENOUGH: usize = 8;

/// A problem, and the next step.
struct Problem {
    /// Whether this agent cannot do its work.
    is_failure: bool,
    message: String,
    hint: String,
}

impl Problem {
    fn failure(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { is_failure: true, message: message.into(), hint: hint.into() }
    }

    fn warning(message: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { is_failure: false, message: message.into(), hint: hint.into() }
    }
}

pub(super) fn show(state: &State) -> Result<Answer, ApiError> {
    // This comes before the lock, since it asks the file system.
    let disk = state.saver.as_ref().map(|saver| saver.disk());
    let uptime = state.started.elapsed();
    let mode = state.committee.mode();
    Ok(state
        .handle
        .with(|node, _| {
            let mut problems = problems(node);
            if disk.is_some_and(|disk| disk.refusing) {
                problems.push(Problem::failure(
                    "the disk does not accept writes, so this agent refuses them",
                    "free space on the disk of the data folder; `gossip info` shows its path and the last error",
                ));
            }
            if mode == Mode::ReadOnly {
                problems.push(Problem::warning(
                    "the committee cannot decide: this agent does not reach a majority of its members",
                    "`gossip committee` shows who is missing; locks, votes and agreed keys wait until they are back",
                ));
            }
            let is_healthy = !problems.iter().any(|problem| problem.is_failure);
            let status = match (is_healthy, problems.is_empty()) {
                (false, _) => "failing",
                (true, false) => "warning",
                (true, true) => "ok",
            };
            let problems = problems.into_iter();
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
                "problems": problems
                    .map(|it| json!({ "failure": it.is_failure, "problem": it.message, "next": it.hint }))
                    .collect::<Vec<_>>(),
            })
        })
        .into())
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

fn problems(node: &Node<SocketAddr>) -> Vec<Problem> {
    let (members, kv) = (node.members(), node.kv());
    let me = node.identity().id;
    let mut problems = Vec::new();
    let down: Vec<_> = members.iter().filter(|member| member.status == Status::Down).collect();
    if !down.is_empty() && members.live() == 1 {
        problems.push(Problem::failure(
            format!("this agent hears none of the {} other members", down.len()),
            "check its network; if the others have other addresses now, run `gossip join ADDR`",
        ));
    } else if !down.is_empty() {
        let names = down.iter().map(|member| name_of(&members, member.id));
        problems.push(Problem::warning(
            format!("{} down: {}", count(down.len(), "member is", "members are"), listed(names)),
            "`gossip members --why --status down` shows why; for a member that will not come back, run `gossip \
             force-leave NAME`",
        ));
    }
    if let Some(lag) = node.monitor().lag(me) {
        problems.push(Problem::warning(
            format!("this agent lacks {} for {}", count(lag.writes as usize, "write", "writes"), seconds(lag.time)),
            "`gossip diff NAME` shows what another member has; a new agent may still be copying the map",
        ));
    }
    let alive =
        lags(node).into_iter().filter(|(name, status, _)| *status == Status::Alive && *name != name_of(&members, me));
    let behind: Vec<_> = alive.collect();
    if let Some((first, _, lag)) = behind.first() {
        problems.push(Problem::warning(
            format!(
                "{} writes, for up to {}: {}",
                count(behind.len(), "live member lacks", "live members lack"),
                seconds(lag.time),
                listed(behind.iter().map(|(name, ..)| name.clone()))
            ),
            format!("run `gossip status` on {first}, or `gossip diff {first}` here"),
        ));
    }
    if let Some(coverage) = node.broadcasts().coverage().filter(|it| it.asked >= ENOUGH && it.estimate() < 0.9) {
        problems.push(Problem::warning(
            format!("only {} of {} members that were asked had a recent message", coverage.have, coverage.asked),
            "`gossip reachability` names the links that do not work",
        ));
    }
    let max = node.config().kv.max_entries;
    if kv.len() + kv.tombstones() >= max {
        problems.push(Problem::failure(
            format!("the map is full: it has {max} keys, deleted ones included"),
            "delete keys, or raise kv.max_entries in the configuration of every member",
        ));
    }
    let others = members.iter().filter(|member| member.id != me && member.status.is_live());
    let round_trips = others.filter_map(|member| members.rtt(me, member.id)).collect();
    problems.extend(slow_paths(round_trips, node.config().membership.probe_timeout));
    problems
}

/// Warns if most members answer later than the configuration expects.
fn slow_paths(mut round_trips: Vec<Duration>, probe_timeout: Duration) -> Option<Problem> {
    round_trips.sort_unstable();
    let usual = round_trips.get(round_trips.len().checked_sub(1)? / 2).filter(|usual| **usual > probe_timeout)?;
    Some(Problem::warning(
        format!("crashes are detected later than configured, since round trips take {} ms", millis(*usual)),
        "`gossip rtt` shows them; if that is normal here, use the preset `wan` or raise membership.probe_timeout",
    ))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

fn seconds(time: Duration) -> String {
    format!("{} s", time.as_secs())
}

fn count(number: usize, one: &str, many: &str) -> String {
    format!("{number} {}", if number == 1 { one } else { many })
}

fn listed(names: impl Iterator<Item = String>) -> String {
    let mut names: Vec<String> = names.take(MAX_NAMED + 1).collect();
    if names.len() > MAX_NAMED {
        names[MAX_NAMED] = "and others".into();
    }
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_slow_if_most_take_longer_than_the_probe_timeout() {
        let warning = |millis: &[u64]| {
            let round_trips = millis.iter().copied().map(Duration::from_millis).collect();
            slow_paths(round_trips, Duration::from_millis(400)).map(|problem| problem.message)
        };
        assert_eq!([&[][..], &[400], &[900, 10]].map(warning), [None, None, None]);
        assert!(warning(&[900, 10, 500]).unwrap().ends_with("500 ms"));
    }
}
