//! Reports access problems in a cluster that has an admin.

use gossip_core::access::{AccessStatus, Refusal};
use gossip_core::{Instant, Node, Peer};

use super::{Kind, Problem};

/// How long before its invite expires a member without a disk starts to warn, in milliseconds.
const EXPIRY_NOTICE_MS: u64 = 3_600_000;
const NEW_INVITE: &str = "give it a new invite: `gossip invite --admin FILE` prints one at another member";

pub(crate) fn problems<P: Peer>(node: &Node<P>, now: Instant, has_disk: bool) -> Vec<Problem> {
    let Some(status) = node.access_status() else { return Vec::new() };
    if let Some(failure) = failure(&status) {
        return vec![failure];
    }
    let invite = if has_disk { None } else { unusable_invite(&status, node.wall_clock(now)) };
    outdated_list(&status).into_iter().chain(invite).collect()
}

fn failure(status: &AccessStatus) -> Option<Problem> {
    let (message, next) = if let Some(refusal) = status.refusal {
        let next = if refusal == Refusal::NoDate { "correct the date at that member" } else { NEW_INVITE };
        (format!("a member has refused this one the cluster's key: {refusal}"), next)
    } else if status.is_suspended {
        let message = "this member was refused, and has not received the current key with its new invite yet";
        (message.into(), "check that it can reach a member that has the latest access change")
    } else if status.has_rival {
        let message = "two access changes were made concurrently, so the cluster is split";
        (message.into(), "`gossip rotate --admin FILE` here merges them")
    } else if status.number.is_none() {
        let next = "check that a contact is running with an invite from the same admin; if all data directories were \
                    lost, bootstrap again with `gossip invite --new HOST --admin NEW.key` and restore a snapshot";
        ("no member has given this one the cluster's key yet".into(), next)
    } else {
        return None;
    };
    Some(Problem::failure(Kind::Access, None, message, next))
}

fn outdated_list(status: &AccessStatus) -> Option<Problem> {
    let message = "this member's access list is older than its invite: a change was lost or has not arrived, so \
                   expelled members and revoked invites may have access";
    let next = "start or reconnect a member that has the change; otherwise check `gossip invites` and repeat it";
    status.is_list_outdated.then(|| Problem::warning(Kind::Access, None, message, next))
}

/// Warns that a member without a disk could not rejoin after a restart.
fn unusable_invite(status: &AccessStatus, unix_ms: u64) -> Option<Problem> {
    let reason = match status.invite_refusal {
        Some(refusal @ (Refusal::Closed | Refusal::Expired)) => refusal.to_string(),
        _ if status.expires_ms? <= unix_ms + EXPIRY_NOTICE_MS => "the invite expires within an hour".into(),
        _ => return None,
    };
    let message = format!("without a data directory, this member needs an open invite for a restart, but {reason}");
    Some(Problem::warning(Kind::Invite, None, message, NEW_INVITE))
}
