//! Prints what an access change did, and how much of the cluster it has reached.

use std::collections::BTreeSet;

use gossip_api::current::GetStatus;
use gossip_mesh::access::Change;

use super::apply::Outcome;
use super::{Present, names};
use crate::client::Client;
use crate::exit::Failure;
use crate::output;

/// Lists the revoked invites with their members, and warns about side effects.
pub(super) fn effects(before: &Present, change: Change, outcome: &Outcome) {
    let Outcome { effects, after, .. } = outcome;
    if effects.closes_all && change != Change::RevokeAll {
        output::warn("the member's invite is not known, so all invites are being revoked");
    }

    let admitted: BTreeSet<&str> = after.admitted().map(|member| &*member.id).collect();
    for invite in before.access.invites.iter().filter(|invite| effects.closed.contains(&invite.id)) {
        output::note(&format!("revoking invite {}", invite.id));

        let expelled = names(invite, |id| effects.expelled.contains(id));
        if !expelled.is_empty() {
            output::note(&format!("expelled: {expelled}"));
        }

        let staying = names(invite, |id| admitted.contains(id));
        if !staying.is_empty() {
            output::note(&format!("these members joined with that invite and are allowed to stay: {staying}"));
            output::note("any of them without a data directory will need the new invite before restarting");
        }
    }

    if !after.view.has_disk() {
        output::warn("no member has a data directory, so this change is lost if all members stop");
    }
    if effects.breaks_quorum {
        output::warn("this change leaves the committee without a majority; see docs/backup.md for how to restore it");
    }
}

/// Prints the replacement invite and the members that are missing the new key. Fails if any of them is live,
/// or if the change has reached only a minority.
pub(super) async fn result(
    client: &Client,
    outcome: &Outcome,
    invite: Option<&str>,
    json: bool,
) -> Result<(), Failure> {
    let Outcome { effects, after, behind } = outcome;
    let absent: BTreeSet<&str> = after.admitted().filter(|it| !it.live).map(|it| &*it.name).collect();
    let coverage = Coverage::of(client, outcome, absent.len()).await;

    if json {
        output::json(&serde_json::json!({
            "number": after.access.number,
            "expelled": effects.expelled,
            "closed": effects.closed,
            "closes_all": effects.closes_all,
            "absent": absent,
            "behind": behind,
            "reached_majority": coverage.is_majority(),
            "invite": invite,
        }))?;
    } else {
        if !absent.is_empty() {
            let names = Vec::from_iter(absent).join(", ");
            output::note(&format!(
                "these members will receive the key when they rejoin with their data \
                 directory or a valid invite: {names}"
            ));
        }
        invite.into_iter().try_for_each(output::line)?;
    }

    if !behind.is_empty() {
        let names = behind.join(", ");
        return Err(Failure::unacknowledged(format!(
            "the key has changed, but these members are not using it yet: {names}"
        ))
        .hint("they fetch the new key automatically while this agent runs; `gossip status` on each shows why not"));
    }
    if coverage.is_majority() {
        output::note("the key has changed, and all live members use it");
        return Ok(());
    }

    let Coverage { reached, missed, down } = coverage;
    let extent = format!("the change has reached only {reached} of {} members", reached + missed);
    if down < reached {
        // The others have left, so no command could confirm the change.
        output::warn(&format!("{extent}; keep this agent running, because the others still have the old key"));
        return Ok(());
    }
    Err(Failure::unacknowledged(format!("{extent}, so this agent may be in a minority partition")).hint(
        "keep it running, because the others accept the old key until they reconnect; if they are gone permanently, \
         run `gossip force-leave --all-down`",
    ))
}

/// The numbers of members with and without the new key, including the local agent.
struct Coverage {
    reached: usize,
    missed: usize,
    /// The members that are down, and may be running behind a partition.
    down: usize,
}

impl Coverage {
    /// `absent` is the number of members that have access but are not live.
    async fn of(client: &Client, outcome: &Outcome, absent: usize) -> Self {
        let live: BTreeSet<&str> = outcome.after.admitted().filter(|it| it.live).map(|it| &*it.id).collect();
        let reached = live.len().saturating_sub(outcome.behind.len()).max(1);

        // Members keep access long after they leave, so counting them would make every autoscaled cluster a minority.
        // They do count if the agent is alone, because it then holds the only copy of the change.
        let down = client.call(&GetStatus).await.map_or(absent, |status| status.members.down);
        let unreachable = if reached == 1 { absent.max(down) } else { down };
        Self { reached, missed: outcome.behind.len() + unreachable, down }
    }

    fn is_majority(&self) -> bool {
        self.reached > self.missed
    }
}
