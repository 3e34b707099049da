//! Health checks for the committee: turns consensus and membership problems into status messages with advice.

use std::time::Duration;

use gossip_committee::registry::Registry;
use gossip_committee::{Committee, MAX_SEATS, Mode, Trouble};
use gossip_core::{Instant, Node, NodeId, Peer, Status};

use super::{Kind, Problem, count, names};
use crate::placement::Placement;
use crate::seats::{Declared, Desired, find, find_waiting};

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
        _ => lost(node, now, committee, trouble).unwrap_or_else(|| problem(node, trouble)),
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
fn lost<P: Peer>(node: &Node<P>, now: Instant, committee: &Committee<Registry>, trouble: &Trouble) -> Option<Problem> {
    let Trouble::NoMajority { since } = *trouble else { return None };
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

/// Compares the committee's membership with the desired one.
pub(crate) fn seats<P: Peer>(
    node: &Node<P>,
    committee: &Committee<Registry>,
    declared: Option<&Declared>,
    silent_contact: Option<&str>,
) -> Option<Problem> {
    let warning = |message: String, next| Some(Problem::warning(Kind::CommitteeSeats, None, message, next));
    if !committee.exists() {
        return Some(unfounded(node, declared?, silent_contact));
    }
    if committee.mode(node) == Mode::ReadOnly || committee.restoring_member().is_some() {
        return None;
    }

    // A non-voting member's state may be stale. Only its list of members is kept current, by the key-value store.
    let desired =
        if committee.has_vote() { Desired::of(committee) } else { Desired::Members(committee.wanted().to_vec()) };
    let seats = committee.seats();
    let mut missing = [&seats, desired.named()].concat();
    missing.retain(|id| !committee.reaches(node, *id));
    missing.sort_unstable();
    missing.dedup();
    if !missing.is_empty() {
        let margin = match committee.spare(node).unwrap_or(0) {
            0 => "one more failure would lose the quorum and make locks and agreed keys read-only".into(),
            spare => format!("the quorum tolerates {}", count(spare, "more failure", "more failures")),
        };
        let voters = count(missing.len(), "voter", "voters");
        let verb = if missing.len() == 1 { "is" } else { "are" };
        let message = format!("the committee lacks {voters}: {} {verb} unavailable; {margin}", names(node, &missing));
        let next = if matches!(desired, Desired::Size(_)) {
            "start the missing members; otherwise a spare member, if there is one, replaces them automatically"
        } else {
            "start the missing members; `gossip committee --size N` lets other members replace them automatically, \
             and `gossip committee NAME NAME NAME` chooses the voters"
        };
        return warning(message, next).map(|problem| problem.with_extent(missing.len()));
    }
    let mut unable_to_vote = seats.clone();
    unable_to_vote
        .retain(|id| *id != node.identity().id && (committee.has_lost_vote(*id) || committee.has_failing_disk(*id)));
    if !unable_to_vote.is_empty() {
        let voters = count(unable_to_vote.len(), "committee voter is", "committee voters are");
        let message = format!("{voters} running but unable to vote: {}", names(node, &unable_to_vote));
        let next = "run `gossip status` on the affected members to see the cause: a failing disk or a lost log";
        return warning(message, next).map(|problem| problem.with_extent(unable_to_vote.len()));
    }
    if !committee.has_vote() {
        return None;
    }

    let taken = committee.wanted().iter().filter(|id| seats.contains(id)).count();
    if taken < desired.size() {
        let message = format!("the committee has only {taken} of {} requested voters (seats)", desired.size());
        return warning(message, "start more members, or choose a smaller committee with `gossip committee`");
    }
    if is_as_declared(node, &desired, declared?) {
        return None;
    }
    let message = "the running committee differs from this agent's --committee setting";
    warning(message.into(), "change the committee with `gossip committee`, or correct --committee")
}

fn unfounded<P: Peer>(node: &Node<P>, declared: &Declared, silent_contact: Option<&str>) -> Problem {
    let warning = |reason: String, next: &str| {
        let message = format!(
            "the committee is not founded (bootstrapped) yet, so locks and agreed keys are unavailable: {reason}"
        );
        Problem::warning(Kind::CommitteeSeats, None, message, next)
    };
    if node.has_refused_keys() {
        let message = "this agent knows of no committee, and will not bootstrap one because it has refused keys from \
                       other members, which may describe an existing committee";
        let next =
            "free up space for those keys; `gossip committee` on another member shows whether a committee exists";
        return Problem::warning(Kind::CommitteeSeats, None, message, next);
    }
    let members = node.members();
    let of_other = find_waiting(&members).map(|member| format!("a contact of {}", names(node, &[member.id])));
    if let Some(contact) = silent_contact.map(|name| format!("the contact {name}")).or(of_other) {
        return warning(
            format!("{contact} has not answered, and may know a committee that already exists"),
            "start that contact; if the cluster is new, `gossip committee --size N` creates the committee without it",
        );
    }

    if declared.is_valid() && !node.has_majority() {
        return warning("this agent cannot reach a majority of the known members".into(), REGAIN_MAJORITY);
    }

    let reason = match declared {
        _ if !declared.is_valid() => format!("--committee must specify 1 to {MAX_SEATS} different members"),
        Declared::Size(growth) => {
            format!(
                "--committee requires {} live members, and has found {}",
                growth.size,
                growth.fill(&[], &members).len()
            )
        }
        Declared::Names(named) => {
            let live = named.iter().filter_map(|name| find(&members, name)).count();
            format!("--committee requires {} to be alive, and has found {live} of them", named.join(", "))
        }
    };
    warning(reason, "start the missing members, or correct --committee")
}

fn is_as_declared<P: Peer>(node: &Node<P>, desired: &Desired, declared: &Declared) -> bool {
    match (desired, declared) {
        (Desired::Size(growth), Declared::Size(declared)) => growth == declared,
        (Desired::Members(ids), Declared::Names(named)) => {
            ids.len() == named.len()
                && named.iter().all(|name| find(&node.members(), name).is_some_and(|id| ids.contains(&id)))
        }
        _ => false,
    }
}

fn problem<P: Peer>(node: &Node<P>, trouble: &Trouble) -> Problem {
    let text = || trouble.to_string();
    let (kind, message, next) = match trouble {
        Trouble::NoMajority { .. } => (
            Kind::CommitteeReadOnly,
            "the committee cannot decide (no quorum): this agent cannot reach a majority of its voters".into(),
            "`gossip committee` shows who is missing; locks, votes and agreed keys are unavailable until a majority \
             can vote again. If those members are gone permanently or have lost their logs, `gossip snapshot \
             restore` creates a new committee; docs/backup.md has the steps, including those for when no seat has \
             its log",
        ),
        Trouble::LogDamaged { .. } => (
            Kind::CommitteeLog,
            text(),
            "check the disk; the other seats will give this member a new seat if they still have a majority",
        ),
        Trouble::LogRefused { .. } => (
            Kind::CommitteeLog,
            text(),
            "check the disk that holds the data directory; the agent's log has the error, and the write is \
             retried automatically",
        ),
        Trouble::LogHung { .. } => (
            Kind::CommitteeLog,
            text(),
            "repair the disk that holds the data directory; this seat will vote again once the disk responds",
        ),
        Trouble::OtherHistory { members, is_outvoted, .. } => {
            return forked_history(node, trouble, members, *is_outvoted);
        }
        Trouble::Unproven { .. } => {
            let next = "stop this agent, delete committee.log from its data directory, and start it again";
            return Problem::failure(Kind::CommitteeHistory, Some(trouble.since()), text(), next);
        }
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
        Trouble::NoVote { .. } => (
            Kind::CommitteeVote,
            text(),
            "the other seats will give it a seat if they still have a majority; if too many seats have lost their \
             logs, follow the recovery steps in docs/backup.md; with --byzantine, this agent needs --identity",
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
        _ => (
            Kind::CommitteeStalled,
            text(),
            "run `gossip status` on the committee's members; `gossip reachability` shows which links are failing",
        ),
    };
    Problem::warning(kind, Some(trouble.since()), message, next)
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
