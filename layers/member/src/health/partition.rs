//! Reports a network partition as a problem, from the event that detects it until the missing members are back.

use gossip_core::{Instant, Node, Peer, Status};

use super::{Kind, Problem};

/// The node's latest partition report.
#[derive(Debug)]
pub(super) struct Partition {
    since: Instant,
    reachable: usize,
    roster: usize,
}

impl Partition {
    /// Creates the report from an event's counts. `earlier` is the previous report of the same partition.
    pub(super) fn new<P: Peer>(
        node: &Node<P>,
        now: Instant,
        earlier: Option<&Self>,
        reachable: usize,
        roster: usize,
    ) -> Self {
        let since = match earlier {
            Some(earlier) => earlier.since,
            None => first_loss(node, roster.saturating_sub(reachable)).unwrap_or(now),
        };
        Self { since, reachable, roster }
    }

    pub(super) fn problem<P: Peer>(&self, node: &Node<P>) -> Option<Problem> {
        let Self { since, reachable, roster } = *self;

        // The event for the end of a partition is only emitted once the counts are stable.
        let members = node.members();
        let alive = members.iter().filter(|member| member.status == Status::Alive).count();
        let has_missing = members.iter().any(|member| matches!(member.status, Status::Suspect | Status::Down));
        if alive >= roster || !has_missing {
            return None;
        }

        let message =
            format!("partition: {reachable} of {roster} members are reachable; the others are cut off or have crashed");
        let next = "run `gossip status` on a missing member; if it is running, repair the network between the two";
        Some(
            Problem::warning(Kind::Partition, Some(since), message, next).with_extent(roster.saturating_sub(reachable)),
        )
    }
}

/// Returns the earliest time at which any of the `missing` most recently failed members was declared down.
fn first_loss<P: Peer>(node: &Node<P>, missing: usize) -> Option<Instant> {
    let members = node.members();
    let down = members.iter().filter(|member| member.status == Status::Down);
    let mut times: Vec<Instant> = down.filter_map(|member| Some(members.why(member.id)?.at)).collect();
    times.sort_unstable();
    times.into_iter().rev().take(missing).min()
}
