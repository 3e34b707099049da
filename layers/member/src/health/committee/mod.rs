//! Health checks for the committee: turns consensus and membership problems into status messages with advice.

mod seats;

use std::time::Duration;

use gossip_committee::registry::Registry;
use gossip_committee::{Committee, Trouble};
use gossip_core::{Instant, Node, NodeId, Peer, Status};

pub(crate) use self::seats::seats;
use super::{Kind, Problem, names};
use crate::placement::Placement;

/// Time without a majority before a committee counts as lost. A reconfiguration may still be propagating.
const QUORUM_LOSS_TIMEOUT: Duration = Duration::from_secs(10);

/// The advice for a bootstrap that lacks a majority of the cluster.
const REGAIN_MAJORITY: &str = "start or reconnect the missing members; for those that will not come back, run \
                               `gossip force-leave NAME`";

/// Describes a trouble. It is a failure if the committee cannot decide until an operator intervenes.
pub(crate) fn describe<P: Peer>(
    node: &Node<P>,
    now: Instant,
    committee: &Committee<Registry>,
    trouble: &Trouble,
) -> Problem {
    match trouble {
        Trouble::SecondCommittee { since, members } => second_committee(node, committee, *since, members),
        Trouble::Founding { since, waits_for } => founding(node, *since, waits_for),
        Trouble::NoMajority { since } => lost(node, now, committee, *since).unwrap_or_else(|| no_quorum(*since)),
        Trouble::OtherHistory { members, is_outvoted, .. } => forked_history(node, trouble, members, *is_outvoted),
        Trouble::Unproven { .. } => {
            let next = "stop this agent, delete committee.log from its data directory, and start it again";
            Problem::failure(Kind::CommitteeHistory, Some(trouble.since()), trouble.to_string(), next)
        }
        _ => of_other_member(node, trouble).unwrap_or_else(|| of_this_member(trouble)),
    }
}

fn second_committee<P: Peer>(
    node: &Node<P>,
    committee: &Committee<Registry>,
    since: Instant,
    members: &[NodeId],
) -> Problem {
    let seats =
        if members.is_empty() { "`gossip status` on a seat names its members".into() } else { names(node, members) };
    if !committee.is_halted() {
        let message = format!("there is a second committee, which is too small to halt this one: {seats}");
        let next = "stop the members of that committee, delete their committee.log, and start them again";
        return Problem::warning(Kind::SecondCommittee, Some(since), message, next);
    }
    let message = format!("there is a second committee, so this one grants no locks, permits or writes: {seats}");
    let next = "on a seat of the committee whose agreed keys you want to keep, run `gossip snapshot save FILE`, then \
                `gossip snapshot restore --force FILE`; if the second committee's members will not come back, run \
                `gossip force-leave NAME` for each instead; docs/committee.md has the steps";
    Problem::failure(Kind::SecondCommittee, Some(since), message, next)
}

fn founding<P: Peer>(node: &Node<P>, since: Instant, waits_for: &[NodeId]) -> Problem {
    if waits_for.is_empty() || !node.has_majority() {
        let message = "the committee cannot be bootstrapped until a majority of the known members is reachable";
        return Problem::warning(Kind::CommitteeFounding, Some(since), message, REGAIN_MAJORITY);
    }
    let voters = names(node, waits_for);
    let message = format!("the committee cannot be bootstrapped until these voters have agreed to join it: {voters}");
    let next = "start or upgrade these members; `gossip members` shows whether they are alive, and each must also \
                reach a majority of the members that it knows";
    Problem::warning(Kind::CommitteeFounding, Some(since), message, next)
}

/// Reports a permanent loss of quorum, if too few seats can ever vote again. A seat that is down does not count,
/// because it may only be partitioned.
fn lost<P: Peer>(node: &Node<P>, now: Instant, committee: &Committee<Registry>, since: Instant) -> Option<Problem> {
    let has_left_without_disk = |id| {
        node.members().get(id).is_some_and(|it| it.status == Status::Left && Placement::of(&it).has_disk == Some(false))
    };
    let seats = committee.seats();
    let mut gone = seats.clone();
    gone.retain(|id| committee.has_lost_vote(*id) || has_left_without_disk(*id));
    if now.since(since) < QUORUM_LOSS_TIMEOUT || seats.len() - gone.len() >= committee.faults().quorum(seats.len()) {
        return None;
    }

    let message = format!(
        "the committee cannot decide: it has lost its quorum permanently, because the logs of {} are lost",
        names(node, &gone)
    );
    let next = if gone.len() < seats.len() {
        "run `gossip snapshot save FILE` on a remaining seat, then `gossip snapshot restore FILE`; docs/backup.md \
         has the steps"
    } else {
        "no seat has the agreed keys: recover them from a copy of a seat's committee.log, or run \
         `gossip snapshot restore FILE` with an earlier snapshot; \
         only if neither exists, `gossip delete _committee` discards them, so that you can bootstrap a new committee; \
         docs/backup.md has the steps"
    };
    Some(Problem::failure(Kind::CommitteeReadOnly, Some(since), message, next))
}

fn no_quorum(since: Instant) -> Problem {
    let message = "the committee cannot decide (no quorum): this agent cannot reach a majority of its voters";
    let next = "`gossip committee` shows who is missing; locks, votes and agreed keys are unavailable until a majority \
                can vote again. If those members are gone permanently or have lost their logs, `gossip snapshot \
                restore` creates a new committee; docs/backup.md has the steps, including those for when no seat has \
                its log";
    Problem::warning(Kind::CommitteeReadOnly, Some(since), message, next)
}

/// Describes a trouble that names another member. Returns `None` for any other trouble.
fn of_other_member<P: Peer>(node: &Node<P>, trouble: &Trouble) -> Option<Problem> {
    let (kind, message, next) = match trouble {
        Trouble::SeatBehind { member, .. } => (
            Kind::CommitteeSeats,
            format!(
                "the committee voter {} is running, but its log is not catching up, so it cannot vote",
                names(node, &[*member])
            ),
            "run `gossip status` on that member to see the cause; a large state transfer may still be in progress",
        ),
        Trouble::Restoring { member, .. } => (
            Kind::CommitteeStalled,
            format!("the committee waits for the restore of a snapshot at {}", names(node, &[*member])),
            "this takes 10 s; if that agent has stopped, start it with its data directory, or repeat the restore",
        ),
        Trouble::Liar { member, .. } => (
            Kind::Liar,
            format!("{} has signed conflicting votes", names(node, &[*member])),
            "remove its seat by running `gossip committee NAME NAME ...` without it",
        ),
        Trouble::Outdated { member, .. } => (
            Kind::CommitteeStalled,
            format!("{} runs a version that is too old for the committee", names(node, &[*member])),
            "upgrade it; until then its locks, votes and agreed keys do not work",
        ),
        _ => return None,
    };
    Some(Problem::warning(kind, Some(trouble.since()), message, next))
}

/// Describes a trouble with this member's log, vote or progress.
fn of_this_member(trouble: &Trouble) -> Problem {
    let (kind, next) = match trouble {
        Trouble::LogDamaged { .. } => (
            Kind::CommitteeLog,
            "check the disk; the other seats will give this member a new seat if they still have a majority",
        ),
        Trouble::LogRefused { .. } => (
            Kind::CommitteeLog,
            "check the disk that holds the data directory; the agent's log has the error, and the write is \
             retried automatically",
        ),
        Trouble::LogHung { .. } => (
            Kind::CommitteeLog,
            "repair the disk that holds the data directory; this seat will vote again once the disk responds",
        ),
        Trouble::NoVote { .. } => (
            Kind::CommitteeVote,
            "the other seats will give it a seat if they still have a majority; if too many seats have lost their \
             logs, follow the recovery steps in docs/backup.md; with --byzantine, this agent needs --identity",
        ),
        _ => (
            Kind::CommitteeStalled,
            "run `gossip status` on the committee's members; `gossip reachability` shows which links are failing",
        ),
    };
    Problem::warning(kind, Some(trouble.since()), trouble.to_string(), next)
}

fn forked_history<P: Peer>(node: &Node<P>, trouble: &Trouble, members: &[NodeId], is_outvoted: bool) -> Problem {
    let effect = if is_outvoted { "so this agent has stopped answering" } else { "so this agent ignores them" };
    let message = format!(
        "this agent's committee decisions differ from those of {}, {effect}; seats were started from old copies of \
         their logs",
        names(node, members)
    );
    let next = "run `gossip snapshot save FILE` on a member whose agreed keys are correct, then `gossip snapshot \
                restore FILE`";
    Problem {
        is_failure: is_outvoted,
        ..Problem::warning(Kind::CommitteeHistory, Some(trouble.since()), message, next)
    }
}
