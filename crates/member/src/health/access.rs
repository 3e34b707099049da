//! Problems of a member whose cluster has an admin.

use gossip_core::access::Refusal;
use gossip_core::{Instant, Node, Peer};

use super::{Kind, Problem};

/// A member without a disk warns so long before its invite expires, in milliseconds.
const EXPIRY_NOTICE_MS: u64 = 3_600_000;
const NEW_INVITE: &str = "give it a new invite: `gossip invite --admin FILE` prints one at another member";

pub(crate) fn problem<P: Peer>(node: &Node<P>, now: Instant, has_disk: bool) -> Option<Problem> {
    let status = node.access_status()?;
    if let Some(refusal) = status.refusal {
        let message = format!("a member has refused this one the cluster's key: {refusal}");
        let next = if refusal == Refusal::NoDate { "correct the date at that member" } else { NEW_INVITE };
        return Some(Problem::failure(Kind::Access, None, message, next));
    }
    if status.has_rival {
        let message = "two changes of access were made at once, so the cluster is split";
        return Some(Problem::failure(Kind::Access, None, message, "`gossip rotate --admin FILE` here merges them"));
    }
    if status.number.is_none() {
        let next =
            "check that a contact runs, and has an invite of the same admin; only the founding invite starts alone";
        return Some(Problem::failure(Kind::Access, None, "no member has given this one the cluster's key yet", next));
    }

    let reason = match status.invite_refusal {
        Some(refusal @ (Refusal::Closed | Refusal::Expired)) => refusal.to_string(),
        _ if status.expires_ms? <= node.wall_clock(now) + EXPIRY_NOTICE_MS => {
            "the invite expires within an hour".into()
        }
        _ => return None,
    };
    let message = format!("without a data directory, this member needs an open invite for a restart, but {reason}");
    (!has_disk).then(|| Problem::warning(Kind::Invite, None, message, NEW_INVITE))
}
