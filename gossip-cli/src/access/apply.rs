//! Applies an access change with optimistic concurrency control.
//!
//! An agent rejects an access list that is not based on its current one, so the command signs a new list and retries.
//! Changes made concurrently on different agents produce *rival* lists, which another key rotation merges.

use std::collections::BTreeSet;
use std::time::Duration;

use gossip_api::current::ChangeAccess;
use gossip_mesh::access::{Admin, Change, Grant, View};

use super::{Present, random, seat};
use crate::client::Client;
use crate::digits;
use crate::exit::{Failure, Kind};

/// Each conflict means that another change has succeeded, so at least this many commands can run concurrently.
const MAX_ATTEMPTS: usize = 100;
/// Maximum number of key rotations that one command makes to merge rival lists.
const MAX_MERGES: usize = 5;
/// How long the agent waits for the other members to switch keys.
const SPREAD_TIME: Duration = Duration::from_secs(15);

/// What a change does. Members and invites are given by id.
#[derive(Default)]
pub(super) struct Effects {
    pub(super) expelled: BTreeSet<String>,
    pub(super) closed: BTreeSet<String>,
    pub(super) closes_all: bool,
    pub(super) breaks_quorum: bool,
}

/// A change that the agent has accepted.
pub(super) struct Outcome {
    pub(super) effects: Effects,
    pub(super) after: Present,
    /// Names of the live members that do not use the new key yet.
    pub(super) behind: Vec<String>,
}

/// Applies `change`, starting with `grant`, which was signed for the state `before`.
pub(super) async fn apply(
    client: &Client,
    admin: &Admin,
    before: &Present,
    mut change: Change,
    mut grant: Grant,
) -> Result<Outcome, Failure> {
    let mut effects = Effects::default();
    let mut merges = 0;

    for _ in 0..MAX_ATTEMPTS {
        if merges == 0 {
            effects.expelled.extend(grant.expelled().map(|id| id.to_string()));
            effects.closed.extend(grant.closed().map(|id| id.to_string()));
            effects.closes_all |= grant.closes_all();
            effects.breaks_quorum = seat::breaks_quorum(client, &effects.expelled).await;
        }

        let request = filled!(ChangeAccess { grant_hex: digits::write(&grant.expose()) });
        match client.waiting_longer(SPREAD_TIME).call(&request).await {
            Ok(changed) => {
                let after = Present::of(client).await?;
                if !after.access.has_rival {
                    let mut behind = changed.behind.clone();
                    behind.retain(|name| !after.access.without_card.contains(name));
                    return Ok(Outcome { effects, after, behind });
                }
                if merges == MAX_MERGES {
                    break;
                }
                merges += 1;
                change = Change::Rotate;
            }
            Err(failure) if failure.kind == Kind::OutdatedAccessList => {}
            Err(failure) => return Err(failure),
        }

        // Jitter keeps concurrent commands from colliding again.
        tokio::time::sleep(Duration::from_millis(u64::from(random()?[0]) * 4)).await;
        let current = Present::of(client).await?;
        grant = current.sign(admin, rebase(change, &before.view, &current.view)?)?;
    }
    Err(conflict())
}

/// Returns what remains to be done for `change` after concurrent changes.
///
/// An expulsion must not simply be repeated once its target is gone, because expelling a member whose invite is
/// unknown revokes all invites.
fn rebase(change: Change, before: &View, current: &View) -> Result<Change, Failure> {
    let Change::Expel { member, all } = change else { return Ok(change) };
    let mut used_by_target = before.invites();
    used_by_target.retain(|_, invite| invite.members.contains(&member));

    let mut remaining = current.invites();
    if used_by_target.is_empty() || remaining.values().any(|invite| invite.members.contains(&member)) {
        return Ok(change);
    }

    remaining.retain(|id, invite| all && used_by_target.contains_key(id) && !invite.members.is_empty());
    match Vec::from_iter(remaining.into_keys())[..] {
        [] => Ok(Change::Rotate),
        [invite] => Ok(Change::Revoke { invite, all }),
        _ => Err(conflict()),
    }
}

fn conflict() -> Failure {
    Failure::changed("the access list keeps being changed by concurrent commands")
        .hint("check `gossip invites`, and try again once the other commands have finished")
}
