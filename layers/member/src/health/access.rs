//! Reports access problems in a cluster that has an admin.

use gossip_core::access::{AccessStatus, Refusal};
use gossip_core::lifecycle::Contacts;
use gossip_core::{Instant, Node, Peer};

use super::{Kind, Problem};

/// How long before its invite expires a member without a disk starts to warn, in milliseconds.
const EXPIRY_NOTICE_MS: u64 = 3_600_000;
const NEW_INVITE: &str = "give it a new invite: `gossip invite --admin FILE` prints one when run on another member";
const CORRECT_CLOCKS: &str = "check the clocks of this machine, its contacts and the admin's machine; if the admin's \
                              clock was ahead at bootstrap or at the last key change, correct it and run `gossip \
                              rotate --admin FILE`";
const FIND_CONTACT: &str = "check that a contact is running with an invite from the same admin; if all data \
                            directories were lost, bootstrap again with `gossip invite --new HOST --admin NEW.key` and \
                            restore a snapshot";
const OWN_CONTACT: &str = "its only contact is its own address: correct --advertise if that is another machine's \
                           address, or pass a running member to --join; if all data directories were lost, bootstrap \
                           again with `gossip invite --new HOST --admin NEW.key` and restore a snapshot";

pub(crate) fn problems<P: Peer>(node: &Node<P>, now: Instant, contacts: &Contacts<P>, has_disk: bool) -> Vec<Problem> {
    let Some(status) = node.access_status() else { return Vec::new() };
    let unix_ms = node.wall_clock(now);
    let is_own_contact = node.members().live() == 1 && contacts.names().next().is_some() && !contacts.has_missing();
    if let Some(failure) = failure(&status, unix_ms, is_own_contact) {
        return vec![failure];
    }
    let invite = if has_disk { None } else { unusable_invite(&status, unix_ms) };
    [outdated_list(&status), postdated_list(&status), not_admitted(&status).or(invite)].into_iter().flatten().collect()
}

/// Whether the member is known to use another key than some others, which then look as if they were down.
pub(crate) fn is_excluded<P: Peer>(node: &Node<P>) -> bool {
    node.access_status().is_some_and(|status| status.refusal.is_some() || status.is_suspended || status.has_rival)
}

/// Returns the reason why a member was refused the cluster key, and the remedy. `unix_ms` is that member's time.
pub fn explain_refusal(status: &AccessStatus, unix_ms: u64) -> Option<(String, &'static str)> {
    let refusal = status.refusal?;
    Some(match refusal {
        Refusal::NoDate => (refusal.to_string(), CORRECT_CLOCKS),
        Refusal::Expired if status.expires_ms.is_some_and(|end| end > unix_ms) => (
            format!(
                "{refusal} according to the contact, but not by this machine's clock, so one of the clocks is wrong"
            ),
            CORRECT_CLOCKS,
        ),
        _ => (refusal.to_string(), NEW_INVITE),
    })
}

/// `is_own_contact` means that all of this member's contacts resolve to itself.
fn failure(status: &AccessStatus, unix_ms: u64, is_own_contact: bool) -> Option<Problem> {
    let (message, next) = if let Some((reason, next)) = explain_refusal(status, unix_ms) {
        let effect = if status.is_suspended { "this member is suspended, because " } else { "" };
        (format!("{effect}another member refused to share the cluster's key: {reason}"), next)
    } else if status.is_suspended {
        let message = "this member was refused, and has not received the current key with its new invite yet";
        (message.into(), "check that it can reach a member that has the latest access change")
    } else if status.has_rival {
        let message = "two access changes were made concurrently, so the cluster is split";
        (message.into(), "run `gossip rotate --admin FILE` on this member to merge them")
    } else if status.number.is_none() {
        let next = if is_own_contact { OWN_CONTACT } else { FIND_CONTACT };
        ("this member has not received the cluster's key yet".into(), next)
    } else {
        return None;
    };
    Some(Problem::failure(Kind::Access, None, message, next))
}

fn outdated_list(status: &AccessStatus) -> Option<Problem> {
    let message = "this member's access list is older than its invite: a change was lost or has not arrived, so \
                   expelled members and revoked invites may have access";
    let next =
        "start or reconnect a member that has the change; otherwise check `gossip invites` and repeat the change";
    status.is_list_outdated.then(|| Problem::warning(Kind::Access, None, message, next))
}

fn postdated_list(status: &AccessStatus) -> Option<Problem> {
    let message = "the access list is dated in the future, so this member refuses invites that have an expiry: its \
                   clock is behind, or the admin's clock was ahead";
    let next = "correct the clock; if it was the admin's, then run `gossip rotate --admin FILE`";
    status.is_list_postdated.then(|| Problem::warning(Kind::Invite, None, message, next))
}

fn not_admitted(status: &AccessStatus) -> Option<Problem> {
    let message = "the next key change will lock this member out: the access list does not name its id (a new key pair \
                   changes the id), and its invite has expired or was revoked";
    status.needs_invite.then(|| Problem::warning(Kind::Invite, None, message, NEW_INVITE))
}

/// Warns that a member without a disk could not rejoin after a restart.
fn unusable_invite(status: &AccessStatus, unix_ms: u64) -> Option<Problem> {
    let reason = match status.invite_refusal {
        Some(refusal @ (Refusal::Closed | Refusal::Expired)) => refusal.to_string(),
        _ if status.expires_ms? <= unix_ms + EXPIRY_NOTICE_MS => "the invite expires within an hour".into(),
        _ => return None,
    };
    let message = format!("without a data directory, this member needs an open invite to restart, but {reason}");
    Some(Problem::warning(Kind::Invite, None, message, NEW_INVITE))
}
