//! Health checks derived from the node's current state, such as down members, replication lag and slow links.

use std::cmp::Reverse;
use std::time::Duration;

use gossip_core::internal::NodeExt as _;
use gossip_core::{Instant, Node, NodeId, Peer, Status};

use super::{Kind, Problem, count, keys, names};

/// Minimum number of spot checks needed to report low broadcast coverage.
const MIN_SAMPLE: usize = 8;
/// How long to warn after this member has returned from an absence longer than the retention period for departed
/// writers.
const HORIZON_REPORT_TTL: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn problems<P: Peer>(node: &Node<P>, now: Instant) -> Vec<Problem> {
    let (members, me) = (node.members(), node.identity().id);
    let others = members.iter().filter(|member| member.id != me && member.status.is_live());
    let round_trips = others.filter_map(|member| members.rtt(me, member.id)).collect();
    let slow = slow_paths(round_trips, node.config().membership.probe_timeout);
    [down(node), minority(node), own_lag(node, now), lag_of_others(node, now), coverage(node), keys::full(node), slow]
        .into_iter()
        .flatten()
        .chain(keys::partial_view(node))
        .chain(retirement(node, now))
        .chain(super::routes::problems(node, now))
        .chain(super::flow::problems(node))
        .collect()
}

fn down<P: Peer>(node: &Node<P>) -> Option<Problem> {
    let members = node.members();
    let down: Vec<NodeId> = members.iter().filter(|it| it.status == Status::Down).map(|it| it.id).collect();
    let declared_down_at = down.iter().filter_map(|id| Some(members.why(*id)?.at));
    if down.is_empty() {
        None
    } else if members.live() == 1 && declared_down_at.clone().next().is_some() {
        Some(
            Problem::failure(
                Kind::Isolated,
                declared_down_at.max(),
                format!("this agent cannot reach any other member ({} declared down)", down.len()),
                "check its network; if the other members' addresses have changed, run `gossip join ADDR`",
            )
            .with_extent(down.len()),
        )
    } else {
        Some(
            Problem::warning(
                Kind::MembersDown,
                declared_down_at.min(),
                format!("{} down: {}", count(down.len(), "member is", "members are"), names(node, &down)),
                "`gossip members --why --status down` shows why; for a member that will not come back, run `gossip \
             force-leave NAME`",
            )
            .with_extent(down.len()),
        )
    }
}

fn retirement<P: Peer>(node: &Node<P>, now: Instant) -> Option<Problem> {
    let writers = node.writers();
    writers.missed_horizon_at.filter(|at| now < *at + HORIZON_REPORT_TTL).map(|at| {
        Problem::warning(
            Kind::Horizon,
            Some(at),
            "this agent was disconnected for more than 30 days and kept its data, so deleted keys may have \
             reappeared and counters may be too high",
            "compare the output of `gossip export` with an earlier export; start any other agents that were \
             disconnected for that long with an empty --data-dir",
        )
    })
}

fn minority<P: Peer>(node: &Node<P>) -> Option<Problem> {
    let members = node.members();
    let heard = members.live() - members.suspects();
    let known = members.iter().filter(|member| member.status != Status::Left).count().min(node.counted_members());
    // Right after a restart, the missing members are not listed yet and will most likely reappear.
    (node.is_in_minority() && 2 * heard < known).then(|| {
        Problem::warning(
            Kind::Minority,
            None,
            format!("this agent is in a minority, with {heard} of {known} members, so it may be cut off"),
            "start the others, or repair the network; if they are gone permanently, run `gossip force-leave --all-down`",
        )
        .with_extent(known - heard)
    })
}

/// Warns if this member restarted with its disk and has met no known member, but is ready because it has no contact to
/// wait for.
pub(crate) fn alone_after_restart<P: Peer>(node: &Node<P>) -> Option<Problem> {
    (node.members().since_start().len() == 1 && node.absent_members() > 0).then(|| {
        Problem::warning(
            Kind::Isolated,
            None,
            "this agent has not reached any of the members that it knew before its restart, so its keys may be out \
             of date",
            "start them; if their addresses have changed, run `gossip join ADDR`",
        )
    })
}

fn own_lag<P: Peer>(node: &Node<P>, now: Instant) -> Option<Problem> {
    let lag = node.monitor().lag(node.identity().id)?;
    Some(
        Problem::warning(
            Kind::Lagging,
            Some(ago(now, lag.time)),
            format!(
                "replication lag: this agent has been missing {} for {} s",
                count(lag.writes as usize, "write", "writes"),
                lag.time.as_secs()
            ),
            "`gossip diff NAME` shows what another member has; a new agent may still be copying the keys",
        )
        .with_extent(lag.writes),
    )
}

fn lag_of_others<P: Peer>(node: &Node<P>, now: Instant) -> Option<Problem> {
    let is_alive = |id| node.members().get(id).is_some_and(|member| member.status == Status::Alive);
    let mut lags: Vec<_> = node.monitor().lags().filter(|(id, _)| *id != node.identity().id && is_alive(*id)).collect();
    lags.sort_by_key(|(id, lag)| (Reverse(lag.time), *id));
    let longest = lags.first()?.1.time;
    let ids: Vec<NodeId> = lags.iter().map(|(id, _)| *id).collect();
    let who = count(ids.len(), "live member is missing", "live members are missing");
    let first = names(node, &ids[..1]);
    Some(
        Problem::warning(
            Kind::OthersLagging,
            Some(ago(now, longest)),
            format!("{who} writes (lagging by up to {} s): {}", longest.as_secs(), names(node, &ids)),
            format!("run `gossip status` on {first}, or `gossip diff {first}` here"),
        )
        .with_extent(ids.len()),
    )
}

fn ago(now: Instant, time: Duration) -> Instant {
    Instant::from_micros(now.as_micros().saturating_sub(u64::try_from(time.as_micros()).unwrap_or(u64::MAX)))
}

fn coverage<P: Peer>(node: &Node<P>) -> Option<Problem> {
    let coverage = node.broadcasts().coverage().filter(|it| it.asked >= MIN_SAMPLE && it.estimate() < 0.9)?;
    // A single miss can be caused by one lost packet.
    if coverage.asked - coverage.have < 2 {
        return None;
    }
    let percent = 100 * coverage.have / coverage.asked;
    let message = format!(
        "recently published messages reached only about {percent} % of the members, based on {} samples",
        coverage.asked
    );
    let next = "`gossip reachability` shows which links are failing";
    Some(Problem::warning(Kind::Coverage, None, message, next).with_extent(100 - percent))
}

/// Warns if the round-trip time to most members exceeds the probe timeout.
fn slow_paths(mut round_trips: Vec<Duration>, probe_timeout: Duration) -> Option<Problem> {
    round_trips.sort_unstable();
    let median = round_trips.get(round_trips.len().checked_sub(1)? / 2).filter(|median| **median > probe_timeout)?;
    Some(
        Problem::warning(
            Kind::SlowPaths,
            None,
            format!("crashes are detected later than configured, because round trips take {} ms", median.as_millis()),
            "`gossip rtt` shows the round-trip times; if they are normal for your network, use the preset `wan` or \
             raise membership.probe_timeout",
        )
        .with_extent(median.as_millis()),
    )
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
