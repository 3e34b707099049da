//! Reports how the committee's voters differ from the desired ones, or why there is no committee yet.

use gossip_committee::registry::Registry;
use gossip_committee::{Committee, MAX_SEATS, Mode};
use gossip_core::{Node, Peer};

use super::REGAIN_MAJORITY;
use crate::health::{Kind, Problem, count, names};
use crate::seats::{Declared, Desired, find, find_waiting};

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
